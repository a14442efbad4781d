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
	"github.com/cockroachdb/pebble/v2"
)

// Steps go ahead of a run, so that it is in nobody's way for long, and holds little.
//
// What a run writes under a version that it has made itself nobody sees before the key row that names the version. So such rows are
// committed while the run goes on, in steps, and the run forgets them: it finds them where it finds all others. Before the first of them goes
// a garbage row, which the entry that has the key row removes: whatever ends the run in between, the sweeper finds what it has left.

// spillStepBytes of rows make a step; a value of less than two is committed with its key row. It is a small part of the write buffer, so
// that several steps fit into one of its chunks. Other tenants' writes wait for a whole step.
func (s *Store) spillStepBytes() int { return min(s.opts.WriteBufferBytes/256, 120<<10) }

const (
	// MaxSpillBytes is what one run may commit ahead. Its rows have the key's name each, so that a short command may ask for any number of them.
	MaxSpillBytes = 8 << 30
	// spillAbortBytes is what a run that has committed so much ahead has of it with a change of role, or the store's end: everybody waits for it.
	spillAbortBytes = 16 << 20
	// newVersionsRetained versions are as many as a run remembers for the next one.
	newVersionsRetained = 128
	// spillThresholdBytes of rows are committed before the run ends: until then it may replace what they belong to, and they are never written.
	spillThresholdBytes = 8 << 20
	// spillThresholdRows is the same bound as a number of rows: the records of short ones take more memory than their bytes.
	spillThresholdRows = 32 << 10
)

// newVersion is a version that the run has made.
type newVersion struct {
	version      uint64
	ks           *keyspace
	key          []byte
	pendingBytes int  // of rows under it that are still to be committed
	spilled      bool // others are committed, or will be in the step that is being made
	referenced   bool // a key row names it
	dropped      bool // the run itself has replaced or deleted what it was made for
}

// txSpill tracks the rows that a transaction may commit early, because they are under versions that it created.
type txSpill struct {
	versions     []newVersion // In ascending order.
	pendingBytes int          // Bytes of rows under these versions that aren't committed yet.
	pendingRows  int          // Rows written under these versions since the last spill.
	spilledBytes int
	step         *Tx // Commits the spilled rows.
	count        int // Number of spills. A scan reopens its snapshot when this changes.
}

// NewVersion returns a number that this group has never handed out before.
func (tx *Tx) NewVersion() uint64 {
	v := tx.store.versions.Add(1)
	tx.spill.versions = append(tx.spill.versions, newVersion{version: v})
	return v
}

// find returns what is known of a version that the run has made, and its number there; nil of any other.
func (s *txSpill) find(version uint64) (*newVersion, int) {
	i, mine := slices.BinarySearchFunc(s.versions, version, func(m newVersion, v uint64) int { return cmp.Compare(m.version, v) })
	if !mine {
		return nil, 0
	}
	return &s.versions[i], i
}

// trackSpillable notes a row that was written under a version that the run has made, and commits such rows once they are many.
func (tx *Tx) trackSpillable(p *txRow, db DB, key []byte, version uint64) {
	m, i := tx.spill.find(version)
	if m == nil || i >= math.MaxUint16 {
		return
	}
	if m.ks == nil {
		m.ks, m.key = db.ks, append([]byte(nil), key...)
	}
	size := len(p.key) + len(p.value) + recordLengths
	m.pendingBytes += size
	tx.spill.pendingBytes += size
	p.versionSlot = uint16(i + 1)
	if tx.spill.pendingRows++; tx.spill.pendingBytes >= spillThresholdBytes || tx.spill.pendingRows >= spillThresholdRows {
		tx.spill.pendingRows = 0
		tx.spillRows(0)
	}
}

// spillBeforeCommit commits the rows of large new values ahead of the run's own entry.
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

// spillRows commits the rows of new versions that have so many bytes of them. It panics with a Refusal if the store takes none. It does
// nothing in a run that changes what databases have, since rows of a new one would be nobody's, or that removes ranges, which its own entry begins with.
func (tx *Tx) spillRows(least int) {
	if len(tx.remap) > 0 || len(tx.ranges) > 0 {
		if tx.Size() > MaxTxBytes {
			panic(Refusal{ErrTooLarge})
		}
		return
	}
	switch s := tx.store; {
	case tx.ns.purged.Load():
		panic(Refusal{ErrPurged})
	case tx.spill.spilledBytes > MaxSpillBytes:
		panic(Refusal{fmt.Errorf("%w: the bound is %d bytes", ErrTooLarge, MaxSpillBytes)})
	case tx.spill.spilledBytes > spillAbortBytes && s.Awaited():
		panic(Refusal{ErrQuiesced})
	}
	s := tx.beginSpillStep()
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
		if s.entry.count++; len(s.entry.records) >= s.store.spillStepBytes() {
			s.commitSpillStep()
		}
	}
	if s.entry.count > 0 {
		s.commitSpillStep()
	}
	clear(tx.entry.order)
	tx.entry.order = tx.entry.order[:0]
	tx.others.deleteFunc(spills)
	for i := range tx.spill.versions {
		if m := &tx.spill.versions[i]; m.pendingBytes >= least {
			tx.spill.pendingBytes -= m.pendingBytes
			tx.spill.spilledBytes += m.pendingBytes
			m.pendingBytes = 0
		}
	}
}

