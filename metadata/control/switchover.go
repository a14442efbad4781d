package control

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// catchUpTimeout bounds each of the two phases in which a switchover blocks writes: stopping the primary, and waiting
// for the target to receive the rest of the log.
const catchUpTimeout = time.Second

// epochAgeMin is the time that a new primary gets to begin serving before a switchover may stop it. If it needs longer, nothing is
// lost, but its successor must wait for earlier leases to expire. Clients then see a pause of seconds and errors, as at a failover.
const epochAgeMin = 200 * time.Millisecond

// diskReportLag is how much later another node may report a disk that has filled at the same moment. A node measures its disk once a
// second, and sends a heartbeat once a second.
const diskReportLag = 2500 * time.Millisecond

// stepSwitchover advances the group's pending switchover. The primary keeps taking writes until the target is ready to
// lead. acted is false if there is nothing to do but wait, and busy is true if the step must be retried.
func (fc *failoverController) stepSwitchover(ctx context.Context, r group.Record, p *atollpb.Promotion) (acted, busy bool) {
	fc.mu.Lock()
	_, failed := fc.failed[p.Revision]
	if fc.plannedRevision != p.Revision {
		fc.plannedRevision, fc.plannedAt = p.Revision, time.Now()
	}
	since := fc.plannedAt
	delay := fc.scale.Scale(epochAgeMin) - time.Since(fc.epochChangedAt)
	why, unknown := fc.switchoverBlocker(r, p.Target), fc.firstContactPending(r.Primary.Node) || fc.firstContactPending(p.Target)
	replaces := r.Failover != group.On && fc.watch.Gone && r.MayLead(memberOf(r, p.Target)) && fc.liveHeartbeat(memberOf(r, p.Target)) != nil
	fc.mu.Unlock()
	switch {
	case failed: // The failover logic now gives the primary a new epoch, which also clears the promotion.
		return false, false
	case why == "" && delay > 0:
		retry.Sleep(ctx, delay)
		return true, false
	case why == "":
		return true, !fc.switchOver(ctx, r, p)
	case replaces:
		if fc.replaceGonePrimary(ctx, r, p) {
			return true, false
		}
		if time.Since(since) < fc.promotionMax {
			return true, true
		}
		why = fmt.Sprintf("the process of node %s is gone, but no node could take over", r.Primary.Node)
	case unknown: // Wait for first contact: the previous leader may already have stopped the primary for this switchover.
		return true, true
	case time.Since(since) < fc.promotionMax:
		return false, false
	}
	fc.abortSwitchover(ctx, r, p, why)
	return true, false
}

// firstContactPending reports whether the first attempt to reach a node is still in progress. The caller must hold mu.
func (fc *failoverController) firstContactPending(id string) bool {
	a := fc.nodes[id]
	return a != nil && a.contact == atollpb.Contact_CONTACT_UNSPECIFIED
}

// switchoverBlocker returns why target can't take over now, or "" if it can. The caller must hold mu.
func (fc *failoverController) switchoverBlocker(r group.Record, target string) string {
	m := memberOf(r, target)
	switch {
	case fc.liveHeartbeat(r.Primary) == nil && r.Failover == group.Off:
		return fmt.Sprintf("the primary, node %s, doesn't answer, and may still serve clients while failover is off: stop its process, or shut down its machine and use --accept-loss", r.Primary.Node)
	case fc.liveHeartbeat(r.Primary) == nil:
		return fmt.Sprintf("the primary, node %s, doesn't answer the metadata leader", r.Primary.Node)
	case !r.MayLead(m):
		return fmt.Sprintf("node %s has not caught up with the primary yet", target)
	case fc.liveHeartbeat(m) == nil:
		return fmt.Sprintf("node %s doesn't answer the metadata leader", target)
	}
	if why := fc.whyNotCurrent(r, m); why != "" && !fc.liveHeartbeat(r.Primary).Stopping {
		return fmt.Sprintf("node %s %s", target, why)
	}
	return ""
}

