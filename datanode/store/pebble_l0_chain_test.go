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

// writeL0Chain flushes write buffers with ascending keys, so that each sstable overlaps only the previous one.
func writeL0Chain(t *testing.T, s *store.Store) {
	t.Helper()
	const steps, rowsEach = 3 * store.SublevelsMax, 10
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	value := str(strings.Repeat("v", 10<<10)) // Large enough that a flush splits its output after the flushed position's row.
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

// Flushes must not wait for an overlapping L0 chain to shrink. Pebble doesn't compact such a chain, so they would wait forever.
func TestL0ChainDoesNotStallFlushes(t *testing.T) {
	s := storetest.Open(t)
	s.EndWorkers()
	writeL0Chain(t, s)
	if n := s.Metrics().Levels[0].Sublevels; n <= store.SublevelsMax {
		t.Errorf("%d sublevels: the test shows nothing", n)
	}
}

// The store compacts an overlapping L0 chain soon, so that reads don't have to search its many sublevels.
func TestL0ChainIsCompacted(t *testing.T) {
	s := storetest.Open(t)
	writeL0Chain(t, s)
	eventually(t, "few sublevels", func() bool { return s.Metrics().Levels[0].Sublevels < store.SublevelsMax/2 })
	if err := s.Verify(); err != nil {
		t.Error(err)
	}
}

// On a nearly full disk the store doesn't compact an L0 chain, because that would use the space that writes need.
func TestL0ChainStaysOnAFullDisk(t *testing.T) {
	s := storetest.Open(t)
	s.EndWorkers()
	writeL0Chain(t, s)
	eventually(t, "Pebble to rest", func() bool { m := s.Metrics(); return m.Compact.NumInProgress == 0 && m.Levels[0].FillFactor < 1 })
	if err := s.CompactL0Chain(t.Context(), uint64(s.Metrics().Levels[0].TablesSize)); err != nil {
		t.Fatal(err)
	}
	if n := s.Metrics().Levels[0].Sublevels; n <= store.SublevelsMax {
		t.Errorf("%d sublevels are left", n)
	}
}

// Flushes wait only while a compaction is running or is certain to start. An L0 fill factor of 1 starts none if the level
// below is full too.
func TestL0Full(t *testing.T) {
	const most = store.SublevelsMax
	for _, tt := range []struct {
		sublevels int32
		fill      float64
		running   int64
		want      bool
	}{{most, 5.5, 0, true}, {most, 0, 1, true}, {most, 1, 0, false}, {most - 1, 5, 1, false}} {
		var m pebble.Metrics
		m.Levels[0].Sublevels, m.Levels[0].FillFactor, m.Compact.NumInProgress = tt.sublevels, tt.fill, tt.running
		if got := store.L0Full(&m); got != tt.want {
			t.Errorf("%+v: %t", tt, got)
		}
	}
}
