package command

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
	"strings"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/command/internal/admission/eviction"
	"github.com/atolldb/atoll/datanode/command/internal/notify/blocking"
	"github.com/atolldb/atoll/datanode/command/internal/observe/usagereport"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/redis/hashslot"
)

// shardState is the state that all batches of one shard share on this node.
type shardState struct {
	reservedKeys, reservedBytes atomic.Int64  // Quota that running batches and waiting writers have reserved.
	waitingKeys, waitingBytes   atomic.Int64  // The part of the reserved quota that belongs to waiting writers.
	cache                       eviction.Slot // Empty unless the namespace has an eviction policy.
	marginCeiling               atomic.Pointer[marginCeiling]
	blocked                     blocking.Queues[blockedCall]
	usage                       usagereport.Shard
}

// activeShard is a shard as one record of its namespace describes it, with its state on this node.
type activeShard struct {
	placement.Shard
	*shardState
	restrictions *restrictions // Nil if the namespace has no limits and is writable.
	local        bool          // This node's group owns the shard.
	index        int           // In shardMap.list.
}

// shardMap holds the active shards of one record of a namespace. It is immutable, and sessions share it.
type shardMap struct {
	of      *tenant.Namespace
	group   uint32        // This node's.
	list    []activeShard // In the order of their slots.
	first   *activeShard  // The first local shard or, if there is none, the home shard.
	version uint64        // Changes with each move and split. It is 0 before the first.
}

// shardState returns the state of one of the namespace's shards, and creates it on first use.
func (st *namespaceState) shardState(id placement.ShardID) *shardState {
	if uint64(id) == st.id {
		return &st.root
	}
	found, ok := st.otherShards.Load(id)
	if !ok {
		found, _ = st.otherShards.LoadOrStore(id, new(shardState))
	}
	return found.(*shardState)
}

// shardStates yields the states of the namespace's shards, including those that are no longer active.
func (st *namespaceState) shardStates(yield func(placement.ShardID, *shardState) bool) {
	if yield(placement.ShardID(st.id), &st.root) {
		st.otherShards.Range(func(id, state any) bool { return yield(id.(placement.ShardID), state.(*shardState)) })
	}
}

// shardMapOf returns the shards of the record ns, for a node of the given group. The last result is cached.
func (st *namespaceState) shardMapOf(ns *tenant.Namespace, group uint32) *shardMap {
	if m := st.shards.Load(); m != nil && m.of == ns && m.group == group {
		return m
	}
	shards := ns.ActiveShards()
	m := &shardMap{of: ns, group: group, list: make([]activeShard, len(shards))}
	for i, shard := range shards {
		state := st.shardState(shard.ID)
		if m.list[i] = (activeShard{shard, state, state.newRestrictions(ns, shard), shard.Owner() == group, i}); m.list[i].local {
			m.first = cmp.Or(m.first, &m.list[i])
		}
		m.version += shard.Placement.GetPlacedBy()
	}
	m.first = cmp.Or(m.first, m.home())
	st.shards.Store(m)
	return m
}

// home returns the shard of slot 0.
func (m *shardMap) home() *activeShard { return &m.list[0] }

func (m *shardMap) ofSlot(slot int) *activeShard {
	if guess := &m.list[slot*len(m.list)/hashslot.Count]; guess.Slots.Contains(slot) { // Shards usually have equal ranges.
		return guess
	}
	return &m.list[sort.Search(len(m.list), func(i int) bool { return m.list[i].Slots.Last >= slot })]
}

// find returns the shard with that ID, or nil if it is not active.
func (m *shardMap) find(id placement.ShardID) *activeShard {
	if i := slices.IndexFunc(m.list, func(s activeShard) bool { return s.ID == id }); i >= 0 {
		return &m.list[i]
	}
	return nil
}

// replaces reports whether a shard from an earlier map has since been split, or has changed its group or its copy.
func (m *shardMap) replaces(was *activeShard) bool {
	now := m.ofSlot(was.Slots.First)
	return now.ID != was.ID || now.Owner() != was.Owner() || now.Placement.GetPlacedBy() != was.Placement.GetPlacedBy()
}

// slotMovedSince is like replaces for the shard of a slot, but ignores splits that have left the slot in its group.
func (m *shardMap) slotMovedSince(earlier *shardMap, slot int) bool {
	was, now := earlier.ofSlot(slot), m.ofSlot(slot)
	splitInPlace := now.ID != was.ID && now.Owner() == was.Owner() && len(now.Placement.GetPast()) == 0
	return m.replaces(was) && !splitInPlace
}

// formerHome returns the group that had slot 0 before its last move or split, and the move that had brought it there. The group
// is 0 if that is unknown.
func (m *shardMap) formerHome() (group uint32, placedBy uint64) {
	if past := m.home().Placement.GetPast(); len(past) > 0 {
		return past[len(past)-1].GetGroup(), past[len(past)-1].GetPlacedBy()
	}
	for _, s := range m.of.AllShards() {
		if s.ID == m.home().Parent {
			return s.Owner(), s.Placement.GetPlacedBy()
		}
	}
	return 0, 0
}

// explainRefusal makes a refusal for lack of room name the shard, which may be full before its namespace is, and records it for the
// usage reports. Other refusals, and those of a namespace with one shard, stay as they are.
func (s *activeShard) explainRefusal(refusal Error) Error {
	if !isQuotaError(refusal) && !strings.HasPrefix(string(refusal), "OOM ") || s.IsRoot() {
		return refusal
	}
	s.usage.NoteLimited()
	if limit, _, _ := strings.Cut(string(refusal), ":"); isQuotaError(refusal) {
		return Error(fmt.Sprintf("%s: shard %d (slots %s) has reached its share of the namespace's limit, nothing was written; delete keys or have the limit raised", limit, s.ID, s.Slots))
	}
	return Error(fmt.Sprintf("%s (in shard %d, which has the share of the limits for slots %s)", refusal, s.ID, s.Slots))
}

// bindShard makes shard the one on which the session's next batch runs.
func (s *Session) bindShard(shard *activeShard) {
	if s.ns.shard == shard {
		return
	}
	if s.ns.shard == nil || s.ns.shard.ID != shard.ID {
		s.ns.data, s.ns.store = nil, nil
	}
	s.ns.shard, s.place.admission.Placement = shard, shard.Placement
	s.bindRestrictions()
}

// tenantOf returns the ID of the namespace that a shard belongs to. The store's callbacks name shards. If the view, which may be
// nil, doesn't know the shard, it is taken for a root shard.
func tenantOf(v *tenant.View, shard uint64) uint64 {
	if v != nil {
		if _, ns := v.Shard(placement.ShardID(shard)); ns != nil {
			return ns.ID
		}
	}
	return shard
}
