package raftfsm

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/raftfsm/internal/tables"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/protobuf/proto"
)

// Shard is a shard together with the record of its namespace.
type Shard struct {
	placement.Shard
	Tenant *atollpb.Namespace
}

// String names the shard in messages. A root shard goes by the name of its namespace.
func (s Shard) String() string {
	if s.IsRoot() {
		return fmt.Sprintf("namespace %q", s.Tenant.GetName())
	}
	return fmt.Sprintf("shard %d of namespace %q", s.ID, s.Tenant.Name)
}

// RootShard returns a namespace's root shard, which is active only if the namespace is not sharded. n may be nil.
func RootShard(n *atollpb.Namespace) Shard {
	return Shard{placement.RootShard(n.GetId(), n.GetPlacement()), n}
}

// ActiveShards returns the shards that serve a namespace, in the order of their slots.
func ActiveShards(n *atollpb.Namespace) []Shard { return withTenant(n, placement.ActiveShards(n)) }

// AllShards returns a namespace's shards in every state, the root shard first.
func AllShards(n *atollpb.Namespace) []Shard { return withTenant(n, placement.AllShards(n)) }

func withTenant(n *atollpb.Namespace, shards []placement.Shard) []Shard {
	out := make([]Shard, len(shards))
	for i, s := range shards {
		out[i] = Shard{s, n}
	}
	return out
}

// OwnerGroupIDs returns the groups that serve a namespace, each once. The group of slot 0 comes first.
func OwnerGroupIDs(n *atollpb.Namespace) []uint32 {
	if !placement.Sharded(n) {
		return []uint32{placement.Owner(n.GetPlacement())}
	}
	var groups []uint32
	for _, s := range placement.ActiveShards(n) {
		if !slices.Contains(groups, s.Owner()) {
			groups = append(groups, s.Owner())
		}
	}
	return groups
}

// Shard returns the shard with this id, in any state and also of a deleted namespace. Its Tenant is nil if there is none.
func (r reader) Shard(id placement.ShardID) Shard {
	n := r.Namespace(uint64(id))
	if n == nil {
		n = first[*atollpb.Namespace](r, tableNamespaces, indexShard, idKey(uint64(id)))
	}
	s, _ := placement.FindShard(n, id)
	return Shard{s, n}
}

// ShardedNamespaces iterates in id order over the active namespaces that have more than one active shard.
func (r reader) ShardedNamespaces() iter.Seq[*atollpb.Namespace] {
	return all[*atollpb.Namespace](r, tableNamespaces, indexSharded)
}

// shardIndex describes an index of namespaces with a key for each shard. shardKey returns "" to leave a shard out.
func shardIndex(name string, shardKey func(placement.Shard) string) tables.Index {
	return multiIndex(name, func(n *atollpb.Namespace) (keys []string) {
		for _, s := range placement.AllShards(n) {
			if key := shardKey(s); key != "" {
				keys = append(keys, key)
			}
		}
		return keys
	})
}

// shardIDKey is a shard's key in indexShard.
func shardIDKey(s placement.Shard) string {
	if s.IsRoot() {
		return ""
	}
	return idKey(uint64(s.ID))
}

// activeShard returns an active shard of an active namespace, after checking the namespace's revision.
func (t *txn) activeShard(id, expectedRevision uint64) (Shard, *Error) {
	s := t.Shard(placement.ShardID(id))
	_, refusal := t.activeNamespace(cmp.Or(s.Namespace, id), expectedRevision)
	switch {
	case refusal != nil || s.IsActive():
		return s, refusal
	case s.IsRoot():
		return s, refuse(CodePrecondition, "shard", "%v has several shards: name one of them (see atoll ns show)", s)
	}
	return s, refuse(CodePrecondition, "shard", "%v is not active (see atoll ns show)", s)
}

// putPlacement stores a shard's next placement, unless it equals that of s. It keeps the changes that other shards of the
// namespace have had since s was read.
func (t *txn) putPlacement(s Shard, next *atollpb.Placement) {
	if !proto.Equal(s.Placement, next) {
		n := clone(t.Namespace(s.Namespace))
		placement.SetPlacement(n, s.ID, next)
		placement.SettleReshard(n, next, t.revisionAndTime())
		t.putNamespace(n)
	}
}

