package command

import (
	"bytes"
	"context"
	"log/slog"
	"reflect"
	"slices"
	"testing"
	"unsafe"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/notify/blocking"
	"github.com/atolldb/atoll/datanode/command/internal/observe/stats"
	"github.com/atolldb/atoll/datanode/script"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/base/fairshare"
	"github.com/atolldb/atoll/internal/cluster/placement"
)

// NamespaceStates returns the number of namespaces for which the executor has counters.
func (e *Executor) NamespaceStates() (n int) {
	e.stats.namespaces.byID.Range(func(any, any) bool {
		n++
		return true
	})
	return n
}

// NamespaceStage returns "active", "inactive", "packed" or "absent".
func (e *Executor) NamespaceStage(id uint64) string {
	switch st, packed := e.stats.namespaces.findInAnyStage(id); {
	case packed != nil:
		return "packed"
	case st == nil:
		return "absent"
	case st.activity.idleChecks.Load() == notActive:
		return "inactive"
	}
	return "active"
}

// TakeAllCommandCounters gives the per-command counters to very busy namespaces that don't exist.
func (e *Executor) TakeAllCommandCounters() {
	for {
		busy := new(stats.Namespace)
		busy.Add(stats.Commands, 1<<40)
		e.stats.counters.CountRejected(busy, stats.CommandID{}, 0)
		if busy.CanPack() {
			return
		}
	}
}

// Retry makes the blocked sessions of the session's namespace retry their commands, as a batch does that fails to serve them.
func (s *Session) Retry() { s.ns.shard.blocked.RetryAll() }

// DroppedMessages returns how many messages published by writes were dropped.
func (e *Executor) DroppedMessages() uint64 { return e.broker.Dropped.Load() }

// PatternBudgetExceeded returns how many messages weren't matched against all patterns because the matching budget ran out.
func (e *Executor) PatternBudgetExceeded() uint64 { return e.broker.Unmatched.Load() }

// Trying reports whether a blocked session is retrying its command.
func (s *Session) Trying() bool {
	state, _ := s.block.waiter.Load().State()
	return state == blocking.Retrying
}

// BrokenScript returns a variant of EVAL whose interpreter panics at the end of the script, outside any command.
func BrokenScript() family.Spec {
	return scriptSpec("broken", "1.0.0", "Panics.", "2# RW access update", 0, func(c *Ctx) {
		c.runScript(&script.Execution{Script: c.planned.script})
	})
}

// AnonymousHosts returns the number of remembered hosts that have asked for the primary without a token.
func (e *Executor) AnonymousHosts() int {
	return e.announcer.HostCount()
}

// SetPrepaid marks the session like one of the admin API that is in the second half of a step.
func (s *Session) SetPrepaid() { s.prepaid = true }

// RunForOperator executes a command in an internal session, as a restore of keys does.
func (e *Executor) RunForOperator(ctx context.Context, namespace uint64, args ...[]byte) error {
	return e.withInternalSession(ctx, namespace, 0, func(i *internalSession) (bool, error) {
		i.run(args)
		return false, nil
	})
}

// SetMeterLimit sets the limit on execution time as a view does that the session has not seen yet.
func (s *Session) SetMeterLimit(limit uint64) { s.ns.state.execution.SetLimit(limit) }

// SetPinnedShard makes the session's requests run on one shard, as an operator's do, without the restrictions of NAMESPACE PIN.
func (s *Session) SetPinnedShard(id placement.ShardID) { s.place.pinned, s.kind = id, sessionInternal }

// SetProcessors replaces the number of processors. No namespace may have been used yet.
func (e *Executor) SetProcessors(n int) { e.stats.processors = n }

// HubIsBusy is pubsub.Hub.Busy for a namespace that has a state.
func (e *Executor) HubIsBusy(namespace uint64) bool {
	st, _ := e.stats.namespaces.find(namespace)
	return st.hub.Busy()
}

// SetLog replaces the executor's logger.
func (e *Executor) SetLog(log *slog.Logger) { e.log = log }

// EvictionBytes returns the memory that the node's trackers hold.
func (e *Executor) EvictionBytes() int64 { return e.eviction.Pool().Used() }

