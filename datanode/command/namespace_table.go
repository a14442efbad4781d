package command

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/command/internal/failover/position"
	"github.com/atolldb/atoll/datanode/command/internal/notify/pubsub"
	"github.com/atolldb/atoll/datanode/command/internal/observe/stats"
	"github.com/atolldb/atoll/datanode/command/internal/observe/usagereport"
	"github.com/atolldb/atoll/datanode/command/internal/shard/route"
)

// namespaceTable holds the state of the namespaces that were used on this node.
//
// The simple way is to keep a namespaceState for each of them, and to visit all of these in each periodic check. But a state takes
// several kilobytes, and most tenants are idle. So a namespace is in one of three stages:
//
//   - Active: it has sessions, or something that must be reported or expire. Periodic checks visit only these namespaces.
//   - Packed: it is idle, and a packedNamespace holds the little that clients and operators can still observe.
//   - Inactive: it is idle, but keeps its state, because that has something for which a packedNamespace has no room.
//
// acquire makes a namespace active, and deactivateIdle, which runs with each usage report, ends that. All sessions of a namespace must
// share one state, so a session pins it. Other callers may use a state only briefly. It stays registered for idleChecksMin
// reports after acquire, and changes made after that may be lost.
//
// A field of namespaceState whose content must outlast the namespace's sessions belongs in isBusy, canPack or packedNamespace.
type namespaceTable struct {
	ex   *Executor
	byID sync.Map // Maps the ID of an active or inactive namespace to its *namespaceState.

	mu         sync.Mutex // Guards the following maps, and changes of byID.
	active     map[uint64]*namespaceState
	packed     map[uint64]*packedNamespace
	packedCode map[uint64]*compiledCode // Of the packed namespaces that have any.
}

// packedNamespace is what remains of an idle namespace's state. It is immutable.
type packedNamespace struct {
	counters  stats.Packed
	usage     usagereport.Packed
	retention pubsub.RetentionMarks
	forwarded *position.Entry
}

const (
	// idleChecksMin is how many consecutive calls of deactivateIdle must find a namespace idle. Its last usage reports may be
	// built meanwhile.
	idleChecksMin = 3
	// notActive is the value of namespaceActivity.idleChecks in a state that is inactive or was replaced by a packedNamespace.
	notActive = -1
)

// namespaceActivity decides the races between the users of a namespaceState and its deactivation.
type namespaceActivity struct {
	pins       atomic.Int32
	idleChecks atomic.Int32
}

// touch postpones the deactivation. It returns false if it is too late for that.
func (a *namespaceActivity) touch() bool {
	for {
		checks := a.idleChecks.Load()
		if checks == notActive {
			return false
		}
		if checks == 0 || a.idleChecks.CompareAndSwap(checks, 0) {
			return true
		}
	}
}

// countIdleCheck returns the number of checks since the last touch, up to idleChecksMin. The state must be active.
func (a *namespaceActivity) countIdleCheck() int32 {
	if a.idleChecks.Load() >= idleChecksMin {
		return idleChecksMin
	}
	return a.idleChecks.Add(1)
}

func (t *namespaceTable) init(e *Executor) {
	t.ex = e
	t.active = make(map[uint64]*namespaceState)
	t.packed = make(map[uint64]*packedNamespace)
	t.packedCode = make(map[uint64]*compiledCode)
}

// find returns the state of an active or inactive namespace.
func (t *namespaceTable) find(id uint64) (st *namespaceState, ok bool) {
	found, _ := t.byID.Load(id)
	st, ok = found.(*namespaceState)
	return st, ok
}

// findInAnyStage returns a namespace's state or its packed form. Both are nil if it was never used.
func (t *namespaceTable) findInAnyStage(id uint64) (*namespaceState, *packedNamespace) {
	t.mu.Lock()
	defer t.mu.Unlock()
	st, _ := t.find(id)
	return st, t.packed[id]
}

