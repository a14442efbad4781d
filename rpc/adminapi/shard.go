package adminapi

import (
	"net/http"
	"slices"
)

// Shard is the keys of a namespace in a fixed range of hash slots.
type Shard struct {
	ID        uint64      `json:"id" doc:"the shard's id, which is unique in the cluster and never reused" example:"40"`
	FirstSlot int         `json:"first_slot"`
	LastSlot  int         `json:"last_slot" doc:"inclusive" example:"8191"`
	Group     uint32      `json:"group,omitempty" doc:"id of the group that owns the shard; not shown to tenants" example:"1"`
	Move      *Move       `json:"move,omitempty" doc:"the latest move to another group that was requested"`
	Usage     *ShardUsage `json:"usage,omitempty" doc:"included with the namespace's usage; absent unless the shard's primary is live and has reported it"`
}

// ShardUsage is a shard's size and load on its primary.
type ShardUsage struct {
	Keys                 uint64            `json:"keys"`
	Bytes                uint64            `json:"bytes" doc:"size of the keys and values"`
	CommandsPerSecond    uint64            `json:"commands_per_second"`
	ExecutionMsPerSecond float64           `json:"execution_ms_per_second,omitempty" doc:"time spent executing commands, including their disk reads; 1000 is one command running at all times"`
	PercentOfHard        map[string]uint64 `json:"percent_of_hard,omitempty" doc:"percentage in use of the shard's share of the hard limits on keys and bytes, rounded down"`
}

// Groups returns the ids of the groups that own the namespace's shards, in ascending order.
func (n Namespace) Groups() []uint32 {
	groups := []uint32{max(n.Group, 1)} // Older releases don't name their only group.
	for _, s := range n.Shards {
		groups = append(groups, max(s.Group, 1))
	}
	slices.Sort(groups)
	return slices.Compact(groups)
}

// WithShard makes a request about a move or an assignment apply to one shard. A namespace with several shards needs it. The id 0
// stands for a namespace's only shard.
func WithShard(id uint64) Option {
	if id == 0 { // Earlier releases refuse the parameter.
		return func(*http.Request) {}
	}
	return withQuery("shard", numeral(id))
}
