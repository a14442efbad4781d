package control

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/atolldb/atoll/internal/cluster/retention"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/internal/leadership"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Run runs the controllers until ctx ends. They act only while this node is the Raft leader.
func (c *Controller) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	if c.config.Dir != "" {
		stored := retention.Open(c.config.Machine, c.config.Dir, time.Now, c.log)
		c.retention = stored.Clock
		formatAllows := func() bool { return feature.RetentionClock.EnabledAt(c.node.State().Format()) }
		wg.Go(func() { stored.Run(ctx, formatAllows) })
	}
	wg.Go(func() { c.runFormatUpgrade(ctx) })
	wg.Go(func() { c.runFailover(ctx) })
	wg.Go(func() { c.runBackupAssignment(ctx) })
	wg.Go(func() { c.runMoves(ctx) })
	wg.Go(func() { c.runArrivalConfirmation(ctx) })
	wg.Go(func() { c.runRestoredNamespaceAssignment(ctx) })
	wg.Go(func() { c.runRanking(ctx) })
	wg.Go(func() { c.runUsageArchive(ctx) })
	loop := leadership.Loop{Node: c.loopNode(), Interval: tick, StateChanged: c.node.Feed().Changed, Signal: c.reported.Next}
	loop.Run(ctx, func(term *leadership.Term) {
		for term.Next() {
			c.stepSwitchoversAndPurges(ctx, term.Number)
		}
	})
}

// stepSwitchoversAndPurges runs one iteration of the controllers that act on the data nodes' status reports. Their proposals are valid only
// in the given Raft term.
func (c *Controller) stepSwitchoversAndPurges(ctx context.Context, term uint64) {
	state := c.node.State()
	reports := c.localReports(&atollpb.ReportsRequest{})
	c.stepLegacySwitchovers(ctx, term, state, reports)
	c.endGracePeriods(ctx, term, state, reports)
	c.recordPurges(ctx, term, state, reports)
}

// endGracePeriods marks deleted namespaces for purging once they can no longer be undeleted, because their grace period has
// expired.
func (c *Controller) endGracePeriods(ctx context.Context, term uint64, state *raftfsm.State, reports []Report) {
	now := c.retention.Trusted(time.Now(), c.config.DeleteGrace) // On a single machine, the data node's clock jumps too.
	ids, slow := graceOver(state, now, reports)
	if slow.node != "" && c.slowClock != slow.node {
		c.log.Warn("the purge of deleted namespaces is delayed: a data node's clock is behind this node's; correct the clock that is wrong",
			"node_id", slow.node, "behind", slow.by.Round(time.Second))
	}
	c.slowClock = slow.node
	if len(ids) > 0 && c.propose(ctx, term, &raftfsm.EndGrace{IDs: ids}) {
		c.log.Info("deleted namespaces whose grace is over", "count", len(ids))
	}
}

// slowClock names a data node whose clock is behind the leader's, and says by how much.
type slowClock struct {
	node string
	by   time.Duration
}

// graceOver returns the deleted namespaces whose grace period has expired both by the leader's clock and by the clock
// of every live data node. A purge can't be undone, so a leader whose clock runs ahead must not decide alone. It
// returns none while a live node has not reported yet. It skips the namespaces of a group whose primary is down, because
// only a primary can purge rows. slow is set if a node's clock delays a namespace by more than clockSkewMax.
func graceOver(state *raftfsm.State, now time.Time, reports []Report) (ids []uint64, slow slowClock) {
	down := map[string]bool{}
	for _, r := range reports {
		if !r.Live {
			down[r.NodeId] = true
			continue
		}
		if r.State == atollpb.NodeState_NODE_STATE_UNSPECIFIED {
			return nil, slowClock{}
		}
		if t, reported := r.estimateNodeTime(); reported && now.Sub(t) > slow.by {
			slow = slowClock{r.NodeId, now.Sub(t)}
		}
	}
	for namespace := range state.NamespacesByPurgeTime() {
		if namespace.PurgeAtMs <= now.UnixMilli() && slices.ContainsFunc(raftfsm.OwnerGroupIDs(namespace), func(g uint32) bool { return down[state.Group(g).GetPrimary()] }) {
			continue
		}
		late := now.Sub(time.UnixMilli(namespace.PurgeAtMs))
		if late < slow.by && late > clockSkewMax {
			return ids, slow
		}
		if late < slow.by || len(ids) == purgeMax {
			break
		}
		ids = append(ids, namespace.Id)
	}
	return ids, slowClock{}
}

// propose submits a command to Raft in the given term, and reports whether it was applied. A refusal is normal: it
// means that the state has changed since the controller read it.
func (c *Controller) propose(ctx context.Context, term uint64, command raftfsm.Command) bool {
	_, err := c.node.ProposeInTerm(ctx, term, command)
	return c.succeededOrLog(ctx, command, err)
}

// succeededOrLog reports whether err is nil, and logs the error otherwise. Expected errors are logged at debug level.
func (c *Controller) succeededOrLog(ctx context.Context, command raftfsm.Command, err error) bool {
	var refusal *raftfsm.Error
	switch {
	case err == nil:
		return true
	case errors.As(err, &refusal), errors.Is(err, consensus.ErrNoLeader), ctx.Err() != nil:
		c.log.Debug("controller's command had no effect", "command", command, "err", err)
	default:
		c.log.Warn("controller's command failed", "err", err)
	}
	return false
}

