package store_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/cockroachdb/pebble/v2"
)

// writeStairs hands write buffers over whose keys grow with the time: each overlaps only the one before it.
func writeStairs(t *testing.T, s *store.Store) {
	t.Helper()
	const steps, rowsEach = 3 * store.SublevelsMax, 10
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	value := str(strings.Repeat("v", 10<<10)) // so that a buffer is cut behind the position's row
	for step := range steps {
		write(t, s, tenant, func(tx *store.Tx) {
			for i := range rowsEach + 1 {
				tx.Put(tx.DB(0), fmt.Appendf(nil, "event:%06d", rowsEach*step+i), value)
			}
		})
		if err := s.FlushBuffers(ctx); err != nil {
			t.Fatalf("step %d: %v, with %d sublevels", step, err, s.Metrics().Levels[0].Sublevels)
		}
	}
}

// TestNobodyWaitsForStairs: Pebble doesn't compact them, so the wait would never end.
func TestNobodyWaitsForStairs(t *testing.T) {
	s := storetest.Open(t)
	s.EndWorkers()
	writeStairs(t, s)
	if n := s.Metrics().Levels[0].Sublevels; n <= store.SublevelsMax {
		t.Errorf("%d sublevels: the test shows nothing", n)
	}
}

// TestStairsAreCompacted: reads don't pass their sublevels for long.
func TestStairsAreCompacted(t *testing.T) {
	s := storetest.Open(t)
	writeStairs(t, s)
	eventually(t, "few sublevels", func() bool { return s.Metrics().Levels[0].Sublevels < store.SublevelsMax/2 })
	if err := s.Verify(); err != nil {
		t.Error(err)
	}
}

// TestStairsStayOnAFullDisk: their compaction would take the room that writes need.
func TestStairsStayOnAFullDisk(t *testing.T) {
	s := storetest.Open(t)
	s.EndWorkers()
	writeStairs(t, s)
	eventually(t, "Pebble to rest", func() bool { m := s.Metrics(); return m.Compact.NumInProgress == 0 && m.Levels[0].FillFactor < 1 })
	if err := s.CompactStairs(t.Context(), uint64(s.Metrics().Levels[0].TablesSize)); err != nil {
		t.Fatal(err)
	}
	if n := s.Metrics().Levels[0].Sublevels; n <= store.SublevelsMax {
		t.Errorf("%d sublevels are left", n)
	}
}

// TestCrowded: write buffers wait while a compaction runs or is sure to come. Beside a full level below, a fill of 1 makes none.
func TestCrowded(t *testing.T) {
	const most = store.SublevelsMax
	for _, tt := range []struct {
		sublevels int32
		fill      float64
		running   int64
		want      bool
	}{{most, 5.5, 0, true}, {most, 0, 1, true}, {most, 1, 0, false}, {most - 1, 5, 1, false}} {
		var m pebble.Metrics
		m.Levels[0].Sublevels, m.Levels[0].FillFactor, m.Compact.NumInProgress = tt.sublevels, tt.fill, tt.running
		if got := store.Crowded(&m); got != tt.want {
			t.Errorf("%+v: %t", tt, got)
		}
	}
}
