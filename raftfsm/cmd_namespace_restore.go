package raftfsm

import (
	"cmp"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// RestoreNamespace records a point-in-time restore in the audit log and, if ID is 0, creates the target namespace. A
// new namespace copies the settings of the source if that still exists. It has no tokens, so that no client can connect
// before the data is restored.
type RestoreNamespace struct {
	Source string // name that the source namespace had at the target time
	ID     uint64 // id of the target namespace; 0 creates a new one
	Name   string // name of the new namespace
	AtMs   int64  // Unix milliseconds; 0: now
	Only   string // Pattern of the keys to restore; empty means all keys.
	Group  uint32 // The group of the new namespace; 0 means the first. Added in version 2 of the command.
	// SourceID, unless it is 0, lists the restore in the audit log of that namespace too. Added in version 3.
	// From feature.PastNames on, it also selects the settings.
	SourceID uint64
	// Shards are those of the new namespace in the order of their slots, unless it has only one. Added in version 4.
	// A pointer keeps this released type comparable.
	Shards *[]RestoredShard
}

// RestoredShard is a shard of a restore's new namespace. Its slots begin after those of the previous shard.
type RestoredShard struct {
	NewShard
	LastSlot uint32
}

func (c *RestoreNamespace) encodeOrDecode(f *fields) {
	f.str(&c.Source)
	f.u64(&c.ID)
	f.str(&c.Name)
	f.i64(&c.AtMs)
	f.str(&c.Only)
	if f.version >= 2 {
		enum(f, &c.Group)
	}
	if f.version >= 3 {
		f.u64(&c.SourceID)
	}
	if f.version >= 4 {
		optionalList(f, &c.Shards, func(s *RestoredShard) {
			s.encodeOrDecode(f)
			enum(f, &s.LastSlot)
		})
	}
}

// restoreOnlyMax limits the length of the key pattern in RestoreNamespace.Only, in bytes.
const restoreOnlyMax = 1024

func (c *RestoreNamespace) apply(t *txn) (Result, *Error) {
	if t.Cluster() == nil {
		return Result{}, notInitialised()
	}
	if err := cmp.Or(validateText("only", c.Only, restoreOnlyMax), validateText("source", c.Source, NameBytesMax)); err != nil {
		return Result{}, err
	}
	id := c.ID
	if id == 0 {
		if err := cmp.Or(ValidateName(c.Name), t.checkNameFree(c.Name)); err != nil {
			return Result{}, err
		}
		source := c.activeSource(t)
		made := t.newNamespaceLike(source, c.Name)
		// A draining group is accepted, because no other group has the data.
		if c.Group > firstGroup && t.Group(c.Group).GetPrimary() == "" {
			return Result{}, refuse(CodePrecondition, "group", "group %d doesn't exist, or has no nodes", c.Group)
		}
		if selector := source.GetPlacement().GetSelector(); c.Group > firstGroup || len(selector) > 0 {
			made.Placement = &atollpb.Placement{Owner: c.Group, Selector: selector}
		}
		if err := c.addShards(t, made); err != nil {
			return Result{}, err
		}
		id = t.index
		t.putNamespace(made)
	} else if n := t.Namespace(id); n == nil || n.State != atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE {
		return Result{}, refuse(CodeNotFound, "id", "namespace %d was not found", id)
	}
	t.auditChange("restore", number(id), nil, &atollpb.Restored{Source: c.Source, AtMs: c.AtMs, Only: c.Only})
	if c.SourceID != 0 && c.SourceID != id {
		t.auditDetail(RequestDetail{Record: "namespace", ID: number(c.SourceID), Field: "copied_to", Value: t.Namespace(id).Name})
	}
	return Result{Revision: t.index, NamespaceID: id}, nil
}

// activeSource returns the namespace whose settings a new one gets, or nil.
func (c *RestoreNamespace) activeSource(t *txn) *atollpb.Namespace {
	if c.SourceID == 0 || !feature.PastNames.EnabledAt(t.Format()) {
		return t.NamespaceByName(c.Source)
	}
	if n := t.Namespace(c.SourceID); n != nil && isActive(n) {
		return n
	}
	return nil
}

// addShards gives the new namespace its shards, if it is to have several.
func (c *RestoreNamespace) addShards(t *txn, n *atollpb.Namespace) *Error {
	if c.Shards == nil {
		return nil
	}
	var shards []NewShard
	next, ordered := uint32(0), len(*c.Shards) > 1
	for _, s := range *c.Shards {
		if t.Group(s.Group).GetPrimary() == "" {
			return refuse(CodePrecondition, "group", "group %d doesn't exist, or has no nodes", s.Group)
		}
		n.Shards = append(n.Shards, &atollpb.Shard{Id: uint64(s.ID), FirstSlot: next, LastSlot: s.LastSlot, Placement: &atollpb.Placement{Owner: s.Group}})
		shards, next, ordered = append(shards, s.NewShard), s.LastSlot+1, ordered && next <= s.LastSlot && s.LastSlot < hashslot.Count
	}
	if !ordered || next != hashslot.Count {
		return refuse(CodeInvalid, "shards", "the slots %v must be divided in order among at least two shards", hashslot.All())
	}
	n.Placement = &atollpb.Placement{State: placement.Unused, Selector: n.Placement.GetSelector()}
	return cmp.Or(ValidateShardCount(len(shards)), t.checkShardIDs(shards), validateAllShares(n))
}

// newNamespaceLike returns a new namespace with the settings of n, which may be nil.
func (t *txn) newNamespaceLike(n *atollpb.Namespace, name string) *atollpb.Namespace {
	made := &atollpb.Namespace{
		Id: t.index, Name: name, CreatedMs: t.timeMs, State: atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE,
		Durability: t.durabilityForNewNamespace(atollpb.Durability_DURABILITY_UNSPECIFIED),
	}
	if n != nil {
		copySettings(made, n)
	}
	return made
}
