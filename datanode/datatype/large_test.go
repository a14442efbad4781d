package datatype_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/datatype/datatypetest"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

const (
	largeElements = 40_000
	// largeHeld bounds the memory of a transaction that writes a large collection. It is much less than the size of the rows.
	largeHeld = 10 << 20
)

var largePad = strings.Repeat("-", 500)

// Changing much of a large list rewrites it in steps, so the transaction holds little memory. The resulting list must be correct.
func TestLargeListChanges(t *testing.T) {
	sizetest.MediumOrLong(t)
	b := &bench{store: storetest.Open(t), limits: datatype.DefaultLimits}
	key := []byte("list")
	model := make([]string, largeElements)
	for i := range model {
		model[i] = "e" + strconv.Itoa(i) + largePad
	}
	half := largeElements / 2
	for _, step := range []struct {
		what string
		do   func(l *datatype.List)
		left func() []string
	}{
		{"push", func(l *datatype.List) {
			for _, e := range model {
				l.Push(false, []byte(e))
			}
		}, func() []string { return model }},
		{"insert", func(l *datatype.List) { l.Insert([]byte("e"+strconv.Itoa(half)+largePad), []byte("new"), false) }, func() []string { return slices.Insert(model, half, "new") }},
		{"remove", func(l *datatype.List) { l.Remove([]byte("new"), true, 0) }, func() []string { return slices.Delete(model, half, half+1) }},
		{"trim", func(l *datatype.List) { l.Trim(10, int64(half)) }, func() []string { return model[10 : 10+half] }},
		{"take", func(l *datatype.List) { l.PopN(true, int64(half)*3/4, func([]byte) bool { return true }) }, func() []string { return model[half*3/4:] }},
	} {
		b.write(t, func(s datatype.Space) {
			l, _ := s.List(key)
			step.do(&l)
			l.Save()
			if size := s.Tx.Size(); size > largeHeld {
				t.Errorf("%s: the run holds %d bytes", step.what, size)
			}
			model = step.left()
			i := 0
			l.Each(0, l.Len(), false, func(_ int64, v []byte) bool {
				i++
				return i <= len(model) && string(v) == model[i-1]
			})
			if i != len(model) || l.Len() != int64(i) {
				t.Errorf("%s: element %d of %d is wrong, want %d", step.what, i, l.Len(), len(model))
			}
		})
		if err := datatypetest.Check(b.store, namespace, 0); err != nil {
			t.Fatalf("%s: %v", step.what, err)
		}
	}
}

// A large sorted set is complete after a copy, a rename or a range removal, also when read in the same transaction.
func TestLargeSortedSetChanges(t *testing.T) {
	sizetest.MediumOrLong(t)
	rng := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	b := &bench{store: storetest.Open(t), limits: datatype.DefaultLimits}
	check := func(s datatype.Space, key string, from, n int64) {
		t.Helper()
		if size := s.Tx.Size(); size > largeHeld {
			t.Errorf("%s: the run holds %d bytes", key, size)
		}
		z, _ := s.ZSet([]byte(key))
		score, here := z.Score(fmt.Append(nil, from+n/2, largePad))
		rank, _ := z.Rank(fmt.Append(nil, from+n/2, largePad), false)
		if z.Len() != n || !here || int64(score) != from+n/2 || rank != n/2 {
			t.Errorf("%s has %d members, want %d; its middle %v at rank %d", key, z.Len(), n, score, rank)
		}
	}
	b.write(t, func(s datatype.Space) {
		z := s.NewZSet([]byte("from"))
		for _, i := range rng.Perm(largeElements) {
			z.AddNew(fmt.Append(nil, i, largePad), float64(i))
		}
		z.Save()
		check(s, "from", 0, largeElements)
		s.Copy([]byte("from"), s.DB, []byte("copy"))
		check(s, "copy", 0, largeElements)
	})
	b.write(t, func(s datatype.Space) {
		s.Rename([]byte("from"), []byte("to"))
		check(s, "to", 0, largeElements)
		z, _ := s.ZSet([]byte("to"))
		z.DeleteSpan(z.FullSpan(), false, largeElements/2)
		z.Save()
		check(s, "to", largeElements/2, largeElements/2)
		s.DeleteKeyAndNotify([]byte("copy"))
	})
	b.write(t, func(s datatype.Space) { check(s, "to", largeElements/2, largeElements/2) })
	if err := datatypetest.Check(b.store, namespace, 0); err != nil {
		t.Error(err)
	}
}

// Merge calls its callback for each member of each source. The calls for one member are consecutive, and in the order of the sources.
func TestMerge(t *testing.T) {
	rng := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	b := &bench{store: storetest.Open(t), limits: datatype.LimitsOf(20, 500)}
	for round := range sizetest.Pick(t, 10, 30) {
		b.write(t, func(s datatype.Space) {
			want := map[string][]int{}
			var sources []datatype.Members
			for i := range 1 + rng.IntN(5) {
				z, set := s.NewZSet(fmt.Append(nil, "z", round, i)), s.NewSet(fmt.Append(nil, "s", round, i))
				for _, m := range rng.Perm(3000)[:1+rng.IntN(2)*rng.IntN(2970)+rng.IntN(30)] {
					name := fmt.Sprint("member", m)
					want[name] = append(want[name], i)
					if i%2 == 0 {
						z.AddNew([]byte(name), float64(i))
					} else {
						set.AddNew([]byte(name))
					}
				}
				if i%2 == 0 {
					z.Save()
					z, _ = s.ZSet(fmt.Append(nil, "z", round, i))
					sources = append(sources, z.MergeInput())
				} else {
					set.Save()
					set, _ = s.Set(fmt.Append(nil, "s", round, i))
					sources = append(sources, set.MergeInput())
				}
			}
			got, last := map[string][]int{}, ""
			datatype.Merge(sources, func(i int, member []byte, score float64) bool {
				name := string(member)
				if score != float64(i*(1-i%2)+i%2) || name != last && got[name] != nil {
					t.Errorf("%s of source %d comes with %v, behind %s", name, i, score, last)
				}
				got[name], last = append(got[name], i), name
				return true
			})
			if !maps.EqualFunc(got, want, slices.Equal) {
				t.Errorf("%d members came of %d", len(got), len(want))
			}
		})
	}
}
