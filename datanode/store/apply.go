package store

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"sync"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store/internal/cache/rowcache"
	"github.com/cockroachdb/pebble/v2"
)

// Applied describes the last log entry that the store has applied, and whose writes readers can therefore see.
type Applied struct {
	History string
	Epoch   uint64
	Index   uint64
	// MinRevision is the highest MinRevision of all entries so far. A node may serve this data only once its view of
	// the cluster metadata has reached that revision.
	MinRevision uint64
	Versions    uint64
}

// applyState belongs to the goroutine that is applying an entry.
type applyState struct {
	mu    sync.Mutex  // Held while an entry is applied, and while the list of write buffers is replaced.
	dirty []*keyspace // Keyspaces whose counters changed since the active write buffer was started.

	unmeasuredBytes int    // Bytes applied since the last request to measure the free space.
	openedAt        uint64 // The last entry that Pebble had when the store was opened.

	// Scratch space for updating the caches.
	rows [cachedAtOnce]cachedRow
	ids  [cachedAtOnce]rowcache.ID
}

// apply applies one log entry to the active write buffer, the caches and the counters. Entries must arrive in log
// order, from one goroutine at a time. The locks of the entry's keys must be held. On the primary the writing
// transactions hold these locks, and on a replica applyNext takes them.
//
// rec is the encoded entry, and ends with the payload. The parameter "in" is the write buffer from which the caller
// allocated rec. The caller keeps that buffer pinned.
func (s *Store) apply(e *replog.Entry, rec []byte, in *writeBuffer) error {
	s.applier.mu.Lock()
	defer s.applier.mu.Unlock()
	for i := range e.Deltas {
		// Update the counters before applying the rows. A new row can wake the background deletion of expired keys,
		// which does nothing if the counters are still zero.
		s.applyDelta(&e.Deltas[i], e.Index)
	}
	buffer := s.buffers.load()[0]
	if len(e.Payload) > batchHeader {
		// The write buffer that holds rec has been closed for flushing in the meantime. Its memory will be reused while
		// the active buffer still needs the rows, so copy them.
		if in != buffer {
			rec = bytes.Clone(rec)
		}
		if e.Subject != 0 { // A move may write a row twice, from the source's log and from its scan.
			buffer.AllowOverwrites()
		}
		err := buffer.Add(rec, len(rec)-len(e.Payload))
		if err == nil {
			err = s.observeBatchRows(e.Payload, e.Index, e.TimeMS)
		}
		if err != nil {
			return fmt.Errorf("apply entry %d: %w", e.Index, err)
		}
	}
	st := *s.applied.Load()
	st.Epoch, st.Index = e.Epoch, e.Index
	st.MinRevision = max(st.MinRevision, e.MinRevision)
	st.Versions = max(st.Versions, e.Versions)
	if e.Kind == replog.KindEpoch {
		st.History = string(e.Note)
	}
	storeMax(&s.versions, st.Versions)
	s.applied.Store(&st)
	s.appliedSignal.Wake()
	s.sealIfFullLocked()
	s.applier.unmeasuredBytes += len(rec)
	if s.applier.unmeasuredBytes >= min(measureBytes, s.opts.WriteBufferBytes) {
		s.applier.unmeasuredBytes = 0
		s.disk.wake.notify()
	}
	return nil
}

func (s *Store) applyDelta(d *replog.Delta, index uint64) {
	ks := s.Namespace(d.Namespace).keyspace(d.Keyspace)
	ks.indexes.lastWrite.Store(index)
	s.disk.growth.Add(ks.ns.tenant(), d.Bytes)
	if d.Garbage < 0 {
		s.removed.swept.Store(true)
	}
	ks.keys.Add(d.Keys)
	if left := ks.bytes.Add(d.Bytes); d.Bytes < 0 {
		storeMax(&ks.peakBytes, uint64(max(left-d.Bytes, 0)))
		s.removed.bytes.Add(-d.Bytes)
		ks.removed.Add(-d.Bytes)
		ks.unreplaced -= d.Bytes
	} else {
		// A tenant whose keys expire or are evicted as fast as it writes new ones fills the write buffer soon enough.
		// Counting its deletions would cause many small flushes, and so multiply the work of compactions.
		replaced := min(d.Bytes, ks.unreplaced)
		ks.unreplaced -= replaced
		s.removed.bytes.Add(-min(replaced, max(s.removed.bytes.Load(), 0)))
	}
	ks.expires.Add(d.Expires)
	ks.timed.Add(d.Timed)
	if ks.garbage.Add(d.Garbage); d.Garbage > 0 {
		ks.scheduleSweep(0)
		s.sweeper.trigger()
	}
	ks.ns.markChanged()
	if !ks.dirty {
		ks.dirty = true
		s.applier.dirty = append(s.applier.dirty, ks)
	}
}

