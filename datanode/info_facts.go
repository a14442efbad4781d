package datanode

import (
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/internal/region/standby"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// livenessAgeMax is how long the metadata leader's list of nodes that are down is trusted. It covers an election.
const livenessAgeMax = 10 * time.Second

// Facts implements command.Node. It returns the node's status, for commands such as INFO.
//
// Facts must not call Store.Enter (register as a reader), which could deadlock. The caller is already a registered
// reader, a role change waits for all readers, and Enter waits for the role change.
func (n *Node) Facts() command.Facts {
	st := n.member.Status()
	f := command.Facts{
		NodeID: n.cfg.NodeID, Incarnation: n.identity.Incarnation(), RESPAddr: n.cfg.RESPAddr, ClusterAddr: n.cfg.ClusterAddr,
		State: stateName(st.State), Note: st.Note, SourceUp: st.SourceUp, Syncing: st.Syncing,
		ViewAge: n.views.SinceLastContact(), Roster: n.member.Roster(), Liveness: n.liveness.RecentAnswer(n.cfg.TimeoutScale.Scale(livenessAgeMax)),
	}
	f.FullSyncs, f.PartialSyncs, f.PartialSyncsDenied = n.member.SyncCounts()
	if reading := n.disk.Load(); reading != nil {
		f.Disk = reading.use
	}
	if !st.Heard.IsZero() {
		f.LagSeconds = int64(time.Since(st.Heard).Seconds())
	}
	s := n.member.Store()
	if s == nil {
		return f
	}
	if why := n.member.Divergence(); why != "" {
		f.Note = why
	}
	if why := readOnly(s); why != "" {
		f.State, f.Note, f.Damaged = "read-only", why, s.FirstCorruption() != nil
	}
	log, applied := s.Log().State(), s.Applied()
	f.Written = command.Position{History: applied.History, Epoch: log.LastEpoch, Index: log.Last}
	f.SyncedIndex, f.CommitIndex, f.AppliedIndex = log.SyncedIndex, log.Committed, applied.Index
	v := n.views.Current()
	f.Standbys = n.member.Standbys()
	for _, k := range n.member.Followers() {
		if v != nil && standby.Is(v.Group(n.member.GroupID()), k.NodeID) {
			continue // Clients read from the listed replicas, and pass their number to WAIT.
		}
		follower := command.FollowerFacts{NodeID: k.NodeID, AppliedIndex: k.Applied, LagSeconds: int64(time.Since(k.Heard).Seconds()), Copying: k.Applied == 0 && log.Last > 0}
		if v != nil {
			follower.RESPAddr = v.Node(k.NodeID).GetRespAddr()
		}
		f.Followers = append(f.Followers, follower)
	}
	return f
}

func stateName(s atollpb.NodeState) string {
	switch s {
	case atollpb.NodeState_NODE_STATE_SERVING:
		return "serving"
	case atollpb.NodeState_NODE_STATE_SYNCING:
		return "syncing"
	case atollpb.NodeState_NODE_STATE_READ_ONLY:
		return "read-only"
	default:
		return "loading"
	}
}
