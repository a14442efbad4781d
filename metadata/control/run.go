package control

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Run lets the controllers act while this node leads, until the context ends.
func (c *Controller) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { c.runFormatUpgrade(ctx) })
	wg.Go(func() { c.runFailover(ctx) })
	wg.Go(func() { c.runBackupAssignment(ctx) })
	for ctx.Err() == nil {
		c.mu.Lock()
		reported := c.reported
		c.mu.Unlock()
		changed, leader := c.node.Feed().Changed(), c.node.LeaderChanged()
		if term, ok := c.lead(); ok {
			c.step(ctx, term)
		}
		timer := time.NewTimer(tick)
		select {
		case <-ctx.Done():
		case <-reported:
		case <-changed:
		case <-leader:
		case <-timer.C:
		}
		timer.Stop()
	}
}

// step does what the state and the reports of one term call for.
func (c *Controller) step(ctx context.Context, term uint64) {
	state := c.node.State()
	reports := c.localReports(&atollpb.ReportsRequest{})
	c.stepLegacyPromotions(ctx, term, state, reports)
	c.endGraces(ctx, term, state, reports)
	c.purge(ctx, term, state, reports)
}

// endGraces makes tombstones of the namespaces whose time in grace is over.
func (c *Controller) endGraces(ctx context.Context, term uint64, state *raftfsm.State, reports []Report) {
	ids, slow := graceOver(state, time.Now(), reports)
	if slow.node != "" && c.slowClock != slow.node {
		c.log.Warn("deleted namespaces are kept beyond their time: a data node's clock is behind this node's; set the one that is wrong",
			"node_id", slow.node, "behind", slow.by.Round(time.Second))
	}
	c.slowClock = slow.node
	if len(ids) > 0 && c.propose(ctx, term, &raftfsm.EndGrace{IDs: ids}) {
		c.log.Info("deleted namespaces whose grace is over", "count", len(ids))
	}
}

// slowClock is a data node's that is behind the leader's.
type slowClock struct {
	node string
	by   time.Duration
}

