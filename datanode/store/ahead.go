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

// aheadBytes of rows make a step; a value of less than two is committed with its key row. It is a small part of the write buffer, so
// that several steps fit into one of its chunks. Other tenants' writes wait for a whole step.
func (s *Store) aheadBytes() int { return min(s.opts.WriteBufferBytes/256, 120<<10) }

const (
	// MaxAheadBytes is what one run may commit ahead. Its rows have the key's name each, so that a short command may ask for any number of them.
	MaxAheadBytes = 8 << 30
	// aheadPatience is what a run that has committed so much ahead has of it with a change of role, or the store's end: everybody waits for it.
	aheadPatience = 16 << 20
	// madeMax versions are as many as a run remembers for the next one.
	madeMax = 128
	// aheadHold of rows are committed before the run ends: until then it may replace what they belong to, and they are never written.
	aheadHold = 8 << 20
	// aheadRows is the same bound as a number of rows: the records of short ones take more memory than their bytes.
	aheadRows = 32 << 10
)

// made is a version that the run has made.
type made struct {
	version uint64
	ks      *keyspace
	key     []byte
	bytes   int  // of rows under it that are still to be committed
	ahead   bool // others are committed, or will be in the step that is being made
	owned   bool // a key row names it
	dropped bool // the run itself has replaced or deleted what it was made for
}

// NewVersion returns a number that this group has never handed out before.
func (tx *Tx) NewVersion() uint64 {
	v := tx.store.versions.Add(1)
	tx.made = append(tx.made, made{version: v})
	return v
}

// madeOf returns what is known of a version that the run has made, and its number there; nil of any other.
func (tx *Tx) madeOf(version uint64) (*made, int) {
	i, mine := slices.BinarySearchFunc(tx.made, version, func(m made, v uint64) int { return cmp.Compare(m.version, v) })
	if !mine {
		return nil, 0
	}
	return &tx.made[i], i
}

// mark notes a row that was written under a version that the run has made, and commits such rows once they are many.
func (tx *Tx) mark(p *pending, db DB, key []byte, version uint64) {
	m, i := tx.madeOf(version)
	if m == nil || i >= math.MaxUint16 {
		return
	}
	if m.ks == nil {
		m.ks, m.key = db.ks, append([]byte(nil), key...)
	}
	size := len(p.key) + len(p.value) + recordLengths
	m.bytes += size
	tx.unsent += size
	p.made = uint16(i + 1)
	if tx.unsentRows++; tx.unsent >= aheadHold || tx.unsentRows >= aheadRows {
		tx.unsentRows = 0
		tx.sendAhead(0)
	}
}

