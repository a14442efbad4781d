package store_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// TestPurgeSparesItsNeighbours fails each sstable read in turn while a purged namespace's space is reclaimed. It guards
// against using Pebble's Excise, which mistakes a read error at the edge of the range for the end of the sstable, and so
// loses the preceding namespace's rows.
func TestPurgeSparesItsNeighbours(t *testing.T) {
	sizetest.MediumOrLong(t)
	rng, step := rand.New(rand.NewPCG(seedtest.Seed(t), 0)), sizetest.Pick[int32](t, 16, 1)
	for k := rng.Int32N(step); purgeWithFailingRead(t, rng, k); k += step {
	}
}

func purgeWithFailingRead(t *testing.T, rng *rand.Rand, k int32) (failed bool) {
	const before, purged, after = 6, 7, 8
	var reads, hits atomic.Int32
	reads.Store(-1 << 20)
	disk := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind != errorfs.OpFileReadAt || !strings.HasSuffix(op.Path, ".sst") || reads.Add(1) != k+1 {
			return nil
		}
		hits.Add(1)
		return syscall.EIO
	}))
	options := func() store.Options { // Each call returns a cold block cache.
		o := storetest.Options(t, disk, "data")
		o.WriteBufferBytes = 64 << 10
		return o
	}
	s, err := store.Create(options(), replog.Start{})
	begin := func(epoch uint64) {
		if err == nil {
			err = s.BeginEpoch(epoch, "history", 0)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	begin(1)
	for i := range 100 { // Every sstable gets rows of all three namespaces.
		for ns := uint64(before); ns <= after; ns++ {
			v := noise(rng, 1000) // More than a write buffer in total, so that the purge triggers a compaction.
			write(t, s, ns, func(tx *store.Tx) { tx.Put(tx.DB(0), fmt.Appendf(nil, "k%d", i), str(v)) })
		}
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	s, err = store.Open(options())
	begin(2)
	reads.Store(0)
	if err := s.PurgeNamespace(purged, 1); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the purge or the error", func() bool { return len(s.ReclaimedNamespaces()) == 1 || hits.Load() > 0 })
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	reads.Store(-1 << 20)
	if s, err = store.Open(options()); err != nil {
		t.Fatal(err)
	}
	for ns, want := range map[uint64]int{before: 100, purged: 0, after: 100} {
		if got := len(dump(s, ns, 0)); got != want {
			t.Errorf("read %d failed: namespace %d has %d keys, want %d", k, ns, got, want)
		}
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	return hits.Load() > 0 && !t.Failed()
}

// A namespace's disk space is freed soon after its purge.
func TestPurgeGivesSpaceBack(t *testing.T) {
	o := storetest.Options(t, vfs.NewMem(), "data")
	o.WriteBufferBytes = 256 << 10
	s := storetest.OpenWith(t, o)
	rng := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	for i := range sizetest.Pick(t, 20, 100) {
		for _, ns := range []uint64{6, 7, 8} {
			write(t, s, ns, func(tx *store.Tx) {
				for j := range 100 {
					tx.Put(tx.DB(0), fmt.Appendf(nil, "k%d", i*100+j), str(noise(rng, 320)))
				}
			})
		}
	}
	if _, err := s.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	if n := s.DiskBytes(7); n < 256<<10 {
		t.Fatalf("only %d bytes are on the disk", n)
	}
	if err := s.PurgeNamespace(7, 1); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the space", func() bool { return len(s.ReclaimedNamespaces()) == 1 && s.DiskBytes(7) < 256<<10 })
}
