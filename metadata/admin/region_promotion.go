package admin

import (
	"context"
	"errors"
	"net/http"

	"github.com/danielgtaylor/huma/v2"

	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/internal/region/promotion"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
)

const promoteRegionPath = "/v1/regions/promote"

func (a *api) registerRegionPromotion(h huma.API) {
	register(h, http.MethodPost, promoteRegionPath, "promote-region", "Make this node's region active after the loss of the active one", a.promoteRegion)
}

// stateForAuthentication returns the state in which a request's token is checked. A region's promotion can't wait for a leader, and neither
// can the recovery of voters that elect none. Both check the token again in the newest metadata that they find.
func (a *api) stateForAuthentication(r *http.Request) (*raftfsm.State, error) {
	if r.URL.Path == promoteRegionPath && a.LocalState != nil {
		return a.LocalState()
	}
	state, err := a.Consensus.Read(r.Context())
	if err != nil && r.URL.Path == recoverMetadataPath && a.hasRollback() {
		return a.LocalState()
	}
	return state, err
}

func (a *api) hasRollback() bool { return a.Rollbacks != nil && a.Rollbacks.CheckNoRollback() != nil }

type promoteRegionInput struct {
	Body adminapi.PromoteRegion
}

func (a *api) promoteRegion(ctx context.Context, in *promoteRegionInput) (*reply[adminapi.RegionPromotion], error) {
	if a.PromoteRegion == nil {
		return nil, a.toProblem(&raftfsm.Error{Code: raftfsm.CodePrecondition, Message: "this node can't promote a region"})
	}
	c := callerOf(ctx)
	out, err := a.PromoteRegion(ctx, promotion.Request{
		PromoteRegion: in.Body, Actor: c.tokenID, Source: c.source,
		Authorize: func(promoted *raftfsm.State) error { return a.authorizePromotion(c, promoted) },
	})
	if errors.Is(err, consensus.ErrIndeterminate) {
		return nil, newProblem(adminapi.CodeIndeterminate, "the promotion is unfinished, and must be repeated: %v", err)
	}
	if err != nil {
		return nil, a.toProblem(err)
	}
	switch {
	case !out.Repeated: // The new lineage begins with the audit record.
	case in.Body.DryRun:
		_, err = a.checkTokenAgain(ctx)
	default:
		_, err = a.auditRequest(ctx, "repeat-region-promotion", onCluster(ctx, "region", out.Region))
	}
	if err != nil {
		return nil, err
	}
	return &reply[adminapi.RegionPromotion]{out}, nil
}

func (a *api) authorizePromotion(c caller, promoted *raftfsm.State) error {
	if a.tokenValidIn(promoted, c) {
		return nil
	}
	if c.person != nil { // Views don't say which sessions have been ended.
		return newProblem(adminapi.CodeForbidden, "this sign-in can't be verified without the active region: use an admin token")
	}
	return newProblem(adminapi.CodeUnauthorized, "%v", errBadToken)
}
