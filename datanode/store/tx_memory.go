package store

import (
	"fmt"
	"runtime"
	"unsafe"

	"github.com/atolldb/atoll/datanode/internal/budget"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store/internal/arena"
	"github.com/atolldb/atoll/datanode/store/internal/rowcache"
)

// largeTxMax is how many runs of one namespace may hold arena.LargeBytes of rows or more at once: enough for every core. Thousands of
// connections may ask for large values at the same time. With this bound they take turns; without it the memory budget would refuse most of them.
func largeTxMax() int { return max(4, 2*runtime.GOMAXPROCS(0)) }

// hugeBytes of rows are held by one run of a namespace at a time, beside those that hold less: what all of them take is bounded by that, largeTxMax, and
// what one may hold. Where Options.RunsBytes says what all may hold, a quarter of that is for those that hold less.
const hugeBytes = 32 << 20

func (o *Options) hugeBytes() int {
	if o.RunsBytes == 0 {
		return hugeBytes
	}
	return min(hugeBytes, max(o.RunsBytes/4/largeTxMax(), arena.LargeBytes))
}

// heavyBytes of commands make a run heavy: it takes a processor for milliseconds.
const heavyBytes = 256 << 10

// heavyTxMax is how many heavy runs of one namespace go on at once, but for what waits for an fsync. One processor is for
// everybody else's runs.
func heavyTxMax() int { return max(1, runtime.GOMAXPROCS(0)-1) }

// rowOverhead is the memory that a run needs for each row beside its key and value: the record, spare capacity, and hash table slots.
const rowOverhead = 2 * int(unsafe.Sizeof(txRow{}))

// txMemory is a transaction's share of the memory budget and of its namespace's slots.
type txMemory struct {
	meter    budget.Meter // The transaction's peak usage.
	working  int          // Bytes announced by Use.
	retained int          // Bytes announced by Keep.

	heavy, large, huge bool // The slots of the namespace that the transaction holds.
	committing         bool // Commit has begun, and must not panic with a Refusal.
	peeking            bool // The row that is being read won't be retained.
}

// reserve is called before n more bytes of rows come into the run's memory. It panics with a Refusal if no run may hold so much, and as charge does.
func (tx *Tx) reserve(n int) {
	if most := tx.store.opts.txBytesMax(); most > 0 && tx.keys.Size+tx.others.Size+n > most && tx.mem.refusable() {
		panic(Refusal{errTxMemory(most)})
	}
	tx.charge(n)
}

// txBytesMax is what one run may hold, 0 if the node's memory is not configured.
func (o *Options) txBytesMax() int { return o.RunsBytes / 4 * 3 }

func errTxMemory(most int) error {
	return fmt.Errorf("%w: the memory of this node lets one run hold %d bytes", ErrTooLarge, most)
}

// refusable reports whether the run may be refused memory at this point.
func (m *txMemory) refusable() bool { return !m.peeking && !m.committing }

// charge charges what the run holds, and n bytes more, to the namespace's memory budget. It panics with a Refusal if that has no room.
//
// The first call that makes the run a large one waits for a place among largeTxMax, and the first that makes it a huge one until no other run is. It
// waits with locks held: a huge run needs nothing more to end, and then the next one is.
func (tx *Tx) charge(n int) {
	size := tx.keys.Size + tx.others.Size + tx.mem.working + tx.mem.retained + n
	all := size + rowOverhead*(len(tx.keys.rows)+len(tx.others.rows))
	if all < arena.LargeBytes {
		return
	}
	huge := all >= tx.store.opts.hugeBytes()
	if !tx.mem.large && (size >= arena.LargeBytes || huge) {
		tx.opts.acquire(tx.ns.largeSlots)
		tx.mem.large = true
	}
	if !tx.mem.huge && huge {
		tx.opts.acquire(tx.ns.hugeSlot)
		tx.mem.huge = true
	}
	if err := tx.mem.meter.Reach(all); err != nil && tx.mem.refusable() {
		panic(Refusal{err})
	}
}

// copiesFree is the size of a commit, in bytes, up to which its copies are not charged: the write buffer has room for those of ordinary runs.
const copiesFree = 4 << 20

// chargeCopies is called before a commit copies n bytes of rows twice: into the run's records, and from there into the write buffer. Only a node whose
// memory is configured charges the copies, and only for runs that have an account. Otherwise one run may write MaxTxBytes.
func (tx *Tx) chargeCopies(n int) error {
	most := tx.store.opts.txBytesMax()
	if n <= copiesFree || most == 0 || tx.opts.Memory == nil {
		return nil
	}
	size := tx.keys.Size + tx.others.Size + 2*n
	if size > most {
		return errTxMemory(most)
	}
	return tx.mem.meter.Reach(size + tx.mem.retained)
}

// Hold is called before a command makes a buffer of n bytes, such as a string that it grows or a result that it collects. The bytes count for the run's
// memory as rows do. Calls don't add up: a buffer that grows is announced with its whole size each time.
func (tx *Tx) Hold(n int) { tx.reserve(n) }

// Use is called before a command allocates n more bytes of working memory. Calls add up until EndCommand. It panics with a Refusal if the
// namespace's memory budget has no room.
func (tx *Tx) Use(n int) {
	tx.charge(n)
	tx.mem.working += n
}

// EndCommand says that the memory announced by Use is garbage, and the next command may take its place.
func (tx *Tx) EndCommand() { tx.mem.working = 0 }

// Keep is Use for memory that stays until the run ends, such as messages that wait for the commit.
func (tx *Tx) Keep(n int) {
	tx.charge(n)
	tx.mem.retained += n
}

// Count has n bytes count for what the run holds that were made of its rows, and are kept until it ends.
func (tx *Tx) Count(n int) {
	tx.reserve(n)
	tx.others.Size += n
}

// release gives back the run's places and its part of the memory budget.
func (m *txMemory) release(ns *Namespace) {
	m.meter.Reset(nil)
	m.working, m.retained = 0, 0
	if m.heavy {
		<-ns.heavySlots
		m.heavy = false
	}
	if m.large {
		<-ns.largeSlots
		m.large = false
	}
	if m.huge {
		<-ns.hugeSlot
		m.huge = false
	}
}

// Held returns what a transaction that has ended keeps for its next run, in bytes.
func (tx *Tx) Held() int {
	over := 0
	if tx.reader.writeCursor != nil {
		over = cap(tx.reader.writeCursor.all) * int(unsafe.Sizeof(txRow{}))
	}
	if tx.spill.step != nil {
		over += tx.spill.step.Held()
	}
	over += cap(tx.spill.versions)*int(unsafe.Sizeof(newVersion{})) + cap(tx.prefetchQueue)*int(unsafe.Sizeof(rowcache.ID{}))
	return over + tx.keys.capacityBytes() + tx.others.capacityBytes() + cap(tx.entry.records) + cap(tx.key) + cap(tx.page) + cap(tx.entry.order)*int(unsafe.Sizeof((*txRow)(nil))) +
		cap(tx.entry.deltas)*int(unsafe.Sizeof(replog.Delta{})) + cap(tx.ranges)*int(unsafe.Sizeof(span{}))
}

func (s *rowSet) capacityBytes() int {
	return cap(s.Buf) + cap(s.rows)*int(unsafe.Sizeof(txRow{})) + cap(s.table)*int(unsafe.Sizeof(int32(0)))
}
