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

// failuresMax bounds switchoverState.failures.
const failuresMax = 16

// switchoverState is what a failover controller remembers of its group's switchovers. A switchover is identified by the revision at
// which it was stored in Group.promotion.
type switchoverState struct {
	// pendingRevision identifies the switchover that the controller has seen last, and pendingSince is when it first saw it.
	//
	// The wait for the target (switchoverMax) counts from then, and not from the request. A new metadata leader therefore waits the full
	// time again.
	pendingRevision uint64
	pendingSince    time.Time

	// failures has the reasons why recent switchovers have failed.
	//
	// A failed switchover stays in the metadata until it is aborted or a new epoch begins. Its entry keeps the controller from trying it
	// again meanwhile, and then gives the requester the reason. The map is emptied when it is full.
	failures map[uint64]string

	// failedTarget is the target of the last switchover that has failed. bestSuccessor prefers any other node.
	failedTarget string

	// nextAutoAt is the earliest time for an automatic switchover. Even a failed switchover may pause the writes, so each failure
	// delays the next one by autoBackoff. The backoff is reset when this controller has replaced the primary. Requested
	// switchovers are not delayed.
	nextAutoAt  time.Time
	autoBackoff retry.Backoff
}

// stepSwitchover advances the group's pending switchover. The primary keeps taking writes until the target is ready to
// lead. acted is false if there is nothing to do but wait, and busy is true if the step must be retried.
func (fc *failoverController) stepSwitchover(ctx context.Context, r group.Record, switchover *atollpb.Promotion) (acted, busy bool) {
	fc.mu.Lock()
	_, failed := fc.switchovers.failures[switchover.Revision]
	if fc.switchovers.pendingRevision != switchover.Revision {
		fc.switchovers.pendingRevision = switchover.Revision
		fc.switchovers.pendingSince = time.Now()
	}
	since := fc.switchovers.pendingSince
	delay := fc.scale.Scale(epochAgeMin) - time.Since(fc.epochChangedAt)
	why := fc.switchoverBlocker(r, switchover.Target)
	contactPending := fc.firstContactPending(r.Primary.Node) || fc.firstContactPending(switchover.Target)
	replacesGone := fc.canReplaceGonePrimary(r, switchover.Target)
	fc.mu.Unlock()
	switch {
	case failed: // The failover logic now gives the primary a new epoch, which also clears the switchover.
		return false, false
	case why == "" && delay > 0:
		retry.Sleep(ctx, delay)
		return true, false
	case why == "":
		done := fc.switchOver(ctx, r, switchover)
		return true, !done
	case replacesGone:
		if fc.replaceGonePrimary(ctx, r, switchover) {
			return true, false
		}
		if time.Since(since) < fc.switchoverMax {
			return true, true
		}
		why = fmt.Sprintf("the process of node %s is gone, but no node could take over", r.Primary.Node)
	case contactPending: // Wait for first contact: the previous leader may already have stopped the primary for this switchover.
		return true, true
	case time.Since(since) < fc.switchoverMax:
		return false, false
	}
	fc.abortSwitchover(ctx, r, switchover, why)
	return true, false
}

// canReplaceGonePrimary reports whether replaceGonePrimary applies. The caller must hold mu.
func (fc *failoverController) canReplaceGonePrimary(r group.Record, target string) bool {
	if r.Failover == group.On || !fc.watch.Gone {
		return false
	}
	member := memberOf(r, target)
	return r.MayLead(member) && fc.liveHeartbeat(member) != nil
}

// firstContactPending reports whether the first attempt to reach a node is still in progress. The caller must hold mu.
func (fc *failoverController) firstContactPending(id string) bool {
	live := fc.nodes[id]
	return live != nil && live.contact == atollpb.Contact_CONTACT_UNSPECIFIED
}

// switchoverBlocker returns why target can't take over now, or "" if it can. The caller must hold mu.
func (fc *failoverController) switchoverBlocker(r group.Record, target string) string {
	member := memberOf(r, target)
	switch {
	case fc.liveHeartbeat(r.Primary) == nil && r.Failover == group.Off:
		return fmt.Sprintf("the primary, node %s, doesn't answer, and may still serve clients while failover is off: stop its process, or shut down its machine and use --accept-loss", r.Primary.Node)
	case fc.liveHeartbeat(r.Primary) == nil:
		return fmt.Sprintf("the primary, node %s, doesn't answer the metadata leader", r.Primary.Node)
	case !r.MayLead(member):
		return fmt.Sprintf("node %s has not caught up with the primary yet", target)
	case fc.liveHeartbeat(member) == nil:
		return fmt.Sprintf("node %s doesn't answer the metadata leader", target)
	}
	why := fc.whyNotCurrent(r, member)
	if why != "" && !fc.liveHeartbeat(r.Primary).Stopping {
		return fmt.Sprintf("node %s %s", target, why)
	}
	return ""
}

