package datatype_test

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store/storetest"
)

// TestReadsOfAPushedList pushes to a list before each read, so that the reads begin before the cached rows. A reader may stop at
// any element.
func TestReadsOfAPushedList(t *testing.T) {
	const n = 200
	b := &bench{store: storetest.Open(t), limits: datatype.LimitsOf(5, 60)}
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
	for i := range 3 * n {
		push()
		read(1 + i%n)
	}
}

// TestDiscardedPopsLeaveNoGap: a transaction pops at both ends, has the rest of the list cached, and is discarded.
func TestDiscardedPopsLeaveNoGap(t *testing.T) {
	const n = 20
	b := &bench{store: storetest.Open(t), limits: datatype.LimitsOf(5, 60)}
	key := []byte("list")
	b.write(t, func(s datatype.Space) {
		l, _ := s.List(key)
		l.Push(false, slices.Repeat([][]byte{key}, n)...)
		l.Save()
	})
	count := func(s datatype.Space) (elements int) {
		l, _ := s.List(key)
		l.Each(0, l.Len(), false, func(int64, []byte) bool {
			elements++
			return true
		})
		return elements
	}
	b.read(key, func(s datatype.Space) {
		l, _ := s.List(key)
		l.Pop(true)
		l.Pop(false)
		l.Save()
		count(s)
	})
	b.read(key, func(s datatype.Space) {
		if got := count(s); got != n {
			t.Errorf("%d elements, want %d", got, n)
		}
	})
}

// TestShiftAcrossPages inserts near the head, where the elements after the insertion point have fewer bytes than those before it. The
// insert shifts the later elements, and must read each before it overwrites it.
func TestShiftAcrossPages(t *testing.T) {
	b := &bench{store: storetest.Open(t), limits: datatype.LimitsOf(5, 60)}
	key, model := []byte("list"), []string{strings.Repeat("v", 20_000)}
	for i := range 300 {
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
