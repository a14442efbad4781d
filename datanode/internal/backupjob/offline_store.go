package backupjob

import (
	"log/slog"
	"time"

	"github.com/atolldb/atoll/datanode/internal/search/index"
	"github.com/atolldb/atoll/datanode/internal/storage/machinefs"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/cockroachdb/pebble/v2"
)

// OfflineOptions returns a function that gives the options for a store that is opened without a running node, to verify it or to
// roll a backup forward. All those stores share one block cache, which release frees. The caches are small, because an offline store
// is read only once.
func OfflineOptions(m machine.Machine) (options func(dir string) store.Options, release func()) {
	cache := pebble.NewCache(64 << 20)
	return func(dir string) store.Options {
		return store.Options{
			FS: machinefs.New(m), Dir: dir, BlockCache: cache, RowCacheBytes: 1 << 20, WriteBufferBytes: 16 << 20,
			SegmentBytes: 64 << 20, RetainBytes: 1 << 30, RetainAge: 24 * time.Hour,
			SyncEvery: 200 * time.Millisecond, Now: time.Now, Logger: slog.New(slog.DiscardHandler), Indexer: index.Indexer{},
		}
	}, cache.Unref
}
