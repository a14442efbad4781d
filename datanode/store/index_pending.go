package store

import (
	"cmp"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/internal/limit/budget"
)

// PendingPrefix begins the names of the index rows that mark a key whose update the Indexer has left to its job. The store watches
// these rows, so that ordinary writes need not look for one, and so that a write that lacks quota finishes the work first.
const PendingPrefix = 0xff

func isPending(name []byte) bool { return len(name) > 0 && name[0] == PendingPrefix }

// indexStepBytesMax bounds IndexRows.StepBytes.
const indexStepBytesMax = 8 << 20

// pendingMarkers tracks whether a keyspace may have rows with PendingPrefix. The zero value says that it may.
type pendingMarkers struct {
	changes   atomic.Uint64 // The number of times that such a row was written or deleted.
	noneBelow atomic.Uint64 // There is no such row while changes is below this.
}

// MayDefer reports whether the cluster's format version allows rows with PendingPrefix.
func (r IndexRows) MayDefer() bool {
	allowed := r.tx.store.opts.DefersIndexUpdates
	return allowed != nil && allowed()
}

// MayHavePending returns false if no key that the transaction has locked has a row with PendingPrefix.
func (r IndexRows) MayHavePending() bool {
	p := &r.db.ks.indexes.pending
	return r.tx.indexes.deferred || p.changes.Load() >= p.noneBelow.Load()
}

// FindPending calls find with a snapshot, unless the database is known to have no row with PendingPrefix. find reports whether it has one.
func (j *IndexJob) FindPending(find func(IndexRows) bool) error {
	p := &j.db.ks.indexes.pending
	changes := p.changes.Load() // The snapshot includes at least these.
	if changes < p.noneBelow.Load() {
		return nil
	}
	return j.Run(nil, func(rows IndexRows) {
		if !find(rows.Snapshot()) {
			p.noneBelow.Store(changes + 1)
		}
	})
}

// DiskFull reports whether the job can commit only transactions that free space.
func (j *IndexJob) DiskFull() bool { return j.db.ks.ns.store.DiskFull() }

// Memory estimates the bytes that the transaction needs for further rows, whose names and values have the given size.
func (r IndexRows) Memory(rows, bytes int) int {
	return bytes + rows*(rowOverhead+len(r.db.ks.prefix)+1)
}

// StepBytes returns the memory that a transaction should spend on index rows whose deletion can wait.
func (r IndexRows) StepBytes() int { return min(r.CommandMemory()/8, indexStepBytesMax) }

// CommandMemory returns the most bytes that one command may hold.
func (r IndexRows) CommandMemory() int { return cmp.Or(r.tx.store.opts.RunsBytes, budget.DefaultBytes) }

// FitsStep reports whether the transaction stays within StepBytes with further rows, whose names and values have the given size.
func (r IndexRows) FitsStep(rows, bytes int) bool {
	return r.tx.others.Size+rowOverhead*len(r.tx.others.rows)+r.Memory(rows, bytes) <= r.StepBytes()
}

// Fits reports whether the transaction can commit with such further rows, and still has some memory for its remaining commands.
func (r IndexRows) Fits(rows, bytes int) bool {
	tx := r.tx
	size := tx.keys.Size + tx.others.Size
	held := size + tx.mem.working + rowOverhead*(len(tx.keys.rows)+len(tx.others.rows)) + r.Memory(rows, bytes)
	atCommit := 3 * (size + bytes + rows*(len(r.db.ks.prefix)+recordLengths)) // See chargeCommitCopies.
	return max(held, atCommit)+tx.mem.retained <= min(r.CommandMemory()/8*5, 2*MaxTxBytes)
}

// FreeReads lets the transaction free the index rows and the parts of documents that it has read or replaced.
func (r IndexRows) FreeReads() {
	if r.tx.others.compactionDue() {
		r.tx.others.compact(r.tx.opts.Work)
	}
}
