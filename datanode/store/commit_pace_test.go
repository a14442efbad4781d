package store_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// slowTablesFS delays the creation of the sstables of flushes and of compactions.
type slowTablesFS struct {
	vfs.FS
	flush, compaction time.Duration
	busy              atomic.Int64 // The sum of the delays.
}

func (fs *slowTablesFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if category == "pebble-compaction" {
		fs.busy.Add(int64(fs.compaction))
		time.Sleep(fs.compaction)
	} else if strings.HasSuffix(name, ".dbtmp") {
		fs.busy.Add(int64(fs.flush))
		time.Sleep(fs.flush)
	}
	return fs.FS.Create(name, category)
}

// putAsCommand sets a key with the options that a command's transaction has.
func putAsCommand(s *store.Store, namespace uint64, key string, value []byte) error {
	var tx store.Tx
	s.Namespace(namespace).Begin(&tx, store.TxOptions{Write: true, Bytes: len(value), Hashes: []uint64{store.HashKey(0, []byte(key))}})
	defer tx.End()
	tx.Put(tx.DB(0), []byte(key), str(string(value)))
	return tx.Commit(store.Async)
}

// A tenant that writes faster than the disk is slowed down, and its neighbour never waits. The clock is simulated.
func TestHeavyWriterDoesNotStallNeighbours(t *testing.T) {
	for name, fs := range map[string]*slowTablesFS{
		"slow flushes":     {FS: vfs.NewMem(), flush: time.Second},
		"slow compactions": {FS: vfs.NewMem(), compaction: 15 * time.Second},
	} {
		t.Run(name, func(t *testing.T) { bubbletest.Run(t, func(t *testing.T) { testHeavyWriter(t, fs) }) })
	}
}

func testHeavyWriter(t *testing.T, fs *slowTablesFS) {
	o := storetest.Options(t, fs, "data")
	o.WriteBufferBytes = 256 << 10
	s := storetest.OpenWith(t, o)
	ctx, cancel := context.WithTimeout(t.Context(), 40*time.Second)
	defer cancel()
	var heavy sync.WaitGroup
	heavy.Go(func() {
		rng := rand.New(rand.NewPCG(1, 0))
		for ctx.Err() == nil {
			if err := putAsCommand(s, tenant, fmt.Sprint(rng.IntN(1000)), make([]byte, 1000)); err != nil {
				t.Error(err)
			}
			time.Sleep(time.Millisecond)
		}
	})
	var longest time.Duration
	for ctx.Err() == nil {
		began := time.Now()
		if err := putAsCommand(s, otherTenant, "k", []byte("v")); err != nil {
			t.Error(err)
		}
		longest = max(longest, time.Since(began))
		time.Sleep(100 * time.Millisecond)
	}
	heavy.Wait()
	if longest > 0 {
		t.Errorf("the neighbour has waited for %v", longest)
	}
	stats, _ := s.ReadStats()
	busy := time.Duration(fs.busy.Load())
	if stats.PacedTime == 0 || busy < 38*time.Second {
		t.Errorf("the heavy writer has waited for %v, and kept the disk busy for %v", stats.PacedTime, busy)
	}
}
