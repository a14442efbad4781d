package command

import (
	"context"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/notify/blocking"
	"github.com/atolldb/atoll/datanode/command/internal/observe/stats"
	"github.com/atolldb/atoll/datanode/script"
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
