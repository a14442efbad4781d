package datanode

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/atolldb/atoll/datanode/replication"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// errLoading leaves out the node's note, which may quote an error with a tenant's key. Probes need no token.
var errLoading = errors.New("loading: the node can't serve its data yet: run atoll node list to see the reason")

// Ready returns nil if the node should get new clients, and reports whether it is the primary. A node that is loading,
// cut off or draining is not ready.
//
// Unlike a command, it doesn't register as a reader of the store, so it never waits for a role change or a large write.
func (n *Node) Ready() (primary bool, err error) {
	st, s, v := n.member.Status(), n.member.Store(), n.views.Current()
	if s == nil || v == nil || st.State == atollpb.NodeState_NODE_STATE_LOADING || n.member.BlockedReason() != nil ||
		!replication.ViewBeforeData(v.Revision(), s.Applied().MinRevision) {
		return false, errLoading
	}
	if err := n.checkCurrentHistory(); err != nil {
		return false, fmt.Errorf("loading: %w", err)
	}
	if limit := n.cfg.Run.ViewStaleMax; limit > 0 && n.views.SinceLastContact() > limit {
		return false, fmt.Errorf("cut off: the metadata service has been unreachable for more than view-stale-max (%s)", limit)
	}
	state := n.member.ProbeState()
	return state.Primary, state.Ready()
}

// SafeToStop returns nil if the node's group keeps a primary and min-insync members in sync without this node.
func (n *Node) SafeToStop() error { return n.member.ProbeState().SafeToStop() }

// SetStopReserved sets whether the group's other nodes count this node as stopping in their SafeToStop.
func (n *Node) SetStopReserved(reserved bool) { n.member.SetStopReserved(reserved) }

// AwaitStopAnnounced waits until the primary has confirmed what SetStopReserved has set, for a few seconds at most.
func (n *Node) AwaitStopAnnounced(ctx context.Context) error {
	return n.member.AwaitStopReservationVisible(ctx)
}

// IsAdminToken reports whether the node's view has a valid admin token with this secret.
func (n *Node) IsAdminToken(secret string) bool {
	v := n.views.Current()
	if v == nil || n.trust.Check(v) != nil {
		return false
	}
	grant, err := v.Authenticate("", []byte(secret), time.Now().UnixMilli())
	return err == nil && grant.IsAdmin()
}
