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

// HandleHandOver answers Metadata.HandOver, or has the leader do so. It begins a planned promotion, which the group's keeper carries out, and waits for its end.
func (c *Controller) HandleHandOver(ctx context.Context, r *atollpb.HandOverRequest, o consensus.ProposeOptions) (*atollpb.HandOverResponse, error) {
	g := c.node.State().GroupOf(r.NodeId)
	fc, _, leader, err := c.route(r.ClusterId, g.GetId(), r.Forwarded)
	if err != nil {
		return nil, err
	}
	if leader != nil {
		r.Forwarded = true
		return leader.HandOver(ctx, r)
	}
	refused := func(format string, args ...any) (*atollpb.HandOverResponse, error) {
		return &atollpb.HandOverResponse{Refused: fmt.Sprintf(format, args...)}, nil
	}
	if r.Abort {
		if g.Promotion == nil {
			return refused("no hand-over is under way")
		}
		_, err := c.node.Propose(ctx, &raftfsm.AbortPromotion{PromotionRevision: g.Promotion.Revision}, o)
		return fc.switchoverResponse(g.Primary, "", err)
	}
	target, why := fc.switchoverTarget(r)
	if why != "" {
		return refused("%s", why)
	}
	if target == "" { // the asking node has been relieved already
		return fc.switchoverResponse("", "", nil)
	}
	target, begun, err := c.beginPromotion(ctx, fc, target, r.Target == "", o)
	if err != nil {
		return fc.switchoverResponse(target, "", err)
	}
	fc.log.Info("a hand-over is asked for", "to", target, "by", r.NodeId, "reason", r.Reason)
	wait := c.config.PromotionMax
	if r.TimeoutMs > 0 {
		wait = min(wait, time.Duration(r.TimeoutMs)*time.Millisecond)
	}
	if fc.awaitSwitchover(ctx, begun, wait) {
		return fc.switchoverResponse(target, fc.switchoverFailure(begun), nil)
	}
	_, err = c.node.Propose(context.WithoutCancel(ctx), &raftfsm.AbortPromotion{PromotionRevision: begun}, o)
	if errors.Is(err, &raftfsm.Error{Code: raftfsm.CodeConflict}) { // it has ended just now
		err = nil
	}
	return fc.switchoverResponse(target, fmt.Sprintf("node %s couldn't take over within %v", target, wait), err)
}

// beginPromotion returns the revision of a planned promotion of the target, or of the one under way if that will do: the keeper begins one by itself
// when the primary says that it is about to end.
func (c *Controller) beginPromotion(ctx context.Context, fc *failoverController, target string, anyTarget bool, o consensus.ProposeOptions) (string, uint64, error) {
	begun, err := c.node.Propose(ctx, &raftfsm.BeginPromotion{Target: target}, o)
	if p := fc.state().Group(fc.id).GetPromotion(); err != nil && p != nil && (anyTarget || p.Target == target) {
		return p.Target, p.Revision, nil
	}
	return target, begun.Revision, err
}

// switchoverResponse answers with the group as it is now. why is told where the target doesn't lead.
func (fc *failoverController) switchoverResponse(target, why string, err error) (*atollpb.HandOverResponse, error) {
	if refusal, ok := errors.AsType[*raftfsm.Error](err); ok {
		return &atollpb.HandOverResponse{Refused: refusal.Message}, nil
	}
	if err != nil {
		return nil, unavailable(err)
	}
	g, _, _ := fc.record()
	r := &atollpb.HandOverResponse{Revision: g.GetEpoch(), Primary: g.GetPrimary()}
	if target != "" && target != r.Primary {
		r.Refused = cmp.Or(why, "it was given up")
	}
	return r, nil
}

// switchoverFailure returns why the promotion of a revision has come to nothing; empty: it hasn't.
func (fc *failoverController) switchoverFailure(promotion uint64) string {
	fc.mu.Lock()
	defer fc.mu.Unlock()
	return fc.failed[promotion]
}

// switchoverTarget returns who is to lead, as a request says, or why nobody can. Both are empty where the asking node has been relieved already.
func (fc *failoverController) switchoverTarget(r *atollpb.HandOverRequest) (target, why string) {
	_, record, _ := fc.record()
	fc.mu.Lock()
	defer fc.mu.Unlock()
	switch {
	case r.Target == record.Primary.Node, r.Target == "" && r.NodeId != record.Primary.Node:
		return "", ""
	case r.Target == "":
		if target = fc.bestSuccessor(record, record.Primary.Node); target == "" {
			return "", "no other node has everything and answers"
		}
		return target, ""
	case !slices.ContainsFunc(record.Nodes, func(n group.Node) bool { return n.Node == r.Target }):
		return "", fmt.Sprintf("node %q isn't in the group", r.Target)
	}
	return r.Target, ""
}

// awaitSwitchover waits until the promotion of a revision isn't under way any more.
func (fc *failoverController) awaitSwitchover(ctx context.Context, revision uint64, wait time.Duration) bool {
	timer := time.NewTimer(wait)
	defer timer.Stop()
	for {
		changed := fc.changed()
		if g := fc.state().Group(fc.id); g.GetPromotion().GetRevision() != revision {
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
