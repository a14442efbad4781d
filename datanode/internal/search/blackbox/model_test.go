package blackbox

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/testkit/searchtest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// TestQueriesMatchScan compares queries with a scan, and the rows with a rebuild, after random writes, expiry, changes of whole
// databases and power cuts.
func TestQueriesMatchScan(t *testing.T) {
	t.Parallel()
	n := newNode(t, 50)
	n.CreateIndexes()
	n.sync()
	for step := range sizetest.Pick(t, 300, 2000) {
		var writes [][]string
		for range 1 + n.Rand.IntN(12) {
			writes = append(writes, n.Write())
		}
		switch n.Rand.IntN(4) {
		case 0:
			n.CheckTransaction(writes)
		case 1:
			n.bench.Pipeline(t, n.bench.Session(t, commandtest.AdminSecret), writes...)
		default:
			for _, write := range append(writes, n.ExpiringWrite()) {
				n.Do(write...)
			}
		}
		n.nowMS.Add(n.Rand.Int64N(searchtest.ShortTTL))
		n.disturb(writes)
		n.awaitBackfills()
		if n.Check(4); step%50 == 49 {
			n.verify()
		}
	}
	if n.Matches < 2000 {
		t.Errorf("the queries have found only %d documents", n.Matches)
	}
}

func (n *node) disturb(writes [][]string) {
	switch n.Rand.IntN(70) {
	case 0, 1, 2:
		n.paused.Store(true)
	case 3, 4, 5:
		n.paused.Store(false)
		n.bench.Node.Data.Sweep(n.t.Context(), new(store.Tx))
	case 6:
		n.cutPower()
		return
	case 7:
		n.Must("FT.DROPINDEX", searchtest.JSONIndex)
	case 8:
		n.Must("SWAPDB", "0", "1")
	case 9:
		n.Must("FLUSHDB")
		n.expect("FT._LIST", "")
		n.Must("UNFLUSH")
	case 10:
		n.CheckTransaction(slices.Concat(writes, [][]string{{"FT.DROPINDEX", searchtest.HashIndex}}, writes, n.Definition(searchtest.HashIndex), writes))
	case 11:
		n.CheckTransaction(slices.Concat(writes, [][]string{{"FLUSHDB"}}, n.Definition(searchtest.JSONIndex), writes, n.Definition(searchtest.HashIndex)))
		n.Must("UNFLUSH")
	}
	n.CreateIndexes()
	n.sync()
}

// TestBackfillUnderWrites builds indexes while several clients write, with a power cut after every few batches.
func TestBackfillUnderWrites(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	n := newNode(t, 3500)
	for range 2 * n.Keys {
		n.Do(n.NewDocument()...)
	}
	n.steps.Store(0)
	n.CreateIndexes()
	n.sync()
	cuts := 0
	for ; n.Info(searchtest.HashIndex, "indexing") != "0"; cuts++ {
		n.steps.Store(3)
		var writers sync.WaitGroup
		for range 3 {
			w := searchtest.Workload{Rand: rand.New(rand.NewPCG(n.Rand.Uint64(), 0)), Keys: n.Keys, Do: n.connect()}
			writers.Go(func() {
				for range 100 {
					w.Do(w.Write()...)
				}
			})
		}
		n.await("three batches", func() bool { return n.steps.Load() <= 0 || n.Info(searchtest.HashIndex, "indexing") == "0" })
		writers.Wait()
		n.sync()
		n.cutPower()
	}
	if cuts < 2 {
		t.Errorf("the backfill was interrupted only %d times", cuts)
	}
	n.verify()
	n.Check(20)
}

// TestQueriesSeeWholeTransactions passes a tag from key to key. Every query must find it on exactly one, with that key's current fields.
func TestQueriesSeeWholeTransactions(t *testing.T) {
	t.Parallel()
	n := newNode(t, 0)
	n.expect("FT.CREATE i SCHEMA holder TAG", "OK")
	n.expect("HSET 0 holder yes", "1")
	var readers sync.WaitGroup
	done := make(chan struct{})
	defer readers.Wait()
	defer close(done)
	for range 2 {
		do := n.connect()
		readers.Go(func() {
			for {
				select {
				case <-done:
					return
				default:
				}
				if got := do("FT.SEARCH", "i", "@holder:{yes}"); len(got) != 4 || got[0] != "1" || strings.Join(got[2:], " ") != "holder yes" {
					t.Errorf("got %q", got)
					return
				}
			}
		})
	}
	for i := range 1000 {
		from, to := fmt.Sprint(i%7), fmt.Sprint((i+1)%7)
		n.Must("EVAL", "redis.call('HSET', KEYS[1], 'holder', 'no') redis.call('HSET', KEYS[2], 'holder', 'yes')", "2", from, to)
		n.expect("FT.SEARCH i @holder:{yes} NOCONTENT", "1 "+to)
	}
}
