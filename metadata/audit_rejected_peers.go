package metadata

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/ident"
	"github.com/atolldb/atoll/rpc/mtls"
)

// Rejected connections and calls go into the audit log, and anybody who can reach the port can cause them. To keep a
// flood from evicting other audit records, a metadata node counts rejections by reason and proposes one record per
// window. The window starts at a minute and doubles, up to an hour, while rejections continue. A flood therefore adds
// about thirty records per node and day.
//
// Memory is bounded by one counter per reason and one record in flight, about 28 times 400 bytes. If the node stops,
// the counts since its last record are lost, and only its log shows those rejections.
const (
	refusalWindow    = time.Minute
	refusalWindowMax = time.Hour
	sourceBytesMax   = 64
)

// refusals counts the rejected connections and calls since the last audit record.
type refusals struct {
	mu     sync.Mutex
	counts map[string]*raftfsm.Refusal // by reason, one of raftfsm's Refused constants
	some   chan struct{}               // signalled when counts is not empty
}

func newRefusals() *refusals {
	return &refusals{counts: map[string]*raftfsm.Refusal{}, some: make(chan struct{}, 1)}
}

// add counts one rejection of a peer that claimed the given node id and roles.
func (r *refusals) add(reason, node string, roles []mtls.Role, source net.Addr) {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := r.counts[reason]
	if c == nil {
		c = &raftfsm.Refusal{Reason: reason, SinceMs: time.Now().UnixMilli()}
		r.counts[reason] = c
	}
	c.Count++
	c.NodeID, c.Role, c.Source = loggableNodeID(node), rolesText(roles), ""
	if source != nil {
		c.Source = strings.ToValidUTF8(source.String(), "")
		c.Source = c.Source[:min(len(c.Source), sourceBytesMax)]
	}
	select {
	case r.some <- struct{}{}:
	default:
	}
}

// loggableNodeID returns the node id that a peer claims, or a placeholder if it doesn't look like a node id. Such a
// value may be a secret that was pasted into the wrong field, and must not be logged.
func loggableNodeID(node string) string {
	if node != "" && (ident.Check(node) != nil || strings.HasPrefix(node, "atoll")) {
		return "(no id)"
	}
	return node
}

func rolesText(roles []mtls.Role) string {
	meta, data := slices.Contains(roles, mtls.Meta), slices.Contains(roles, mtls.Data)
	switch {
	case meta && data:
		return "server"
	case meta:
		return mtls.RoleWord(mtls.Meta)
	case data:
		return mtls.RoleWord(mtls.Data)
	}
	return ""
}

// drainToCommand returns the counts as a command, sorted by reason, and resets them.
func (r *refusals) drainToCommand() *raftfsm.RecordRefusals {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := &raftfsm.RecordRefusals{}
	for _, refusal := range r.counts {
		c.Refusals = append(c.Refusals, *refusal)
	}
	slices.SortFunc(c.Refusals, func(a, b raftfsm.Refusal) int { return strings.Compare(a.Reason, b.Reason) })
	clear(r.counts)
	select {
	case <-r.some:
	default:
	}
	return c
}

// auditRefusals periodically writes the counted rejections to the audit log, until the context ends.
func (n *Node) auditRefusals(ctx context.Context) {
	first := cmp.Or(n.config.refusalWindow, refusalWindow)
	windows := retry.Backoff{Min: first, Max: max(first, refusalWindowMax)}
	for {
		window := windows.Next()
		select {
		case <-ctx.Done():
			return
		case <-n.refusals.some:
		case <-time.After(window):
			windows.Reset()
			continue
		}
		if !retry.Sleep(ctx, window) {
			return
		}
		c, o := n.refusals.drainToCommand(), consensus.ProposeOptions{RequestID: "refusals:" + newID(), Actor: n.config.NodeID}
		for { // retries use the same request id, so nothing is counted twice
			_, err := n.consensus.Propose(ctx, c, o)
			if _, refused := errors.AsType[*raftfsm.Error](err); err == nil || refused {
				break
			}
			if !retry.Sleep(ctx, first) {
				return
			}
		}
	}
}

// CountRefusedConnection counts a connection to the cluster port that was rejected because of a certificate. Connections
// that don't speak TLS or simply break are ignored.
func (n *Node) CountRefusedConnection(remote net.Addr, err error) {
	invalid, ok := errors.AsType[x509.CertificateInvalidError](err)
	switch {
	case ok && invalid.Reason == x509.Expired:
		n.refusals.add(raftfsm.RefusedEnded, "", nil, remote)
	case errors.Is(err, mtls.ErrForeign):
		n.refusals.add(raftfsm.RefusedForeign, "", nil, remote)
	case mtls.Declined(err):
		n.refusals.add(raftfsm.RefusedByPeer, "", nil, remote)
	}
}

// CountRefusedCall counts a call that mtls.Access has rejected.
func (n *Node) CountRefusedCall(ctx context.Context, p mtls.Peer, err error) {
	if code := status.Code(err); code != codes.PermissionDenied && code != codes.Unauthenticated {
		return // not a rejection: the check was inconclusive, or the method is unknown
	}
	reason := raftfsm.RefusedCall
	if k := n.consensus.State().NodeKey(p.NodeID); p.HasCertificate() && !p.Has(mtls.Meta) && k != nil &&
		(len(k.Roles) == 0 || !bytes.Equal(k.KeySha256, p.KeySHA256[:])) {
		reason = raftfsm.RefusedNode
	}
	n.refusals.add(reason, p.NodeID, p.Roles, addrOf(ctx))
}

func addrOf(ctx context.Context) net.Addr {
	if p, ok := peer.FromContext(ctx); ok {
		return p.Addr
	}
	return nil
}
