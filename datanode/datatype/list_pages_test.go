package datatype_test

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// TestPushedListHasPages pushes to a list before each read. The newest elements must still come from cached pages, except for those of the
// first page. A reader may stop at any element.
func TestPushedListHasPages(t *testing.T) {
	const n, rounds = 200, 3 * store.PageElements
	o := storetest.Options(t, vfs.NewMem(), "data")
	o.RowCacheBytes = 64 << 20
	b := &bench{store: storetest.OpenWith(t, o), limits: datatype.LimitsOf(5, 60)}
	key := []byte("list")
	var model []string
	push := func() {
		b.write(t, func(s datatype.Space) {
			model = slices.Insert(model, 0, strconv.Itoa(len(model)))
			l, _ := s.List(key)
			l.Push(true, []byte(model[0]))
			l.Save()
		})
	}
	read := func(stop int) {
		b.read(key, func(s datatype.Space) {
			var got []string
			l, _ := s.List(key)
			l.Each(0, n, false, func(i int64, value []byte) bool {
				got = append(got, string(value))
				return int(i)+1 < stop
			})
			if !slices.Equal(got, model[:stop]) {
				t.Fatalf("got %q, want %q", got, model[:stop])
			}
		})
	}
	for range n {
		push()
	}
	before, _ := b.store.ReadStats()
	for range rounds {
		push()
		read(n)
	}
	if after, _ := b.store.ReadStats(); after.RowHits-before.RowHits < rounds*(n/store.PageElements) {
		t.Errorf("%d hits of the row cache in %d rounds", after.RowHits-before.RowHits, rounds)
	}
	for stop := range 2 * store.PageElements {
		for range store.PageElements { // for each length of the first page
			push()
			read(1 + stop)
		}
	}
}

// TestShiftAcrossPages inserts near the head, where the elements after the insertion point have fewer bytes than those before it. The
// insert shifts the later elements, and must read each before it overwrites it.
func TestShiftAcrossPages(t *testing.T) {
	b := &bench{store: storetest.Open(t), limits: datatype.LimitsOf(5, 60)}
	key, model := []byte("list"), []string{strings.Repeat("v", 20_000)}
	for i := range 3 * store.PageElements {
		model = append(model, strconv.Itoa(i))
	}
	b.write(t, func(s datatype.Space) {
		l, _ := s.List(key)
		for _, element := range model {
			l.Push(false, []byte(element))
		}
		l.Save()
	})
	b.write(t, func(s datatype.Space) {
		l, _ := s.List(key)
		l.Insert([]byte("0"), []byte("new"), false)
		l.Save()
	})
	b.read(key, func(s datatype.Space) {
		var got []string
		l, _ := s.List(key)
		l.Each(1, l.Len()-1, false, func(_ int64, value []byte) bool {
			got = append(got, string(value))
			return true
		})
		if want := slices.Insert(model, 1, "new")[1:]; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}
