package store_test

import (
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/cluster/retention"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

const (
	shortGrace = time.Minute
	twoDays    = int64(48 * time.Hour)
)

// skewedOptions returns the options of a store whose wall clock is ahead by a number of nanoseconds.
func skewedOptions(t *testing.T, ahead *atomic.Int64) store.Options {
	o := storetest.Options(t, vfs.NewMem(), "data")
	o.Now = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	o.FlushGrace = func() time.Duration { return shortGrace }
	o.Retention = retention.NewClock(o.Now)
	o.PrimaryTime = func(_ *store.Store, at time.Time) { o.Retention.Observe(at) }
	return o
}

func requireWholeGrace(t *testing.T, s *store.Store) {
	t.Helper()
	time.Sleep(shortGrace - 2*time.Second)
	if len(s.Namespace(tenant).UndoableFlushDBs()) != 1 {
		t.Error("the undo of the flush was discarded early")
	}
	time.Sleep(4 * time.Second)
	if len(s.Namespace(tenant).UndoableFlushDBs()) != 0 {
		t.Error("the undo of the flush has outlasted its grace period")
	}
}

func TestUndoSurvivesAClockJump(t *testing.T) {
	for _, atFlush := range []int64{0, -twoDays} {
		bubbletest.Run(t, func(t *testing.T) {
			var ahead atomic.Int64
			s := storetest.OpenWith(t, skewedOptions(t, &ahead))
			ahead.Store(atFlush)
			exclusive(t, s, tenant, puts(0, "a"))
			exclusive(t, s, tenant, flushAll)
			ahead.Add(twoDays)
			requireWholeGrace(t, s)
		})
	}
}

func TestUndoSurvivesAPrimaryWhoseClockWasAlwaysAhead(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		primary := storetest.OpenWith(t, skewedOptions(t, new(atomic.Int64)))
		var ahead atomic.Int64
		ahead.Store(twoDays)
		replica, err := store.Create(skewedOptions(t, &ahead), replog.Start{})
		if err != nil {
			t.Fatal(err)
		}
		defer replica.Close()
		exclusive(t, primary, tenant, puts(0, "a"))
		exclusive(t, primary, tenant, flushAll)
		primary.StopWrites(store.Quiesced)
		catchUp(t, primary, replica, rand.New(rand.NewPCG(1, 1)))
		if err := replica.BeginEpoch(2, "history", 0); err != nil {
			t.Fatal(err)
		}
		requireWholeGrace(t, replica)
	})
}
