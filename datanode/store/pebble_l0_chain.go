package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/atolldb/atoll/datanode/store/internal/disk/compaction"
	"github.com/cockroachdb/pebble/v2"
)

// Pebble compacts L0 when a single key lies in several L0 sstables, or when L0 has hundreds of sstables. If keys
// increase over time, the sstable of each flush overlaps only that of the previous flush. Such a chain has one sublevel
// per sstable, which slows every read, but it meets neither of Pebble's conditions. So flushes must not wait for Pebble
// because of the number of sublevels alone, and the store requests the compaction of these chains itself.

const (
	// chainSublevelsMax is the number of L0 sublevels at which the store requests a compaction if Pebble doesn't start
	// one.
	chainSublevelsMax = sublevelsMax / 2
	// compactionCertainFill is the L0 fill factor at which Pebble is sure to compact L0, or first a lower level. Pebble
	// compares each level's fill factor with that of the next level, which can stay as high as 1.11 without being
	// compacted.
	compactionCertainFill = 1.25
)

// willCompact reports whether Pebble is running a compaction or is sure to start one.
func willCompact(m *pebble.Metrics) bool {
	return m.Compact.NumInProgress > 0 || m.Levels[0].FillFactor >= compactionCertainFill
}

// l0Full reports whether flushes should wait, because L0 has too many sublevels and Pebble's compactions may reduce
// them.
func l0Full(m *pebble.Metrics) bool {
	return m.Levels[0].Sublevels >= sublevelsMax && willCompact(m)
}

// compactL0Chain compacts the longest chain of overlapping L0 sstables if L0 has many sublevels and Pebble is idle. It
// does nothing if the disk may lack room for a copy of L0, because a chain only slows reads, whereas a full disk stops
// writes.
func (s *Store) compactL0Chain(ctx context.Context) error {
	m := s.db.Metrics()
	if m.Levels[0].Sublevels < chainSublevelsMax || willCompact(m) || s.FirstCorruption() != nil {
		return nil
	}
	if s.disk.low.Load() || uint64(m.Levels[0].TablesSize) > s.disk.free.Load()/2 {
		return nil
	}
	levels, err := s.db.SSTables()
	if err != nil || len(levels[0]) == 0 {
		return err
	}
	err = s.compactKey(ctx, longestL0Chain(levels[0]))
	if err != nil && !errors.Is(err, compaction.ErrHeld) {
		return fmt.Errorf("compact level 0: %w", err)
	}
	return nil
}

// longestL0Chain returns the first key of the largest group of sstables in which each overlaps an earlier one. It sorts
// tables in place.
func longestL0Chain(tables []pebble.SSTableInfo) (first []byte) {
	slices.SortFunc(tables, func(a, b pebble.SSTableInfo) int { return bytes.Compare(a.Smallest.UserKey, b.Smallest.UserKey) })
	var end []byte
	begin, most := 0, 0
	for i := range tables {
		t := &tables[i]
		if bytes.Compare(t.Smallest.UserKey, end) > 0 {
			begin = i
		}
		if bytes.Compare(t.Largest.UserKey, end) > 0 {
			end = t.Largest.UserKey
		}
		if steps := i - begin + 1; steps > most {
			first, most = tables[begin].Smallest.UserKey, steps
		}
	}
	return first
}
