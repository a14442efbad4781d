package command

import (
	"context"
	"errors"
	"time"

	"github.com/atolldb/atoll/datanode/command/internal/observe/hotkeys"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/access/acl"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// hotKeysRequest is this node's part of a request for hot keys. It needs no session, so it also works on a replica, and in a
// namespace that has reached its limits.
type hotKeysRequest struct {
	ex *Executor
	r  *atollpb.AccessRequest
}

func (h hotKeysRequest) serve(ctx context.Context) ([]byte, *apiProblem) {
	if view := h.currentView(); view != nil { // A view that lags can catch up during the count.
		if _, p := h.callerRules(view); p != nil {
			return nil, p
		}
	}
	duration := min(time.Duration(h.r.GetDurationMs())*time.Millisecond, adminapi.HotKeysDurationMax)
	counter, err := h.ex.stats.hotKeys.Watch(ctx, h.r.GetNamespaceId(), h.r.GetTenant(), duration)
	if errors.Is(err, hotkeys.ErrBusy) {
		return nil, &apiProblem{adminapi.CodeTooMuch, err.Error()}
	}
	if err != nil {
		return nil, unavailable("the count was interrupted")
	}
	view := h.currentView()
	if view == nil {
		return nil, unavailable("the data node is loading its data or lags behind the metadata service")
	}
	rules, p := h.callerRules(view)
	if p != nil {
		return nil, p
	}
	return encodeResult(counter.Report(rules)), nil
}

// currentView returns the node's view, or nil if the node is loading or lacks the revision that authorized the request.
func (h hotKeysRequest) currentView() *tenant.View {
	handle, err := h.ex.node.Acquire(h.r.GetNamespaceId())
	if err != nil {
		return nil
	}
	defer handle.Release()
	view := handle.View()
	if view.Revision() < h.r.GetRevision() {
		return nil
	}
	return view
}

// callerRules returns the rules of the caller's token, if they allow listing keys.
func (h hotKeysRequest) callerRules(view *tenant.View) (*acl.Rules, *apiProblem) {
	if h.r.GetSignedIn() {
		return nil, nil
	}
	grant, valid := view.TokenGrant(h.r.GetTokenId(), h.ex.env.Clock().UnixMilli())
	if !valid {
		return nil, &apiProblem{adminapi.CodeUnauthorized, "the token is revoked or expired"}
	}
	if !grant.Rules.AllowsCommand(acl.Lookup("scan")) {
		return nil, &apiProblem{adminapi.CodeForbidden, "the token's rules don't allow SCAN, which is required to see the names of keys"}
	}
	return grant.Rules, nil
}

// countHotKeys counts the keys of the commands that a finished batch has executed on this node.
func countHotKeys(requests hotkeys.Requests, parts []batchPart) {
	for i := range parts {
		part := &parts[i]
		if part.session.kind.has(servesOperator) || part.session.isExempt() {
			continue
		}
		for j := range part.done {
			if p := &part.plan[j]; p.kind == kindData && !p.retried {
				requests.Count(&p.cmd.Spec, int(p.db), part.cmds[j].Args)
			}
		}
	}
}
