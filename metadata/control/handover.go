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

// reachWait is how long a planned hand-over may hold writes for: the target gets the last of the primary's log in that time.
const reachWait = time.Second

// handOver goes on with the planned promotion of a group. It waits until the target may lead, and only then has the primary stop. acted is false where there
// is nothing to do but wait.
func (k *keeper) handOver(ctx context.Context, r group.Record, p *atollpb.Promotion) (acted, busy bool) {
	k.mu.Lock()
	_, failed := k.failed[p.Revision]
	if k.planned != p.Revision {
		k.planned, k.plannedAt = p.Revision, time.Now()
	}
	since := k.plannedAt
	why, looking := k.unready(r, p.Target), k.looking(r.Primary.Node) || k.looking(p.Target)
	replaces := r.Failover == group.Off && k.watch.Gone && r.MayLead(memberOf(r, p.Target)) && k.present(memberOf(r, p.Target)) != nil
	k.mu.Unlock()
	switch {
	case failed: // the primary goes on in a new epoch, which ends the promotion too
		return false, false
	case why == "":
		return true, !k.swap(ctx, r, p)
	case replaces:
		return true, !k.replace(ctx, r, p)
	case looking: // the leader before may have had the primary stop already, for this target
		return true, true
	case time.Since(since) < k.patience:
		return false, false
	}
	k.giveUp(ctx, r, p, why)
	return true, false
}

// looking reports whether the leader doesn't know yet if a node answers. It is called with mu.
func (k *keeper) looking(id string) bool {
	a := k.nodes[id]
	return a != nil && a.contact == atollpb.Contact_CONTACT_UNSPECIFIED
}

// unready says why a node can't take over now; empty: it can. It is called with mu.
func (k *keeper) unready(r group.Record, target string) string {
	m := memberOf(r, target)
	switch {
	case k.present(r.Primary) == nil && r.Failover == group.Off:
		return fmt.Sprintf("the primary, node %s, doesn't answer, and may still serve clients while failover is off: stop its process, or end its machine and use --accept-loss", r.Primary.Node)
	case k.present(r.Primary) == nil:
		return fmt.Sprintf("the primary, node %s, doesn't answer the metadata leader", r.Primary.Node)
	case !r.MayLead(m):
		return fmt.Sprintf("node %s doesn't have everything yet", target)
	case k.present(m) == nil:
		return fmt.Sprintf("node %s doesn't answer the metadata leader", target)
	}
	return ""
}

// swap has the primary stop and the target take over all of its log. Where that fails, the primary gets a new epoch at once. It reports whether a new epoch
// has begun.
func (k *keeper) swap(ctx context.Context, r group.Record, p *atollpb.Promotion) bool {
	k.notice(r, Planned, fmt.Sprintf("node %s is to lead", p.Target))
	timeout := k.scale.Of(reachWait)
	wait, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	stopped, err := k.promise(wait, r.Primary.Node, &atollpb.PromiseRequest{Epoch: r.Epoch})
	if err != nil { // it may have promised all the same: then it says so, and gets a new epoch
		k.giveUp(ctx, r, p, fmt.Sprintf("the primary, node %s, hasn't stopped: %v", r.Primary.Node, err))
		return true
	}
	end := stopped.Log.End()
	late, cancel := context.WithTimeout(ctx, timeout+k.scale.Of(lateWait))
	defer cancel()
	_, err = k.promise(late, p.Target, &atollpb.PromiseRequest{
		Epoch: r.Epoch, WaitMs: timeout.Milliseconds(), Reach: &atollpb.Position{HistoryId: end.History, Epoch: end.Epoch, Index: end.Index},
	})
	if err == nil && k.decide(ctx, r.Epoch, p.Target) {
		return true
	}
	why := fmt.Sprintf("node %s didn't get the end of the log within %v", p.Target, timeout)
	if err != nil {
		why += ": " + err.Error()
	}
	k.fails(r, p, why)
	return k.decide(ctx, r.Epoch, "")
}

