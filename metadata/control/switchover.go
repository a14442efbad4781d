package control

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// catchUpTimeout is how long a planned hand-over may hold writes for: the target gets the last of the primary's log in that time.
const catchUpTimeout = time.Second

// stepSwitchover goes on with the planned promotion of a group. It waits until the target may lead, and only then has the primary stop. acted is false where there
// is nothing to do but wait.
func (fc *failoverController) stepSwitchover(ctx context.Context, r group.Record, p *atollpb.Promotion) (acted, busy bool) {
	fc.mu.Lock()
	_, failed := fc.failed[p.Revision]
	if fc.plannedRevision != p.Revision {
		fc.plannedRevision, fc.plannedAt = p.Revision, time.Now()
	}
	since := fc.plannedAt
	why, unknown := fc.switchoverBlocker(r, p.Target), fc.contactUnknown(r.Primary.Node) || fc.contactUnknown(p.Target)
	replaces := r.Failover == group.Off && fc.watch.Gone && r.MayLead(memberOf(r, p.Target)) && fc.liveHeartbeat(memberOf(r, p.Target)) != nil
	fc.mu.Unlock()
	switch {
	case failed: // the primary goes on in a new epoch, which ends the promotion too
		return false, false
	case why == "":
		return true, !fc.switchOver(ctx, r, p)
	case replaces:
		return true, !fc.replaceGonePrimary(ctx, r, p)
	case unknown: // the leader before may have had the primary stop already, for this target
		return true, true
	case time.Since(since) < fc.promotionMax:
		return false, false
	}
	fc.abortSwitchover(ctx, r, p, why)
	return true, false
}

// contactUnknown reports whether the leader doesn't know yet if a node answers. It is called with mu.
func (fc *failoverController) contactUnknown(id string) bool {
	a := fc.nodes[id]
	return a != nil && a.contact == atollpb.Contact_CONTACT_UNSPECIFIED
}

// switchoverBlocker says why a node can't take over now; empty: it can. It is called with mu.
func (fc *failoverController) switchoverBlocker(r group.Record, target string) string {
	m := memberOf(r, target)
	switch {
	case fc.liveHeartbeat(r.Primary) == nil && r.Failover == group.Off:
		return fmt.Sprintf("the primary, node %s, doesn't answer, and may still serve clients while failover is off: stop its process, or end its machine and use --accept-loss", r.Primary.Node)
	case fc.liveHeartbeat(r.Primary) == nil:
		return fmt.Sprintf("the primary, node %s, doesn't answer the metadata leader", r.Primary.Node)
	case !r.MayLead(m):
		return fmt.Sprintf("node %s doesn't have everything yet", target)
	case fc.liveHeartbeat(m) == nil:
		return fmt.Sprintf("node %s doesn't answer the metadata leader", target)
	}
	return ""
}

// switchOver has the primary stop and the target take over all of its log. Where that fails, the primary gets a new epoch at once. It reports whether a new epoch
// has begun.
func (fc *failoverController) switchOver(ctx context.Context, r group.Record, p *atollpb.Promotion) bool {
	fc.recordStart(r, Planned, fmt.Sprintf("node %s is to lead", p.Target))
	timeout := fc.scale.Of(catchUpTimeout)
	wait, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	stopped, err := fc.requestPromise(wait, r.Primary.Node, &atollpb.PromiseRequest{Epoch: r.Epoch})
	if err != nil { // it may have promised all the same: then it says so, and gets a new epoch
		fc.abortSwitchover(ctx, r, p, fmt.Sprintf("the primary, node %s, hasn't stopped: %v", r.Primary.Node, err))
		return true
	}
	end := stopped.Log.End()
	late, cancel := context.WithTimeout(ctx, timeout+fc.scale.Of(latePromiseTimeout))
	defer cancel()
	_, err = fc.requestPromise(late, p.Target, &atollpb.PromiseRequest{
		Epoch: r.Epoch, WaitMs: timeout.Milliseconds(), Reach: &atollpb.Position{HistoryId: end.History, Epoch: end.Epoch, Index: end.Index},
	})
	if err == nil && fc.proposePrimary(ctx, r.Epoch, p.Target) {
		return true
	}
	why := fmt.Sprintf("node %s didn't get the end of the log within %v", p.Target, timeout)
	if err != nil {
		why += ": " + err.Error()
	}
	fc.recordSwitchoverFailure(r, p, why)
	return fc.proposePrimary(ctx, r.Epoch, "")
}

