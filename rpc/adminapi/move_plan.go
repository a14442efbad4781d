package adminapi

import (
	"context"
	"fmt"
	"net/http"
)

// PlanMoves is a request to evacuate a group, or to balance the cluster.
type PlanMoves struct {
	GroupSelector  map[string]string `json:"group_selector,omitempty" doc:"only groups with all of these labels receive namespaces, and only they are balanced" example:"{\"disk\":\"nvme\"}"`
	MovesMax       uint32            `json:"moves_max,omitempty" minimum:"1" maximum:"1024" doc:"the most moves to queue; in a balance, those that are queued or running already count too; the default is 1024" example:"100"`
	BytesPerSecond uint64            `json:"bytes_per_second,omitempty" maximum:"9223372036854775807" doc:"the bound on each copy's rate, at least 65536; the default is the source node's"`
	Force          bool              `json:"force,omitempty" doc:"accept targets with fewer in-sync members than the source's min_insync"`
}

// MovePlan is the response to PlanMoves. The moves are queued, and run in the background a few at a time.
type MovePlan struct {
	Change
	Moves   []PlannedMove      `json:"moves" doc:"ordered by the id of the namespace, and then by slot; for an evacuation, this includes the group's moves that were already under way"`
	Skipped []Skipped          `json:"skipped,omitempty" doc:"the namespaces that an evacuation has to leave in the group"`
	Notes   []string           `json:"notes,omitempty" doc:"for a balance, what has restricted the plan, for display"`
	Deleted []DeletedNamespace `json:"deleted,omitempty" doc:"for an evacuation, the group's deleted namespaces that can still be undeleted; the group can't be removed until they are purged"`
}

// PlannedMove is a move with the usage of its shard.
type PlannedMove struct {
	Move
	Bytes             uint64 `json:"bytes"`
	CommandsPerSecond uint64 `json:"commands_per_second" doc:"the mean of the last hour; 0 if load_unknown is set"`
	LoadUnknown       bool   `json:"load_unknown,omitempty" doc:"less than ten minutes of the cluster's load are known"`
}

// Skipped is a namespace or a group that a plan leaves out.
type Skipped struct {
	Group     uint32 `json:"group"`
	Namespace string `json:"namespace,omitempty" doc:"absent if the whole group was left out"`
	Shard     uint64 `json:"shard,omitempty" doc:"absent unless the namespace has several shards"`
	Reason    string `json:"reason"`
}

// DrainGroup marks a group as draining, and queues moves for its namespaces.
func (c *Client) DrainGroup(ctx context.Context, id uint32, in PlanMoves, opts ...Option) (MovePlan, error) {
	return call[MovePlan](ctx, c, http.MethodPost, at(fmt.Sprintf("/v1/groups/%d/drain", id)), in, opts...)
}

// Balance queues moves that even out the groups' bytes and load.
func (c *Client) Balance(ctx context.Context, in PlanMoves, opts ...Option) (MovePlan, error) {
	return call[MovePlan](ctx, c, http.MethodPost, at("/v1/cluster/balance"), in, opts...)
}