// ReserveShardID returns its own log index in Result.NamespaceID, for a later command to use as the id of a shard. No
// namespace can get that id. The command changes nothing, so it is not audited, and an unused id needs no release.
type ReserveShardID struct{}

func (*ReserveShardID) encodeOrDecode(*fields) {}

func (*ReserveShardID) apply(t *txn) (Result, *Error) {
	return Result{Revision: t.before, NamespaceID: t.index}, nil
}

// NewShard describes a shard that a command creates.
type NewShard struct {
	ID    placement.ShardID // from ReserveShardID
	Group uint32
}

func (s *NewShard) encodeOrDecode(f *fields) {
	f.u64((*uint64)(&s.ID))
	enum(f, &s.Group)
}

// checkShardIDs returns an error unless the ids ascend, are unused, and can't be given to a later namespace.
func (t *txn) checkShardIDs(shards []NewShard) *Error {
	var last placement.ShardID
	for _, s := range shards {
		if s.ID <= last || uint64(s.ID) >= t.index || t.Shard(s.ID).Tenant != nil {
			return refuse(CodeConflict, "shards", "shard id %d is in use, out of order or not reserved: try again", s.ID)
		}
		last = s.ID
	}
	return nil
}

// addInitialShards divides the slots of a new namespace evenly among shards, and marks its root shard as unused. n must
// have its durability and limits. Without shards, it stays unsharded.
func (t *txn) addInitialShards(n *atollpb.Namespace, shards []NewShard) *Error {
	switch len(shards) {
	case 0:
		return nil
	case 1:
		return refuse(CodeInvalid, "shards", "shards has one element: leave it empty for a namespace with one shard")
	}
	if err := cmp.Or(ValidateShardCount(len(shards)), t.checkShardIDs(shards)); err != nil {
		return err
	}
	n.Placement = &atollpb.Placement{State: placement.Unused, Selector: n.Placement.GetSelector()}
	for i, slots := range hashslot.All().Divide(len(shards)) {
		placed, refusal := t.newPlacement(shards[i].Group)
		if err := cmp.Or(refusal, ValidateShares(n.Limits, slots)); err != nil {
			return err
		}
		n.Shards = append(n.Shards, &atollpb.Shard{Id: uint64(shards[i].ID), FirstSlot: uint32(slots.First), LastSlot: uint32(slots.Last), Placement: placed})
	}
	return t.checkDurabilityOfShards(n, n.Durability)
}

// checkDurabilityOfShards returns an error if a durability level is not available in one of a namespace's groups.
func (t *txn) checkDurabilityOfShards(n *atollpb.Namespace, d atollpb.Durability) *Error {
	for _, group := range OwnerGroupIDs(n) {
		if err := t.checkDurabilityAvailable(group, "durability", d); err != nil {
			return err
		}
	}
	return nil
}

// ValidateShardCount checks the number of shards that a namespace is to have.
func ValidateShardCount(n int) *Error {
	if n < 1 || n > placement.ShardsMax {
		return refuse(CodeInvalid, "shards", "shards is %d: it must be between 1 and %d", n, placement.ShardsMax)
	}
	return nil
}

// ValidateShares returns an error if a shard with these slots would get less than one key or byte of a hard limit. The
// shares of all shards would then add up to more than the limit.
func ValidateShares(limits *atollpb.Limits, slots hashslot.Range) *Error {
	least := uint64((hashslot.Count + slots.Len() - 1) / slots.Len())
	check := func(name string, hard uint64) *Error {
		if hard == 0 || hard >= least {
			return nil
		}
		return refuse(CodeInvalid, "limits."+name+".hard", "the hard limit on %s is %d: it must be at least %d, because it is divided among the shards by their slots", name, hard, least)
	}
	return cmp.Or(check("keys", limits.GetKeys().GetHard()), check("bytes", limits.GetBytes().GetHard()))
}

// validateAllShares checks a namespace's limits against its smallest active or planned shard.
func validateAllShares(n *atollpb.Namespace) *Error {
	smallest := hashslot.All()
	for _, s := range placement.AllShards(n) {
		if s.Placement.GetState() != placement.Unused && s.Slots.Len() < smallest.Len() {
			smallest = s.Slots
		}
	}
	for _, l := range placement.Planned(n.Reshard, hashslot.All()) {
		if l.Slots.Len() < smallest.Len() {
			smallest = l.Slots
		}
	}
	return ValidateShares(n.Limits, smallest)
}
