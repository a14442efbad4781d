package admin

import (
	"context"
	"net/http"

	"github.com/danielgtaylor/huma/v2"

	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
)

func (a *api) registerRegionSwitch(h huma.API) {
	register(h, http.MethodPost, "/v1/regions/{name}/switch", "switch-region", "Begin to make a standby region the active one, without loss", a.switchRegion)
	register(h, http.MethodDelete, "/v1/regions/{name}/switch", "abort-region-switch", "Begin to reverse a switch that has not ended", a.abortRegionSwitch)
}

type regionSwitchInput struct {
	Name string `path:"name" maxLength:"128" doc:"the target of the switch"`
	ChangeParams
	TrialParams
}

func (a *api) switchRegion(ctx context.Context, in *regionSwitchInput) (*reply[adminapi.RegionSwitchReply], error) {
	command := &raftfsm.BeginRegionSwitch{Target: in.Name}
	warnings, err := a.checkSwitch(ctx, command, in.ChangeParams)
	if err != nil {
		return nil, err
	}
	return a.proposeSwitch(ctx, command, in, warnings)
}

// checkSwitch makes the checks that depend on the nodes' health. A switch that has begun is resumed without them.
func (a *api) checkSwitch(ctx context.Context, command *raftfsm.BeginRegionSwitch, p ChangeParams) (warnings []string, err error) {
	state := callerOf(ctx).state
	options := a.proposeOptions(ctx, p)
	_, repeated := state.LookupRequest(options.RequestID, options.Digest)
	if repeated || a.CheckSwitch == nil || !region.IsStandby(state.Cluster(), command.Target) {
		return nil, nil
	}
	// The state machine's refusals are the more basic ones.
	if _, _, err := a.proposeOrDryRun(ctx, command, p, TrialParams{DryRun: true}); err != nil {
		return nil, err
	}
	warnings, err = a.CheckSwitch(ctx, command.Target)
	if err != nil {
		return nil, a.toProblem(err)
	}
	return warnings, nil
}

func (a *api) abortRegionSwitch(ctx context.Context, in *regionSwitchInput) (*reply[adminapi.RegionSwitchReply], error) {
	return a.proposeSwitch(ctx, &raftfsm.AbortRegionSwitch{Target: in.Name}, in, nil)
}

func (a *api) proposeSwitch(ctx context.Context, command raftfsm.Command, in *regionSwitchInput, warnings []string) (*reply[adminapi.RegionSwitchReply], error) {
	ctx, result, err := a.proposeOrDryRun(ctx, command, in.ChangeParams, in.TrialParams)
	if err != nil {
		return nil, err
	}
	return &reply[adminapi.RegionSwitchReply]{adminapi.RegionSwitchReply{
		Change: a.changeResponse(ctx, result, in.ChangeParams), Active: region.Active(callerOf(ctx).state.Cluster()), Warnings: warnings,
	}}, nil
}

// describeSwitch returns the switch in progress, or nil.
func (a *api) describeSwitch(ctx context.Context, state *raftfsm.State) (*adminapi.RegionSwitch, error) {
	if a.DescribeSwitch == nil || state.Cluster().GetRegions().GetSwitching() == nil {
		return nil, nil
	}
	progress, err := a.DescribeSwitch(ctx, state)
	if err != nil {
		return nil, a.toProblem(err)
	}
	return progress, nil
}