// replaceGonePrimary does for an operator what a group with failover does by itself: the primary's process has ended. The target promises first, and so leads unless another
// member has more.
func (fc *failoverController) replaceGonePrimary(ctx context.Context, r group.Record, p *atollpb.Promotion) bool {
	reason := fmt.Sprintf("node %s is to lead, and the process of node %s is gone", p.Target, r.Primary.Node)
	fc.recordStart(r, Planned, reason)
	wait, cancel := context.WithTimeout(ctx, fc.scale.Of(promiseTimeout))
	defer cancel()
	if _, err := fc.requestPromise(wait, p.Target, &atollpb.PromiseRequest{Epoch: r.Epoch}); err != nil {
		fc.log.Debug("no promise", "node_id", p.Target, "epoch", r.Epoch, "err", err)
		return false
	}
	return fc.failOver(ctx, r, Planned, reason)
}

// replaceable reports whether a node may take the place of a primary that is gone, though failover is off: the group's keeper looks whether it is.
func replaceable(g *atollpb.Group, target string) bool {
	r, ok := group.RecordOf(g)
	return ok && r.Failover == group.Off && r.MayLead(memberOf(r, target))
}

// abortSwitchover ends a promotion that hasn't made the primary stop.
func (fc *failoverController) abortSwitchover(ctx context.Context, r group.Record, p *atollpb.Promotion, why string) {
	fc.recordSwitchoverFailure(r, p, why)
	if _, err := fc.propose(ctx, &raftfsm.AbortPromotion{PromotionRevision: p.Revision}); err != nil {
		fc.log.Debug("the promotion isn't aborted", "err", err)
	}
}

// recordSwitchoverFailure notes why a promotion comes to nothing.
func (fc *failoverController) recordSwitchoverFailure(r group.Record, p *atollpb.Promotion, why string) {
	fc.recordStart(r, Planned, fmt.Sprintf("node %s is to lead", p.Target))
	fc.mu.Lock()
	defer fc.mu.Unlock()
	if len(fc.failed) >= failedMax {
		clear(fc.failed)
	}
	fc.failed[p.Revision], fc.last.Failed = why, why
	fc.autoSwitchoverAt = time.Now().Add(fc.autoSwitchoverBackoff.Next())
	fc.log.Warn("the hand-over was given up", "target", p.Target, "primary", r.Primary.Node, "why", why)
}

// beginAutoSwitchover begins a hand-over from a primary that is about to end, unfit, or draining.
func (fc *failoverController) beginAutoSwitchover(ctx context.Context, r group.Record) {
	fc.mu.Lock()
	why, target := fc.autoSwitchoverReason(r), fc.bestSuccessor(r, r.Primary.Node)
	wait := time.Until(fc.autoSwitchoverAt)
	fc.mu.Unlock()
	if why == "" || target == "" || wait > 0 {
		return
	}
	fc.log.Info("the primary hands over", "primary", r.Primary.Node, "to", target, "why", why)
	if _, err := fc.propose(ctx, &raftfsm.BeginPromotion{Target: target}); err != nil {
		fc.log.Debug("the hand-over doesn't begin", "err", err)
	}
}

// autoSwitchoverReason says why another node should lead in the primary's place; empty: none should. With failover off only an operator's word counts.
func (fc *failoverController) autoSwitchoverReason(r group.Record) string {
	heartbeat := fc.liveHeartbeat(r.Primary)
	switch {
	case slices.ContainsFunc(r.Nodes, func(n group.Node) bool { return n.Member == r.Primary && n.Draining }):
		return "it is draining"
	case r.Failover == group.Off || heartbeat == nil:
		return ""
	case heartbeat.Stopping:
		return "its process is about to end"
	}
	return heartbeat.Unfit
}

// bestSuccessor returns the node that can take over with the least delay; empty: none can. It is called with mu.
func (fc *failoverController) bestSuccessor(r group.Record, except string) string {
	best, end := "", group.Position{}
	for _, n := range r.Nodes {
		heartbeat := fc.liveHeartbeat(n.Member)
		if n.Node == except || n.Draining || n.Follows || heartbeat == nil || heartbeat.Stopping || heartbeat.Unfit != "" || !r.MayLead(n.Member) {
			continue
		}
		at := group.Position{Epoch: heartbeat.Written.GetEpoch(), Index: heartbeat.Written.GetIndex()}
		if best == "" || at.Epoch > end.Epoch || at.Epoch == end.Epoch && at.Index > end.Index {
			best, end = n.Node, at
		}
	}
	return best
}