// switchOver stops the primary, waits for the target to receive its whole log, and proposes the target as the new
// primary. If the target doesn't catch up in time, the old primary gets a new epoch instead, so that writes resume. It
// returns false if the step must be retried.
func (fc *failoverController) switchOver(ctx context.Context, r group.Record, switchover *atollpb.Promotion) bool {
	fc.recordFailoverStart(r, Planned, fmt.Sprintf("node %s was chosen as the new primary", switchover.Target))
	timeout := fc.scale.Scale(catchUpTimeout)
	stopping, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	stopped, err := fc.requestPromise(stopping, r.Primary.Node, &atollpb.PromiseRequest{Epoch: r.Epoch})
	if ctx.Err() != nil { // The switchover stays pending for the next metadata leader.
		return false
	}
	// The primary may have stopped despite the error. Its next heartbeat then shows that, and it gets a new epoch.
	if err != nil {
		fc.abortSwitchover(ctx, r, switchover, fmt.Sprintf("the primary, node %s, did not confirm that it has stopped accepting writes: %v", r.Primary.Node, err))
		return true
	}
	catchingUp, cancel := context.WithTimeout(ctx, timeout+fc.scale.Scale(latePromiseTimeout))
	defer cancel()
	_, err = fc.requestPromise(catchingUp, switchover.Target, promiseAfter(r, stopped.Log, timeout))
	if err == nil && fc.proposePrimary(ctx, r.Epoch, switchover.Target) {
		return true
	}
	if ctx.Err() != nil {
		return false
	}
	why := fmt.Sprintf("node %s has caught up, but the switchover was not confirmed", switchover.Target)
	if err != nil {
		why = fmt.Sprintf("node %s didn't catch up with the primary's log within %v: %v", switchover.Target, timeout, err)
		fc.mu.Lock()
		fc.beginProbation(switchover.Target)
		fc.mu.Unlock()
	}
	fc.recordSwitchoverFailure(r, switchover, why)
	return fc.proposePrimary(ctx, r.Epoch, "")
}

// replaceGonePrimary carries out an operator's switchover when automatic failover is off and the primary's process has
// ended. It runs an ordinary failover, but first asks the target to fence off the old primary and report its log. The
// target therefore wins unless another member has a longer log.
func (fc *failoverController) replaceGonePrimary(ctx context.Context, r group.Record, switchover *atollpb.Promotion) bool {
	reason := fmt.Sprintf("node %s was chosen as the new primary, and the process of node %s is gone", switchover.Target, r.Primary.Node)
	fc.recordFailoverStart(r, Planned, reason)
	asking, cancel := context.WithTimeout(ctx, fc.scale.Scale(promiseTimeout))
	defer cancel()
	if !fc.hasPromised(memberOf(r, switchover.Target)) {
		if _, err := fc.requestPromise(asking, switchover.Target, &atollpb.PromiseRequest{Epoch: r.Epoch}); err != nil {
			fc.log.Debug("no promise", "node_id", switchover.Target, "epoch", r.Epoch, "err", err)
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

// abortSwitchover records why a switchover failed, and removes the pending switchover from the metadata.
func (fc *failoverController) abortSwitchover(ctx context.Context, r group.Record, switchover *atollpb.Promotion, why string) {
	fc.recordSwitchoverFailure(r, switchover, why)
	if _, err := fc.propose(ctx, &raftfsm.AbortPromotion{PromotionRevision: switchover.Revision}); err != nil {
		fc.log.Debug("the switchover isn't aborted", "err", err)
	}
}

// recordSwitchoverFailure stores and logs why a switchover failed, and delays the next automatic switchover.
func (fc *failoverController) recordSwitchoverFailure(r group.Record, switchover *atollpb.Promotion, why string) {
	fc.recordFailoverStart(r, Planned, fmt.Sprintf("node %s was chosen as the new primary", switchover.Target))
	fc.mu.Lock()
	defer fc.mu.Unlock()
	if len(fc.switchovers.failures) >= failuresMax {
		clear(fc.switchovers.failures)
	}
	fc.switchovers.failures[switchover.Revision] = why
	fc.progress.report.Failed = why
	fc.switchovers.failedTarget = switchover.Target
	fc.switchovers.nextAutoAt = time.Now().Add(fc.switchovers.autoBackoff.Next())
	fc.log.Warn("the switchover was aborted", "target", switchover.Target, "primary", r.Primary.Node, "why", why)
}

// beginAutoSwitchover begins a switchover if the primary is draining, stopping, unfit to lead or cut off from other groups, and another
// node can take over.
func (fc *failoverController) beginAutoSwitchover(ctx context.Context, r group.Record) {
	fc.mu.Lock()
	why := fc.autoSwitchoverReason(r)
	target := fc.bestSuccessor(r)
	wait := time.Until(fc.switchovers.nextAutoAt)
	stalled := fc.liveHeartbeat(r.Primary).GetStalled() // It can't take part in a switchover.
	fc.mu.Unlock()
	possible := target != "" && wait <= 0 && !stalled
	suspected := possible && r.Failover == group.On && fc.findBrokenLinks().suspects(r.Primary.Node)
	linkIsBroken := fc.links.observe(r, suspected, fc.scale.Scale(linkBrokenFor))
	if linkIsBroken {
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
