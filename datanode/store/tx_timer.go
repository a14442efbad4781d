package store

import (
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/internal/limit/work"
)

// Expiry, eviction, the deletion of garbage and the maintenance of indexes are charged to the namespace, whether a background job or a
// writer does them. Each step runs with a timer in its Tx. The timer pauses in Begin, in the commit queue and during a yield, and
// gets the transaction's share of applying its log entry.

// meter returns the node's work.Meter, or nil.
func (s *Store) meter() work.Meter {
	if s.opts.Meter == nil {
		return nil
	}
	return s.opts.Meter()
}

// beginStep is work.Meter.BeginStep. The sweeper waits for no turn while the disk is short of space.
func (n *Namespace) beginStep(job work.Job) (end func(), admitted bool) {
	meter := n.store.meter()
	if meter == nil || job == work.Sweep && n.store.disk.low.Load() {
		return func() {}, true
	}
	return meter.BeginStep(n.id, job)
}

// startTimer times the caller's work, which may use tx for several transactions. charge ends that, and charges the namespace.
func (n *Namespace) startTimer(tx *Tx, job work.Job) (charge func()) {
	meter := n.store.meter()
	if meter == nil {
		return func() {}
	}
	began := time.Now()
	timer := new(work.Timer)
	timer.Start(func() time.Duration { return time.Since(began) })
	tx.timer = timer
	return func() {
		tx.timer = nil
		meter.Charge(n.id, job, timer.Stop())
	}
}

// yieldUntimed calls Options.Yield. The time belongs to the goroutines that run meanwhile.
func (tx *Tx) yieldUntimed() {
	tx.timer.Pause()
	tx.store.opts.Yield()
	tx.timer.Resume()
}

// timeApply is called before the leader applies a group's entry. done gives each timed member its share of the time, by bytes.
func timeApply(group []*Tx, entryBytes int) (done func()) {
	first := slices.IndexFunc(group, func(tx *Tx) bool { return tx.timer.Running() })
	if first < 0 {
		return func() {}
	}
	clock := group[first].timer
	began := clock.Now()
	return func() {
		perByte := float64(clock.Now()-began) / float64(entryBytes)
		for _, tx := range group {
			if tx.timer.Running() {
				tx.timer.Add(time.Duration(perByte * float64(len(tx.entry.records))))
			}
		}
	}
}

// RowCount returns the number of keys that a transaction has used, and of other rows that it has yet to commit.
func RowCount(tx *Tx) int { return len(tx.keys.rows) + len(tx.others.rows) }

// HasWrites reports whether a transaction has anything to commit.
func HasWrites(tx *Tx) bool { return tx.hasWrites() }

// CommitTimed is Commit(Later) for a caller whose running timer must leave out the commit's waits.
func CommitTimed(tx *Tx, timer *work.Timer) error {
	tx.timer = timer
	defer func() { tx.timer = nil }()
	return tx.Commit(Later)
}
