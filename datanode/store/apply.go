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
	Versions    uint64 // The highest Versions of all entries so far. See Store.versions.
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
// rec is the encoded entry, and ends with the payload. allocatedIn is the write buffer from which the caller
// allocated rec. The caller keeps that buffer pinned.
func (s *Store) apply(entry *replog.Entry, rec []byte, allocatedIn *writeBuffer) error {
	s.applier.mu.Lock()
	defer s.applier.mu.Unlock()
	for i := range entry.Deltas {
		// Update the counters before applying the rows. A new row can wake the background deletion of expired keys,
		// which does nothing if the counters are still zero.
		s.applyDelta(&entry.Deltas[i], entry.Index)
	}
	buffer := s.buffers.load()[0]
	if len(entry.Payload) > batchHeader {
		// The write buffer that holds rec may have been sealed in the meantime. Its memory will then be reused while
		// the active buffer still needs the rows, so copy them.
		if allocatedIn != buffer {
			rec = bytes.Clone(rec)
		}
		if entry.Subject != 0 { // A move may write a row twice, from the source's log and from its scan.
			buffer.AllowOverwrites()
		}
		err := buffer.Add(rec, len(rec)-len(entry.Payload))
		if err == nil {
			err = s.observeBatchRows(entry.Payload, entry.Index, entry.TimeMS)
		}
		if err != nil {
			return fmt.Errorf("apply entry %d: %w", entry.Index, err)
		}
	}
	position := *s.applied.Load()
	position.Epoch = entry.Epoch
	position.Index = entry.Index
	position.MinRevision = max(position.MinRevision, entry.MinRevision)
	position.Versions = max(position.Versions, entry.Versions)
	if entry.Kind == replog.KindEpoch {
		position.History = string(entry.Note)
	}
	storeMax(&s.versions, position.Versions)
	s.applied.Store(&position)
	s.appliedSignal.Wake()
	s.sealIfFullLocked()
	s.applier.unmeasuredBytes += len(rec)
	if s.applier.unmeasuredBytes >= min(measureBytes, s.opts.WriteBufferBytes) {
		s.applier.unmeasuredBytes = 0
		s.disk.wake.notify()
	}
	return nil
}

// applyDelta adds the changes of the entry at index to one keyspace's counters, and tells the background work that
// depends on them. The caller holds applier.mu.
func (s *Store) applyDelta(delta *replog.Delta, index uint64) {
	ks := s.Namespace(delta.Namespace).keyspace(delta.Keyspace)
	ks.indexes.lastWrite.Store(index)
	s.disk.growth.Add(ks.ns.tenant(), delta.Bytes)
	if delta.Garbage < 0 {
		s.removed.swept.Store(true)
	}
	ks.keys.Add(delta.Keys)
	if left := ks.bytes.Add(delta.Bytes); delta.Bytes < 0 {
		storeMax(&ks.peakBytes, uint64(max(left-delta.Bytes, 0)))
		s.removed.bytes.Add(-delta.Bytes)
		ks.removed.Add(-delta.Bytes)
		ks.unreplaced -= delta.Bytes
	} else {
		// A tenant whose keys expire or are evicted as fast as it writes new ones fills the write buffer soon enough.
		// Counting its deletions would cause many small flushes, and so multiply the work of compactions.
		replaced := min(delta.Bytes, ks.unreplaced)
		ks.unreplaced -= replaced
		s.removed.bytes.Add(-min(replaced, max(s.removed.bytes.Load(), 0)))
	}
	ks.expires.Add(delta.Expires)
	ks.timed.Add(delta.Timed)
	ks.garbage.Add(delta.Garbage)
	if delta.Garbage > 0 {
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
	d.Keys = -ks.keys.Load()
	d.Bytes = -ks.bytes.Load()
	d.Expires = -ks.expires.Load()
	d.Garbage = -ks.garbage.Load()
	d.Timed = -ks.timed.Load()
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

// decodeCounters sets the counters from the output of encodeCounters.
func (ks *keyspace) decodeCounters(b []byte) (valid bool) {
	var values [4]int64
	for i := range values {
		v, n := binary.Varint(b)
		if n <= 0 {
			return false
		}
		values[i] = v
		b = b[n:]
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
	field := func(i int) uint64 { return binary.BigEndian.Uint64(b[1+8*i:]) }
	return Applied{Epoch: field(0), Index: field(1), MinRevision: field(2), Versions: field(3), History: string(b[33:])}, nil
}

// takeFlushMetadataBatch returns a Pebble batch that records st as the last flushed log entry. The batch also stores the
// counters that changed since the previous call. No entry may be half applied during the call, so that the log position
// and the counters in Pebble agree after a crash.
func (a *applyState) takeFlushMetadataBatch(st *Applied) []byte {
	batch := make([]byte, batchHeader)
	count := uint32(1)
	for _, ks := range a.dirty {
		ks.dirty = false
		ks.unreplaced = 0
		count++
		key := systemRow(sysCounters, ks.ns.id, ks.number)
		row := ks.encodeCounters()
		if row == nil || ks.ns.isPurged() {
			batch = appendDelete(batch, key)
		} else {
			batch = appendRecord(batch, byte(pebble.InternalKeyKindSet), key, row)
		}
	}
	clear(a.dirty)
	a.dirty = a.dirty[:0]
	batch = appendRecord(batch, byte(pebble.InternalKeyKindSet), systemRow(sysPosition), encodePosition(st))
	binary.LittleEndian.PutUint32(batch[8:], count)
	return batch
}
