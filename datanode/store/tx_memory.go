package store

import (
	"cmp"
	"fmt"
	"runtime"
	"unsafe"

	"github.com/atolldb/atoll/datanode/internal/limit/budget"
	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store/internal/cache/rowcache"
	"github.com/atolldb/atoll/datanode/store/internal/txn/arena"
	"github.com/atolldb/atoll/datanode/store/internal/txn/writeindex"
)

// largeTxMax returns how many large transactions may run at once in one namespace. A transaction is large if it holds
// at least arena.LargeBytes of rows. The limit is high enough to use every core. If thousands of connections request
// large values at the same time, the limit makes the requests queue. Otherwise most of them would fail for lack of
// memory.
func largeTxMax() int { return max(4, 2*runtime.GOMAXPROCS(0)) }

// hugeBytes is the memory use from which a transaction counts as huge. A namespace runs only one huge transaction at a
// time, next to at most largeTxMax smaller transactions that are limited too. If Options.RunsBytes is set, the
// threshold is lowered so that largeTxMax transactions of this size fit into a quarter of RunsBytes.
const hugeBytes = 32 << 20

func (o *settings) hugeTxThresholdBytes() int {
	if o.RunsBytes == 0 {
		return hugeBytes
	}
	return min(hugeBytes, max(o.RunsBytes/4/largeTxMax(), arena.LargeBytes))
}

// HeavyBytes is the total size of commands from which a transaction counts as heavy, because it occupies a CPU for
// milliseconds.
const HeavyBytes = 256 << 10

// heavyTxMax returns how many heavy transactions may run at once in one namespace, not counting those that are waiting
// for an fsync. It leaves one CPU for all other transactions.
func heavyTxMax() int { return max(1, runtime.GOMAXPROCS(0)-1) }

// rowOverhead is the memory, in bytes, that a transaction needs for each row in addition to its key and value: the
// txRow, spare slice capacity and hash table slots.
const rowOverhead = 2 * int(unsafe.Sizeof(txRow{}))

// txMemory tracks a transaction's share of the memory budget. It also records which of the namespace's semaphores the
// transaction holds. These limit the concurrent transactions with big commands (heavy), with much memory (large), and
// with very much memory (huge).
type txMemory struct {
	meter    budget.Meter // The transaction's peak usage.
	working  int          // Working memory of the current command, in bytes (Tx.ChargeWorking).
	retained int          // Other memory that is needed until the transaction ends, in bytes (Tx.ChargeUntilEnd).

	heavy, large, huge bool // The semaphore slots that the transaction holds.
	committing         bool // Commit has begun, so a memory limit must not cause a panic.
	peeking            bool // The row that is being read won't be retained.
}

// reserveRowMemory must be called before the transaction takes n more bytes of rows into memory. It panics with a Refusal if
// that exceeds the limit for one transaction, or the namespace's memory budget.
func (tx *Tx) reserveRowMemory(n int) {
	if most := tx.store.opts.txBytesMax(); most > 0 && tx.keys.Size+tx.others.Size+n > most && tx.mem.mayAbort() {
		panic(Refusal{errTxMemory(most)})
	}
	tx.chargeMemory(n)
}

// txBytesMax returns the memory limit for one transaction, or 0 if the node has no configured memory limit.
func (o *settings) txBytesMax() int { return o.RunsBytes / 4 * 3 }

func errTxMemory(most int) error {
	return fmt.Errorf("%w: this node's memory limits one batch of commands to %d bytes", ErrTooLarge, most)
}

// CheckTxSize returns an ErrTooLarge that names the limit if a transaction has too many bytes or range deletions. A nil tx has none.
func CheckTxSize(tx *Tx) error {
	switch {
	case tx == nil:
	case len(tx.ranges)-tx.trims.Ranges() >= MaxRanges:
		return fmt.Errorf("%w: a transaction may make at most %d large deletions in streams and time series", ErrTooLarge, MaxRanges-1)
	case tx.keys.Size+tx.others.Size > MaxTxBytes:
		return fmt.Errorf("%w: a transaction may read and write at most %d bytes", ErrTooLarge, MaxTxBytes)
	}
	return nil
}

// mayAbort reports whether exceeding a memory limit may abort the transaction at this point.
func (m *txMemory) mayAbort() bool { return !m.peeking && !m.committing }

// chargeMemory charges the transaction's current memory, plus n bytes, to the namespace's memory budget. It panics with a
// Refusal if the budget is exhausted.
//
// Two semaphores limit how many transactions may exceed a lower (large) and a higher (huge) memory threshold. When the
// transaction first crosses a threshold, charge waits for that semaphore with the transaction's locks held. This can't
// deadlock, because the only holder of the second semaphore needs nothing more to finish.
func (tx *Tx) chargeMemory(n int) {
	if parent := tx.indexes.parent; parent != nil {
		parent.chargeMemory(tx.keys.Size + tx.others.Size + tx.mem.working + n)
		return
	}
	size := tx.keys.Size + tx.others.Size + tx.mem.working + tx.mem.retained + n
	all := size + rowOverhead*(len(tx.keys.rows)+len(tx.others.rows)) +
		writeindex.RowBytes*(tx.keys.order.index.Len()+tx.others.order.index.Len())
	if all < arena.LargeBytes {
		return
	}
	// Background work has no memory account, and only this limits the rows of a key that is in many search indexes.
	if most := cmp.Or(tx.store.opts.RunsBytes, MaxTxBytes); all > most && tx.opts.Memory == nil && tx.indexes.inUse() && tx.mem.mayAbort() {
		panic(Refusal{errTxMemory(most)})
	}
	huge := all >= tx.store.opts.hugeTxThresholdBytes()
	if !tx.mem.large && (size >= arena.LargeBytes || huge) {
		tx.opts.acquireSlot(tx.ns.largeSlots.Slots(largeTxMax))
		tx.mem.large = true
	}
	if !tx.mem.huge && huge {
		tx.opts.acquireSlot(tx.ns.hugeSlot.Slot())
		tx.mem.huge = true
	}
	if err := tx.mem.meter.GrowToNotifying(all, tx.opts.Waits); err != nil && tx.mem.mayAbort() {
		panic(Refusal{err})
	}
}