// StallEviction keeps everybody from evicting in the session's namespace until resume is called.
func (s *Session) StallEviction() (resume func()) {
	c := s.ns.shard.cache.Load()
	_ = c.Lock(context.Background())
	return c.Unlock
}

// StaleBatch returns a function that opens the session's cache with today's view, as a delayed batch would.
func (e *Executor) StaleBatch(s *Session, data *store.Store) func() {
	st, ns := s.ns.shard, s.ns.shards.of
	return func() { e.eviction.GetOrCreateCache(&st.cache, data.Shard(st.ID), ns, st.Shard) }
}

// LongScripts returns the number of long-running scripts in the session's namespace.
func (s *Session) LongScripts() int { return s.ns.state.long.Len() }

// RouteEveryCommand routes a call of each command with the given key, and reports the fields of the session that this changes. It
// returns the number of calls that don't simply run on the session's current shard.
func (e *Executor) RouteEveryCommand(t *testing.T, s *Session, key string) (elsewhere int) {
	handle, err := e.node.Acquire(0)
	if err != nil {
		t.Fatal(err)
	}
	defer handle.Release()
	s.namespaceIn(handle.Store()) // Routing may fill this cache.
	memory := unsafe.Slice((*byte)(unsafe.Pointer(s)), unsafe.Sizeof(*s))
	for _, cmd := range e.table.list {
		args := bytes.Split([]byte(cmd.full), []byte("|"))
		for !cmd.ArityOK(len(args)) {
			args = append(args, []byte(key))
		}
		before := bytes.Clone(memory)
		c := candidate{ex: e, session: s, cmd: cmd, args: args, handle: handle, store: handle.Store(), primary: handle.Primary()}
		unrouted := c
		to, d := e.routeSession(s, handle, args), c.route()
		if to != toThisNode || d != (destination{}) {
			elsewhere++
		}
		if d != c.route() || !reflect.DeepEqual(c, unrouted) {
			t.Errorf("routing %s changes the candidate, or its next destination", cmd.full)
		}
		for field := range reflect.TypeFor[Session]().Fields() {
			from, end := field.Offset, field.Offset+field.Type.Size()
			if field.Name != "keyPositions" && !bytes.Equal(before[from:end], memory[from:end]) {
				t.Errorf("routing %s changes Session.%s", cmd.full, field.Name)
			}
		}
	}
	return elsewhere
}

// WaitReasons names the reasons to wait. WaitRules is the number of rows that they have in the table.
var WaitReasons = map[string]stopReason{
	"pause": waitPause, "script": waitScript, "subscribers": waitSubscribers, "redirect": waitRedirect, "primary": waitPrimary,
	"seal": waitSeal, "arrival": waitArrival, "room": waitRoom, "own write": waitOwnWrite, "export": waitExport, "keys": waitKeys, "execution": waitExecution,
	"primary role": waitPrimaryRole, "replicas": waitReplicas, "primary call": waitPrimaryCall, "next epoch": waitNextEpoch, "forwarded": waitForwarded,
	"shard": waitShard, "backfill": waitBackfill, "share": waitShare, "log": waitLog, "changes": waitChanges,
}

const WaitRules = int(stopReasons - waitPause)

// SetOpenRoute replaces Config.OpenRoute.
func (e *Executor) SetOpenRoute(open OpenRoute) { e.routes.open = open }

// FillExports takes all slots of the pool of exports, until release is called.
func (e *Executor) FillExports(t *testing.T) (release func()) {
	var slots []*fairshare.Slot[uint64]
	for i := range uint64(fairshare.Exports.Limits().Slots) {
		slot, err := e.exports.Acquire(t.Context(), 1000+i)
		if err != nil {
			t.Fatal(err)
		}
		slots = append(slots, slot)
	}
	return func() {
		for _, slot := range slots {
			slot.Release()
		}
	}
}

// HasWait reports whether one of the executor's sessions waits for the named reason.
func (e *Executor) HasWait(name string) bool {
	return slices.ContainsFunc(append(e.sessions.All(), e.forwardedSessions.all()...), func(s *Session) bool {
		w := s.conn.wait.Load()
		return w != nil && w.reason == WaitReasons[name]
	})
}

// SetYield replaces Config.Yield for commands.
func (e *Executor) SetYield(yield func()) { e.yield = yield }
