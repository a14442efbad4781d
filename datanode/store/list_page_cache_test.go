package store_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// pagedList is the model of a list whose element rows the test writes directly.
type pagedList struct {
	head     uint64
	elements []string
}

func (l *pagedList) put(tx *store.Tx, i int, value string) {
	l.elements[i] = value
	tx.PutSubRow(tx.DB(0), []byte("list"), 1, store.SubMember, binary.BigEndian.AppendUint64(nil, l.head+uint64(i)), []byte(value))
}

func (l *pagedList) remove(tx *store.Tx, i int) {
	tx.DeleteSubRow(tx.DB(0), []byte("list"), 1, store.SubMember, binary.BigEndian.AppendUint64(nil, l.head+uint64(i)))
	l.elements = slices.Delete(l.elements, i, i+1)
}

// change pushes, pops or sets one element.
func (l *pagedList) change(tx *store.Tx, rng *rand.Rand) {
	value := fmt.Sprint(rng.Uint64())[:rng.IntN(10)]
	if rng.IntN(200) == 0 {
		value = strings.Repeat("too long for a page ", 1000)
	}
	switch n, kind := len(l.elements), rng.IntN(5); {
	case kind == 0:
		l.head, l.elements = l.head-1, slices.Insert(l.elements, 0, "")
		l.put(tx, 0, value)
	case kind == 1 || n < 2:
		l.elements = append(l.elements, "")
		l.put(tx, n, value)
	case kind == 2:
		l.remove(tx, 0)
		l.head++
	case kind == 3:
		l.remove(tx, n-1)
	default:
		l.put(tx, rng.IntN(n), value)
	}
}

func newPagedList(t *testing.T, s *store.Store, n int) *pagedList {
	l := &pagedList{head: store.ListHead - 45, elements: make([]string, n)}
	write(t, s, tenant, func(tx *store.Tx) {
		for i := range n {
			l.put(tx, i, fmt.Sprint(i))
		}
	})
	return l
}

// paged returns those of the n elements starting at from that cached pages can serve, in a transaction with the options r.
func (l *pagedList) paged(s *store.Store, r store.TxOptions, from, n int) (got []string) {
	var tx store.Tx
	s.Namespace(tenant).Begin(&tx, r)
	defer tx.End()
	tx.EachCachedListElement(tx.DB(0), []byte("list"), 1, l.head+uint64(from), int64(n), func(value []byte) bool {
		got = append(got, string(value))
		return true
	})
	return got
}

func listReader() store.TxOptions {
	return store.TxOptions{Hashes: []uint64{store.HashKey(0, []byte("list"))}}
}

// Cached pages match the list, on the primary and on a replica, whatever was pushed, popped or set since they were built.
func TestPages(t *testing.T) {
	rng := rand.New(rand.NewPCG(seedtest.Seed(t), 1))
	s := storetest.Open(t)
	replica := follow(t, s)
	l := newPagedList(t, s, 150)
	asked, served := 0, 0
	for round := range 500 {
		write(t, s, tenant, func(tx *store.Tx) {
			for range 1 + rng.IntN(3) {
				l.change(tx, rng)
			}
		})
		for replica.seen < s.Applied().Index {
			replica.applyNext(1)
		}
		if round%100 == 0 {
			if err := s.FlushBuffers(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		for _, node := range []*store.Store{s, replica.Store} {
			from := rng.IntN(len(l.elements))
			n := 1 + rng.IntN(len(l.elements)-from)
			got := l.paged(node, listReader(), from, n)
			if len(got) > n || !slices.Equal(got, l.elements[from:from+len(got)]) {
				t.Fatalf("round %d, %d elements from %d on: got %.20q, want the start of %.20q", round, n, from, got, l.elements[from:from+n])
			}
			asked, served = asked+n, served+len(got)
		}
	}
	if served < asked/10 {
		t.Errorf("pages had %d of %d elements: little was tested", served, asked)
	}
}

// The first read builds no page, but after a few reads the whole range is cached. Pages serve only read transactions that
// hold the list's stripe.
func TestPagesAreBuiltOnSecondMiss(t *testing.T) {
	s := storetest.Open(t)
	l := newPagedList(t, s, 100)
	if err := s.FlushBuffers(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := l.paged(s, listReader(), 0, 100); len(got) != 0 {
		t.Errorf("the first read got %d elements", len(got))
	}
	eventually(t, "pages of the whole list", func() bool { return slices.Equal(l.paged(s, listReader(), 0, 100), l.elements) })
	before, _ := s.ReadStats()
	l.paged(s, listReader(), 0, 100)
	if after, _ := s.ReadStats(); after.RowMisses != before.RowMisses {
		t.Error("a page was made once more")
	}
	writer := listReader()
	writer.Write = true
	for _, r := range []store.TxOptions{writer, {Exclusive: true}, {}} {
		if got := l.paged(s, r, 0, 100); len(got) != 0 {
			t.Errorf("%+v got %d elements", r, len(got))
		}
	}
}

// If a write invalidates a page between any two reads, the reads don't rebuild it.
func TestNoPageOfWhatChangesBetweenReads(t *testing.T) {
	s := storetest.Open(t)
	l := newPagedList(t, s, 10)
	for round := range 5 {
		if got := l.paged(s, listReader(), 0, 1); len(got) != 0 {
			t.Fatalf("round %d has made a page", round)
		}
		write(t, s, tenant, func(tx *store.Tx) { l.put(tx, 1, fmt.Sprint(round)) })
	}
}

// If corruption has removed an element, a page must not shift the next element into its position.
func TestPageWithAHole(t *testing.T) {
	s := storetest.Open(t)
	l := newPagedList(t, s, 10)
	write(t, s, tenant, func(tx *store.Tx) { l.remove(tx, 5) })
	for range 3 {
		if got := l.paged(s, listReader(), 0, 9); len(got) > 5 {
			t.Fatalf("got %q", got)
		}
	}
}

// Writing long strings doesn't grow the row cache. A piece of a string is cached once it is read, and later writes update it.
func TestPiecesTakeNoSlots(t *testing.T) {
	s := storetest.Open(t)
	name := func(i int) []byte { return binary.BigEndian.AppendUint64(nil, uint64(i)) }
	set := func(pieces int, letter byte) []byte {
		value := bytes.Repeat([]byte{letter}, 2<<10)
		write(t, s, tenant, func(tx *store.Tx) {
			for i := range pieces {
				tx.PutSubRow(tx.DB(0), []byte("long"), 1, store.SubMember, name(i), value)
			}
		})
		return value
	}
	set(100, 'a') // Makes each shard allocate its initial slots.
	before, _ := s.ReadStats()
	for _, letter := range []byte("bc") {
		want := set(2000, letter)
		if now, _ := s.ReadStats(); letter == 'b' && now.RowBytes != before.RowBytes {
			t.Errorf("the row cache has grown from %d to %d bytes", before.RowBytes, now.RowBytes)
		}
		read(s, tenant, func(tx *store.Tx) {
			if got, _ := tx.GetSubRow(tx.DB(0), []byte("long"), 1, store.SubMember, name(0)); !bytes.Equal(got, want) {
				t.Errorf("got %.10q, want %.10q", got, want)
			}
		})
	}
	if after, _ := s.ReadStats(); after.RowHits != before.RowHits+1 {
		t.Errorf("%d hits, want that of the second read", after.RowHits-before.RowHits)
	}
}
