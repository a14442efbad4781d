package store_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// BenchmarkCold reads random keys, both existing and missing ones, from a data set many times larger than the caches. It reports:
//
// blocks/op: the block cache misses per read, each of which is one disk read.
//
// bytes/row: the disk space that a row of 1,000 bytes occupies.
//
// amplification: how many times each row was written to sstables.
func BenchmarkCold(b *testing.B) {
	const keys, size = 100_000, 1000
	o := storetest.Options(b, vfs.Default, b.TempDir())
	o.BlockCache = pebble.NewCache(8 << 20)
	b.Cleanup(o.BlockCache.Unref)
	o.WriteBufferBytes, o.SegmentBytes, o.RetainBytes, o.RowCacheBytes = 1<<20, 64<<20, 256<<20, 1<<20
	s, err := store.Create(o, replog.Start{})
	if err != nil {
		b.Fatal(err)
	}
	defer s.Close()
	if err := s.BeginEpoch(1, "history", 0); err != nil {
		b.Fatal(err)
	}
	value := make([]byte, size)
	rng := rand.NewChaCha8([32]byte{})
	order := rand.New(rng).Perm(keys)
	for from := 0; from < keys; from += 1000 {
		write(b, s, tenant, func(tx *store.Tx) {
			for _, i := range order[from : from+1000] {
				_, _ = rng.Read(value) // Never fails.
				tx.Put(tx.DB(0), fmt.Appendf(nil, "key:%012d", i), store.Row{Type: store.TypeString, Data: value})
			}
		})
	}
	if _, err := s.Flush(b.Context()); err != nil {
		b.Fatal(err)
	}
	disk, written := s.Written()
	for _, c := range []struct {
		name   string
		format string
	}{{"present", "key:%012d"}, {"absent", "key:%012dx"}} {
		b.Run(c.name, func(b *testing.B) {
			before := s.BlocksRead()
			for b.Loop() {
				read(s, tenant, func(tx *store.Tx) { tx.Get(tx.DB(0), fmt.Appendf(nil, c.format, rand.IntN(keys))) })
			}
			b.ReportMetric(float64(s.BlocksRead()-before)/float64(b.N), "blocks/op")
			b.ReportMetric(float64(disk)/keys, "bytes/row")
			b.ReportMetric(float64(written)/keys/size, "amplification")
		})
	}
}

// BenchmarkColdMembers reads uncached members of a hash: a single member by name, and a range of 100 members.
func BenchmarkColdMembers(b *testing.B) {
	const members = 1 << 20
	o := storetest.Options(b, vfs.Default, b.TempDir())
	o.BlockCache = pebble.NewCache(8 << 20)
	b.Cleanup(o.BlockCache.Unref)
	o.WriteBufferBytes, o.SegmentBytes, o.RetainBytes, o.RowCacheBytes = 8<<20, 64<<20, 256<<20, 1<<20
	s := storetest.OpenWith(b, o)
	name := func(i int) []byte { return fmt.Appendf(nil, "field:%08d", i) }
	var version uint64
	for from := 0; from < members; from += 4096 {
		write(b, s, tenant, func(tx *store.Tx) {
			if from == 0 {
				version = tx.NewCollectionVersion()
				tx.Put(tx.DB(0), []byte("hash"), store.Row{Type: store.TypeHash, Spread: true, Version: version, Count: members})
			}
			for i := range 4096 {
				tx.PutSubRow(tx.DB(0), []byte("hash"), version, store.SubMember, name(from+i), fmt.Appendf(nil, "%0100d", rand.Int()))
			}
		})
	}
	if _, err := s.Flush(b.Context()); err != nil {
		b.Fatal(err)
	}
	for n, what := range map[int]string{1: "one", 100: "range"} {
		b.Run(what, func(b *testing.B) {
			before := s.BlocksRead()
			for b.Loop() {
				first := name(rand.IntN(members))
				read(s, tenant, func(tx *store.Tx) {
					if n == 1 {
						tx.GetSubRow(tx.DB(0), []byte("hash"), version, store.SubMember, first)
						return
					}
					left := n
					for range tx.SubRows(tx.DB(0), []byte("hash"), version, store.SubMember, store.Bounds{From: first}) {
						if left--; left == 0 {
							break
						}
					}
				})
			}
			b.ReportMetric(float64(s.BlocksRead()-before)/float64(b.N), "blocks/op")
		})
	}
}