// writeGarbageMarker puts the garbage row of a version in front of the first rows that are committed under it.
func (tx *Tx) writeGarbageMarker(m *newVersion) {
	if m.spilled {
		return
	}
	m.spilled = true
	tx.store.spilling.Store(m.version, nil)
	s := tx.spill.step
	row := appendGarbageRow(nil, m.ks.prefix, m.version)
	s.entry.set(row, append(binary.AppendUvarint(nil, 0), m.key...))
	s.delta(m.ks).Garbage++
}

// commitSpillStep commits what a step has. The run may wait for the disk for as long as its bytes are worth.
func (tx *Tx) commitSpillStep() {
	now := time.Now()
	if tx.queue.deadline.Before(now) {
		tx.queue.deadline = now
	}
	tx.queue.deadline = tx.queue.deadline.Add(time.Duration(len(tx.entry.records)) * (admissionWaitMax / unsyncedBytes))
	if err := tx.store.commit(tx); err != nil {
		panic(Refusal{err})
	}
	tx.entry.reset()
}

// DropVersion says that no key row will have a version that the run has made.
func (tx *Tx) DropVersion(version uint64) {
	if m, _ := tx.spill.find(version); m != nil {
		m.referenced, m.dropped = false, true
	}
}

// removeGarbageMarkers has the run's own entry remove the garbage rows of versions that it has key rows for.
func (tx *Tx) removeGarbageMarkers() {
	hasOrphans := false
	for i := range tx.spill.versions {
		m := &tx.spill.versions[i]
		if m.spilled && m.referenced {
			tx.remove(appendGarbageRow(nil, m.ks.prefix, m.version))
			tx.delta(m.ks).Garbage--
		}
		hasOrphans = hasOrphans || m.dropped && m.pendingBytes > 0
	}
	if hasOrphans {
		tx.others.deleteFunc(func(p *txRow) bool { return p.versionSlot > 0 && tx.spill.versions[p.versionSlot-1].dropped })
	}
}

// beginSpillStep returns the transaction by which the run commits something ahead.
func (tx *Tx) beginSpillStep() *Tx {
	tx.reader.close() // a commit may wait for Pebble to free space, and what it commits must be seen
	tx.spill.count++
	if tx.spill.step == nil {
		tx.spill.step = new(Tx)
	}
	s := tx.spill.step
	if s.store == nil {
		s.queue.deadline = time.Now().Add(admissionWaitMax)
	}
	s.store, s.ns, s.clock, s.now, s.entry.kind = tx.store, tx.ns, tx.clock, tx.now, replog.KindData
	s.opts = TxOptions{Write: true, Revision: tx.opts.Revision, Frees: tx.opts.Frees, Waits: tx.opts.Waits}
	s.entry.reset()
	return s
}

// rangeDeleteStepRows of the write buffer are what one entry takes away of a large range: nobody else commits meanwhile.
const rangeDeleteStepRows = 1 << 10

// deleteRangesInSteps removes the rows of the run's ranges ahead of it, in steps. It is for rows that nothing refers to, or ever will:
// whatever ends the run in between, the next one does the rest.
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
			to := top.Cut(r.from, r.to, rangeDeleteStepRows)
			top.Release()
			if to == nil {
				break
			}
			s.entry.reset()
			s.entry.records, s.entry.count = appendRecord(s.entry.records, byte(pebble.InternalKeyKindRangeDelete), r.from, to), 1
			if err := tx.store.commit(s); err != nil {
				return err
			}
			r.from = to
		}
	}
	return nil
}

// reset says that the run has ended: what it has left under its versions is the sweeper's.
func (s *txSpill) reset(store *Store) {
	for i := range s.versions {
		if s.versions[i].spilled {
			store.spilling.Delete(s.versions[i].version)
		}
	}
	clear(s.versions)
	s.pendingBytes, s.pendingRows, s.spilledBytes = 0, 0, 0
	if s.versions = s.versions[:0]; cap(s.versions) > newVersionsRetained {
		s.versions = nil
	}
	if s.step != nil {
		s.step.entry.reset()
		s.step.store, s.step.ns, s.step.opts = nil, nil, TxOptions{}
	}
}
