// Package storetest creates small stores for tests. By default they are in memory, and they start as primaries.
package storetest

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Options returns options for a store in dir on fs, with small limits and the real clock. The block cache is released
// when the test ends.
func Options(tb testing.TB, fs vfs.FS, dir string) store.Options {
	if memory, ok := fs.(*vfs.MemFS); ok {
		fs = growingFS{memory}
	}
	cache := pebble.NewCache(8 << 20)
	tb.Cleanup(cache.Unref)
	return store.Options{
		FS: fs, Dir: dir, BlockCache: cache, RowCacheBytes: 4 << 20, WriteBufferBytes: 1 << 20,
		SegmentBytes: 4 << 20, RetainBytes: 16 << 20, RetainAge: time.Hour, SyncEvery: 100 * time.Millisecond,
		Now: time.Now, Logger: slog.New(slog.DiscardHandler),
		Fatal: func(err error) { panic(err) },
	}
}

// Open returns an empty in-memory store that is the primary in epoch 1. The store is closed when the test ends.
func Open(tb testing.TB) *store.Store {
	tb.Helper()
	return OpenWith(tb, Options(tb, vfs.NewMem(), "data"))
}

// OpenWith is like Open, but uses the given options.
func OpenWith(tb testing.TB, o store.Options) *store.Store {
	tb.Helper()
	s, err := store.Create(o, replog.Start{})
	if err != nil {
		tb.Fatal(err)
	}
	return makePrimary(tb, s, 1)
}

// makePrimary makes a store the primary in an epoch, and closes it when the test ends.
func makePrimary(tb testing.TB, s *store.Store, epoch uint64) *store.Store {
	tb.Helper()
	tb.Cleanup(func() {
		if err := s.Close(); err != nil {
			tb.Error(err)
		}
	})
	if err := s.BeginEpoch(epoch, "history", 0); err != nil {
		tb.Fatal(err)
	}
	return s
}

// IsTable reports whether path names an sstable, including the temporary sstables that a flush writes.
func IsTable(path string) bool {
	return strings.HasSuffix(path, ".sst") || strings.HasSuffix(path, ".dbtmp")
}
