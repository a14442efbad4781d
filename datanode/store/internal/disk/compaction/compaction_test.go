package compaction

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"
)

const (
	tableBytes = 8 << 20
	stepBytes  = 32 << 20
	tableKeys  = 10000
	tables     = 100
)

func key(number int) []byte { return binary.BigEndian.AppendUint32(nil, uint32(number)) }

func table(first, last int, size uint64) (info pebble.SSTableInfo) {
	info.Smallest.UserKey = key(first)
	info.Largest.UserKey = key(last)
	info.Size = size
	return info
}

// compactedLevels returns a tree that has all its data in the last level.
func compactedLevels() [][]pebble.SSTableInfo {
	levels := make([][]pebble.SSTableInfo, 7)
	for i := range tables {
		levels[6] = append(levels[6], table(i*tableKeys, (i+1)*tableKeys-1, tableBytes))
	}
	return levels
}

// Whatever keys the flushes have, L0 never becomes a chain that needs much more than a step.
func TestFlushesKeepStepsSmall(t *testing.T) {
	for name, c := range map[string]struct{ rows, rowBytes, keyRange int }{
		"scattered values":     {32000, 1000, tables * tableKeys},
		"scattered tombstones": {32000, 20, tables * tableKeys},
		"a few tombstones":     {10, 20, tables * tableKeys},
		"hot range":            {32000, 1000, 5 * tableKeys},
	} {
		rng := rand.New(rand.NewPCG(1, 0))
		levels := compactedLevels()
		var boundaries [][]byte
		for range overlapWeight {
			rows := make([]int, c.rows)
			for i := range rows {
				rows[i] = rng.IntN(c.keyRange)
			}
			slices.Sort(rows)
			splitter := NewTree(levels).NewSplitter(stepBytes, uint64(c.rows*c.rowBytes), boundaries)
			for i, row := range slices.Compact(rows) {
				if splitter.SplitBefore(key(row)) || i == 0 {
					levels[0] = append(levels[0], table(row, row, 0))
				}
				splitter.AddRow(c.rowBytes)
				current := &levels[0][len(levels[0])-1]
				current.Largest.UserKey = key(row)
				current.Size += uint64(c.rowBytes)
			}
			boundaries = splitter.Finish()
		}
		if step, found := NewTree(levels).Best(func(s Step) bool { return s.NeedBytes > 2*stepBytes }); found {
			t.Errorf("%s: a step needs %d MiB", name, step.NeedBytes>>20)
		}
		if len(boundaries) > tables {
			t.Errorf("%s: there are %d boundaries", name, len(boundaries))
		}
	}
}

func TestBestStepFreesMost(t *testing.T) {
	levels := compactedLevels()
	tombstones := table(5*tableKeys, 7*tableKeys-1, 0)
	tombstones.TableStats.PointDeletionsBytesEstimate = tableBytes / 2
	appended := table(tables*tableKeys, tables*tableKeys+1, tableBytes)
	levels[5] = []pebble.SSTableInfo{table(0, 10, 1000), tombstones, appended}
	step, _ := NewTree(levels).Best(func(Step) bool { return true })
	if !slices.Equal(step.Key, key(5*tableKeys)) || step.NeedBytes != tableBytes*3/2 {
		t.Errorf("the best step is %+v", step)
	}
}

func TestGapAfterOrderedKeys(t *testing.T) {
	var finder GapFinder
	for i := range 10000 {
		if finder.GapBefore(append([]byte("order:"), key(i)...), 1000) {
			t.Errorf("there is a gap before key %d", i)
		}
	}
	if !finder.GapBefore([]byte("total"), 10) || finder.GapBefore([]byte("user"), 10) {
		t.Error("the only gap must follow the ordered keys")
	}
}
