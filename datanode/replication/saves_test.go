package replication

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/internal/recovery/save"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
)

// A replica can make saves while it applies entries.
func TestSaveOfAReplica(t *testing.T) {
	inParallel(t, func(t *testing.T) {
		_, a, b := newLegacyPair(t)
		ctx, stop := context.WithCancel(t.Context())
		var writer sync.WaitGroup
		writer.Go(func() {
			for i := 1000; ctx.Err() == nil; i += 100 {
				a.put(i, i+100)
				time.Sleep(time.Millisecond)
			}
		})
		for range 5 {
			done, err := b.member.BeginSave()
			must(t, err)
			must(t, <-done)
		}
		stop()
		writer.Wait()
		eventually(t, "the replica", func() bool { return b.equal(a) })
		names := b.member.saves.ListByPrefix("")
		for _, name := range names {
			s, err := save.Open(b.mem, b.member.saves.Path(name))
			must(t, err)
			options := func(dir string) store.Options { return storetest.Options(t, b.mem, dir) }
			must(t, s.Verify(t.Context(), options, func(store.Row) error { return nil }))
		}
		if len(names) != 5 {
			t.Errorf("there are %v", names)
		}
	})
}
