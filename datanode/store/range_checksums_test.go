package store_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// digests checksums the whole store in ranges of up to most rows. It returns the digests and the total number of rows.
func digests(t *testing.T, s *store.Store, most uint64) (list []store.Digest, rows uint64) {
	t.Helper()
	for from := []byte(nil); ; {
		look, err := s.NewChecksumSnapshot(7, func(uint64) bool { return true })
		if look == nil || err != nil {
			t.Fatalf("no look: %v", err)
		}
		d, err := look.Digest(t.Context(), from, most, 1<<20)
		look.Close()
		if err != nil || d.Rows > most {
			t.Fatalf("%d rows, %v", d.Rows, err)
		}
		list = append(list, d)
		rows += d.Rows
		if from = d.To; from == nil {
			return list, rows
		}
	}
}

// sameDigests checks that two stores with the same rows have the same digests, whether the rows are in write buffers or in Pebble.
func sameDigests(t *testing.T, a, b *store.Store, rng *rand.Rand) {
	t.Helper()
	most := 1 + rng.Uint64N(200)
	mine, rows := digests(t, a, most)
	theirs, _ := digests(t, b, most)
	if len(mine) != len(theirs) {
		t.Fatalf("%d ranges, the replica has %d", len(mine), len(theirs))
	}
	for i := range mine {
		if x, y := mine[i], theirs[i]; x.Sum != y.Sum || x.Rows != y.Rows || string(x.To) != string(y.To) {
			t.Fatalf("range %d is %+v, on the replica %+v", i, x, y)
		}
	}
	if all, more := digests(t, a, 1<<40); more != rows || len(all) > 3 {
		t.Fatalf("%d rows in all, and %d in ranges of %d", more, rows, most)
	}
}

// Any change of a row changes the digest of its range, and of no other.
func TestDigest(t *testing.T) {
	s := storetest.OpenWith(t, storetest.Options(t, vfs.NewMem(), "data"))
	put := func(key, value string) {
		t.Helper()
		var tx store.Tx
		s.Namespace(7).Begin(&tx, store.TxOptions{Write: true, Hashes: []uint64{store.HashKey(0, []byte(key))}})
		defer tx.End()
		tx.Put(tx.DB(0), []byte(key), store.Row{Type: store.TypeString, Data: []byte(value)})
		if err := tx.Commit(store.Async); err != nil {
			t.Fatal(err)
		}
	}
	for _, key := range []string{"a", "b", "c", "d"} {
		put(key, "1")
	}
	before, _ := digests(t, s, 2)
	put("c", "2")
	after, _ := digests(t, s, 2)
	if len(before) != len(after) || len(after) < 2 {
		t.Fatalf("%d ranges, %d before", len(after), len(before))
	}
	for i := range after {
		if changed := before[i].Sum != after[i].Sum; changed != (i == len(after)-1) {
			t.Errorf("range %d of %d changed: %v", i, len(after), changed)
		}
	}
	long := strings.Repeat("x", 10_000) // Overlong keys can't be range bounds, which are sent in heartbeats.
	for i := range 5 {
		put(long+fmt.Sprint(i), "1")
	}
	put("y", "1")
	list, rows := digests(t, s, 1)
	for _, d := range list {
		if len(d.To) > 4096 || len(d.First) > 4096 {
			t.Errorf("a range from a key of %d bytes to one of %d", len(d.First), len(d.To))
		}
	}
	if rows != 5 {
		t.Errorf("%d rows, want those with short keys", rows)
	}
	if ns, text := store.DescribeRow(after[0].To); ns != 7 || text != `keyspace 0, kind 1, key "c"` {
		t.Errorf("the second range begins in namespace %d at %s", ns, text)
	}
}

// BenchmarkDigest measures one second's checksum work of a node with small rows and a compare-rate of 1MiB.
func BenchmarkDigest(b *testing.B) {
	s := storetest.OpenWith(b, storetest.Options(b, vfs.NewMem(), "data"))
	var tx store.Tx
	for i := range 20_000 {
		key := fmt.Appendf(nil, "key:%012d", i)
		s.Namespace(7).Begin(&tx, store.TxOptions{Write: true, Hashes: []uint64{store.HashKey(0, key)}})
		tx.Put(tx.DB(0), key, store.Row{Type: store.TypeString, Data: make([]byte, 50)})
		if err := tx.Commit(store.Async); err != nil {
			b.Fatal(err)
		}
		tx.End()
	}
	if _, err := s.Flush(b.Context()); err != nil {
		b.Fatal(err)
	}
	b.ReportAllocs()
	for b.Loop() {
		look, err := s.NewChecksumSnapshot(7, func(uint64) bool { return true })
		if err != nil {
			b.Fatal(err)
		}
		if d, err := look.Digest(b.Context(), nil, 8192, 1<<20); err != nil || d.Rows != 8192 {
			b.Fatalf("%d rows, %v", d.Rows, err)
		}
		look.Close()
	}
}
