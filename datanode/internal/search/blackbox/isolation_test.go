package blackbox

import (
	"errors"
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"testing"
	"time"
	"weak"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/index"
	"github.com/atolldb/atoll/datanode/store"
)

// restartWith opens the store again with changed options.
func (n *node) restartWith(change func(*store.Options)) {
	n.must(n.bench.Node.Data.Close())
	o := n.options(n.disk)
	change(&o)
	n.serve(store.Open(o))
}

// withKey calls f in a client's transaction that has locked a key, and returns the result of its commit.
func (n *node) withKey(key string, f func(*store.Tx)) error {
	s := n.bench.Node.Data
	defer s.Enter().Leave()
	var tx store.Tx
	o := store.TxOptions{Write: true, Hashes: []uint64{store.HashKey(0, []byte(key))}}
	if !s.Namespace(commandtest.DefaultID).Begin(&tx, o) {
		n.t.Fatal("the key is locked")
	}
	defer tx.End()
	f(&tx)
	return tx.Commit(store.Async)
}

func (n *node) putInOtherNamespace(expireMS int64) *store.Namespace {
	other := n.bench.Node.Data.Namespace(commandtest.DefaultID + 1000)
	var tx store.Tx
	other.Begin(&tx, store.TxOptions{Write: true, Exclusive: true})
	tx.Put(tx.DB(0), []byte("b"), store.Row{Type: store.TypeString, ExpireMS: expireMS})
	err := tx.Commit(store.Async)
	tx.End()
	n.must(err)
	return other
}

// All namespaces share the sweeper.
func TestSweeperDoesNotWaitForQuery(t *testing.T) {
	t.Parallel()
	n := newNode(t, 0)
	n.expect("SET a x PX 10", "OK")
	n.must(n.withKey("a", func(query *store.Tx) {
		store.Indexes(query, query.DB(0)).Snapshot()
		for range 2 { // The first pass may reach the other namespace before the locked key.
			other := n.putInOtherNamespace(n.nowMS.Add(20))
			n.await("the other namespace's expiry", func() bool { return other.Counters().Keys == 0 })
		}
	}))
}

func TestSlowBackfillEndsItsBatch(t *testing.T) {
	t.Parallel()
	n := newNode(t, 0)
	n.restartWith(func(o *store.Options) { o.Now = func() time.Time { return time.UnixMilli(n.nowMS.Add(1000)) } })
	for i := range 20 {
		n.Must("HSET", fmt.Sprint(i), "tag", "x")
	}
	n.paused.Store(true)
	n.expect("FT.CREATE i SCHEMA tag TAG", "OK")
	if n.Info("i", "indexing") == "0" {
		t.Error("FT.CREATE has indexed 20 documents that take a second each")
	}
	n.awaitBackfills()
	n.expect("FT.SEARCH i @tag:{x} LIMIT 0 0", "20")
}

func TestSlowWriteDoesNotHoldUpShutdown(t *testing.T) {
	t.Parallel()
	n := newNode(t, 0)
	n.expect("FT.CREATE i SCHEMA tag TAG", "OK")
	n.expect("HSET a tag x", "1")
	closed := make(chan error, 1)
	err := n.withKey("a", func(tx *store.Tx) {
		go func() { closed <- n.bench.Node.Data.Close() }()
		n.await("the shutdown", tx.ShouldEndSoon)
		n.nowMS.Add(time.Minute.Milliseconds())
		tx.Delete(tx.DB(0), []byte("a"))
	})
	if !errors.Is(err, store.ErrQuiesced) {
		t.Errorf("got %v, want %v", err, store.ErrQuiesced)
	}
	n.must(<-closed)
	n.serve(store.Open(n.options(n.disk)))
	n.expect("FT.SEARCH i * NOCONTENT", "1 a")
}

// Backfills add a key to one index at a time, but before feature.PendingIndexUpdates its expiry removes it from all of them at once, and has no
// memory account.
func TestExpiryOfKeyInManyIndexesIsBounded(t *testing.T) {
	t.Parallel()
	const indexes = 16
	n := newNode(t, 0)
	var tags strings.Builder
	for i := range 2000 {
		fmt.Fprint(&tags, i, ",")
	}
	n.restartWith(func(o *store.Options) {
		o.RunsBytes = 4 << 20
		o.DefersIndexUpdates = nil
	})
	n.Must("HSET", "a", "tag", tags.String())
	for i := range indexes {
		n.Must("FT.CREATE", fmt.Sprint(i), "SCHEMA", "tag", "TAG")
	}
	n.expect("PEXPIRE a 10", "1")
	n.nowMS.Add(20)
	s := n.bench.Node.Data
	data := s.Namespace(commandtest.DefaultID)
	if err := n.expiryFailure(); !errors.Is(err, store.ErrTooLarge) {
		t.Errorf("got %v, want %v", err, store.ErrTooLarge)
	}
	for i := range indexes - 1 {
		n.Must("FT.DROPINDEX", fmt.Sprint(i))
	}
	n.await("the expiry", func() bool {
		n.nowMS.Add(time.Minute.Milliseconds())
		s.Sweep(t.Context(), new(store.Tx))
		return data.Counters().Keys == 0
	})
}