// cancelCounters sets d to the change that brings the keyspace's counters to zero.
func (ks *keyspace) cancelCounters(d *replog.Delta) {
	d.Keys, d.Bytes, d.Expires, d.Garbage, d.Timed = -ks.keys.Load(), -ks.bytes.Load(), -ks.expires.Load(), -ks.garbage.Load(), -ks.timed.Load()
}

func (ks *keyspace) encodeCounters() []byte {
	values := [...]int64{ks.keys.Load(), ks.bytes.Load(), ks.expires.Load(), ks.garbage.Load()}
	if values == [4]int64{} {
		return nil
	}
	var b []byte
	for _, v := range values {
		b = binary.AppendVarint(b, v)
	}
	if v := ks.timed.Load(); v != 0 { // This counter is left out when it is zero, because older releases can't decode it.
		b = binary.AppendVarint(b, v)
	}
	return b
}

func (ks *keyspace) decodeCounters(b []byte) bool {
	var values [4]int64
	for i := range values {
		v, n := binary.Varint(b)
		if n <= 0 {
			return false
		}
		values[i], b = v, b[n:]
	}
	ks.keys.Store(values[0])
	ks.bytes.Store(values[1])
	ks.expires.Store(values[2])
	ks.garbage.Store(values[3])
	if len(b) == 0 {
		return true
	}
	v, n := binary.Varint(b)
	ks.timed.Store(v)
	return n == len(b)
}

// positionVersion is the format version of all rows in the store. It is stored together with the position of the last
// flushed log entry. positionOldest is the oldest version that this program reads. Since version 2, the row key of a
// hash field or set member includes a 4-byte hash. Since version 3, a long string may be split into several rows.
const positionVersion, positionOldest = 3, 2

func encodePosition(a *Applied) []byte {
	b := []byte{positionVersion}
	for _, v := range [...]uint64{a.Epoch, a.Index, a.MinRevision, a.Versions} {
		b = binary.BigEndian.AppendUint64(b, v)
	}
	return append(b, a.History...)
}

func decodePosition(b []byte) (Applied, error) {
	if len(b) > 0 && (b[0] < positionOldest || b[0] > positionVersion) {
		return Applied{}, fmt.Errorf("%w: the store's log position has format version %d, but this program reads versions %d to %d", ErrFormat, b[0], positionOldest, positionVersion)
	}
	if len(b) < 33 {
		return Applied{}, fmt.Errorf("%w: the row with the store's log position has an invalid length of %d bytes", ErrDamage, len(b))
	}
	f := func(i int) uint64 { return binary.BigEndian.Uint64(b[1+8*i:]) }
	return Applied{Epoch: f(0), Index: f(1), MinRevision: f(2), Versions: f(3), History: string(b[33:])}, nil
}

// takeFlushMetadataBatch returns a Pebble batch that records st as the last flushed log entry. The batch also stores the
// counters that changed since the previous call. No entry may be half applied during the call, so that the log position
// and the counters in Pebble agree after a crash.
func (a *applyState) takeFlushMetadataBatch(st *Applied) []byte {
	b := make([]byte, batchHeader)
	count := uint32(1)
	for _, ks := range a.dirty {
		ks.dirty, ks.unreplaced = false, 0
		count++
		key := systemRow(sysCounters, ks.ns.id, ks.number)
		if row := ks.encodeCounters(); row == nil || ks.ns.isPurged() {
			b = appendDelete(b, key)
		} else {
			b = appendRecord(b, byte(pebble.InternalKeyKindSet), key, row)
		}
	}
	clear(a.dirty)
	a.dirty = a.dirty[:0]
	b = appendRecord(b, byte(pebble.InternalKeyKindSet), systemRow(sysPosition), encodePosition(st))
	binary.LittleEndian.PutUint32(b[8:], count)
	return b
}
