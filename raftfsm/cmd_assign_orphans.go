package raftfsm

import (
	"slices"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/redis/hashslot"
)

func locations(f *fields, all *[]placement.Location) {
	list(f, all, func(l *placement.Location) {
		first, last := uint32(l.Slots.First), uint32(l.Slots.Last)
		f.u64((*uint64)(&l.Shard))
		enum(f, &first)
		enum(f, &last)
		enum(f, &l.Group)
		if f.reading {
			l.Slots = hashslot.Range{First: int(first), Last: int(last)}
		}
	})
}

// assignOrphans applies the parts of an assignment that concern other shards than s.
func (c *AssignNamespace) assignOrphans(t *txn, s Shard) *Error {
	if len(c.Children)+len(c.DiscardOrphans) == 0 {
		return nil
	}
	next, kept := s.Slots.First, map[placement.ShardID]bool{}
	for i, l := range slices.Concat(c.Children, c.DiscardOrphans) {
		known := t.Shard(l.Shard)
		valid := t.Group(l.Group) != nil && l.Shard != 0 && uint64(l.Shard) < t.index && l.Slots.Len() > 0 && l.Slots.Last < hashslot.Count &&
			(known.Tenant == nil || known.Namespace == s.Namespace && known.Slots == l.Slots)
		if i < len(c.Children) {
			valid = valid && l.Slots.First == next && !kept[l.Shard] && uint64(l.Shard) != s.Namespace && (known.Tenant == nil || known.Placement.GetState() == placement.Unused)
			next = l.Slots.Last + 1
			kept[l.Shard] = true
		}
		if !valid {
			return refuse(CodeConflict, "children", "shard %d with the slots %v in group %d can't be a part of %v", l.Shard, l.Slots, l.Group, s)
		}
	}
	if len(c.Children) > 0 {
		if len(c.Children) == 1 || next != s.Slots.Last+1 {
			return refuse(CodeInvalid, "children", "at least two children must divide the slots %v", s.Slots)
		}
		t.cancelMove(s.Tenant, "a shard was replaced by its children")
		s = t.Shard(s.ID)
	}
	n := clone(s.Tenant)
	placement.AssignOrphans(n, s.Shard, c.Children, c.DiscardOrphans, c.BeginEmpty, c.DropAtMs, t.revisionAndTime())
	t.putNamespace(n)
	return nil
}
