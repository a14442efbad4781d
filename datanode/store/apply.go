package store

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/atolldb/atoll/datanode/replog"
)

// Applied is the last entry whose effects the store shows.
type Applied struct {
	History     string
	Epoch       uint64
	Index       uint64
	MinRevision uint64 // the view that the data needs: the highest of all entries so far
	Versions    uint64
}

// apply puts one entry into the write buffer, the cache and the counters. Entries come in log order, from one goroutine at a time. The
// rows' stripes are held: by their writers on the primary, by the applier on a replica (apply_replica.go). The entry's payload is the end of rec,
// which lies in the Room of a write buffer that the caller holds.
func (s *Store) apply(e *replog.Entry, rec []byte, in *layer) error {
	s.applying.Lock()
	defer s.applying.Unlock()
	for i := range e.Deltas {
		s.applyDelta(&e.Deltas[i]) // before the rows ring their alarms, or a sweep in between would see nothing to do
	}
	buffer := (*s.layers.Load())[0]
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
	s.advance()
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
		s.sweepSoon()
	}
	if !ks.dirty {
		ks.dirty = true
		s.changed = append(s.changed, ks)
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
