package server

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"github.com/atolldb/atoll/internal/network/connlimit"
	"github.com/atolldb/atoll/internal/network/directrpc"
	"github.com/atolldb/atoll/metadata"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/mtls"
)

// setUpClusterPort sets up mutual TLS on the cluster port, and the servers for gRPC with their access control.
func (n *node) setUpClusterPort(data bool) {
	secret := n.secret
	if !slices.Contains(n.roles, mtls.Meta) { // Only metadata nodes answer bootstrap requests.
		secret = nil
	}
	n.rejections = &rejectionLog{log: n.log}
	handshake := n.identity.AcceptFuncWithOptions(mtls.AcceptOptions{Refused: n.rejections.logHandshake, Secret: secret, Misdirected: n.isOtherNodesHost})
	n.mux = rpc.SplitBy(connlimit.Listen(n.lis.cluster, n.lis.budget.Handshakes), func(ctx context.Context, raw net.Conn) (net.Conn, rpc.Part, error) {
		defer connlimit.Exempt(raw) // The peer is then a node, or one of the few without a certificate that package mtls admits.
		return handshake(ctx, raw)
	})
	if !data {
		_ = n.mux.HandoffListener().Close() // This never fails.
		_ = n.mux.DirectListener().Close()
	}
	access := mtls.Access{Refused: n.rejections.logCall, Enrolled: func(ctx context.Context, p mtls.Peer) error {
		if n.meta != nil {
			return n.meta.CheckEnrolled(ctx, p)
		}
		return n.data.CheckEnrolled(ctx, p)
	}}
	access.Shown = func(p mtls.Peer) {
		if n.meta != nil {
			n.meta.ObservePeerCertificate(p)
		}
	}
	options := append(serverOptions(data), grpc.Creds(n.identity.ServerCredentials()))
	n.grpc = grpc.NewServer(append(options, access.Options()...)...)
	n.direct = &directrpc.Server{
		Methods:     []string{atollpb.Replication_Follow_FullMethodName},
		Interceptor: access.StreamInterceptor(), TimeoutScale: rpc.TimeoutScale(n.config.Int("timeout-scale")),
	}
}

// isOtherNodesHost reports whether the cluster knows a host name, with this node's cluster port, as the address of another
// node.
func (n *node) isOtherNodesHost(host string) bool {
	_, port, _ := net.SplitHostPort(n.lis.advertised.cluster)
	addr := net.JoinHostPort(host, port)
	if addr == n.lis.advertised.cluster || !n.opened.Load() {
		return false
	}
	return n.meta != nil && n.meta.HasOtherNodeAt(addr) || n.data != nil && n.data.HasOtherNodeAt(addr)
}

// rejectionLog logs the connections and calls that the cluster port rejects. It logs at most one line a second, so that
// unauthenticated peers can't flood the log. A metadata node also records them in the audit log.
type rejectionLog struct {
	log  *slog.Logger
	meta atomic.Pointer[metadata.Node] // nil without a metadata node, or until it is open

	mu      sync.Mutex
	last    time.Time
	dropped int
}

// rejectionLogInterval is the least time between two lines.
const rejectionLogInterval = time.Second

// logHandshake records a failed TLS handshake. Only a foreign certificate gets a warning; other failures are logged at
// debug level.
func (r *rejectionLog) logHandshake(remote net.Addr, err error) {
	if m := r.meta.Load(); m != nil {
		m.CountRefusedConnection(remote, err)
	}
	if !errors.Is(err, mtls.ErrForeign) {
		r.log.Debug("a connection to the cluster port failed", "remote_addr", remote.String(), "err", err)
		return
	}
	r.warn("refused a connection to the cluster port", "remote_addr", remote.String(), "err", err)
}

func (r *rejectionLog) logCall(ctx context.Context, p mtls.Peer, method string, err error) {
	if m := r.meta.Load(); m != nil {
		m.CountRefusedCall(ctx, p, err)
	}
	r.warn("refused a call", "node_id", p.NodeID, "method", method, "err", err)
}

func (r *rejectionLog) warn(message string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	if now.Sub(r.last) < rejectionLogInterval {
		r.dropped++
		return
	}
	r.log.Warn(message, append(args, "not_logged", r.dropped)...)
	r.last, r.dropped = now, 0
}

// serverOptions returns the gRPC options of the cluster port. Only a data node receives client values. A metadata node
// keeps gRPC's default limit of 4 MiB per message, which bounds the memory that a peer can make it allocate.
func serverOptions(data bool) []grpc.ServerOption {
	options := []grpc.ServerOption{
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: 10 * time.Second, Timeout: 10 * time.Second}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Second, PermitWithoutStream: true}),
	}
	if data {
		options = append(options, grpc.MaxRecvMsgSize(rpc.MessageBytesMax))
		// With adaptive windows, gRPC answers nearly every acknowledgement of a replica with a ping, to estimate the bandwidth.
		options = append(options, grpc.StaticStreamWindowSize(4<<20), grpc.StaticConnWindowSize(8<<20))
	}
	return options
}
