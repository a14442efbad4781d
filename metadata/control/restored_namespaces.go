package control

import (
	"context"
	"slices"
	"time"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/metadata/internal/leadership"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	settleEvery = 500 * time.Millisecond
	settleMax   = 1024 // namespaces in one SettleNamespaces
)

// runRestoredNamespaceAssignment gives each namespace of a restored cluster to the group with its newest copy, and lists the
// other copies as stale, while this node is the Raft leader.
func (c *Controller) runRestoredNamespaceAssignment(ctx context.Context) {
	loop := leadership.Loop{Node: c.loopNode(), Interval: settleEvery, Periodic: true}
	loop.Run(ctx, func(term *leadership.Term) {
		var unsettled []uint64 // The shards that have Placement.restored. Each term searches all shards only once.
		searched := false
		for term.Next() {
			state := c.node.State()
			if !state.RestoredFromBackups() {
				continue
			}
			if !searched {
				unsettled = allShardIDs(state)
				searched = true
			}
			unsettled = slices.DeleteFunc(unsettled, func(id uint64) bool { return state.Shard(placement.ShardID(id)).Placement.GetRestored() == nil })
			if len(unsettled) > 0 {
				c.assignRestored(ctx, term.Number, state, unsettled)
			}
		}
	})
}

func allShardIDs(state *raftfsm.State) (ids []uint64) {
	for n := range state.AllNamespaces() {
		for _, s := range placement.AllShards(n) {
			ids = append(ids, uint64(s.ID))
		}
	}
	return ids
}

func (c *Controller) assignRestored(ctx context.Context, term uint64, state *raftfsm.State, unsettled []uint64) {
	for _, command := range settleRestored(state, c.localReports(&atollpb.ReportsRequest{}), unsettled, time.Now()) {
		applied := c.propose(ctx, term, command)
		assign, isAssignment := command.(*raftfsm.AssignNamespace)
		if applied && isAssignment && assign.Group != 0 {
			s := state.Shard(placement.ShardID(assign.ID))
			c.log.Warn("assigned a namespace that was moving at the end of the backups to the group with its newest complete copy",
				"namespace", s.Tenant.Name, "group", assign.Group, "owner_in_backup", s.Owner(), "shard_id", s.ID)
		}
	}
}

// settleRestored returns the commands to propose for the shards that have Placement.restored.
func settleRestored(state *raftfsm.State, reports []Report, unsettled []uint64, now time.Time) (commands []raftfsm.Command) {
	stray := map[uint64]bool{}
	known := state.Revision() // All primaries have reported on the records up to this revision.
	for g := range state.Groups() {
		report := primaryReport(g, reports)
		for _, c := range report.StrayCopies {
			decides, _ := ShardOfStray(state, g.Id, c)
			stray[uint64(decides.ID)] = true
		}
		if hasCheckedCopies(g, report) && len(report.StrayCopies) < strayCopiesMax {
			known = min(known, report.ViewRevision)
		} else if !raftfsm.Vacant(g) {
			known = 0
		}
	}
	var settled []uint64
	assigned := map[uint64]bool{} // An assignment changes the revision that the next one in its namespace expects.
	for _, id := range unsettled {
		s := state.Shard(placement.ShardID(id))
		switch n := s.Tenant; {
		case n.State != atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE: // Primaries report on it once it is undeleted.
		case !s.IsActive():
			if len(settled) < settleMax && slotsAreServed(state, reports, s) {
				settled = append(settled, id)
			}
		case stray[id]:
			if command := PlanRestored(s, CopiesOfShard(state, reports, s)); command != nil && !assigned[n.Id] {
				assigned[n.Id] = true
				command.DropAtMs = now.Add(raftfsm.RestoredGrace).UnixMilli()
				commands = append(commands, command)
			}
		// The worker of a primary checks a changed record a moment after the primary reports the view with it.
		case n.ModifiedRevision <= known && len(settled) < settleMax && (n.ModifiedMs <= state.Cluster().CreatedMs || now.Sub(time.UnixMilli(n.ModifiedMs)) > time.Minute):
			settled = append(settled, id)
		}
	}
	if len(settled) > 0 {
		commands = append(commands, &raftfsm.SettleNamespaces{IDs: settled})
	}
	return commands
}

// PlanRestored returns the assignment that the metadata leader makes by itself for a namespace of a restored cluster.
// It returns nil if there is nothing to do, if a group that may have a newer copy is missing, or if an operator has to
// decide.
func PlanRestored(s raftfsm.Shard, c Copies) *raftfsm.AssignNamespace {
	p, owner := s.Placement, s.Owner()
	if _, known := c.ByGroup[owner]; !known || c.Adopting || c.HasChildren || p.GetRestored() == nil {
		return nil
	}
	if c.Refused {
		to := placement.NewestRestored(p.Restored, c.ByGroup)
		if to == 0 || !placement.AsRestored(p) || len(c.UnreportedGroups(p)) > 0 {
			return nil
		}
		return c.assignCommand(s, to, false)
	}
	// The owner may have accepted writes since the restore, so it keeps the namespace. A complete copy of a later attempt
	// may have writes that the owner lacks, which is a conflict.
	outdated := slices.DeleteFunc(slices.Clone(c.Stray), func(g uint32) bool {
		other := c.ByGroup[g]
		return other.IsComplete() && (!placement.AsRestored(p) || other.Move >= p.PlacedBy)
	})
	var unfinished []placement.Location // A backup may end during a split that was abandoned later.
	for _, f := range c.Orphans {
		if f.Phase == placement.Incoming {
			unfinished = append(unfinished, f.Location)
		}
	}
	if len(outdated)+len(unfinished) == 0 {
		return nil
	}
	return &raftfsm.AssignNamespace{ID: uint64(s.ID), ExpectedRevision: s.Tenant.ModifiedRevision, Discard: outdated, DiscardOrphans: unfinished}
}