// switchOver stops the primary, waits for the target to receive its whole log, and proposes the target as the new
// primary. If the target doesn't catch up in time, the old primary gets a new epoch instead, so that writes resume. It
// returns false if the step must be retried.
func (fc *failoverController) switchOver(ctx context.Context, r group.Record, p *atollpb.Promotion) bool {
	fc.recordFailoverStart(r, Planned, fmt.Sprintf("node %s was chosen as the new primary", p.Target))
	timeout := fc.scale.Scale(catchUpTimeout)
	wait, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	stopped, err := fc.requestPromise(wait, r.Primary.Node, &atollpb.PromiseRequest{Epoch: r.Epoch})
	if ctx.Err() != nil { // The promotion stays pending for the next metadata leader.
		return false
	}
	// The primary may have stopped despite the error. Its next heartbeat then shows that, and it gets a new epoch.
	if err != nil {
		fc.abortSwitchover(ctx, r, p, fmt.Sprintf("the primary, node %s, did not confirm that it has stopped accepting writes: %v", r.Primary.Node, err))
		return true
	}
	late, cancel := context.WithTimeout(ctx, timeout+fc.scale.Scale(latePromiseTimeout))
	defer cancel()
	_, err = fc.requestPromise(late, p.Target, promiseAfter(r, stopped.Log, timeout))
	if err == nil && fc.proposePrimary(ctx, r.Epoch, p.Target) {
		return true
	}
	if ctx.Err() != nil {
		return false
	}
	why := fmt.Sprintf("node %s has caught up, but its promotion was not confirmed", p.Target)
	if err != nil {
		why = fmt.Sprintf("node %s didn't catch up with the primary's log within %v: %v", p.Target, timeout, err)
		fc.mu.Lock()
		fc.beginProbation(p.Target)
		fc.mu.Unlock()
	}
	fc.recordSwitchoverFailure(r, p, why)
	return fc.proposePrimary(ctx, r.Epoch, "")
}

// replaceGonePrimary carries out an operator's promotion when automatic failover is off and the primary's process has
// ended. It runs an ordinary failover, but first asks the target to fence off the old primary and report its log. The
// target therefore wins unless another member has a longer log.
func (fc *failoverController) replaceGonePrimary(ctx context.Context, r group.Record, p *atollpb.Promotion) bool {
	reason := fmt.Sprintf("node %s was chosen as the new primary, and the process of node %s is gone", p.Target, r.Primary.Node)
	fc.recordFailoverStart(r, Planned, reason)
	wait, cancel := context.WithTimeout(ctx, fc.scale.Scale(promiseTimeout))
	defer cancel()
	if !fc.hasPromised(memberOf(r, p.Target)) {
		if _, err := fc.requestPromise(wait, p.Target, &atollpb.PromiseRequest{Epoch: r.Epoch}); err != nil {
			fc.log.Debug("no promise", "node_id", p.Target, "epoch", r.Epoch, "err", err)
			return false
		}
	}
	return fc.failOver(ctx, r, Planned, reason)
}

// replaceable reports whether target could replace a dead primary in a group whose failover is off. The failover
// controller checks later that the primary's process has really ended.
func replaceable(g *atollpb.Group, target string) bool {
	r, ok := group.RecordOf(g)
	return ok && r.Failover != group.On && r.MayLead(memberOf(r, target))
}

// abortSwitchover records why a switchover failed, and removes the pending promotion from the metadata.
func (fc *failoverController) abortSwitchover(ctx context.Context, r group.Record, p *atollpb.Promotion, why string) {
	fc.recordSwitchoverFailure(r, p, why)
	if _, err := fc.propose(ctx, &raftfsm.AbortPromotion{PromotionRevision: p.Revision}); err != nil {
		fc.log.Debug("the promotion isn't aborted", "err", err)
	}
}

