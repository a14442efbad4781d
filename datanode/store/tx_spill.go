package store

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store/internal/txn/writeindex"
	"github.com/cockroachdb/pebble/v2"
)

// Spilling lets a transaction write a very large value without holding it all in memory, and without blocking other
// commits behind one huge log entry.
//
// Sub rows under a version that the transaction itself created are invisible until a key row refers to that version. So
// the transaction can commit them early, in small steps, and drop them from its write set. It reads them back from the
// store like any other rows.
//
// The first step for a version also writes a garbage marker, a row that tells the sweeper to delete the version's sub
// rows. The final log entry, which writes the key row, deletes the marker. If the transaction fails or the process
// crashes in between, the marker remains and the sweeper cleans up.

// spillStepBytes returns the size of the steps in which a large value is committed ahead of the rest of its transaction
// (spilled). At commit, a value smaller than two steps is not spilled. A step is small because other tenants' writes
// wait for it, and so that several steps fit into one memory chunk of the write buffer.
func (s *Store) spillStepBytes() int { return min(s.opts.WriteBufferBytes/256, 120<<10) }

const (
	// MaxSpillBytes limits the rows that one transaction may commit early (spill) for its large values. A limit is
	// needed because each row of a value repeats the key's name, so even a short command can produce an enormous amount
	// of data.
	MaxSpillBytes = 8 << 30
	// spillAbortBytes limits how long a transaction that writes large values can delay a role change or Close, during
	// which all clients are blocked. The transaction is aborted if it has already committed more than this many bytes
	// early.
	spillAbortBytes = 16 << 20
	// newVersionsRetained is the largest capacity of txSpill.versions that is kept for reuse by the next transaction.
	newVersionsRetained = 128
	// spillThresholdBytes is the size at which a running transaction commits the pending rows of its new large values
	// early. Below this size the rows stay in memory, and are never written if the transaction goes on to replace the
	// value.
	spillThresholdBytes = 8 << 20
	// spillThresholdRows is the same threshold as a number of rows. It matters for short rows, whose txRow takes more
	// memory than their key and value.
	spillThresholdRows = 32 << 10
)

// newVersion tracks a value that this transaction has created and that is stored in several rows. A version number in
// the row keys identifies the value.
type newVersion struct {
	version      uint64
	ks           *keyspace
	key          []byte
	pendingBytes int  // Bytes of the version's rows that aren't committed yet.
	spilled      bool // Some of the value's rows are already committed, or are being committed.
	referenced   bool // A Redis key refers to the value.
	dropped      bool // The transaction has since replaced or deleted the value that used the version.
}

// txSpill tracks the rows that a transaction may commit early (spill) to save memory. They are the rows of large values
// that the transaction has created, which no reader can reach yet.
type txSpill struct {
	versions     []newVersion // In ascending order.
	pendingBytes int          // Bytes of rows under these versions that aren't committed yet.
	pendingRows  int          // Rows written under these versions since the last spill.
	spilledBytes int
	rangeDeleted bool // A range deletion covers rows under one of these versions.
	step         *Tx  // Commits the spilled rows.
	count        int  // Number of spills, and of locks that LockKey has added. A scan reopens its snapshot when this changes.
}

// NewCollectionVersion returns a version number for a new value that is stored in several rows. The number becomes part of these
// rows' keys, and is unique within the replication group.
func (tx *Tx) NewCollectionVersion() uint64 {
	v := tx.store.versions.Add(1)
	tx.spill.versions = append(tx.spill.versions, newVersion{version: v})
	return v
}

// find looks up a value that this transaction has created, by its version number. It returns the value's state and its
// index in s.versions, or nil if the transaction didn't create the value.
func (s *txSpill) find(version uint64) (*newVersion, int) {
	i, mine := slices.BinarySearchFunc(s.versions, version, func(m newVersion, v uint64) int { return cmp.Compare(m.version, v) })
	if !mine {
		return nil, 0
	}
	return &s.versions[i], i
}

// trackAndMaybeSpill records that the written row p may be committed early, if p is part of a value that this transaction
// has created. Once such rows reach a threshold, trackAndMaybeSpill commits them.
func (tx *Tx) trackAndMaybeSpill(p *txRow, db DB, key []byte, version uint64) {
	m, i := tx.spill.find(version)
	if m == nil || i >= math.MaxUint16 {
		return
	}
	if m.ks == nil {
		m.ks = db.ks
		m.key = append([]byte(nil), key...)
	}
	size := p.memoryBytes() + recordLengths
	m.pendingBytes += size
	tx.spill.pendingBytes += size
	p.versionSlot = uint16(i + 1)
	tx.spill.pendingRows++
	if tx.spill.pendingBytes >= spillThresholdBytes || tx.spill.pendingRows >= spillThresholdRows {
		tx.spill.pendingRows = 0
		tx.spillRows(0)
	}
}

