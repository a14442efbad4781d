package adminapi

import (
	"context"
	"net/http"
	"time"
)

// RegionList is the regions of a cluster. A cluster that uses no regions has one, which is called "default".
type RegionList struct {
	Revision uint64        `json:"revision"`
	Active   string        `json:"active" doc:"name of the region that takes writes"`
	Switch   *RegionSwitch `json:"switch,omitempty" doc:"the planned switch in progress, if any"`
	Regions  []Region      `json:"regions" doc:"the regions, sorted by name"`
}

// LocationRegion is the ProblemField.Location of a CodeNoLeader problem whose cause may be the loss of another region.
const LocationRegion = "region"

// The values of Region.Role.
const (
	RegionActive  = "active"
	RegionStandby = "standby"
	RegionTarget  = "target" // A planned switch to the region is in progress.
)

// Region is the nodes that are configured with the same region.
type Region struct {
	Name          string        `json:"name"`
	Role          string        `json:"role" enum:"active,standby,target" doc:"target: a planned switch to the region is in progress"`
	MetadataNodes []string      `json:"metadata_nodes"`
	DataNodes     []string      `json:"data_nodes"`
	SilentNodes   []string      `json:"silent_nodes,omitempty" doc:"the nodes that the metadata leader doesn't hear from"`
	LagMs         *int64        `json:"lag_ms,omitempty" doc:"the highest lag of any group, in milliseconds; absent if the lag of some group is unknown"`
	Groups        []RegionGroup `json:"groups" doc:"every group that has data, sorted by id"`
}

// The values of RegionGroup.State.
const (
	RegionGroupPrimary      = "primary"
	RegionGroupFollowing    = "following"
	RegionGroupDisconnected = "disconnected"
	RegionGroupSyncing      = "syncing"
	RegionGroupUnknown      = "unknown"
	RegionGroupMissing      = "missing"
)

// RegionGroup is a region's copy of one group's data. If the region has several nodes of the group, it describes the most current one.
type RegionGroup struct {
	ID    uint32   `json:"id"`
	Nodes []string `json:"nodes" doc:"the group's nodes in the region"`
	State string   `json:"state" enum:"primary,following,disconnected,syncing,unknown,missing" doc:"primary: the group's primary is in the region; following: a node receives the primary's log; disconnected: none does; syncing: a full sync is running; unknown: there is no current report; missing: the group has no node in the region"`
	LagMs *int64   `json:"lag_ms,omitempty" doc:"the region has every write that is older than this many milliseconds; absent if it is not known to have a copy"`
}

// RegionSwitch is the progress of a planned change of the active region.
type RegionSwitch struct {
	Target         string    `json:"target" doc:"the region that becomes active"`
	BegunAt        time.Time `json:"begun_at"`
	Aborting       bool      `json:"aborting,omitempty" doc:"the switch is being reversed; the other fields then describe the way back to the active region"`
	Step           string    `json:"step" enum:"in_sync,primaries,voters,finish" doc:"in_sync: nodes join the in-sync sets; primaries: the groups switch over; voters: the votes in Raft move; finish: the other region leaves the sets"`
	Groups         int       `json:"groups" doc:"number of groups that have a primary"`
	SwitchedGroups int       `json:"switched_groups" doc:"number of groups whose primary is in the target region"`
	WaitsFor       string    `json:"waits_for" doc:"what must happen next"`
}

// Regions returns the cluster's regions.
func (c *Client) Regions(ctx context.Context) (RegionList, error) {
	return call[RegionList](ctx, c, http.MethodGet, at("/v1/regions"), nil)
}
