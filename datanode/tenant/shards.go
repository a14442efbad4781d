package tenant

import (
	"cmp"
	"slices"
	"sort"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/redis/hashslot"
)

// Sharded reports whether the namespace has more than one active shard.
func (n *Namespace) Sharded() bool { return n.Placement.GetState() != placement.Active }

// AllShards returns the namespace's shards in every state, the root shard first. The caller must not change the result.
func (n *Namespace) AllShards() []placement.Shard {
	if n.extras == nil || n.extras.shards == nil {
		return []placement.Shard{placement.RootShard(n.ID, n.Placement)}
	}
	return n.extras.shards
}

// ActiveShards returns the shards that serve the namespace, in the order of their slots. The caller must not change the
// result.
func (n *Namespace) ActiveShards() []placement.Shard {
	if !n.Sharded() {
		return n.AllShards()[:1:1]
	}
	return n.extras.activeShards
}

// ShardOfSlot returns the active shard that has a slot.
func (n *Namespace) ShardOfSlot(slot int) placement.Shard {
	if !n.Sharded() {
		return placement.RootShard(n.ID, n.Placement)
	}
	shards := n.extras.activeShards
	return shards[sort.Search(len(shards), func(i int) bool { return shards[i].Slots.Last >= slot })]
}

// Shard returns the shard with that ID, in any state, and its namespace, which may be a tombstone. The namespace is nil if
// the ID is unknown to this view.
func (v *View) Shard(id placement.ShardID) (placement.Shard, *Namespace) {
	if s := v.shards.find(func(s *placement.Shard) int { return cmp.Compare(s.ID, id) }); s != nil {
		return *s, v.Namespace(s.Namespace)
	}
	if n := v.Namespace(uint64(id)); n != nil {
		return placement.RootShard(n.ID, n.Placement), n
	}
	return placement.Shard{}, nil
}

// ShardIDs returns the ids under which a store may have rows, in ascending order: those of all shards in every state,
// also of tombstones. v may be nil.
func (v *View) ShardIDs() []uint64 {
	ids := v.NamespaceIDs()
	if v != nil {
		for s := range v.shards.all() {
			ids = append(ids, uint64(s.ID))
		}
	}
	slices.Sort(ids)
	return ids
}

// ShardIDAfter returns the first of ShardIDs that is greater than id, or 0. v may be nil.
func (v *View) ShardIDAfter(id uint64) (next uint64) {
	if v == nil {
		return 0
	}
	for n := range v.byID.from(func(n *Namespace) int { return cmp.Compare(n.ID, id+1) }) {
		next = n.ID
		break
	}
	for s := range v.shards.from(func(s *placement.Shard) int { return cmp.Compare(uint64(s.ID), id+1) }) {
		if next == 0 || uint64(s.ID) < next {
			next = uint64(s.ID)
		}
		break
	}
	return next
}

// SlotsOf returns the slots of a shard, or all slots if the shard is unknown. v may be nil.
func (v *View) SlotsOf(id placement.ShardID) hashslot.Range {
	if v != nil {
		if s, n := v.Shard(id); n != nil {
			return s.Slots
		}
	}
	return hashslot.All()
}

// changeShards updates the index of shards in a view that isn't published yet, and still has its former namespaces.
func (v *View) changeShards(c *Change) {
	var changed, removed []*placement.Shard
	for _, id := range c.removedNamespaces {
		removed = appendIndexedShards(removed, v.Namespace(id))
	}
	for _, n := range c.namespaces {
		changed, removed = appendIndexedShards(changed, n), appendIndexedShards(removed, v.Namespace(n.ID))
	}
	v.shards = withChanges(v.shards, changed, removed, func(a, b *placement.Shard) int { return cmp.Compare(a.ID, b.ID) })
}

// appendIndexedShards appends all shards but the root shard. n may be nil.
func appendIndexedShards(list []*placement.Shard, n *Namespace) []*placement.Shard {
	if n != nil && n.extras != nil {
		for i := 1; i < len(n.extras.shards); i++ {
			list = append(list, &n.extras.shards[i])
		}
	}
	return list
}
