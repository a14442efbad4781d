package store

import (
	"encoding/binary"
	"math"
	"sync"
)

// sweepCursor is a name that no row of one kind lies before, without the prefix; the zero value knows of none. The
// sweeper begins there: else each of its runs would pass again over all rows that were removed, which Pebble keeps until it compacts.
type sweepCursor struct {
	mu   sync.Mutex
	name string
}

// rowsEnd lies behind all names: they begin with a time or a version, which are never so high.
const rowsEnd = "\xff"

// lower is told of a row after it is there to be seen.
func (e *sweepCursor) lower(name []byte) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if string(name) < e.name {
		e.name = string(name[:min(len(name), nameMax)])
	}
}

// take returns where to begin. Until lower is told how far that went, it hears only of the rows that come meanwhile.
func (e *sweepCursor) take() []byte {
	e.mu.Lock()
	defer e.mu.Unlock()
	name := e.name
	e.name = rowsEnd
	return []byte(name)
}

// dueRow is a key whose time has come, or that of fields of it.
type dueRow struct {
	ms  int64
	key []byte
}

func (r *dueRow) name() []byte {
	return append(binary.BigEndian.AppendUint64(nil, uint64(r.ms)), r.key...)
}

// dueRows reads the first rows of the expiry index from a name on, without locks. The next one, which isn't due yet or exceeds what a run takes, is at
// next, in Unix milliseconds, and has the name rest.
func (s *Store) dueRows(ks *keyspace, from []byte, now int64) (list []dueRow, next int64, rest []byte) {
	most := sweepKeys
	if ks.sweepBatch > 0 {
		most = ks.sweepBatch
	}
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
