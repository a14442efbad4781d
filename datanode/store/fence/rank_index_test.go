package fence_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/atolldb/atoll/datanode/store/fence"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// An Index must count rows like a sorted slice, while rows are added and removed and blocks are split at random keys.
func TestIndexModel(t *testing.T) {
	for seed := range sizetest.Pick[uint64](t, 1, 2) {
		draw := rand.New(rand.NewPCG(seed, 0))
		var rows []string
		for i := range 100_000 {
			rows = append(rows, fmt.Sprintf("%08d", 2*i))
		}
		x := fence.New(int64(len(rows)))
		blocksMax := 0
		for round := range 15 {
			for range 2000 {
				split(x, rows, draw.IntN(len(rows)))
			}
			blocksMax = max(blocksMax, check(t, x, rows))
			from, to := draw.IntN(len(rows)), draw.IntN(len(rows))
			if from > to {
				from, to = to, from
			}
			switch to = min(to, from+len(rows)/8); round % 3 {
			case 0: // Remove a range.
				for _, name := range rows[from:to] {
					x.RecordInsertOrDelete([]byte(name), false)
				}
				rows = slices.Delete(rows, from, to)
			default: // Add and remove rows at random positions.
				for range 500 {
					name := fmt.Sprintf("%08d", draw.IntN(200_000))
					i, here := slices.BinarySearch(rows, name)
					if x.RecordInsertOrDelete([]byte(name), !here); here {
						rows = slices.Delete(rows, i, i+1)
					} else {
						rows = slices.Insert(rows, i, name)
					}
				}
			}
			check(t, x, rows)
		}
		if blocksMax < 600 {
			t.Errorf("seed %d: %d blocks at most, which is one group", seed, blocksMax)
		}
		for len(rows) > 0 {
			x.RecordInsertOrDelete([]byte(rows[0]), false)
			rows = rows[1:]
		}
		if n := check(t, x, rows); n != 1 {
			t.Errorf("seed %d: %d blocks without rows", seed, n)
		}
		if x.Bytes() != fence.New(0).Bytes() {
			t.Errorf("seed %d: %d bytes are left", seed, x.Bytes())
		}
	}
}

func split(x *fence.Index, rows []string, i int) { x.Split(rows[i], int64(i)) }

// check compares every block of x with rows, and returns the number of blocks.
func check(t *testing.T, x *fence.Index, rows []string) (blocks int) {
	t.Helper()
	if x.RowCount() != int64(len(rows)) {
		t.Fatalf("%d rows, want %d", x.RowCount(), len(rows))
	}
	for name := ""; ; blocks++ {
		b := x.Find([]byte(name))
		below, _ := slices.BinarySearch(rows, b.From)
		end := len(rows)
		if !b.Last {
			end, _ = slices.BinarySearch(rows, b.To)
		}
		if b.From != name || b.Below != int64(below) || b.Rows != int64(end-below) {
			t.Fatalf("block %+v, want %d rows behind %d, from %q on", b, end-below, below, name)
		}
		if b.Rows > 0 && (x.At(b.Below) != b || x.At(b.Below+b.Rows-1) != b) {
			t.Fatalf("the rows of %+v are said to lie in %+v and %+v", b, x.At(b.Below), x.At(b.Below+b.Rows-1))
		}
		if b.Last {
			return blocks + 1
		}
		name = b.To
	}
}
