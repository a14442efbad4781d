package metadata

import (
	"context"
	"net"

	"github.com/atolldb/atoll/rpc/mtls"
)

// Deprecated: Use CountRefusedConnection.
func (n *Node) RefusedConnection(remote net.Addr, err error) { n.CountRefusedConnection(remote, err) }

// Deprecated: Use CountRefusedCall.
func (n *Node) RefusedCall(ctx context.Context, p mtls.Peer, err error) {
	n.CountRefusedCall(ctx, p, err)
}

// Deprecated: Use Bootstrap.
func (n *Node) Found() error { return n.Bootstrap() }

// Deprecated: Use ObservePeerCertificate.
func (n *Node) Shown(p mtls.Peer) { n.ObservePeerCertificate(p) }

// Deprecated: Use PrepareShutdown.
func (n *Node) Leave(ctx context.Context) error { return n.PrepareShutdown(ctx) }

// Deprecated: Use CheckEnrolled.
func (n *Node) Enrolled(ctx context.Context, p mtls.Peer) error { return n.CheckEnrolled(ctx, p) }

// Deprecated: Use HasOtherNodeAt.
func (n *Node) OtherNodeAt(addr string) bool { return n.HasOtherNodeAt(addr) }