// recordSwitchoverFailure stores and logs why a switchover failed, and delays the next automatic switchover.
func (fc *failoverController) recordSwitchoverFailure(r group.Record, p *atollpb.Promotion, why string) {
	fc.recordFailoverStart(r, Planned, fmt.Sprintf("node %s was chosen as the new primary", p.Target))
	fc.mu.Lock()
	defer fc.mu.Unlock()
	if len(fc.failed) >= failedMax {
		clear(fc.failed)
	}
	fc.failed[p.Revision], fc.last.Failed = why, why
	fc.failedTarget = p.Target
	fc.autoSwitchoverAt = time.Now().Add(fc.autoSwitchoverBackoff.Next())
	fc.log.Warn("the switchover was aborted", "target", p.Target, "primary", r.Primary.Node, "why", why)
}

// beginAutoSwitchover begins a switchover if the primary is draining, stopping, unfit to lead or cut off from other groups, and another
// node can take over.
func (fc *failoverController) beginAutoSwitchover(ctx context.Context, r group.Record) {
	fc.mu.Lock()
	why, target := fc.autoSwitchoverReason(r), fc.bestSuccessor(r)
	wait := time.Until(fc.autoSwitchoverAt)
	stalled := fc.liveHeartbeat(r.Primary).GetStalled() // It can't take part in a switchover.
	fc.mu.Unlock()
	possible := target != "" && wait <= 0 && !stalled
	suspected := possible && r.Failover == group.On && fc.findBrokenLinks().suspects(r.Primary.Node)
	if fc.links.observe(r, suspected, fc.scale.Scale(linkBrokenFor)) {
		why = "its link to another group's primary is broken"
	}
	if why == "" || !possible {
		return
	}
	fc.log.Info("beginning an automatic switchover", "primary", r.Primary.Node, "to", target, "why", why)
	if _, err := fc.propose(ctx, &raftfsm.BeginPromotion{Target: target}); err != nil {
		fc.log.Debug("can't begin the switchover", "err", err)
	}
}

// autoSwitchoverReason returns why the primary should be replaced by a switchover, or "" if it should stay. With
// failover off, only draining by an operator and a standby region count. The caller must hold mu.
func (fc *failoverController) autoSwitchoverReason(r group.Record) string {
	heartbeat := fc.liveHeartbeat(r.Primary)
	switch {
	case slices.ContainsFunc(r.Nodes, func(n group.Node) bool { return n.Member == r.Primary && n.Draining }):
		return "it is draining"
	case r.IsStandby(r.Primary.Node):
		return "it is in a standby region"
	case r.Failover == group.Off || heartbeat == nil:
		return ""
	case heartbeat.Stopping:
		return "its process is shutting down"
	case heartbeat.DiskFull && fc.switchoverGainsRoom(r):
		return "its disk is full"
	}
	return heartbeat.Unfit
}

// switchoverGainsRoom reports whether a successor has room, so that nodes with equal disks don't switch over repeatedly. It returns
// false until the primary's disk has been full for diskReportLag, because the other nodes' reports may be late. A primary that refuses
// all writes is unfit, and is replaced without that delay. The caller must hold mu.
func (fc *failoverController) switchoverGainsRoom(r group.Record) bool {
	return time.Since(fc.nodes[r.Primary.Node].fullAt) >= diskReportLag && fc.hasSuccessorWithRoom(r)
}

// isFitToLead reports whether a node is healthy, and may become the primary without an operator. The caller must hold mu.
func (fc *failoverController) isFitToLead(r group.Record, n group.Node) bool {
	if n.Standby { // It may still be in the in-sync set, until that can spare it.
		return false
	}
	if n.Draining || n.Follows || !r.MayLead(n.Member) {
		return false
	}
	heartbeat := fc.liveHeartbeat(n.Member)
	return heartbeat != nil && !heartbeat.Stopping && heartbeat.Unfit == ""
}
