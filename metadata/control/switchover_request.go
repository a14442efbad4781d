package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/group"
)

// HandleSwitchover implements the Metadata.HandOver RPC, by which a data node requests or aborts a switchover. It records
// the switchover in the metadata, and waits until the failover controller has carried it out. A follower forwards the
// request to the leader.
func (c *Controller) HandleSwitchover(ctx context.Context, request *atollpb.HandOverRequest, options consensus.ProposeOptions) (*atollpb.HandOverResponse, error) {
	g := c.node.State().GroupOfNode(request.NodeId)
	fc, _, leader, err := c.routeGroupRequest(request.ClusterId, g.GetId(), request.Forwarded)
	if err != nil {
		return nil, err
	}
	if leader != nil {
		request.Forwarded = true
		return leader.HandOver(ctx, request)
	}
	refused := func(format string, args ...any) (*atollpb.HandOverResponse, error) {
		return &atollpb.HandOverResponse{Refused: fmt.Sprintf(format, args...)}, nil
	}
	if request.Abort {
		if g.Promotion == nil {
			return refused("no switchover is in progress")
		}
		_, err := c.node.Propose(ctx, &raftfsm.AbortPromotion{PromotionRevision: g.Promotion.Revision}, options)
		return fc.switchoverResponse(g.Primary, "", err)
	}
	target, why := fc.switchoverTarget(request)
	if why != "" {
		return refused("%s", why)
	}
	if target == "" { // The switchover is not needed, or has already happened.
		return fc.switchoverResponse("", "", nil)
	}
	anyTarget := request.Target == ""
	target, begun, err := c.beginSwitchover(ctx, fc, target, anyTarget, options)
	if err != nil {
		return fc.switchoverResponse(target, "", err)
	}
	fc.log.Info("a switchover was requested", "to", target, "by", request.NodeId, "reason", request.Reason)
	wait := c.config.PromotionMax
	if request.TimeoutMs > 0 {
		wait = min(wait, time.Duration(request.TimeoutMs)*time.Millisecond)
	}
	if fc.awaitSwitchover(ctx, begun, wait) {
		return fc.switchoverResponse(target, fc.switchoverFailure(begun), nil)
	}
	options.TokenID = "" // The timeout ends the switchover, even if the requester's token is gone by now.
	_, err = c.node.Propose(context.WithoutCancel(ctx), &raftfsm.AbortPromotion{PromotionRevision: begun}, options)
	if errors.Is(err, &raftfsm.Error{Code: raftfsm.CodeConflict}) { // The switchover ended just before the abort.
		err = nil
	}
	return fc.switchoverResponse(target, fmt.Sprintf("node %s couldn't take over within %v", target, wait), err)
}

// beginSwitchover proposes a switchover to target, and returns the switchover's target and revision. If a
// switchover is already pending, it returns the pending one instead, provided that the targets match or anyTarget
// is set. That case is common, because the failover controller begins a switchover by itself when the primary is
// stopping.
func (c *Controller) beginSwitchover(ctx context.Context, fc *failoverController, target string, anyTarget bool, options consensus.ProposeOptions) (string, uint64, error) {
	begun, err := c.node.Propose(ctx, &raftfsm.BeginPromotion{Target: target}, options)
	pending := fc.state().Group(fc.id).GetPromotion()
	canJoin := pending != nil && (anyTarget || pending.Target == target)
	if err != nil && canJoin {
		return pending.Target, pending.Revision, nil
	}
	return target, begun.Revision, err
}

// switchoverResponse builds the reply to a switchover request from the group's current state. If target did not become
// the primary, the reply is a refusal that gives why as its reason.
func (fc *failoverController) switchoverResponse(target, why string, err error) (*atollpb.HandOverResponse, error) {
	if refusal, ok := errors.AsType[*raftfsm.Error](err); ok {
		return &atollpb.HandOverResponse{Refused: refusal.Message}, nil
	}
	if err != nil {
		return nil, unavailable(err)
	}
	g, _, _ := fc.refreshFailoverConfig()
	response := &atollpb.HandOverResponse{Revision: g.GetEpoch(), Primary: g.GetPrimary()}
	if target != "" && target != response.Primary {
		response.Refused = cmp.Or(why, "the switchover was abandoned")
	}
	return response, nil
}

// switchoverFailure returns why the switchover that began at a revision failed, or "" if no failure is known.
func (fc *failoverController) switchoverFailure(revision uint64) string {
	fc.mu.Lock()
	defer fc.mu.Unlock()
	return fc.switchovers.failures[revision]
}

// switchoverTarget returns the node that a switchover request should make primary, or the reason why there is none. Both are
// empty if nothing needs to be done: the named target is already the primary, or no target is named and the requesting
// node is not the primary.
func (fc *failoverController) switchoverTarget(request *atollpb.HandOverRequest) (target, why string) {
	_, record, _ := fc.refreshFailoverConfig()
	fc.mu.Lock()
	defer fc.mu.Unlock()
	switch {
	case request.Target == record.Primary.Node, request.Target == "" && request.NodeId != record.Primary.Node:
		return "", ""
	case request.Target == "":
		target = fc.bestSuccessor(record)
		if target == "" {
			return "", "no other node is both in sync and reachable, and quick enough to take over"
		}
		return target, ""
	case !slices.ContainsFunc(record.Nodes, func(n group.Node) bool { return n.Node == request.Target }):
		return "", fmt.Sprintf("node %q isn't in the group", request.Target)
	}
	return request.Target, ""
}

// awaitSwitchover waits until the switchover that began at a revision has succeeded or failed. It returns false if wait
// elapses or ctx ends first.
func (fc *failoverController) awaitSwitchover(ctx context.Context, revision uint64, wait time.Duration) bool {
	timer := time.NewTimer(wait)
	defer timer.Stop()
	for {
		changed := fc.changed()
		pending := fc.state().Group(fc.id).GetPromotion()
		if pending.GetRevision() != revision {
			return true
		}
		select {
		case <-changed:
		case <-timer.C:
			return false
		case <-ctx.Done():
			return false
		}
	}
}