// commitAhead commits the rows of large new values ahead of the run's own entry.
func (tx *Tx) commitAhead() (err error) {
	enough := 2 * tx.store.aheadBytes()
	if !slices.ContainsFunc(tx.made, func(m made) bool { return m.bytes >= enough }) {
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
	tx.sendAhead(enough)
	return nil
}

// sendAhead commits the rows of new versions that have so many bytes of them. It panics with a Refusal if the store takes none. It does
// nothing in a run that changes what databases have, since rows of a new one would be nobody's, or that removes ranges, which its own entry begins with.
func (tx *Tx) sendAhead(least int) {
	if len(tx.remap) > 0 || len(tx.ranges) > 0 {
		if tx.Size() > MaxRunBytes {
			panic(Refusal{ErrTooLarge})
		}
		return
	}
	switch s := tx.store; {
	case tx.ns.purged.Load():
		panic(Refusal{ErrPurged})
	case tx.sent > MaxAheadBytes:
		panic(Refusal{fmt.Errorf("%w: the bound is %d bytes", ErrTooLarge, MaxAheadBytes)})
	case tx.sent > aheadPatience && s.Awaited():
		panic(Refusal{ErrQuiesced})
	}
	s := tx.steps()
	goes := func(p *pending) bool {
		return p.made > 0 && tx.made[p.made-1].bytes >= least
	}
	for i := range tx.others.rows {
		if p := &tx.others.rows[i]; goes(p) && p.dirty && !tx.made[p.made-1].dropped {
			tx.order = append(tx.order, p)
		}
	}
	slices.SortFunc(tx.order, func(a, b *pending) int { return bytes.Compare(a.key, b.key) })
	for _, p := range tx.order {
		tx.announce(&tx.made[p.made-1])
	}
	for _, p := range tx.order {
		if p.here {
			s.records = appendRecord(s.records, byte(pebble.InternalKeyKindSet), p.key, p.value)
		} else {
			s.records = appendDelete(s.records, p.key)
		}
		if s.count++; len(s.records) >= s.store.aheadBytes() {
			s.commitStep()
		}
	}
	if s.count > 0 {
		s.commitStep()
	}
	clear(tx.order)
	tx.order = tx.order[:0]
	tx.others.forget(goes)
	for i := range tx.made {
		if m := &tx.made[i]; m.bytes >= least {
			tx.unsent -= m.bytes
			tx.sent += m.bytes
			m.bytes = 0
		}
	}
}

// announce puts the garbage row of a version in front of the first rows that are committed under it.
func (tx *Tx) announce(m *made) {
	if m.ahead {
		return
	}
	m.ahead = true
	tx.store.making.Store(m.version, nil)
	s := tx.step
	row := appendGarbageRow(nil, m.ks.prefix, m.version)
	s.records = appendRecord(s.records, byte(pebble.InternalKeyKindSet), row, append(binary.AppendUvarint(nil, 0), m.key...))
	s.count++
	s.delta(m.ks).Garbage++
}

// commitStep commits what a step has. The run may wait for the disk for as long as its bytes are worth.
func (tx *Tx) commitStep() {
	now := time.Now()
	if tx.patience.Before(now) {
		tx.patience = now
	}
	tx.patience = tx.patience.Add(time.Duration(len(tx.records)) * (admissionWaitMax / unsyncedBytes))
	if err := tx.store.commit(tx); err != nil {
		panic(Refusal{err})
	}
	tx.empty()
}

// DropVersion says that no key row will have a version that the run has made.
func (tx *Tx) DropVersion(version uint64) {
	if m, _ := tx.madeOf(version); m != nil {
		m.owned, m.dropped = false, true
	}
}

// adopt has the run's own entry remove the garbage rows of versions that it has key rows for.
func (tx *Tx) adopt() {
	nobodys := false
	for i := range tx.made {
		m := &tx.made[i]
		if m.ahead && m.owned {
			tx.remove(appendGarbageRow(nil, m.ks.prefix, m.version))
			tx.delta(m.ks).Garbage--
		}
		nobodys = nobodys || m.dropped && m.bytes > 0
	}
	if nobodys {
		tx.others.forget(func(p *pending) bool { return p.made > 0 && tx.made[p.made-1].dropped })
	}
}

// steps returns the transaction by which the run commits something ahead.
func (tx *Tx) steps() *Tx {
	tx.stopReading() // a commit may wait for Pebble to free space, and what it commits must be seen
	tx.stepped++
	if tx.step == nil {
		tx.step = new(Tx)
	}
	s := tx.step
	if s.store == nil {
		s.patience = time.Now().Add(admissionWaitMax)
	}
	s.store, s.ns, s.clock, s.now, s.kind = tx.store, tx.ns, tx.clock, tx.now, replog.KindData
	s.run = Run{Write: true, Revision: tx.run.Revision, Frees: tx.run.Frees, Waits: tx.run.Waits}
	s.empty()
	return s
}

// clearRows of the write buffer are what one entry takes away of a large range: nobody else commits meanwhile.
const clearRows = 1 << 10

// clearAhead removes the rows of the run's ranges ahead of it, in steps. It is for rows that nothing refers to, or ever will:
// whatever ends the run in between, the next one does the rest.
func (tx *Tx) clearAhead() error {
	if len(tx.ranges) == 0 {
		return nil
	}
	s := tx.steps()
	s.patience = time.Time{}
	for i := range tx.ranges {
		r := &tx.ranges[i]
		for {
			top := tx.store.holdTop()
			to := top.Cut(r.from, r.to, clearRows)
			top.Release()
			if to == nil {
				break
			}
			s.empty()
			s.records, s.count = appendRecord(s.records, byte(pebble.InternalKeyKindRangeDelete), r.from, to), 1
			if err := tx.store.commit(s); err != nil {
				return err
			}
			r.from = to
		}
	}
	return nil
}

// empty begins a step, without the memory of one large row.
func (tx *Tx) empty() {
	if cap(tx.records) > arenaMax {
		tx.records = nil
	}
	tx.records, tx.count, tx.deltas = tx.records[:0], 0, tx.deltas[:0]
}

// forgetMade says that the run has ended: what it has left under its versions is the sweeper's.
func (tx *Tx) forgetMade() {
	for i := range tx.made {
		if tx.made[i].ahead {
			tx.store.making.Delete(tx.made[i].version)
		}
	}
	clear(tx.made)
	tx.unsent, tx.unsentRows, tx.sent = 0, 0, 0
	if tx.made = tx.made[:0]; cap(tx.made) > madeMax {
		tx.made = nil
	}
	if tx.step != nil {
		tx.step.empty()
		tx.step.store, tx.step.ns, tx.step.run = nil, nil, Run{}
	}
}