// stepLegacySwitchovers advances the pending switchovers of groups that have no failover controller, as in a cluster of
// format version 1.
func (c *Controller) stepLegacySwitchovers(ctx context.Context, term uint64, state *raftfsm.State, reports []Report) {
	seen := c.legacySwitchovers
	c.legacySwitchovers = map[uint64]time.Time{}
	for group := range state.Groups() {
		p := group.GetPromotion()
		if p == nil || group.Record != nil {
			continue
		}
		since, before := seen[p.Revision]
		if !before {
			since = time.Now()
		}
		c.legacySwitchovers[p.Revision] = since
		c.stepLegacySwitchover(ctx, term, group, since, reports)
	}
}

// stepLegacySwitchover completes a group's pending switchover once the target has the whole log of the primary, which has
// stopped taking writes. It aborts the switchover after PromotionMax.
func (c *Controller) stepLegacySwitchover(ctx context.Context, term uint64, group *atollpb.Group, since time.Time, reports []Report) {
	p := group.Promotion
	primary, target := find(reports, group.Primary), find(reports, p.Target)
	if final, ok := caughtUp(group, primary, target); ok {
		done := c.propose(ctx, term, &raftfsm.CompletePromotion{
			PromotionRevision: p.Revision, TargetIncarnation: target.Incarnation, FinalIndex: final,
		})
		if done {
			c.log.Info("switchover completed", "group", group.Id, "primary", p.Target, "was", group.Primary, "final_index", final)
		}
		return
	}
	if time.Since(since) < c.config.PromotionMax {
		return
	}
	if c.propose(ctx, term, &raftfsm.AbortPromotion{PromotionRevision: p.Revision}) {
		c.log.Warn("switchover aborted: the target did not catch up in time", "group", group.Id, "target", p.Target, "after", c.config.PromotionMax)
	}
}

func find(reports []Report, id string) *atollpb.NodeReport {
	i := slices.IndexFunc(reports, func(r Report) bool { return r.NodeId == id })
	if i < 0 {
		return &atollpb.NodeReport{}
	}
	return reports[i].NodeReport
}

// caughtUp reports whether the primary has stopped writing for the pending switchover, and the target has applied and
// fsynced the primary's whole log. It also returns the log's last index. The fsync is needed because writes that were
// acknowledged as fsynced must survive a power cut of the new primary too. The primary stays stopped for the whole
// switchover, so the age of its report doesn't matter.
func caughtUp(group *atollpb.Group, primary, target *atollpb.NodeReport) (uint64, bool) {
	final := primary.GetWritten()
	switch {
	case primary.QuiescedRevision != group.Promotion.Revision,
		primary.Incarnation != group.PrimaryIncarnation,
		final.GetHistoryId() != group.HistoryId,
		target.GetWritten().GetHistoryId() != group.HistoryId,
		target.GetWritten().GetIndex() != final.GetIndex(),
		target.GetWritten().GetEpoch() != final.GetEpoch(),
		target.AppliedIndex != final.GetIndex(),
		target.SyncedIndex < final.GetIndex():
		return 0, false
	}
	return final.GetIndex(), true
}

// recordPurges records which nodes have erased the data of deleted namespaces. It then drops the metadata entry (tombstone) of
// each namespace that all registered nodes have erased. Each command covers at most purgeMax namespaces, so that a mass
// deletion can't delay a switchover.
func (c *Controller) recordPurges(ctx context.Context, term uint64, state *raftfsm.State, reports []Report) {
	for _, r := range reports {
		if ids := purged(state, r); len(ids) > 0 {
			c.propose(ctx, term, &raftfsm.ReportPurged{NodeID: r.NodeId, Incarnation: r.Incarnation, Namespaces: ids})
		}
	}
	if state.Revision() == c.purgeRevision {
		return
	}
	ids := droppable(state)
	if len(ids) == 0 {
		c.purgeRevision = state.Revision() // Skip the search until the state changes.
		return
	}
	if c.propose(ctx, term, &raftfsm.DropTombstones{IDs: ids}) {
		c.log.Debug("forgot deleted namespaces that every node has purged", "count", len(ids))
	}
}

// purged returns the deleted namespaces whose data a node reports as erased, but for which the metadata doesn't record
// that yet. The list is short, because a node stops reporting a namespace once the metadata records it.
func purged(state *raftfsm.State, r Report) []uint64 {
	var ids []uint64
	for _, id := range r.PurgedNamespaces {
		namespace := state.Namespace(id)
		if namespace == nil || namespace.State != atollpb.NamespaceState_NAMESPACE_STATE_DELETED {
			continue
		}
		waits := slices.ContainsFunc(state.UnpurgedNodes(namespace), func(n *atollpb.Node) bool { return n.Id == r.NodeId })
		if waits {
			ids = append(ids, id)
		}
		if len(ids) == purgeMax {
			break
		}
	}
	return ids
}

// droppable returns the ids of the deleted namespaces whose data every registered node has erased, so that the metadata
// can forget them. It returns none while a primary is not registered, as after a restore from a backup. That primary
// may still hold rows, and nothing would ever delete the rows of a forgotten namespace.
func droppable(state *raftfsm.State) []uint64 {
	for group := range state.Groups() {
		if !raftfsm.Vacant(group) && state.Node(group.Primary) == nil {
			return nil
		}
	}
	nodes := 0
	for range state.Nodes() {
		nodes++
	}
	var ids []uint64
	for tombstone := range state.Tombstones() {
		if len(tombstone.PurgedBy) < nodes || len(state.UnpurgedNodes(tombstone)) > 0 {
			continue
		}
		ids = append(ids, tombstone.Id)
		if len(ids) == purgeMax {
			break
		}
	}
	return ids
}
