package mtls

import (
	"context"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// The errors of Enroll that are not worth retrying.
var (
	// ErrRefused means that the cluster has refused the join token or the node.
	ErrRefused = errors.New("the cluster refuses this node")
	// ErrClock means that this machine's clock and the cluster's differ by more than an hour.
	ErrClock = errors.New("this machine's clock differs from the cluster's")
	// ErrOtherCluster means that the join token is for a different cluster than the one this process already belongs
	// to.
	ErrOtherCluster = errors.New("wrong cluster")
)

const (
	enrollWait  = 5 * time.Second // timeout of one attempt
	enrollPause = time.Second     // longest backoff between attempts
)

// Invitation holds what a node needs in order to enroll in a cluster.
type Invitation struct {
	Token  JoinToken
	Addrs  []string // cluster addresses of metadata nodes
	NodeID string
	Roles  []Role
	// ClusterID is the cluster that the process already belongs to. If it is empty, any cluster is accepted.
	ClusterID string
}

// checkPinned verifies that the peer is a metadata node whose certificate was signed by the CA that the join token
// pins, or by a successor that this CA has endorsed.
func (in Invitation) checkPinned(certs []*x509.Certificate, now time.Time) (Peer, error) {
	certs = certs[:min(len(certs), presentedMax)]
	at := slices.IndexFunc(certs, func(c *x509.Certificate) bool { return sha256.Sum256(c.Raw) == in.Token.CA })
	switch {
	case at < 0 && slices.ContainsFunc(certs, func(c *x509.Certificate) bool { return slices.Contains(formerOf(c), in.Token.CA) }):
		return Peer{}, fmt.Errorf("%w: its certificate authority was replaced after the join token was made: create a new token (atoll node invite)", ErrRefused)
	case at < 0:
		return Peer{}, fmt.Errorf("%w: the join token was created by a different cluster", ErrForeign)
	}
	pinned, pool := certs[at], x509.NewCertPool()
	pool.AddCert(pinned)
	if name, err := NameOf(certs[0]); err == nil {
		if next, _ := endorsedAmong(certs, []*x509.Certificate{pinned}, name.ClusterID, now); next != nil {
			pool.AddCert(next)
		}
	}
	p, err := verify(certs, pool, now)
	switch {
	case err != nil:
	case !p.Has(Meta):
		err = fmt.Errorf("%w: node %q is not a metadata node", ErrForeign, p.NodeID)
	case in.ClusterID != "" && in.ClusterID != p.ClusterID:
		err = fmt.Errorf("%w: the join token is for cluster %s, but this node's directory belongs to cluster %s", ErrOtherCluster, p.ClusterID, in.ClusterID)
	}
	return p, err
}

// matchesPinnedCA reports whether the CA in a response is the CA that the join token pins, or a successor that this CA has
// endorsed.
func (in Invitation) matchesPinnedCA(r *atollpb.EnrollResponse, clusterID string, now time.Time) bool {
	if sha256.Sum256(r.GetCa()) == in.Token.CA {
		return true
	}
	of, err := x509.ParseCertificate(r.GetCa())
	if err != nil {
		return false
	}
	endorsement, err := x509.ParseCertificate(r.GetEndorsement())
	if err != nil {
		return false
	}
	for _, der := range r.GetTrusted() {
		by, err := x509.ParseCertificate(der)
		if err == nil && sha256.Sum256(der) == in.Token.CA && endorses(endorsement, by, of, clusterID, now) {
			return true
		}
	}
	return false
}

// Enroll redeems an invitation to get the process's first certificate, and installs that certificate. It retries until
// a metadata node answers or the context ends. It doesn't retry after ErrRefused, ErrForeign, ErrClock or
// ErrOtherCluster.
func (i *Identity) Enroll(ctx context.Context, in Invitation, log *slog.Logger) error {
	request, err := i.CertificateRequest()
	if err != nil {
		return err
	}
	r := &atollpb.EnrollRequest{
		NodeId: in.NodeID, Roles: in.Roles, Request: request, InviteId: in.Token.InviteID, Secret: in.Token.Secret[:],
		WireVersion: rpc.WireVersion,
	}
	warned := ""
	backoff := retry.Backoff{Min: 50 * time.Millisecond, Max: enrollPause}
	for {
		err := i.enrollOnce(ctx, in, r)
		switch {
		case err == nil:
			log.Info("enrolled by the join token", "node_id", in.NodeID, "certificate_until", i.NotAfter().UTC())
			return nil
		case ctx.Err() != nil:
			return fmt.Errorf("enroll: %w", ctx.Err())
		case errors.Is(err, ErrRefused), errors.Is(err, ErrForeign), errors.Is(err, ErrClock), errors.Is(err, ErrOtherCluster):
			return fmt.Errorf("enroll: %w", err)
		}
		if backoff.Peek() == enrollPause && err.Error() != warned {
			warned = err.Error()
			log.Warn("can't enroll yet", "err", err)
		}
		backoff.Wait(ctx)
	}
}

// enrollOnce tries each metadata node in turn.
func (i *Identity) enrollOnce(ctx context.Context, in Invitation, r *atollpb.EnrollRequest) error {
	var errs []error
	for _, addr := range in.Addrs {
		response, err := i.requestEnrollment(ctx, addr, in, r)
		if err == nil {
			return i.installEnrollmentResponse(in, response)
		}
		errs = append(errs, fmt.Errorf("%s: %w", addr, err))
		if errors.Is(err, ErrRefused) || errors.Is(err, ErrClock) {
			break
		}
	}
	return errors.Join(errs...)
}

// installEnrollmentResponse validates and installs the certificate in an enrollment response.
func (i *Identity) installEnrollmentResponse(in Invitation, response *atollpb.EnrollResponse) error {
	cert, err := x509.ParseCertificate(response.GetCert())
	if err != nil {
		return fmt.Errorf("read the certificate in the response: %w", err)
	}
	signed := cert.NotBefore.Add(clockSlop)
	if off := i.now().Sub(signed); off.Abs() > clockSlop {
		return fmt.Errorf("%w by %v: correct the clock that is wrong", ErrClock, off.Round(time.Second))
	}
	name, err := NameOf(cert)
	if err != nil {
		return fmt.Errorf("read the certificate in the response: %w", err)
	}
	if !in.matchesPinnedCA(response, name.ClusterID, i.now()) {
		return fmt.Errorf("%w: the response's certificate authority is not the one that the join token pins", ErrForeign)
	}
	return i.Install(Credential{response.GetCert(), response.GetCa(), response.GetEndorsement(), response.GetTrusted()})
}

func (i *Identity) requestEnrollment(ctx context.Context, addr string, in Invitation, r *atollpb.EnrollRequest) (*atollpb.EnrollResponse, error) {
	var foreign atomic.Pointer[error]
	conn, err := rpc.Dial(addr, i.dialerOption(), grpc.WithTransportCredentials(
		i.pinnedCredentials(in, func(err error) { foreign.Store(&err) })))
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, enrollWait)
	defer cancel()
	r.TimeMs = i.now().UnixMilli()
	response, err := atollpb.NewEnrolmentClient(conn).Enroll(ctx, r)
	if why := foreign.Load(); err != nil && why != nil {
		return nil, *why
	}
	switch status.Code(err) {
	case codes.OK:
		return response, nil
	case codes.OutOfRange:
		return nil, fmt.Errorf("%w: %s", ErrClock, status.Convert(err).Message())
	case codes.FailedPrecondition, codes.InvalidArgument, codes.PermissionDenied:
		return nil, fmt.Errorf("%w: %s", ErrRefused, status.Convert(err).Message())
	}
	return nil, errors.New(strings.TrimSpace(status.Convert(err).Message()))
}

// CheckClock returns an error if the clock of an enrolling node differs from now by more than an hour. Metadata nodes
// call it. A timeMs of 0 means that the node sent no time.
func CheckClock(timeMs int64, now time.Time) error {
	off := time.UnixMilli(timeMs).Sub(now)
	switch {
	case timeMs == 0 || off.Abs() <= clockSlop:
		return nil
	case off > 0:
		return fmt.Errorf("it is %v ahead: correct the clock that is wrong", off.Round(time.Second))
	}
	return fmt.Errorf("it is %v behind: correct the clock that is wrong", off.Abs().Round(time.Second))
}