// replace does for an operator what a group with failover does by itself: the primary's process has ended. The target promises first, and so leads unless another
// member has more.
func (k *keeper) replace(ctx context.Context, r group.Record, p *atollpb.Promotion) bool {
	reason := fmt.Sprintf("node %s is to lead, and the process of node %s is gone", p.Target, r.Primary.Node)
	k.notice(r, Planned, reason)
	wait, cancel := context.WithTimeout(ctx, k.scale.Of(promiseWait))
	defer cancel()
	if _, err := k.promise(wait, p.Target, &atollpb.PromiseRequest{Epoch: r.Epoch}); err != nil {
		k.log.Debug("no promise", "node_id", p.Target, "epoch", r.Epoch, "err", err)
		return false
	}
	return k.failOver(ctx, r, Planned, reason)
}

// replaceable reports whether a node may take the place of a primary that is gone, though failover is off: the group's keeper looks whether it is.
func replaceable(g *atollpb.Group, target string) bool {
	r, ok := group.RecordOf(g)
	return ok && r.Failover == group.Off && r.MayLead(memberOf(r, target))
}

// giveUp ends a promotion that hasn't made the primary stop.
func (k *keeper) giveUp(ctx context.Context, r group.Record, p *atollpb.Promotion, why string) {
	k.fails(r, p, why)
	if _, err := k.propose(ctx, &raftfsm.AbortPromotion{PromotionRevision: p.Revision}); err != nil {
		k.log.Debug("the promotion isn't aborted", "err", err)
	}
}

// fails notes why a promotion comes to nothing.
func (k *keeper) fails(r group.Record, p *atollpb.Promotion, why string) {
	k.notice(r, Planned, fmt.Sprintf("node %s is to lead", p.Target))
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.failed) >= failedMax {
		clear(k.failed)
	}
	k.failed[p.Revision], k.last.Failed = why, why
	k.later = time.Now().Add(k.pause.Next())
	k.log.Warn("the hand-over was given up", "target", p.Target, "primary", r.Primary.Node, "why", why)
}

// relieve begins a hand-over from a primary that is about to end, unfit, or draining.
func (k *keeper) relieve(ctx context.Context, r group.Record) {
	k.mu.Lock()
	why, target := k.burdened(r), k.best(r, r.Primary.Node)
	wait := time.Until(k.later)
	k.mu.Unlock()
	if why == "" || target == "" || wait > 0 {
		return
	}
	k.log.Info("the primary hands over", "primary", r.Primary.Node, "to", target, "why", why)
	if _, err := k.propose(ctx, &raftfsm.BeginPromotion{Target: target}); err != nil {
		k.log.Debug("the hand-over doesn't begin", "err", err)
	}
}

// burdened says why another node should lead in the primary's place; empty: none should. With failover off only an operator's word counts.
func (k *keeper) burdened(r group.Record) string {
	said := k.present(r.Primary)
	switch {
	case slices.ContainsFunc(r.Nodes, func(n group.Node) bool { return n.Member == r.Primary && n.Draining }):
		return "it is draining"
	case r.Failover == group.Off || said == nil:
		return ""
	case said.Stopping:
		return "its process is about to end"
	}
	return said.Unfit
}

// best returns the node that can take over with the least delay; empty: none can. It is called with mu.
func (k *keeper) best(r group.Record, but string) string {
	best, end := "", group.Position{}
	for _, n := range r.Nodes {
		said := k.present(n.Member)
		if n.Node == but || n.Draining || n.Follows || said == nil || said.Stopping || said.Unfit != "" || !r.MayLead(n.Member) {
			continue
		}
		at := group.Position{Epoch: said.Written.GetEpoch(), Index: said.Written.GetIndex()}
		if best == "" || at.Epoch > end.Epoch || at.Epoch == end.Epoch && at.Index > end.Index {
			best, end = n.Node, at
		}
	}
	return best
}
