package store_test

import (
	"errors"
	"math/rand/v2"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// A compaction yields the CPU while it reads, even if all its rows are deleted and it writes nothing.
func TestCompactionOfRemovedRowsYields(t *testing.T) {
	rows := sizetest.Pick(t, 200, 1000) // Each row fills one block.
	var yields atomic.Int64
	o := storetest.Options(t, vfs.NewMem(), "data")
	o.WriteBufferBytes, o.Yield = 64<<20, func() { yields.Add(1) }
	s := storetest.OpenWith(t, o)
	each := func(do func(tx *store.Tx, name []byte)) {
		write(t, s, tenant, func(tx *store.Tx) {
			for i := range rows {
				do(tx, entryName(i))
			}
		})
		if err := s.FlushBuffers(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	each(func(tx *store.Tx, name []byte) {
		tx.PutSubRow(tx.DB(0), []byte("c"), 1, store.SubEntry, name, make([]byte, 16<<10))
	})
	before := yields.Load()
	each(func(tx *store.Tx, name []byte) { tx.DeleteSubRow(tx.DB(0), []byte("c"), 1, store.SubEntry, name) })
	if err := s.Compact(t.Context()); err != nil {
		t.Fatal(err)
	}
	if n := yields.Load() - before; n < int64(rows/32) {
		t.Errorf("%d yields for %d blocks", n, rows)
	}
}

// Every runnable goroutine runs before one that has yielded. A flush or compaction that yielded after each block would fall behind.
func TestFlushYieldsByBytes(t *testing.T) {
	const rows, rowBytes, yieldBytes = 4096, 1 << 10, 64 << 10
	var yields atomic.Int64
	o := storetest.Options(t, vfs.NewMem(), "data")
	o.WriteBufferBytes, o.Yield = 64<<20, func() { yields.Add(1) }
	s, rng := storetest.OpenWith(t, o), rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	for i := range rows {
		write(t, s, tenant, func(tx *store.Tx) { tx.Put(tx.DB(0), coldKey(i), str(noise(rng, rowBytes))) })
	}
	before := yields.Load()
	flushBuffers(t, s)
	const each = rows * rowBytes / yieldBytes // Building the blocks and writing them each yield this often.
	if n := yields.Load() - before; n < each*3/2 || n > each*4 {
		t.Errorf("%d yields, want %d to %d", n, each*3/2, each*4)
	}
}

// Background scans yield by bytes as well as by rows, because a few large rows can be much work.
func TestScansOfLargeRowsYield(t *testing.T) {
	const rows, rowsEach = 60, 16 // rowsEach is the most rows allowed between two yields.
	var mu sync.Mutex
	var stacks []string
	o := filterOptions(t)
	o.WriteBufferBytes, o.Yield = 64<<20, func() {
		mu.Lock()
		defer mu.Unlock()
		stacks = append(stacks, string(debug.Stack()))
	}
	s := storetest.OpenWith(t, o)
	if err := errors.Join(putLarge(s, "large", rows, nil), s.FlushBuffers(t.Context()), s.BuildFilter(t.Context())); err != nil {
		t.Fatal(err)
	}
	look, err := s.NewChecksumSnapshot(7, func(uint64) bool { return true })
	if err != nil {
		t.Fatal(err)
	}
	_, err = look.Digest(t.Context(), nil, 2*rows, 1<<20)
	if look.Close(); err != nil {
		t.Fatal(err)
	}
	write(t, s, 7, func(tx *store.Tx) { tx.Delete(tx.DB(0), []byte("large")) })
	s.Sweep(t.Context(), new(store.Tx))

	mu.Lock()
	defer mu.Unlock()
	for _, walk := range []string{"fillFilter", "Digest", "sweepCollection"} {
		if n := strings.Count(strings.Join(stacks, ""), ")."+walk+"("); n < rows/rowsEach {
			t.Errorf("%s has yielded %d times for %d rows of %d bytes", walk, n, rows, largeValueRowBytes)
		}
	}
}
