package table_test

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/atolldb/atoll/datanode/internal/search/table"
	"github.com/atolldb/atoll/datanode/internal/search/table/tabletest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// Scans in both directions, some of which end early, copy and read overlapping ranges.
func TestScanVisibleMatchesFilteredScan(t *testing.T) {
	const count = 1000
	random, rows := rand.New(rand.NewPCG(seedtest.Seed(t), 0)), tabletest.New(t)
	var hidden [count]bool
	rows.Write(func(all table.Table) {
		for i := range uint64(count) {
			all.Sub('x').Insert(table.Name(i), nil)
			hidden[i] = i%250 < 100 && random.IntN(8) > 0
		}
	})
	copies := 0
	mask := table.Mask{Hides: func(name, _ []byte) bool { return hidden[table.Number(name)] }}
	mask.Reserve = func(int) bool {
		copies++
		return true
	}
	for step := range 400 {
		if step%20 == 0 {
			mask.Copy = new(table.VisibleRows)
		}
		rows.Query(func(all table.Table) {
			part := all.Sub('x')
			if random.IntN(2) == 0 {
				part = part.Reversed()
			}
			from, to, limit := table.Name(random.Uint64N(count)), table.Name(random.Uint64N(2*count)), 1<<random.IntN(11)
			var got, want []uint64
			for name := range part.Scan(from, to) {
				if !mask.Hides(name, nil) && len(want) < limit {
					want = append(want, table.Number(name))
				}
			}
			for name := range part.ScanVisible(from, to, mask) {
				got = append(got, table.Number(name))
				if len(got) == limit {
					break
				}
			}
			if !slices.Equal(got, want) {
				t.Errorf("step %d: got %v, want %v", step, got, want)
			}
		})
	}
	if copies == 0 {
		t.Error("no range was copied")
	}
}
