package store_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/internal/limit/work"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// countingMeter gives the tenant as many turns as the test has granted, and all other namespaces any number.
type countingMeter struct{ turns, charged, lastJob atomic.Int64 }

func (m *countingMeter) install(o *store.Options) { o.Meter = func() work.Meter { return m } }

func (m *countingMeter) BeginStep(shard uint64, _ work.Job) (end func(), admitted bool) {
	if shard != tenant {
		return func() {}, true
	}
	return func() { m.turns.Add(-1) }, m.turns.Load() > 0
}

func (m *countingMeter) Charge(shard uint64, job work.Job, took time.Duration) {
	if shard == tenant {
		m.charged.Add(int64(took))
		m.lastJob.Store(int64(job))
	}
}

func writeExpired(t *testing.T, s *store.Store, namespace uint64, db, keys int) {
	write(t, s, namespace, func(tx *store.Tx) {
		for i := range keys {
			tx.Put(tx.DB(db), fmt.Append(nil, i), store.Row{Type: store.TypeString, ExpireMS: tx.Now() + 1})
		}
	})
}

func TestSweeperTakesTurns(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		const keys, neighbour = 2000, tenant + 1
		var meter countingMeter
		s, disk := onFakeDisk(t, meter.install)
		writeExpired(t, s, tenant, 0, keys)
		writeExpired(t, s, tenant, 1, keys)
		writeExpired(t, s, neighbour, 0, keys)
		time.Sleep(time.Second)
		if own, other := s.Usage(tenant).Keys, s.Usage(neighbour).Keys; own != 2*keys || other != 0 {
			t.Fatalf("without a turn, the tenant has %d keys left, and its neighbour %d", own, other)
		}
		for range 4 {
			meter.turns.Store(1)
			time.Sleep(time.Second)
		}
		ns := s.Namespace(tenant)
		if first, second := ns.DBCounters(0).Keys, ns.DBCounters(1).Keys; first != second || first == keys {
			t.Errorf("after four turns, the databases have %d and %d keys", first, second)
		}
		disk.FreeBytes.Store(3 << 19)
		time.Sleep(time.Minute)
		if left := s.Usage(tenant).Keys; left != 0 {
			t.Errorf("%d keys wait for a turn, although the disk is short of space", left)
		}
	})
}

func TestFlushedDataNeedsNoTurn(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		s, _ := onFakeDisk(t, new(countingMeter).install)
		writeExpired(t, s, tenant, 0, 1)
		write(t, s, tenant, func(tx *store.Tx) { tx.FlushDB(tx.DB(0)) })
		flushed := s.Applied().Index
		time.Sleep(time.Second)
		if s.Applied().Index == flushed {
			t.Error("the sweeper hasn't deleted the rows")
		}
	})
}

// The keys of other namespaces don't expire during a step.
func TestStepOfGarbageIsBounded(t *testing.T) {
	const sets, members = 6, 8000
	s := storetest.Open(t)
	s.EndWorkers()
	for set := range sets {
		key := fmt.Append(nil, set)
		write(t, s, tenant, func(tx *store.Tx) {
			row := store.Row{Type: store.TypeSet, Spread: true, Version: tx.NewCollectionVersion(), Count: members, Bytes: members}
			for i := range members {
				tx.PutSubRow(tx.DB(0), key, row.Version, store.SubMember, fmt.Append(nil, i), nil)
			}
			tx.Put(tx.DB(0), key, row)
		})
		write(t, s, tenant, func(tx *store.Tx) { tx.Delete(tx.DB(0), key) })
	}
	first := s.Sweep(t.Context(), new(store.Tx))
	second := s.Sweep(t.Context(), new(store.Tx))
	if first != sets/2 || second != sets/2 {
		t.Errorf("two steps delete %d and %d of %d sets", first, second, sets)
	}
}

// endlessIndexer takes a millisecond for each step.
type endlessIndexer struct{ store.Indexer }

func (endlessIndexer) Maintain(*store.IndexJob) (store.Backlog, error) {
	time.Sleep(time.Millisecond)
	return store.Working, nil
}

func TestIndexJobTakesTurnsAndIsCharged(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		var meter countingMeter
		o := storetest.Options(t, vfs.NewMem(), "data")
		o.Indexer = endlessIndexer{}
		meter.install(&o)
		s := storetest.OpenWith(t, o)
		write(t, s, tenant, func(tx *store.Tx) { store.Indexes(tx, tx.DB(0)).Put([]byte("row"), nil, store.NoRow) })
		time.Sleep(time.Second)
		meter.turns.Store(7)
		time.Sleep(time.Second)
		if got := time.Duration(meter.charged.Load()); got != 7*time.Millisecond {
			t.Errorf("seven turns are charged as %v", got)
		}
	})
}

// Other namespaces may be the reason why a commit is delayed.
func TestWaitsOfAStepAreNotCharged(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		var meter countingMeter
		meter.turns.Store(1000)
		s, _ := onFakeDisk(t, meter.install, func(o *store.Options) {
			o.WriteDelay = func(int) time.Duration { return time.Second }
			o.Swept = func(store.Swept) { time.Sleep(time.Millisecond) }
		})
		writeExpired(t, s, tenant, 0, 1)
		time.Sleep(time.Minute)
		if got := time.Duration(meter.charged.Load()); got != time.Millisecond {
			t.Errorf("the step is charged as %v", got)
		}
	})
}

// A step of the evictor deletes expired keys first, and is paced only by what is charged to its own job.
func TestDeleteExpiredIsChargedAsEviction(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		var meter countingMeter
		s, _ := onFakeDisk(t, meter.install)
		writeExpired(t, s, tenant, 0, 1)
		time.Sleep(time.Second)
		freed, _, err := s.Namespace(tenant).DeleteExpired(nil)
		if job := work.Job(meter.lastJob.Load()); err != nil || freed.Keys != 1 || job != work.Evict {
			t.Errorf("%d keys are charged to job %d, and the error is %v", freed.Keys, job, err)
		}
	})
}
