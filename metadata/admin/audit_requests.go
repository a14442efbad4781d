package admin

import (
	"context"
	"strconv"

	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// auditRequest must succeed before a handler changes anything outside the state machine, or shows secrets. It commits
// an audit record with the operation's id as its action, and so also checks the caller's token at that point of the
// Raft log. It returns a state that includes the record. The error is a problem response.
//
// A cluster below feature.RequestAudit can't store the record. The operation must work during an upgrade, so only
// the token is checked then.
func (a *api) auditRequest(ctx context.Context, operation string, details ...raftfsm.RequestDetail) (*raftfsm.State, error) {
	if !feature.RequestAudit.EnabledAt(callerOf(ctx).state.Format()) {
		return a.checkTokenAgain(ctx)
	}
	_, state, err := a.proposeAndRead(ctx, &raftfsm.RecordRequest{Operation: operation, Details: details}, ChangeParams{})
	if err != nil {
		return nil, unrecorded("the request", a.toProblem(err))
	}
	return state, nil
}

// checkTokenAgain returns the current state, if the caller's token is still valid in it.
func (a *api) checkTokenAgain(ctx context.Context) (*raftfsm.State, error) {
	c := callerOf(ctx)
	state, err := a.Consensus.Read(ctx)
	if err != nil {
		return nil, a.toProblem(err)
	}
	if refusal := state.CheckToken(c.proofID(), a.Now().UnixMilli()); refusal != nil {
		return nil, a.toProblem(refusal)
	}
	return state, nil
}

// unrecorded returns the response to a request that was not carried out, because its audit record failed with p.
func unrecorded(what string, p *problem) *problem {
	switch p.Code() {
	case adminapi.CodeUnauthorized:
		return p
	case adminapi.CodeIndeterminate: // Only the audit record is in doubt. The request itself has had no effect.
		p = newProblem(adminapi.CodeUnavailable, "the metadata service did not confirm the audit record, so the request was not executed")
	}
	return newProblem(p.Code(), "%s must be recorded in the audit log first: %s", what, p.Detail)
}

// onNamespace describes a parameter of a request that concerns a namespace.
func onNamespace(id uint64, field, value string) raftfsm.RequestDetail {
	return raftfsm.RequestDetail{Record: "namespace", ID: strconv.FormatUint(id, 10), Field: field, Value: value}
}

// onCluster describes a parameter of a request that concerns the cluster as a whole.
func onCluster(ctx context.Context, field, value string) raftfsm.RequestDetail {
	return raftfsm.RequestDetail{Record: "cluster", ID: callerOf(ctx).state.Cluster().GetClusterId(), Field: field, Value: value}
}

// onGroups describes the group that a request concerns, where 0 means all.
func onGroups(ctx context.Context, group uint32) raftfsm.RequestDetail {
	if group == 0 {
		return onCluster(ctx, "group", "all")
	}
	return onCluster(ctx, "group", strconv.FormatUint(uint64(group), 10))
}
