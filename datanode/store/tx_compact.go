package store

import (
	"bytes"

	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/store/internal/txn/arena"
)

// An arena frees nothing before its transaction ends. A script that rewrites one document, or reads and writes one large field,
// would therefore hold every version of it. So between two commands, a rowSet whose arena has much garbage copies its current rows
// into new memory, and leaves the old memory to Go's garbage collector. Nothing is overwritten, so earlier results stay valid.

// compactGrowthMin is the least growth of an arena, in bytes, between two attempts to compact it.
const compactGrowthMin = 1 << 20

// arenaCompaction is the state of a rowSet's compactions.
type arenaCompaction struct {
	lastSize int // The arena's size after the last attempt.
	freed    int // The bytes that all compactions have freed.
}

// compactionDue reports whether the arena has grown by a constant factor, which keeps the total work linear.
func (s *rowSet) compactionDue() bool {
	return s.Size > s.compaction.lastSize+s.compaction.lastSize/4+compactGrowthMin
}

// compact frees the values that were replaced, and the reads that the set doesn't retain, unless they take little memory.
func (s *rowSet) compact(budget *work.Budget) {
	live := 0
	for i := range s.rows {
		live += s.rows[i].memoryBytes()
	}
	if before := s.Size; before-live > live/4 {
		budget.Spend(work.Copy(live))
		s.moveRows(live)
		s.compaction.freed += before - s.Size
	}
	s.compaction.lastSize = s.Size
}

// moveRows replaces all references to the arena's buffers. live is the rows' size in bytes.
func (s *rowSet) moveRows(live int) {
	s.Buf = make([]byte, 0, min(live+1, arena.RetainMax))
	s.Size = 0
	move := func(b []byte) []byte {
		if b != nil && len(b) < arena.LargeBytes {
			return s.Copy(b)
		}
		s.Size += len(b) // A large value has its own buffer.
		return b
	}
	for i := range s.rows {
		p := &s.rows[i]
		p.key = move(p.key)
		p.value = move(p.value)
		p.reusable = false
		p.indexed = false
	}
	hidden := s.order.hidden
	for i, r := range hidden {
		hidden[i].From = bytes.Clone(r.From)
		hidden[i].To = bytes.Clone(r.To)
	}
	s.order.reset()
	s.order.hidden = hidden
}