// acquire returns the state of a namespace, and makes it active.
func (t *namespaceTable) acquire(id uint64) *namespaceState {
	if st, ok := t.find(id); ok && st.activity.touch() {
		return st
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if st := t.active[id]; st != nil {
		st.activity.touch()
		return st
	}
	st, ok := t.find(id)
	if !ok {
		st = t.register(id)
	}
	if v := t.ex.view(); v != nil { // No periodic check has followed the views.
		st.routeVersion.Store(route.MapVersion(v, id))
	}
	t.active[id] = st
	st.activity.idleChecks.Store(0)
	return st
}

// register creates an inactive state, from the namespace's packed form if it has one. The caller holds t.mu.
func (t *namespaceTable) register(id uint64) *namespaceState {
	st := t.ex.newNamespaceState(id, t.packedCode[id])
	st.activity.idleChecks.Store(notActive)
	packed := t.packed[id]
	if packed == nil {
		t.byID.Store(id, st)
		return st
	}
	delete(t.packed, id)
	delete(t.packedCode, id)
	st.hub.RestoreRetentionMarks(packed.retention)
	st.forwarded.Restore(packed.forwarded)
	t.ex.stats.counters.Unpack(packed.counters, &st.counters, func() {
		st.usage.Unpack(&packed.usage)
		t.byID.Store(id, st)
	})
	return st
}

// pin is like acquire, and keeps the namespace active until the member's next call of pin or unpin.
func (m *namespaceMember) pin(t *namespaceTable, id uint64) *namespaceState {
	for {
		m.unpin()
		m.pinned = t.acquire(id)
		m.pinned.activity.pins.Add(1)
		if m.pinned.activity.touch() {
			return m.pinned
		}
	}
}

func (m *namespaceMember) unpin() {
	if m.pinned != nil {
		m.pinned.activity.pins.Add(-1)
		m.pinned = nil
	}
}

// activeStates returns the states of the active namespaces, in no particular order.
func (t *namespaceTable) activeStates() []*namespaceState {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.AppendSeq(make([]*namespaceState, 0, len(t.active)), maps.Values(t.active))
}

// states yields the states of the active and inactive namespaces, in no particular order.
func (t *namespaceTable) states(yield func(*namespaceState) bool) {
	t.byID.Range(func(_, st any) bool { return yield(st.(*namespaceState)) })
}

// allCode returns the compiled code of the namespaces in all stages.
func (t *namespaceTable) allCode() []*compiledCode {
	t.mu.Lock()
	defer t.mu.Unlock()
	list := slices.Collect(maps.Values(t.packedCode))
	for st := range t.states {
		list = append(list, st.compiledCode)
	}
	return list
}

// deactivateIdle deactivates the namespaces that have stayed idle. Only the goroutine of the usage reports may call it.
func (t *namespaceTable) deactivateIdle() {
	now := t.ex.env.Clock().UnixNano()
	for _, st := range t.activeStates() {
		if st.isBusy(now) {
			st.activity.touch()
			continue
		}
		if st.activity.countIdleCheck() >= idleChecksMin && !st.usage.AwaitsReport() {
			t.deactivate(st, now)
		}
	}
}

func (t *namespaceTable) deactivate(st *namespaceState, now int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	// A session that pins the state after isBusy also touches it, and then either the swap or its touch fails.
	if st.isBusy(now) || st.usage.AwaitsReport() || !st.activity.idleChecks.CompareAndSwap(idleChecksMin, notActive) {
		st.activity.touch()
		return
	}
	delete(t.active, st.id)
	if !st.canPack() {
		return
	}
	for _, shard := range st.shardStates {
		t.ex.eviction.CloseCache(&shard.cache)
	}
	packed := &packedNamespace{usage: st.usage.Pack(), retention: st.hub.RetentionMarks(), forwarded: st.forwarded.Last()}
	packed.counters = t.ex.stats.counters.Pack(&st.counters, func() { t.byID.Delete(st.id) })
	t.packed[st.id] = packed
	if !st.isUnused() {
		t.packedCode[st.id] = st.compiledCode
	}
}

// forget drops the state of a deleted namespace. Its counts remain part of the node's totals.
func (t *namespaceTable) forget(st *namespaceState) {
	t.mu.Lock()
	removed := t.ex.stats.counters.RetireNamespace(&st.counters, func() bool { return t.byID.CompareAndDelete(st.id, st) })
	if removed {
		delete(t.active, st.id)
	}
	t.mu.Unlock()
	if removed {
		st.scripts.Close()
		st.libraries.Close()
		st.hub.DropRetained()
	}
}

// isBusy reports whether the namespace has users, or something that ends by itself. now is in Unix nanoseconds.
func (st *namespaceState) isBusy(now int64) bool {
	switch {
	case st.activity.pins.Load() > 0, st.proxies.Load() > 0, st.exemptProxies.Load() > 0:
	case st.hub.IsRetaining(), !st.hub.Unused():
	case st.rates.InDebt(now), !st.execution.IsRested():
	case st.search.HasCursors():
	default:
		return false
	}
	return true
}

// canPack reports whether a packedNamespace can hold all that matters of an idle namespace.
func (st *namespaceState) canPack() bool {
	for _, shard := range st.shardStates {
		if shard.marginCeiling.Load() != nil || shard.usage.WasLimited() || shard.cache.IsWorthKeeping() {
			return false
		}
	}
	if !st.masterNames.IsEmpty() || st.tracking.KeyCount() > 0 {
		return false
	}
	return st.counters.CanPack() && st.usage.CanPack()
}
