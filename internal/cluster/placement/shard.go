package placement

import (
	"cmp"
	"slices"

	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Every namespace has a root shard, with the namespace's id and all slots. Most namespaces have no other. In a sharded
// namespace the root shard is not active, so code that takes a namespace's id for a shard's is refused by Check.

const (
	// ShardsMax is the number of active shards that a namespace may have.
	ShardsMax = 256
)

// The states of a shard.
const (
	Active  = atollpb.ShardState_SHARD_STATE_ACTIVE
	Pending = atollpb.ShardState_SHARD_STATE_PENDING
	Retired = atollpb.ShardState_SHARD_STATE_RETIRED
	Unused  = atollpb.ShardState_SHARD_STATE_UNUSED
)

// ShardID identifies a shard in the cluster. The store and the log call it a namespace's id.
type ShardID uint64

// Shard is the keys of one namespace in a fixed range of slots.
type Shard struct {
	ID        ShardID
	Namespace uint64
	Slots     hashslot.Range
	Parent    ShardID            // 0 if the namespace was created with the shard.
	Placement *atollpb.Placement // May be nil.
}

// RootShard returns the root shard of a namespace, given the placement in the namespace's record.
func RootShard(namespace uint64, p *atollpb.Placement) Shard {
	return Shard{ID: ShardID(namespace), Namespace: namespace, Slots: hashslot.All(), Placement: p}
}

// IsRoot reports whether s is its namespace's root shard.
func (s Shard) IsRoot() bool { return uint64(s.ID) == s.Namespace }

// IsActive reports whether the shard's slots are served from it.
func (s Shard) IsActive() bool { return s.Placement.GetState() == Active }

// Owner returns the ID of the group that serves the shard while it is active.
func (s Shard) Owner() uint32 { return Owner(s.Placement) }

// Origin returns what the shard's copies record about it.
func (s Shard) Origin() Origin {
	if s.Parent == 0 {
		return Origin{}
	}
	return Origin{s.Namespace, s.Slots}
}

// Sharded reports whether a namespace has more than one active shard.
func Sharded(n *atollpb.Namespace) bool { return n.GetPlacement().GetState() != Active }

// AllShards returns a namespace's shards in every state: the root shard, and then the others in the order of their ids.
func AllShards(n *atollpb.Namespace) []Shard {
	shards := append(make([]Shard, 0, 1+len(n.Shards)), RootShard(n.Id, n.Placement))
	for _, s := range n.Shards {
		shards = append(shards, shardOf(n, s))
	}
	return shards
}

// ActiveShards returns the shards that serve a namespace, in the order of their slots.
func ActiveShards(n *atollpb.Namespace) []Shard {
	shards := slices.DeleteFunc(AllShards(n), func(s Shard) bool { return !s.IsActive() })
	slices.SortFunc(shards, func(a, b Shard) int { return cmp.Compare(a.Slots.First, b.Slots.First) })
	return shards
}

// FindShard returns one of a namespace's shards, in any state. n may be nil.
func FindShard(n *atollpb.Namespace, id ShardID) (s Shard, ok bool) {
	if n != nil && uint64(id) == n.Id {
		return RootShard(n.Id, n.Placement), true
	}
	if record := findRecord(n, id); record != nil {
		return shardOf(n, record), true
	}
	return Shard{}, false
}

// SetPlacement changes the placement of a shard in n, which must have that shard. The children of a split follow
// their parent in the same change, and the record of an unused child is removed once no group has rows of it.
func SetPlacement(n *atollpb.Namespace, id ShardID, p *atollpb.Placement) {
	if uint64(id) == n.Id {
		n.Placement = p
	} else {
		findRecord(n, id).Placement = p
	}
	updateChildren(n, id, p)
}

func findRecord(n *atollpb.Namespace, id ShardID) *atollpb.Shard {
	i, ok := slices.BinarySearchFunc(n.GetShards(), id, func(s *atollpb.Shard, id ShardID) int { return cmp.Compare(ShardID(s.Id), id) })
	if !ok {
		return nil
	}
	return n.Shards[i]
}

func shardOf(n *atollpb.Namespace, s *atollpb.Shard) Shard {
	return Shard{
		ID: ShardID(s.Id), Namespace: n.Id, Parent: ShardID(s.Parent), Placement: s.Placement,
		Slots: hashslot.Range{First: int(s.FirstSlot), Last: int(s.LastSlot)},
	}
}
