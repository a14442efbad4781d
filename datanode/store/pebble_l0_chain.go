package store

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// Pebble compacts level 0 when one key lies in several of its tables, or when there are hundreds of tables. Where keys grow with the time, the table of each write
// buffer overlaps only that of the buffer before. These stairs have a sublevel for each step, every read looks at all sublevels, and Pebble sees no reason to
// compact them. So nobody may wait for Pebble because of the sublevels alone, and the store has stairs compacted itself.

const (
	// chainSublevelsMax sublevels that Pebble leaves alone are compacted.
	chainSublevelsMax = sublevelsMax / 2
	// From compactionCertainFill on Pebble compacts level 0, or first a level below. It holds each level's fill against that of the next, which may rest at up to 1.11.
	compactionCertainFill = 1.25
)

// willCompact reports whether Pebble compacts now, or is sure to begin.
func willCompact(m *pebble.Metrics) bool {
	return m.Compact.NumInProgress > 0 || m.Levels[0].FillFactor >= compactionCertainFill
}

// l0Full reports whether level 0 has no room, and Pebble may yet make some.
func l0Full(m *pebble.Metrics) bool {
	return m.Levels[0].Sublevels >= sublevelsMax && willCompact(m)
}

// compactL0Chain compacts the longest stairs of level 0, if there are many sublevels and Pebble rests. On a disk that may have no room for a copy of the level
// they stay: they only slow reads, and a full disk ends writing.
func (s *Store) compactL0Chain(ctx context.Context) error {
	m := s.db.Metrics()
	if m.Levels[0].Sublevels < chainSublevelsMax || willCompact(m) || s.Damaged() != nil {
		return nil
	}
	if s.disk.low.Load() || uint64(m.Levels[0].TablesSize) > s.disk.free.Load()/2 {
		return nil
	}
	levels, err := s.db.SSTables()
	if err != nil || len(levels[0]) == 0 {
		return err
	}
	// Pebble takes all tables of level 0 that overlap each other, and what lies under them in the next level. Further down it goes on only with the table that has
	// the key.
	key := longestL0Chain(levels[0])
	if err := s.db.Compact(ctx, key, append(slices.Clip(key), 0), false); err != nil {
		return fmt.Errorf("compact level 0: %w", err)
	}
	return nil
}

// longestL0Chain returns the first key of the largest group of tables in which each overlaps an earlier one. It sorts the tables.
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