// spillBeforeCommit commits the remaining rows of large new values in small log entries of their own, to keep the
// transaction's final entry small.
func (tx *Tx) spillBeforeCommit() (err error) {
	enough := 2 * tx.store.spillStepBytes()
	if !slices.ContainsFunc(tx.spill.versions, func(m newVersion) bool { return m.pendingBytes >= enough }) {
		return nil
	}
	defer func() {
		switch r := recover().(type) {
		case nil:
		case Refusal:
			err = r.Err
		default:
			panic(r)
		}
	}()
	tx.spillRows(enough)
	return nil
}

// spillRows commits the pending rows of the transaction's new values ahead of the rest of the transaction. It skips
// values with fewer pending bytes than the parameter least. It panics with a Refusal if the store rejects the write.
//
// Two kinds of transactions never commit rows early. After a FLUSHDB or SWAPDB in the transaction, the rows could land
// in a key range that no database owns yet. After a range deletion in a new value, the order would be wrong, because the deletion is
// only applied with the final log entry.
func (tx *Tx) spillRows(least int) {
	if len(tx.remap) > 0 || tx.spill.rangeDeleted {
		if CheckTxSize(tx) != nil {
			panic(Refusal{ErrTooLarge})
		}
		return
	}
	switch s := tx.store; {
	case tx.ns.purged.Load():
		panic(Refusal{ErrPurged})
	case tx.spill.spilledBytes > MaxSpillBytes:
		panic(Refusal{fmt.Errorf("%w: the limit is %d bytes", ErrTooLarge, MaxSpillBytes)})
	case tx.spill.spilledBytes > spillAbortBytes && s.RoleChangeOrClosePending():
		panic(Refusal{ErrQuiesced})
	}
	s := tx.beginSpillStep()
	s.opts.spillStep = true
	spills := func(p *txRow) bool {
		return p.versionSlot > 0 && tx.spill.versions[p.versionSlot-1].pendingBytes >= least
	}
	for i := range tx.others.rows {
		if p := &tx.others.rows[i]; spills(p) && p.dirty && !tx.spill.versions[p.versionSlot-1].dropped {
			tx.entry.order = append(tx.entry.order, p)
		}
	}
	slices.SortFunc(tx.entry.order, func(a, b *txRow) int { return bytes.Compare(a.key, b.key) })
	for _, p := range tx.entry.order {
		tx.writeGarbageMarker(&tx.spill.versions[p.versionSlot-1])
	}
	for _, p := range tx.entry.order {
		s.entry.records = p.appendTo(s.entry.records)
		s.entry.count++
		if len(s.entry.records) >= s.store.spillStepBytes() {
			s.commitSpillStep()
		}
	}
	if s.entry.count > 0 {
		s.commitSpillStep()
	}
	clear(tx.entry.order)
	tx.entry.order = tx.entry.order[:0]
	tx.others.deleteFunc(spills)
	for _, r := range tx.ranges { // deleteFunc has dropped the hidden ranges.
		tx.others.order.hidden.Add(writeindex.Range{From: r.from, To: r.to})
	}
	for i := range tx.spill.versions {
		if m := &tx.spill.versions[i]; m.pendingBytes >= least {
			tx.spill.pendingBytes -= m.pendingBytes
			tx.spill.spilledBytes += m.pendingBytes
			m.pendingBytes = 0
		}
	}
}

// writeGarbageMarker marks a large value as garbage, so that its rows are cleaned up if the transaction never
// completes. The marker is written once, before the first of the value's rows that is committed early.
func (tx *Tx) writeGarbageMarker(m *newVersion) {
	if m.spilled {
		return
	}
	m.spilled = true
	tx.store.spilling.Store(m.version, nil)
	s := tx.spill.step
	row := appendGarbageRow(nil, m.ks.prefix, m.version)
	s.entry.set(row, append(binary.AppendUvarint(nil, 0), m.key...))
	s.counterDelta(m.ks).Garbage++
}