// copiesFree is the size, in bytes, up to which a commit may copy its rows without charging the copies to the memory
// budget. The write buffer's own memory covers commits of ordinary size.
const copiesFree = 4 << 20

// chargeCommitCopies is called before a commit copies n bytes of rows twice: into the transaction's records, and from there
// into the write buffer. The copies are charged only if the node has a memory limit and the transaction has a memory
// account. Otherwise the only limit is MaxTxBytes.
func (tx *Tx) chargeCommitCopies(n int) error {
	most := tx.store.opts.txBytesMax()
	if n <= copiesFree || most == 0 || tx.opts.Memory == nil {
		return nil
	}
	size := tx.keys.Size + tx.others.Size + 2*n
	if size > most {
		return errTxMemory(most)
	}
	return tx.mem.meter.GrowToNotifying(size+tx.mem.retained, tx.opts.Waits)
}

// CheckMemoryYield returns an error if the command must end, because a smaller namespace waits for the memory of tx, which may be nil.
func CheckMemoryYield(tx *Tx) error {
	if tx == nil {
		return nil
	}
	return tx.mem.meter.CheckYield()
}

// ChargeBuffer must be called before a command allocates a buffer of n bytes, such as a growing string or a collected result.
// It checks the same limits as for n bytes of rows, and panics with a Refusal if they are exceeded. Calls are not
// cumulative, so pass the whole size each time that a buffer grows.
func (tx *Tx) ChargeBuffer(n int) {
	tx.opts.Work.Require(work.Compute(n))
	tx.reserveRowMemory(n)
}

// ChargeWorking must be called before a command allocates n more bytes of working memory. Calls are cumulative until ResetWorkingMemory.
// ChargeWorking panics with a Refusal if the namespace's memory budget is exhausted.
func (tx *Tx) ChargeWorking(n int) {
	tx.opts.Work.Spend(work.Compute(max(n, 0)))
	tx.chargeMemory(n)
	tx.mem.working += n
}

// ResetWorkingMemory marks the working memory that was announced by ChargeWorking as free, so that the next command can reuse its share
// of the budget.
func (tx *Tx) ResetWorkingMemory() {
	tx.mem.working = 0
	tx.reader.pageLoads = 0
}

// ChargeUntilEnd charges n bytes to the memory budget until the transaction ends. Call it before allocating memory that outlives
// the command, such as messages that wait for the commit. It panics with a Refusal if the budget is exhausted.
func (tx *Tx) ChargeUntilEnd(n int) {
	tx.chargeMemory(n)
	tx.mem.retained += n
}

// AddSize adds n bytes to the transaction's Size. It is for data that was derived from rows and stays in memory until the
// command ends.
func (tx *Tx) AddSize(n int) {
	tx.opts.Work.Require(work.Copy(n))
	tx.reserveRowMemory(n)
	tx.others.Size += n
}

// release returns the transaction's semaphore slots and its share of the memory budget.
func (m *txMemory) release(ns *Namespace) {
	m.meter.Reset(nil)
	m.working = 0
	m.retained = 0
	if m.heavy {
		ns.heavySlots.Release()
		m.heavy = false
	}
	if m.large {
		ns.largeSlots.Release()
		m.large = false
	}
	if m.huge {
		ns.hugeSlot.Release()
		m.huge = false
	}
}

// RetainedBytes returns the bytes of buffers that an ended Tx retains for reuse by its next transaction.
func (tx *Tx) RetainedBytes() int {
	extra := 0
	if tx.spill.step != nil {
		extra += tx.spill.step.RetainedBytes()
	}
	extra += cap(tx.spill.versions)*int(unsafe.Sizeof(newVersion{})) + cap(tx.prefetchQueue)*int(unsafe.Sizeof(rowcache.ID{}))
	return extra + tx.keys.capacityBytes() + tx.others.capacityBytes() + cap(tx.entry.records) + cap(tx.key) + cap(tx.entry.order)*int(unsafe.Sizeof((*txRow)(nil))) +
		cap(tx.entry.deltas)*int(unsafe.Sizeof(replog.Delta{})) + cap(tx.ranges)*int(unsafe.Sizeof(span{}))
}

func (s *rowSet) capacityBytes() int {
	return cap(s.Buf) + cap(s.rows)*int(unsafe.Sizeof(txRow{})) + cap(s.table)*int(unsafe.Sizeof(int32(0)))
}

// HasLargeValue reports whether the transaction is one of the few of its namespace that may hold large values at a time. Its goroutine
// must not go on with another transaction, which could wait for the same right.
func (tx *Tx) HasLargeValue() bool { return tx.mem.large }
