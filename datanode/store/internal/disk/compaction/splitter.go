package compaction

import (
	"bytes"
	"slices"
)

const (
	// A row that overlaps older sstables counts overlapWeight times, because L0 collects about that many flushes for one compaction.
	overlapWeight = 8
	// Other rows count appendWeight times, because a later compaction may take one of their sstables at each of its ends.
	appendWeight = 2
	// A column that weighs less than 1/mergeShare of a step is merged with the next one.
	mergeShare = 4
)

// Splitter tells a flush where to end its sstables, so that none of them leads to a compaction much larger than a step.
//
// It divides the keys into columns, and weighs a column by its new rows and by the sstables below them. The columns' boundaries
// are passed from flush to flush, like the guards of PebblesDB. With other boundaries each time, the sstables in L0 would form a
// chain, which can only be compacted as a whole.
//
// The zero value never splits.
type Splitter struct {
	stepBytes uint64
	ahead     [][]byte // The previous flush's boundaries that are not reached yet.
	passed    [][]byte // This flush's boundaries so far.
	l0        level    // The sstables of L0 that end at or after the current key, in the order of their ends.
	lower     level    // Likewise, the sstables that Tree.uppermost returns.
	inLower   bool     // The first of them contains the current key.
	column    column
}

// column has the weights of the current column, up to the current key.
type column struct {
	rows, l0, lower uint64 // An sstable counts in the column in which it ends.
	chained         bool   // One of its sstables in L0 begins in an earlier column.
}

// NewSplitter returns the Splitter for a flush of flushBytes into the tree. boundaries are those of the previous flush, or nil.
func (t Tree) NewSplitter(stepBytes, flushBytes uint64, boundaries [][]byte) Splitter {
	s := Splitter{stepBytes: stepBytes, ahead: boundaries, l0: slices.Clone(t.l0Tables), lower: t.uppermost()}
	if flushBytes*overlapWeight+s.l0.bytes()+s.lower.bytes() <= stepBytes {
		return Splitter{}
	}
	slices.SortFunc(s.l0, func(a, b unit) int { return bytes.Compare(a.last, b.last) })
	if boundaries == nil {
		for _, u := range t.levels[0] {
			s.ahead = append(s.ahead, u.first)
		}
	}
	return s
}

// BytesBelowL0 returns the size of the sstables with which a flush of all keys would be compacted first.
func (t Tree) BytesBelowL0() uint64 { return t.uppermost().bytes() }

// uppermost returns the sstables below L0 that no other such sstable covers. Pebble places a new sstable directly above them.
func (t Tree) uppermost() (tables level) {
	for _, units := range t.levels[1:] {
		above := tables
		for _, u := range units {
			if len(above.overlapping(u.first, u.last)) == 0 {
				tables = append(tables, u)
			}
		}
		tables.sort()
	}
	return tables
}

// SplitBefore reports whether a new sstable should begin at key. Keys must ascend.
func (s *Splitter) SplitBefore(key []byte) bool {
	if s.stepBytes == 0 {
		return false
	}
	columns := len(s.passed)
	for len(s.ahead) > 0 && bytes.Compare(s.ahead[0], key) <= 0 {
		s.passBoundary()
	}
	s.advance(key)
	if s.column.rows > s.stepBytes {
		s.beginColumn(slices.Clone(key))
	}
	return len(s.passed) > columns
}

// passBoundary moves to the previous flush's next boundary, and keeps it unless the column before it has become small.
func (s *Splitter) passBoundary() {
	boundary := s.ahead[0]
	s.ahead = s.ahead[1:]
	s.advance(boundary)
	if s.column.chained || s.column.rows+s.column.l0+s.column.lower >= s.stepBytes/mergeShare {
		s.beginColumn(boundary)
	}
}

// advance moves to key. It begins a new column at each lower sstable that would make the current column too heavy.
func (s *Splitter) advance(key []byte) {
	for len(s.lower) > 0 {
		table := &s.lower[0]
		if !s.inLower {
			if bytes.Compare(key, table.first) < 0 {
				break
			}
			s.inLower = true
			if s.column.lower > 0 && s.column.rows+s.column.lower+table.bytes > s.stepBytes {
				s.advanceInL0(table.first)
				s.beginColumn(table.first)
			}
		}
		if bytes.Compare(key, table.last) <= 0 {
			break
		}
		s.column.lower += table.bytes
		s.lower = s.lower[1:]
		s.inLower = false
	}
	s.advanceInL0(key)
}

func (s *Splitter) advanceInL0(key []byte) {
	for ; len(s.l0) > 0 && bytes.Compare(s.l0[0].last, key) < 0; s.l0 = s.l0[1:] {
		s.column.l0 += s.l0[0].bytes
		if len(s.passed) > 0 && bytes.Compare(s.l0[0].first, s.passed[len(s.passed)-1]) < 0 {
			s.column.chained = true
		}
	}
}

func (s *Splitter) beginColumn(key []byte) {
	s.passed = append(s.passed, key)
	s.column = column{}
}

// AddRow counts the row with the current key.
func (s *Splitter) AddRow(bytes int) {
	if s.inLower {
		s.column.rows += uint64(bytes) * overlapWeight
	} else {
		s.column.rows += uint64(bytes) * appendWeight
	}
}

// Finish returns the boundaries for the next flush.
func (s *Splitter) Finish() [][]byte {
	for len(s.ahead) > 0 {
		s.passBoundary()
	}
	return s.passed
}