// expiryFailure deletes a batch of expired keys, and returns the error that the store reports for that work.
func (n *node) expiryFailure() error {
	s := n.bench.Node.Data
	defer s.Enter().Leave()
	_, _, err := s.Namespace(commandtest.DefaultID).DeleteExpired(nil)
	n.must(err)
	for _, f := range store.HousekeepingFailures(s) {
		if f.Task == "deleting expired keys" {
			return f.Err
		}
	}
	return nil
}

func TestFlushFreesParsedDefinitions(t *testing.T) {
	t.Parallel()
	n := newNode(t, 0)
	n.paused.Store(true)
	n.expect("FT.CREATE i SCHEMA tag TAG", "OK")
	var parsed weak.Pointer[index.Index]
	n.must(n.withKey("a", func(tx *store.Tx) { parsed = weak.Make(index.Open(tx, tx.DB(0), new(search.Meter)).Find("i")) }))
	n.Must("FLUSHDB")
	if runtime.GC(); parsed.Value() != nil {
		t.Error("the flushed database retains its definitions in memory")
	}
	n.Must("UNFLUSH")
	n.expect("FT._LIST", "i")
}

// brokenIndexer panics in its job, and in each update.
type brokenIndexer struct {
	store.Catalog
	jobs atomic.Int32
}

func (x *brokenIndexer) Load([][]byte) (store.Catalog, error) { return x, nil }
func (*brokenIndexer) Covers([]byte) bool                     { return true }
func (*brokenIndexer) Update(store.IndexRows, []byte, bool)   { panic("a bug") }

func (x *brokenIndexer) Maintain(job *store.IndexJob) (store.Backlog, error) {
	defer x.jobs.Add(1)
	return store.Idle, job.Run(nil, func(store.IndexRows) { panic("a bug") })
}

func TestPanicInBackgroundSparesNode(t *testing.T) {
	t.Parallel()
	n, broken := newNode(t, 0), new(brokenIndexer)
	n.expect("FT.CREATE i SCHEMA tag TAG", "OK")
	n.expect("SET a x PX 10", "OK")
	n.restartWith(func(o *store.Options) { o.Indexer = broken })
	n.await("the job", func() bool { return broken.jobs.Load() > 0 })
	n.nowMS.Add(20)
	if n.expiryFailure() == nil || n.bench.Node.Data.Usage(commandtest.DefaultID).Keys == 0 {
		t.Error("the key was deleted without its index rows")
	}
}

// busyIndexer calls step instead of doing any work, and is always Behind.
type busyIndexer struct {
	index.Indexer
	step func(*store.Namespace)
}

func (x busyIndexer) Maintain(job *store.IndexJob) (store.Backlog, error) {
	x.step(job.Namespace())
	return store.Behind, nil
}

// All namespaces share the goroutine for background work.
func TestJobDoesNotWaitForHelpingWriter(t *testing.T) {
	t.Parallel()
	n := newNode(t, 0)
	n.expect("FT.CREATE i SCHEMA tag TAG", "OK")
	var tx store.Tx
	n.putInOtherNamespace(0).Begin(&tx, store.TxOptions{Write: true, Exclusive: true})
	n.paused.Store(true)
	store.Indexes(&tx, tx.DB(0)).Put([]byte("row"), nil, -1) // The job visits only the namespaces that have index rows.
	n.must(tx.Commit(store.Async))
	tx.End()
	var otherSteps atomic.Int64
	helped := false
	n.restartWith(func(o *store.Options) {
		o.Indexer = busyIndexer{step: func(ns *store.Namespace) {
			if ns.ID() != commandtest.DefaultID {
				otherSteps.Add(1)
			} else if strings.Contains(string(debug.Stack()), "(*Namespace).Begin") {
				before := otherSteps.Load()
				n.await("the other namespace's job", func() bool { return otherSteps.Load() > before+2 })
				helped = true
				n.paused.Store(true)
			}
		}}
	})
	n.paused.Store(false)
	n.await("a write that helps", func() bool {
		n.Must("SET", "a", "x")
		return helped
	})
}
