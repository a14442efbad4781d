package datanode

import (
	"cmp"
	"fmt"

	"github.com/atolldb/atoll/datanode/replication"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Ready returns nil if the node should get new clients, and reports whether it is the primary. A node that is loading,
// cut off or draining is not ready.
//
// Unlike a command, it doesn't register as a reader of the store, so it never waits for a role change or a large write.
func (n *Node) Ready() (primary bool, err error) {
	st, s, v := n.member.Status(), n.member.Store(), n.views.Current()
	if s == nil || v == nil || st.State == atollpb.NodeState_NODE_STATE_LOADING || n.member.Blocked() != nil ||
		!replication.ViewBeforeData(v.Revision(), s.Applied().MinRevision) {
		return false, fmt.Errorf("loading: %s", cmp.Or(st.Note, "the view is older than the data"))
	}
	if limit := n.cfg.Run.ViewStaleMax; limit > 0 && n.views.Silence() > limit {
		return false, fmt.Errorf("cut off: the metadata service has been silent for more than view-stale-max (%s)", limit)
	}
	state := n.member.ProbeState()
	return state.Primary, state.Ready()
}

// SafeToStop returns nil if the node's group keeps a primary and min-insync members in sync without this node.
func (n *Node) SafeToStop() error { return n.member.ProbeState().SafeToStop() }
