package store_test

import (
	"errors"
	"fmt"
	"maps"
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// A checkpoint of a freeze point contains the store as of that point, even if more than one write buffer of data is written
// before the files are copied. Flushes resume after the checkpoint.
func TestFreezePointCheckpoint(t *testing.T) {
	fs := vfs.NewMem()
	s := storetest.OpenWith(t, storetest.Options(t, fs, "data"))
	fill := func(from, to int) {
		t.Helper()
		for i := from; i < to; i++ {
			if err := put(s, tenant, fmt.Sprint("k", i%200), fmt.Appendf(nil, "%08192d", i)); err != nil {
				t.Fatal(err)
			}
		}
	}
	for i, busy := range []bool{false, true} {
		release := func() {}
		if busy { // A flush is pending, so the freeze point's rows are in two write buffers.
			if err := s.FlushBuffers(t.Context()); err != nil { // With an older buffer unflushed too, fill would block forever.
				t.Fatal(err)
			}
			release = s.BlockFlushes()
		}
		fill(0, 150)
		m, err := s.FreezeFlushesAtApplied()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.FreezeFlushesAtApplied(); !errors.Is(err, store.ErrFrozen) {
			t.Errorf("a second moment: %v", err)
		}
		want := dump(s, tenant, 0)
		release()
		fill(1000, 1130) // More than one write buffer holds.
		dir := fmt.Sprint("copy", i)
		if err := fs.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		c, err := m.Checkpoint(t.Context(), store.PebbleDir(dir, fs.PathJoin))
		if err != nil {
			t.Fatal(err)
		}
		if err := s.CopyLog(t.Context(), dir, c.From, c.To); err != nil {
			t.Fatal(err)
		}
		c.Pin.Release()
		fill(2000, 2400) // Hangs if the freeze point still blocks flushes.
		then, err := store.Open(storetest.Options(t, fs, dir))
		if err != nil {
			t.Fatal(err)
		}
		if then.Applied().Index != m.At.Index || !maps.Equal(dump(then, tenant, 0), want) {
			t.Errorf("busy %v: the copy is at entry %d, the moment was %d, or the rows differ", busy, then.Applied().Index, m.At.Index)
		}
		if err := then.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
