package command

import (
	"time"

	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/store"
)

// Work outside a namespace's commands counts as its execution time too: background jobs, the delivery of push messages, and the
// parsing and the commit of commands with many arguments or rows. TestConservation of integration/speed finds work that isn't
// charged.

// ordinaryRowsMax is the number of rows for each command of a batch up to which the commit isn't charged.
const ordinaryRowsMax = 128

// WorkMeter returns the meter for store.Options.
func (e *Executor) WorkMeter() work.Meter { return workMeter{e} }

// workMeter implements work.Meter. It leaves a namespace without a state alone. Each commit creates the state, so a job has only
// found that there is nothing to do.
type workMeter struct{ ex *Executor }

func (m workMeter) BeginStep(shard uint64, job work.Job) (end func(), admitted bool) {
	e, view := m.ex, m.ex.view()
	st, ok := e.stats.namespaces.find(tenantOf(view, shard))
	if !ok {
		return func() {}, true
	}
	if view != nil { // The namespace may have no session that would set the limit.
		e.applyExecutionLimit(st, view)
	}
	return st.execution.BeginStep(job)
}

func (m workMeter) Charge(shard uint64, job work.Job, took time.Duration) {
	e := m.ex
	if st, ok := e.stats.namespaces.find(tenantOf(e.view(), shard)); ok {
		st.execution.AddStep(job, took, e.elapsed())
		st.usage.MarkForReport()
	}
}

// chargeNamespace counts work that has just ended, and that no session has done.
func (e *Executor) chargeNamespace(id uint64, took time.Duration) {
	if st, ok := e.stats.namespaces.find(id); ok {
		st.execution.Add(took, e.elapsed())
		st.usage.MarkForReport()
	}
}

// ChargeConnection counts the time that a session's connection has taken to send push messages, or to parse a command with many
// arguments. Any goroutine may call it.
func (e *Executor) ChargeConnection(s *Session, took time.Duration) {
	if grant := s.info.sharedGrant(); !grant.Exempt {
		e.chargeNamespace(grant.NamespaceID, took)
	}
}

// chargeSince counts the time since began. It is meant to be deferred.
func (e *Executor) chargeSince(namespace uint64, began time.Duration) {
	e.chargeNamespace(namespace, e.elapsed()-began)
}

// chargeExecution counts work that has followed the session's commands, and has ended at now.
func (s *Session) chargeExecution(took, now time.Duration) {
	if s.ns.execution != nil {
		addExecutionTime(s.ns.execution, s.kind, took, now)
	}
}

// hasManyRows reports whether the batch's commit costs far more than that of as many ordinary commands.
func (sc *scratch) hasManyRows(parts []batchPart) bool {
	rows := store.RowCount(&sc.tx)
	if rows <= ordinaryRowsMax {
		return false
	}
	calls := 0
	for i := range parts {
		calls += parts[i].done
	}
	return rows > ordinaryRowsMax*calls && store.HasWrites(&sc.tx)
}
