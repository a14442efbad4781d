package store

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"sync"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store/internal/rowcache"
	"github.com/cockroachdb/pebble/v2"
)

// Applied is the last entry whose effects the store shows.
type Applied struct {
	History     string
	Epoch       uint64
	Index       uint64
	MinRevision uint64 // the view that the data needs: the highest of all entries so far
	Versions    uint64
}

// applyState belongs to the goroutine that is applying an entry.
type applyState struct {
	mu    sync.Mutex  // Held while an entry is applied, and while the list of write buffers is replaced.
	dirty []*keyspace // Keyspaces whose counters changed since the last seal.

	// Scratch space for updating the caches.
	rows    [cachedAtOnce]cachedRow
	ids     [cachedAtOnce]rowcache.ID
	pageKey []byte
}

// apply puts one entry into the write buffer, the cache and the counters. Entries come in log order, from one goroutine at a time. The
// rows' stripes are held: by their writers on the primary, by the applier on a replica (apply_replica.go). The entry's payload is the end of rec,
// which lies in the Room of a write buffer that the caller holds.
func (s *Store) apply(e *replog.Entry, rec []byte, in *writeBuffer) error {
	s.applier.mu.Lock()
	defer s.applier.mu.Unlock()
	for i := range e.Deltas {
		s.applyDelta(&e.Deltas[i]) // before the rows ring their alarms, or a sweep in between would see nothing to do
	}
	buffer := s.buffers.load()[0]
	if len(e.Payload) > batchHeader {
		if in != buffer { // it was sealed meanwhile, and its memory will be used again before this buffer's
			rec = bytes.Clone(rec)
		}
		err := buffer.Add(rec, len(rec)-len(e.Payload))
		if err == nil {
			err = s.observe(e.Payload, e.Index)
		}
		if err != nil {
			return fmt.Errorf("apply entry %d: %w", e.Index, err)
		}
	}
	st := *s.applied.Load()
	st.Epoch, st.Index = e.Epoch, e.Index
	st.MinRevision = max(st.MinRevision, e.MinRevision)
	st.Versions = max(st.Versions, e.Versions)
	switch e.Kind {
	case replog.KindEpoch:
		st.History = string(e.Note)
	case replog.KindPurge:
		s.forgetNamespace(e.Subject)
	}
	storeMax(&s.versions, st.Versions)
	s.applied.Store(&st)
	s.appliedSignal.broadcast()
	if buffer.Full(s.opts.WriteBufferBytes) {
		s.sealLocked()
	}
	return nil
}

func (s *Store) applyDelta(d *replog.Delta) {
	ks := s.Namespace(d.Namespace).keyspace(d.Keyspace)
	ks.keys.Add(d.Keys)
	ks.bytes.Add(d.Bytes)
	if d.Bytes < 0 {
		s.removed.bytes.Add(-d.Bytes)
		ks.removed.Add(-d.Bytes)
	}
	ks.expires.Add(d.Expires)
	ks.timed.Add(d.Timed)
	if ks.garbage.Add(d.Garbage); d.Garbage > 0 {
		ks.scheduleSweep(0)
		s.sweeper.trigger()
	}
	if !ks.dirty {
		ks.dirty = true
		s.applier.dirty = append(s.applier.dirty, ks)
	}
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
	if v := ks.timed.Load(); v != 0 { // which earlier versions didn't know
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

// positionVersion stands for the form of all rows. 2: the rows of members begin with a place. 3: strings may have rows of pieces.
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
		return Applied{}, fmt.Errorf("%w: position of version %d, this program reads versions %d to %d", ErrFormat, b[0], positionOldest, positionVersion)
	}
	if len(b) < 33 {
		return Applied{}, fmt.Errorf("%w: position row of %d bytes", ErrDamage, len(b))
	}
	f := func(i int) uint64 { return binary.BigEndian.Uint64(b[1+8*i:]) }
	return Applied{Epoch: f(0), Index: f(1), MinRevision: f(2), Versions: f(3), History: string(b[33:])}, nil
}

// positionBatch makes a batch of the position and of the counters that have changed since the last one, between two entries:
// whatever Pebble holds after a crash, the two agree.
func (a *applyState) positionBatch(st *Applied) []byte {
	b := make([]byte, batchHeader)
	count := uint32(1)
	for _, ks := range a.dirty {
		ks.dirty = false
		count++
		key := systemRow(sysCounters, ks.ns.id, ks.number)
		if row := ks.encodeCounters(); row == nil || ks.ns.purgedNow() {
			b = appendDelete(b, key)
		} else {
			b = appendRecord(b, byte(pebble.InternalKeyKindSet), key, row)
		}
	}
	a.dirty = a.dirty[:0]
	b = appendRecord(b, byte(pebble.InternalKeyKindSet), systemRow(sysPosition), encodePosition(st))
	binary.LittleEndian.PutUint32(b[8:], count)
	return b
}
