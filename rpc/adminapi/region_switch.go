package adminapi

import (
	"context"
	"net/http"
)

// The values of RegionSwitch.Step, in their order. A failover can make a switch return to an earlier step.
const (
	SwitchStepInSync    = "in_sync"
	SwitchStepPrimaries = "primaries"
	SwitchStepVoters    = "voters"
	SwitchStepFinish    = "finish"
)

// RegionSwitchReply says that a switch, or its reversal, has been recorded. Client.Regions shows its progress.
type RegionSwitchReply struct {
	Change
	Active   string   `json:"active" doc:"the region that was active at the request, and stays so until the switch has ended"`
	Warnings []string `json:"warnings,omitempty" doc:"ways in which the cluster is less safe after the switch"`
}

// SwitchRegion begins to make a standby region the active one, without losing a write. It succeeds without an effect if the region is
// active or being switched to. It takes the option DryRun.
func (c *Client) SwitchRegion(ctx context.Context, name string, opts ...Option) (RegionSwitchReply, error) {
	return call[RegionSwitchReply](ctx, c, http.MethodPost, regionSwitchPath(name), nil, opts...)
}

// AbortRegionSwitch begins to reverse the switch to a region. It fails if that region has become active.
func (c *Client) AbortRegionSwitch(ctx context.Context, name string, opts ...Option) (RegionSwitchReply, error) {
	return call[RegionSwitchReply](ctx, c, http.MethodDelete, regionSwitchPath(name), nil, opts...)
}

func regionSwitchPath(name string) target {
	return at("/v1/regions").withPathSegment("region", name).withSuffix("/switch")
}
