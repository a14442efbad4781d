package store_test

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// expiring returns a store and its fake clock, in Unix milliseconds.
func expiring(t *testing.T) (*store.Store, *atomic.Int64) {
	clock := new(atomic.Int64)
	clock.Store(1000)
	o := storetest.Options(t, vfs.NewMem(), "data")
	o.Now = func() time.Time { return time.UnixMilli(clock.Load()) }
	o.WriteBufferBytes = 16 << 20 // Large, so that tombstones stay in the write buffer.
	return storetest.OpenWith(t, o), clock
}

func expireAt(tx *store.Tx, key string, ms int64) {
	tx.Put(tx.DB(0), []byte(key), store.Row{Type: store.TypeString, ExpireMS: ms})
}

// The sweeper resumes from a cursor, but must find every expired key. That includes keys written before the cursor, during a
// sweep, or while the clock goes backwards.
func TestSweepMissesNothing(t *testing.T) {
	s, clock := expiring(t)
	var writers sync.WaitGroup
	for i := range uint64(2) {
		writers.Go(func() {
			draw := rand.New(rand.NewPCG(i, 3))
			for range sizetest.Pick(t, 400, 1500) {
				write(t, s, tenant, func(tx *store.Tx) {
					for range 1 + draw.IntN(5) {
						expireAt(tx, fmt.Sprint(draw.IntN(5000)), tx.Now()+1+draw.Int64N(50))
					}
				})
				if draw.IntN(4) == 0 {
					clock.Add(draw.Int64N(9) - 3)
				}
				if draw.IntN(4) == 0 {
					s.Sweep(t.Context(), new(store.Tx))
				}
			}
		})
	}
	writers.Wait()
	clock.Add(1000)
	for s.Sweep(t.Context(), new(store.Tx)) > 0 {
	}
	if c := s.TotalCounters(); c.Keys != 0 || c.Expires != 0 {
		t.Errorf("%+v once all have run out", c)
	}
}

// leaseWaiter is a fake store.CommitWaiter that lets the primary answer unless lapsed is set.
type leaseWaiter struct{ lapsed atomic.Bool }

func (l *leaseWaiter) Kept(uint64, store.Durability) bool { return !l.lapsed.Load() }
func (*leaseWaiter) Takes() (now, soon bool)              { return true, true }
func (*leaseWaiter) Appending(uint64)                     {}
func (*leaseWaiter) Keep(uint64, store.Durability) error  { return nil }

// Keys that expire while the primary has no lease are swept as soon as it has a lease again.
func TestSweepAfterLeaseExpiry(t *testing.T) {
	s, clock := expiring(t)
	write(t, s, tenant, func(tx *store.Tx) { expireAt(tx, "k", tx.Now()+1) })
	group := new(leaseWaiter)
	s.SetCommitWaiter(group)
	for _, want := range []int64{1, 0} {
		group.lapsed.Store(want == 1)
		clock.Add(2)
		s.Sweep(t.Context(), new(store.Tx))
		if got := s.TotalCounters().Keys; got != want {
			t.Errorf("%d keys are left, want %d", got, want)
		}
	}
}

// The sweeper doesn't rescan the tombstones of the keys that it has deleted.
func TestSweepPassesOnce(t *testing.T) {
	s, clock := expiring(t)
	const keys, later = 10_000, 30
	write(t, s, tenant, func(tx *store.Tx) {
		for i := range keys {
			expireAt(tx, fmt.Sprintf("%0100d", i), 1001)
		}
		for i := range int64(later) {
			expireAt(tx, fmt.Sprint(i), 1002+i)
		}
	})
	if _, err := s.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	sweep := func() (blocks int64) {
		clock.Add(1)
		before := s.Metrics().BlockCache
		for s.Sweep(t.Context(), new(store.Tx)) > 0 {
		}
		after := s.Metrics().BlockCache
		return after.Hits + after.Misses - before.Hits - before.Misses
	}
	sweep()
	var blocks int64
	for range later {
		blocks += sweep()
	}
	if blocks > 4*later { // Expect 2 blocks per sweep. Rescanning the tombstones takes 8.
		t.Errorf("%d blocks are looked at to remove %d keys", blocks, later)
	}
	if n := s.TotalCounters().Keys; n != 0 {
		t.Errorf("%d keys are left", n)
	}
}

// The sweeper doesn't rescan the garbage markers that it has processed. It still finds new markers, whether they sort before
// or after its cursor.
func TestSweepPassesGarbageOnce(t *testing.T) {
	s, _ := expiring(t)
	const many = 1000
	name := func(i int) []byte { return fmt.Appendf(nil, "%06d", i) }
	write(t, s, tenant, func(tx *store.Tx) {
		for i := range many {
			row := store.Row{Type: store.TypeSet, Spread: true, Version: tx.NewCollectionVersion(), Count: 1, Bytes: 1}
			tx.Put(tx.DB(0), name(i), row)
			tx.PutSubRow(tx.DB(0), name(i), row.Version, store.SubMember, []byte("m"), nil)
		}
	})
	for _, part := range [][2]int{{many / 2, many}, {0, 10}, {10, many / 2}} {
		write(t, s, tenant, func(tx *store.Tx) {
			for i := part[0]; i < part[1]; i++ {
				tx.Delete(tx.DB(0), name(i))
			}
		})
		eventually(t, "the collections to be swept", func() bool {
			s.Sweep(t.Context(), new(store.Tx))
			left, start := s.DeadCollections(tenant, 0)
			return left == 0 && start == "\xff"
		})
	}
	rows, err := s.Rows()
	if err != nil || len(rows) > 0 {
		t.Errorf("%d rows are left, such as %v: %v", len(rows), rows[:min(len(rows), 3)], err)
	}
}

// While an exclusive transaction waits for a long read in one namespace, the sweeper still deletes expired keys in the others.
func TestSweepSkipsLockedNamespace(t *testing.T) {
	s, clock := expiring(t)
	const other = tenant + 1
	for _, ns := range []uint64{tenant, other} {
		write(t, s, ns, func(tx *store.Tx) { expireAt(tx, "k", tx.Now()+1) })
	}
	done := make(chan struct{})
	readHolding(s, tenant, func(*store.Tx) {
		go func() {
			defer close(done)
			tx := new(store.Tx)
			s.Namespace(tenant).Begin(tx, store.TxOptions{Exclusive: true})
			tx.End()
		}()
		eventually(t, "the wait to begin", func() bool { return !s.Namespace(tenant).GateFree() }) // No key has expired up to this point.
		eventually(t, "the other's key to be swept", func() bool {
			clock.Add(10)
			s.Sweep(t.Context(), new(store.Tx))
			return s.Namespace(other).Counters().Keys == 0
		})
	})
	<-done
	eventually(t, "the key to be swept", func() bool {
		clock.Add(10)
		s.Sweep(t.Context(), new(store.Tx))
		return s.Namespace(tenant).Counters().Keys == 0
	})
}
