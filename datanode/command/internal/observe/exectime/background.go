package exectime

import (
	"time"

	"github.com/atolldb/atoll/datanode/internal/limit/work"
)

// Background jobs.
//
// The simple way is to make a job wait in the queue of delayed commands. But one goroutine does a job for all namespaces, so it must
// not wait for any of them. And a namespace that stays in debt would keep its expired keys and its garbage for ever. Letting jobs run
// freely isn't right either: a million keys that expire together would put a limited namespace into debt for minutes.
//
// So a job asks before each step, and skips a namespace whose turn it isn't. Jobs use what the commands leave: they run freely while
// the namespace has half of its burst saved up, and its share has a free turn. Otherwise each job is paced. It then gets a fixed part
// of the limit, or of one processor, whatever the debt is.

const (
	// A paced job gets 1/pacedShare of the limit, or of one processor if that is less.
	pacedShare = 4
	// stepDelayMax bounds the pause after one step, which may have been long only because the machine has stalled.
	stepDelayMax = 10 * time.Second
)

// BeginStep is work.Meter.BeginStep for the meter's namespace. The job counts the step's time with AddStep.
func (m *Meter) BeginStep(job work.Job) (end func(), admitted bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	began := m.Clock()
	m.advance(began)
	if m.hasSpareTime() {
		return func() {}, true
	}
	if began < m.stepDueAt[job] {
		return nil, false
	}
	m.stepTime[job] = 0
	return func() { m.endPacedStep(job, began) }, true
}

// AddStep is Add for the work of a job.
func (m *Meter) AddStep(job work.Job, took, now time.Duration) {
	m.Add(took, now)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.stepTime[job] += max(took, 0)
}

// hasSpareTime reports whether a step would delay none of the namespace's commands, and stay within its share. The caller holds m.mu.
func (m *Meter) hasSpareTime() bool {
	return m.debt <= -m.allowance(burst)/2 && m.untilShareHasTurn() == 0
}

// endPacedStep sets the time of the job's next step. It leaves out the step's waits, which other namespaces may have caused. A job asks
// only now and then, so it may catch up on one burst.
func (m *Meter) endPacedStep(job work.Job, began time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := m.Clock()
	period := m.stepTime[job] * pacedShare
	if limit := m.limit.Load(); limit != 0 && limit < 1000 {
		period = period * 1000 / time.Duration(limit)
	}
	due := max(m.stepDueAt[job], began-burst) + period
	m.stepDueAt[job] = min(due, now+stepDelayMax)
}
