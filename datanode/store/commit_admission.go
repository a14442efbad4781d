package store

import (
	"slices"
	"time"

	"github.com/atolldb/atoll/internal/base/fairshare"
)

const (
	// unsyncedBytes is the amount of log data awaiting an fsync above which the disk counts as backlogged.
	unsyncedBytes    = 4 * syncBytes
	admissionPoll    = 2 * time.Millisecond
	admissionWaitMax = time.Second
	// cooldownFactor sets the pause after a large transaction that kept another namespace waiting: the next large
	// transaction is admitted only after cooldownFactor times the duration of that commit. Under contention, large
	// transactions thus get about a quarter of the committer's time.
	cooldownFactor = 3
)

// admitLargeTx lets large transactions into the group commit one at a time, and delays them while fsyncs or flushes are
// backlogged. Waiting inside the group commit would block all writers, whereas waiting here blocks only the
// transactions that need the same keys. After admissionWaitMax the transaction proceeds anyway.
//
// The tenants take turns. admitLargeTx returns the admission slot, or nil if the transaction didn't get it. The caller must pass a
// slot to releaseAdmission after the commit.
func (s *Store) admitLargeTx(tx *Tx) *fairshare.Slot[uint64] {
	tx.yield()
	tx.queue.blockedOthers = 0 // Reset the value, in case the commit is refused before recordTimeBlockingOthers sets it.

	slot, _ := s.committer.admission.Request(tx.ns.tenant()) // This pool refuses no request.
	if slot.Granted() && !s.isBacklogged(len(tx.entry.records)) {
		return slot
	}
	tx.opts.beforeWait()
	until := time.Now().Add(admissionWaitMax)
	if !tx.queue.deadline.IsZero() && tx.queue.deadline.Before(until) {
		until = tx.queue.deadline
	}
	tick := time.NewTicker(admissionPoll)
	defer tick.Stop()
	late := func() bool { return s.life.stopping.Load() > 0 || s.life.ctx.Err() != nil || !time.Now().Before(until) }
	for !slot.Granted() {
		select {
		case <-slot.Ready():
		case <-tick.C:
			if late() {
				slot.Release()
				return nil
			}
		}
	}
	for s.isBacklogged(len(tx.entry.records)) && !late() {
		<-tick.C
	}
	return slot
}

// releaseAdmission frees the admission slot for the next large transaction. If tx kept other namespaces waiting, the
// slot is freed only after a cooldown.
func (s *Store) releaseAdmission(tx *Tx, slot *fairshare.Slot[uint64]) {
	if tx.queue.blockedOthers > 0 {
		time.AfterFunc(min(cooldownFactor*tx.queue.blockedOthers, admissionWaitMax), slot.Release)
	} else {
		slot.Release()
	}
	tx.yield()
}

// yield lets other goroutines run before and after the commit of a large transaction. It does nothing if the
// transaction is large only because it batches the commands of many connections. Yielding would let the next batch of
// these connections start, and that batch would block on this transaction's locks.
func (tx *Tx) yield() {
	if !tx.opts.Gathered || len(tx.entry.records) >= HeavyBytes {
		tx.opts.beforeWait()
		tx.store.opts.Yield()
	}
}

// isLarge reports whether the transaction needs admission control. That is the case if it writes at least largeBytes,
// or if it commits part of a large value ahead of the rest.
func (tx *Tx) isLarge() bool {
	return len(tx.entry.records) >= largeBytes || !tx.queue.deadline.IsZero()
}

// recordTimeBlockingOthers records, for each large transaction in group, how long its commit kept transactions of other
// namespaces waiting. The caller holds c.mu.
func (c *committer) recordTimeBlockingOthers(group []*Tx, took time.Duration) {
	for _, tx := range group {
		tx.queue.blockedOthers = 0
		another := func(other *Tx) bool { return other.ns != tx.ns }
		if tx.isLarge() && (slices.ContainsFunc(c.queue, another) || slices.ContainsFunc(group, another)) {
			tx.queue.blockedOthers = took
		}
	}
}

// isBacklogged reports whether a write of the given size would have to wait for earlier writes to be fsynced or flushed.
// If the fsyncs are behind, it also requests one.
func (s *Store) isBacklogged(bytes int) bool {
	if st := s.log.State(); st.EndOffset-st.SyncedOffset > unsyncedBytes {
		s.syncSoon()
		return true
	}
	return !s.fitsInBuffer(bytes)
}

// fitsInBuffer reports whether the given number of bytes can be applied without making writers wait for a flush.
func (s *Store) fitsInBuffer(bytes int) bool {
	buffers := s.buffers.load()
	if len(buffers) <= sealedMax { // The active buffer can still be sealed when it fills up.
		return true
	}
	return len(buffers) == 1+sealedMax && buffers[0].Size()+bytes < s.opts.WriteBufferBytes
}
