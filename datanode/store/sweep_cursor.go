package store

import (
	"cmp"
	"encoding/binary"
	"math"
	"sync"
	"sync/atomic"
)

// sweepCursor remembers where the background deletion resumes its scan of a keyspace's expiry index, or of its list of
// deleted values. No live row sorts before the cursor, except skipped ones. Without the cursor, every pass would step over the tombstones of
// all earlier passes, which Pebble keeps until it compacts them. The position is a row key without its prefix, and the
// zero value means the very start.
type sweepCursor struct {
	mu   sync.Mutex
	name string
	// first is the number with which the position begins, such as a time. Unlike name, it stays in place during a pass.
	first   atomic.Int64
	skipped *skippedRows // Nil unless a deletion has failed (sweep_failures.go).
}

// rowsEnd sorts after every row name, because names begin with a big-endian time or version whose first byte never
// reaches 0xff.
const rowsEnd = "\xff"

// rewindTo moves the cursor back to name if name sorts before it. For a new row, it must be called after the row has
// become visible to scans.
func (e *sweepCursor) rewindTo(name []byte) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if string(name) < e.name {
		e.name = string(name[:min(len(name), nameMax)])
		e.first.Store(min(e.first.Load(), leadingNumber(e.name)))
	}
}

// endPass ends a pass. name is the position at which it has stopped.
func (e *sweepCursor) endPass(name []byte) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.name = min(e.name, string(name[:min(len(name), nameMax)]))
	e.first.Store(leadingNumber(e.name))
}

func leadingNumber(name string) int64 {
	var b [8]byte
	copy(b[:], name)
	return int64(min(binary.BigEndian.Uint64(b[:]), math.MaxInt64))
}

// beginPass returns the name at which a pass must start, and moves the cursor to the end. Rows that are written during the
// pass lower the cursor again. After the pass, the caller must call endPass.
func (e *sweepCursor) beginPass() []byte {
	e.mu.Lock()
	defer e.mu.Unlock()
	name := e.name
	e.name = rowsEnd
	if e.skipped != nil && name < e.skipped.to {
		e.skipped.from = min(e.skipped.from, name)
		name = e.skipped.to
	}
	return []byte(name)
}

// dueRow is an entry of the expiry index that is due: the key, or a field of the hash at key, expired at the time ms.
type dueRow struct {
	ms  int64
	key []byte
}

func (r *dueRow) indexPosition() []byte {
	return append(binary.BigEndian.AppendUint64(nil, uint64(r.ms)), r.key...)
}

// readExpiredRows reads one batch of expired keys from the expiry index, starting at the position from, without taking locks.
// It also describes the first index row that it doesn't return: next is that row's expiry time in Unix milliseconds,
// and rest is its position.
func (s *Store) readExpiredRows(ks *keyspace, from []byte, now int64) (list []dueRow, next int64, rest []byte) {
	most := cmp.Or(ks.sweepBatch, sweepKeys)
	lower := append(append([]byte(nil), ks.prefix...), kindExpiry)
	n := len(lower)
	for k := range s.scanRows(append(lower[:n:n], from...), prefixEnd(lower)) {
		ms := int64(binary.BigEndian.Uint64(k[n:]))
		if ms > now || len(list) == most {
			return list, ms, append([]byte(nil), k[n:]...)
		}
		list = append(list, dueRow{ms, append([]byte(nil), k[n+8:]...)})
	}
	return list, math.MaxInt64, []byte(rowsEnd)
}