// commitSpillStep commits one batch of a large value's rows ahead of the rest of the transaction. Each batch extends
// the deadline for admission control in proportion to its size, so a larger value may wait longer for the disk.
func (tx *Tx) commitSpillStep() {
	now := time.Now()
	if tx.queue.deadline.Before(now) {
		tx.queue.deadline = now
	}
	tx.queue.deadline = tx.queue.deadline.Add(time.Duration(len(tx.entry.records)) * (admissionWaitMax / unsyncedBytes))
	if err := tx.store.commit(tx); err != nil {
		panic(Refusal{err})
	}
	tx.ns.reportDiskUse(0, uint64(len(tx.entry.records)))
	tx.entry.reset()
}

// AbandonCollectionVersion declares that the transaction has abandoned the value with a version number from NewCollectionVersion. No key will
// refer to the value, so its rows can be discarded.
func (tx *Tx) AbandonCollectionVersion(version uint64) {
	if m, _ := tx.spill.find(version); m != nil {
		m.referenced = false
		m.dropped = true
	}
}

// removeGarbageMarkers finishes the large values that were partly committed early. Each was marked as garbage in case
// the transaction failed. The final log entry deletes that marker if a key now refers to the value. The pending rows of
// abandoned values are removed from the write set.
func (tx *Tx) removeGarbageMarkers() {
	hasOrphans := false
	for i := range tx.spill.versions {
		m := &tx.spill.versions[i]
		if m.spilled && m.referenced {
			tx.remove(appendGarbageRow(nil, m.ks.prefix, m.version))
			tx.counterDelta(m.ks).Garbage--
		}
		hasOrphans = hasOrphans || m.dropped && m.pendingBytes > 0
	}
	if hasOrphans {
		tx.others.deleteFunc(func(p *txRow) bool { return p.versionSlot > 0 && tx.spill.versions[p.versionSlot-1].dropped })
	}
}

// beginSpillStep returns the helper transaction that commits some of the rows of tx early, in log entries of their own.
func (tx *Tx) beginSpillStep() *Tx {
	// Close the open iterators, which wouldn't see the rows that are about to be committed. Iterators also pin
	// sstables, and the commit may wait for Pebble to free disk space.
	tx.reader.close()
	tx.spill.count++
	if tx.spill.step == nil {
		tx.spill.step = new(Tx)
	}
	s := tx.spill.step
	if s.store == nil {
		s.queue.deadline = time.Now().Add(admissionWaitMax)
	}
	s.store = tx.store
	s.ns = tx.ns
	s.clock = tx.clock
	s.now = tx.now
	s.entry.kind = replog.KindData
	s.opts = TxOptions{Write: true, Revision: tx.opts.Revision, Frees: tx.opts.Frees, Bytes: tx.opts.Bytes, Waits: tx.opts.Waits, Admission: tx.opts.Admission}
	s.opts.unpaced = tx.opts.unpaced
	s.timer = tx.timer
	s.entry.reset()
	return s
}

// rangeDeleteStepRows is the approximate number of write buffer rows that one step of a range deletion covers. No other
// transaction can commit while a step is applied.
const rangeDeleteStepRows = 1 << 10

// deleteRangesInSteps commits the transaction's range deletions early, in small steps, and leaves the last part of each
// range to the final entry. This isn't atomic, so it is only for rows that nothing will ever refer to again. If it is
// interrupted, the next sweep deletes the rest.
func (tx *Tx) deleteRangesInSteps() error {
	if len(tx.ranges) == 0 {
		return nil
	}
	s := tx.beginSpillStep()
	s.queue.deadline = time.Time{}
	for i := range tx.ranges {
		r := &tx.ranges[i]
		for {
			top := tx.store.buffers.pinActive()
			to := top.SplitKey(r.from, r.to, rangeDeleteStepRows)
			top.Release()
			if to == nil {
				break
			}
			s.entry.reset()
			s.entry.records = appendRecord(s.entry.records, byte(pebble.InternalKeyKindRangeDelete), r.from, to)
			s.entry.count = 1
			if err := tx.store.commit(s); err != nil {
				return err
			}
			r.from = to
		}
	}
	return nil
}

// reset clears the state at the end of a transaction. If the transaction committed part of a large value but never
// completed the value, the background cleanup may now delete that part.
func (s *txSpill) reset(store *Store) {
	for i := range s.versions {
		if s.versions[i].spilled {
			store.spilling.Delete(s.versions[i].version)
		}
	}
	clear(s.versions)
	s.rangeDeleted = false
	s.pendingBytes = 0
	s.pendingRows = 0
	s.spilledBytes = 0
	s.versions = s.versions[:0]
	if cap(s.versions) > newVersionsRetained {
		s.versions = nil
	}
	if s.step != nil {
		s.step.entry.reset()
		s.step.store = nil
		s.step.ns = nil
		s.step.opts = TxOptions{}
	}
}
