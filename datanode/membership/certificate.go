package membership

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/retry"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/mtls"
	"github.com/atolldb/atoll/rpc/outage"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	renewEvery = time.Hour              // how often the certificate is looked at
	renewFirst = 250 * time.Millisecond // after a renewal that failed, and twice as long after each other
	renewRetry = time.Minute            // at most
	viewWait   = 2 * time.Second        // for the view to know a node that has just joined
)

// Renewer looks after the process's certificate: it reads the certificate again when its file has changed, and has it renewed when
// two thirds of its life are over, or the cluster's authority is being replaced.
type Renewer struct {
	Certificate *mtls.Identity
	Identity    *Identity
	Client      *Client
	Views       *tenant.Views
	// Follows says that a metadata node in the same process sees to the change of an authority.
	Follows bool
	Log     *slog.Logger
}

// Run looks after the certificate until ctx ends.
func (r *Renewer) Run(ctx context.Context) {
	var failing outage.Teller
	backoff := retry.Backoff{Min: renewFirst, Max: renewRetry}
	for {
		pause, seen := renewEvery, r.authorities()
		if err := r.renewOnce(ctx); err != nil && ctx.Err() == nil {
			pause = backoff.Next()
			if tell, times := failing.Failed(time.Now(), err.Error()); tell {
				r.Log.Warn("can't renew this node's certificate: it tries again", "until", r.Certificate.NotAfter().UTC(), "err", err, "times", times)
			}
		} else {
			backoff.Reset()
		}
		if !r.awaitAuthorities(ctx, seen, pause) {
			return
		}
	}
}

// authorities returns those that the view says are trusted, the one that signs last; nil: it doesn't say.
func (r *Renewer) authorities() [][]byte {
	if v := r.Views.Current(); v != nil {
		return v.Cluster().GetAuthorities()
	}
	return nil
}

// awaitAuthorities waits until the view names other authorities, or the time is over; false says that the context has
// ended.
func (r *Renewer) awaitAuthorities(ctx context.Context, seen [][]byte, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	for {
		changed := r.Views.Changed()
		if !slices.EqualFunc(seen, r.authorities(), bytes.Equal) {
			return true
		}
		select {
		case <-ctx.Done():
			return false
		case <-timer.C:
			return true
		case <-changed:
		}
	}
}

// replaces returns the authority that takes the place of the one that this node's certificate is of; nil: there is none.
// What the view doesn't know is newer than the view.
func (r *Renewer) replaces() []byte {
	list, ca := r.authorities(), r.Certificate.Authority()
	i := slices.IndexFunc(list, func(a []byte) bool { return bytes.Equal(a, ca) })
	if i < 0 || i == len(list)-1 || r.Follows {
		return nil
	}
	return list[len(list)-1]
}

// errBehind says that another metadata node has to be asked, or the same one later.
var errBehind = errors.New("the metadata node doesn't know yet that the certificate authority is being replaced")

func (r *Renewer) renewOnce(ctx context.Context) error {
	id := r.Certificate
	changed, err := id.Reload()
	if err != nil {
		return err
	}
	if changed {
		r.Log.Info("read this node's certificate again", "until", id.NotAfter().UTC())
	}
	if err := id.Trust(r.authorities()); err != nil {
		return err
	}
	next := r.replaces()
	if !id.Due() && next == nil {
		return nil
	}
	var reply *atollpb.RenewResponse
	_, err = r.Client.tryConn(ctx, callTimeout, func(ctx context.Context, c probe) (err error) {
		reply, err = atollpb.NewEnrolmentClient(c).Renew(ctx, &atollpb.RenewRequest{ClusterId: r.Identity.ClusterID(), NodeId: r.Identity.NodeID()})
		return err
	})
	if err != nil {
		return err
	}
	if next != nil && !bytes.Equal(reply.GetCa(), next) {
		return errBehind
	}
	err = id.Install(mtls.Credential{Cert: reply.GetCert(), CA: reply.GetCa(), Endorsement: reply.GetEndorsement(), Trusted: reply.GetTrusted()})
	if err != nil {
		return err
	}
	r.Log.Info("renewed this node's certificate", "until", id.NotAfter().UTC())
	return nil
}

// Enrolled returns nil for a peer that the view knows, with its key, as mtls.Access asks. A node that was registered before nodes had keys
// is known by its id.
func Enrolled(ctx context.Context, views *tenant.Views, p mtls.Peer) error {
	ctx, cancel := context.WithTimeout(ctx, viewWait)
	defer cancel()
	for {
		changed := views.Changed()
		if v := views.Current(); v != nil {
			node := v.Node(p.NodeID)
			key := node.GetKeySha256()
			if node != nil && (len(key) == 0 || bytes.Equal(key, p.KeySHA256[:])) {
				return nil
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return status.Errorf(codes.Unavailable, "this node's view doesn't know node %q with its key: was it removed?", p.NodeID)
		}
	}
}
