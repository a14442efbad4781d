package membership

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/mtls"
	"github.com/atolldb/atoll/rpc/outage"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	renewEvery      = time.Hour              // The interval between checks of the certificate.
	renewBackoffMin = 250 * time.Millisecond // The first backoff after a failed renewal.
	renewBackoffMax = time.Minute            // The longest backoff.
	viewWait        = 2 * time.Second        // How long to wait for a node that has just joined to appear in the view.
)

// Renewer keeps the process's certificate current. It reloads the certificate when its file changes. It requests a new
// one after two thirds of its lifetime, or when the cluster's certificate authority is being replaced.
type Renewer struct {
	Certificate *mtls.Identity
	Identity    *Identity
	Client      *Client
	Views       *tenant.Views
	// Follows is set if a metadata node in the same process handles the replacement of the certificate authority.
	Follows bool
	Log     *slog.Logger
}

// Run checks and renews the certificate until ctx ends.
func (r *Renewer) Run(ctx context.Context) {
	var failing outage.Teller
	backoff := retry.Backoff{Min: renewBackoffMin, Max: renewBackoffMax}
	for {
		pause, seen := renewEvery, r.authorities()
		if err := r.renewOnce(ctx); err != nil && ctx.Err() == nil {
			pause = backoff.Next()
			if tell, times := failing.RecordFailure(time.Now(), err.Error()); tell {
				r.Log.Warn("can't renew this node's certificate; retrying", "until", r.Certificate.NotAfter().UTC(), "err", err, "times", times)
			}
		} else {
			backoff.Reset()
		}
		if r.awaitAuthorityChange(ctx, seen, pause); ctx.Err() != nil {
			return
		}
	}
}

// authorities returns the trusted certificate authorities in the view, or nil. The last one signs new certificates.
func (r *Renewer) authorities() [][]byte {
	if v := r.Views.Current(); v != nil {
		return v.Cluster().GetAuthorities()
	}
	return nil
}

// awaitAuthorityChange waits until the view's authorities differ from seen, or for at most d.
func (r *Renewer) awaitAuthorityChange(ctx context.Context, seen [][]byte, d time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	for range r.Views.Updates(ctx) {
		if !slices.EqualFunc(seen, r.authorities(), bytes.Equal) {
			return
		}
	}
}

// nextAuthority returns the authority that replaces the issuer of this node's certificate, or nil. An issuer that isn't
// in the view is newer than the view, and needs no replacement.
func (r *Renewer) nextAuthority() []byte {
	list, ca := r.authorities(), r.Certificate.CACertificate()
	i := slices.IndexFunc(list, func(a []byte) bool { return bytes.Equal(a, ca) })
	if i < 0 || i == len(list)-1 || r.Follows {
		return nil
	}
	return list[len(list)-1]
}

// errBehind means that the metadata node's state is stale, and the renewal must be retried.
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
	if err := id.RestrictTrust(r.authorities()); err != nil {
		return err
	}
	next := r.nextAuthority()
	if !id.NeedsRenewal() && next == nil {
		return nil
	}
	var reply *atollpb.RenewResponse
	_, err = r.Client.callAnyService(ctx, callTimeout, func(ctx context.Context, c probe) (err error) {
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

// Enrolled implements the check of mtls.Access: it returns nil if the view has the peer's node ID and key. A node that
// registered before nodes had keys is accepted by its ID alone.
func Enrolled(ctx context.Context, views *tenant.Views, p mtls.Peer) error {
	ctx, cancel := context.WithTimeout(ctx, viewWait)
	defer cancel()
	for v := range views.Updates(ctx) {
		if v == nil {
			continue
		}
		node := v.Node(p.NodeID)
		key := node.GetKeySha256()
		if node != nil && (len(key) == 0 || bytes.Equal(key, p.KeySHA256[:])) {
			return nil
		}
	}
	return status.Errorf(codes.Unavailable, "node %q is not enrolled with this key according to this node's metadata: it may have been removed", p.NodeID)
}