// graceOver returns the namespaces whose time in grace is over by the leader's clock and by those of the live data nodes:
// a purge can't be undone, and a leader whose clock is a day ahead would do it a day too soon. There are none while one of
// these nodes has yet to report, or a primary is down, without which no row is purged. A clock is named if a namespace
// waits for it that was due clockSkewMax ago.
func graceOver(state *raftfsm.State, now time.Time, reports []Report) (ids []uint64, slow slowClock) {
	for _, r := range reports {
		if !r.Live && r.NodeId != state.GroupOf(r.NodeId).GetPrimary() {
			continue
		}
		if !r.Live || r.State == atollpb.NodeState_NODE_STATE_UNSPECIFIED {
			return nil, slowClock{}
		}
		if t, reported := r.clock(); reported && now.Sub(t) > slow.by {
			slow = slowClock{r.NodeId, now.Sub(t)}
		}
	}
	for namespace := range state.Due() {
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

// propose hands a decision to the log. A refusal means that the state has moved on since.
func (c *Controller) propose(ctx context.Context, term uint64, command raftfsm.Command) bool {
	_, err := c.node.ProposeInTerm(ctx, term, command)
	return c.succeeded(ctx, command, err)
}

// succeeded reports whether a decision had its effect, and logs why not.
func (c *Controller) succeeded(ctx context.Context, command raftfsm.Command, err error) bool {
	var refusal *raftfsm.Error
	switch {
	case err == nil:
		return true
	case errors.As(err, &refusal), errors.Is(err, consensus.ErrNoLeader), ctx.Err() != nil:
		c.log.Debug("controller's command had no effect", "command", command, "err", err)
	default:
		c.log.Warn("controller's command", "err", err)
	}
	return false
}

// stepLegacyPromotions goes on with the planned promotion of each group without a record that has one under way.
func (c *Controller) stepLegacyPromotions(ctx context.Context, term uint64, state *raftfsm.State, reports []Report) {
	seen := c.promotions
	c.promotions = map[uint64]time.Time{}
	for group := range state.Groups() {
		p := group.GetPromotion()
		if p == nil || group.Record != nil {
			continue
		}
		since, before := seen[p.Revision]
		if !before {
			since = time.Now()
		}
		c.promotions[p.Revision] = since
		c.stepLegacyPromotion(ctx, term, group, since, reports)
	}
}

// stepLegacyPromotion completes the planned promotion under way in a group once the target has all that the quiesced primary
// wrote, and ends it when that takes too long.
func (c *Controller) stepLegacyPromotion(ctx context.Context, term uint64, group *atollpb.Group, since time.Time, reports []Report) {
	p := group.Promotion
	primary, target := find(reports, group.Primary), find(reports, p.Target)
	if final, ok := caughtUp(group, primary, target); ok {
		done := c.propose(ctx, term, &raftfsm.CompletePromotion{
			PromotionRevision: p.Revision, TargetIncarnation: target.Incarnation, FinalIndex: final,
		})
		if done {
			c.log.Info("promotion completed", "group", group.Id, "primary", p.Target, "was", group.Primary, "final_index", final)
		}
		return
	}
	if time.Since(since) < c.config.PromotionMax {
		return
	}
	if c.propose(ctx, term, &raftfsm.AbortPromotion{PromotionRevision: p.Revision}) {
		c.log.Warn("promotion aborted: the target did not catch up in time", "group", group.Id, "target", p.Target, "after", c.config.PromotionMax)
	}
}

func find(reports []Report, id string) *atollpb.NodeReport {
	i := slices.IndexFunc(reports, func(r Report) bool { return r.NodeId == id })
	if i < 0 {
		return &atollpb.NodeReport{}
	}
	return reports[i].NodeReport
}

// caughtUp reports whether the primary has quiesced for the group's promotion and the target has applied and
// fsynced its log to the end, with the end's index. What was fsynced before an acknowledgement must outlive a
// power cut of the new primary too. A quiesced primary stays so while the promotion lasts, so an
// old report of it is as good as a new one.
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

// purge writes reported purges into tombstones, and drops those that every registered node has purged. One
// step proposes a bounded part of what there is: a promotion must not wait behind a thousand deletions.
func (c *Controller) purge(ctx context.Context, term uint64, state *raftfsm.State, reports []Report) {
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
		c.purgeRevision = state.Revision() // only another state can have more
		return
	}
	if c.propose(ctx, term, &raftfsm.DropTombstones{IDs: ids}) {
		c.log.Debug("forgot deleted namespaces that every node has purged", "count", len(ids))
	}
}

// purged returns the tombstones that a node has purged and that don't say so yet. A node reports a purge
// until its view has it, so these are few.
func purged(state *raftfsm.State, r Report) []uint64 {
	var ids []uint64
	for _, id := range r.PurgedNamespaces {
		namespace := state.Namespace(id)
		if namespace == nil || namespace.State != atollpb.NamespaceState_NAMESPACE_STATE_DELETED {
			continue
		}
		waits := slices.ContainsFunc(state.Unpurged(namespace), func(n *atollpb.Node) bool { return n.Id == r.NodeId })
		if waits {
			ids = append(ids, id)
		}
		if len(ids) == purgeMax {
			break
		}
	}
	return ids
}

// droppable returns tombstones that no registered node has yet to purge. While a primary isn't registered, which is so after a restore,
// there are none: its rows would be nobody's.
func droppable(state *raftfsm.State) []uint64 {
	for group := range state.Groups() {
		if state.Node(group.Primary) == nil {
			return nil
		}
	}
	nodes := 0
	for range state.Nodes() {
		nodes++
	}
	var ids []uint64
	for tombstone := range state.Tombstones() {
		if len(tombstone.PurgedBy) < nodes || len(state.Unpurged(tombstone)) > 0 {
			continue
		}
		ids = append(ids, tombstone.Id)
		if len(ids) == purgeMax {
			break
		}
	}
	return ids
}
