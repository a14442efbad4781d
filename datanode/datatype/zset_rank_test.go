package datatype_test

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/datatype/datatypetest"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// ranking models a sorted set as a sorted slice.
type ranking struct {
	draw   *rand.Rand
	all    []scored
	scores int // The number of distinct scores. A small number causes ties.
}

func (m *ranking) find(e scored) (int, bool) {
	return slices.BinarySearchFunc(m.all, e, func(a, b scored) int {
		return cmp.Or(cmp.Compare(a.score, b.score), cmp.Compare(a.member, b.member))
	})
}

func (m *ranking) pick() float64 { return float64(m.draw.IntN(m.scores)) - 3 }

// change applies one random operation to both the set and the model.
func (m *ranking) change(t *testing.T, z *datatype.ZSet) {
	t.Helper()
	switch m.draw.IntN(8) {
	case 0: // Change a member's score.
		if len(m.all) == 0 {
			return
		}
		i := m.draw.IntN(len(m.all))
		e := scored{m.all[i].member, m.pick()}
		m.all = slices.Delete(m.all, i, i+1)
		z.Set([]byte(e.member), e.score)
		m.insert(e)
	case 1: // Delete a member, and add it again with the same or another score.
		if len(m.all) == 0 {
			return
		}
		i := m.draw.IntN(len(m.all))
		e := m.all[i]
		z.Delete([]byte(e.member))
		m.all = slices.Delete(m.all, i, i+1)
		if m.draw.IntN(2) == 0 {
			z.Set([]byte(e.member), m.pick())
			z.Delete([]byte(e.member))
			z.Set([]byte(e.member), e.score)
			m.insert(e)
		}
	case 2: // Delete a few members from one end.
		n, reverse := m.draw.IntN(5), m.draw.IntN(2) == 0
		n = min(n, len(m.all))
		if n == 0 || m.draw.IntN(2) == 0 {
			z.DeleteSpan(z.FullSpan(), reverse, int64(n))
		} else {
			z.Pop(reverse, int64(n), func(member []byte, _ float64) bool { return member != nil })
		}
		if reverse {
			m.all = m.all[:len(m.all)-n]
		} else {
			m.all = m.all[n:]
		}
	default:
		e := scored{fmt.Sprintf("member%d", m.draw.IntN(1_000_000)), m.pick()}
		if old, ok := z.Score([]byte(e.member)); ok {
			i, _ := m.find(scored{e.member, old})
			m.all = slices.Delete(m.all, i, i+1)
		}
		z.Set([]byte(e.member), e.score)
		m.insert(e)
	}
}

func (m *ranking) insert(e scored) {
	i, _ := m.find(e)
	m.all = slices.Insert(m.all, i, e)
}

// ask compares ranks, counts and every kind of range with the model.
func (m *ranking) ask(t *testing.T, z *datatype.ZSet) {
	t.Helper()
	n := int64(len(m.all))
	if z.Len() != n {
		t.Fatalf("%d members, want %d", z.Len(), n)
	}
	if n == 0 {
		return
	}
	for _, i := range []int64{0, m.draw.Int64N(n), n - 1} {
		member := []byte(m.all[i].member)
		rank, _ := z.Rank(member, false)
		back, _ := z.Rank(member, true)
		if rank != i || back != n-1-i {
			t.Fatalf("%s of %d has the ranks %d and %d, want %d", member, n, rank, back, i)
		}
	}
	from, to := m.draw.Int64N(n), m.draw.Int64N(n)
	if from > to {
		from, to = to, from
	}
	to = min(to, from+20)
	m.same(t, z, z.SpanByRank(from, to, false), from, to+1, 0)
	m.same(t, z, z.SpanByRank(from, to, true), n-1-to, n-from, 0)
	low, high := m.pick(), m.pick()
	if m.draw.IntN(4) == 0 {
		low = math.Inf(-1)
	}
	if m.draw.IntN(4) == 0 {
		high = math.Inf(1)
	}
	r := datatype.ScoreRange{Min: low, Max: high, MinOpen: m.draw.IntN(2) == 0, MaxOpen: m.draw.IntN(2) == 0}
	in := func(e scored) bool {
		return (e.score > r.Min || !r.MinOpen && e.score == r.Min) && (e.score < r.Max || !r.MaxOpen && e.score == r.Max)
	}
	first := slices.IndexFunc(m.all, in)
	end := int64(first)
	for first >= 0 && end < n && in(m.all[end]) {
		end++
	}
	m.same(t, z, z.SpanByScore(r), int64(max(first, 0)), max(end, 0), m.draw.Int64N(n+1))
}

// same checks that span s has the members m.all[from:to]. From each end it skips skip members, and compares the next three.
func (m *ranking) same(t *testing.T, z *datatype.ZSet, s datatype.Span, from, to, skip int64) {
	t.Helper()
	want := m.all[from:to]
	for _, reverse := range []bool{false, true} {
		i := skip
		z.Walk(s, reverse, skip, 3, func(member []byte, score float64) bool {
			at := i
			if reverse {
				at = int64(len(want)) - 1 - i
			}
			if at < 0 || at >= int64(len(want)) || (want[at] != scored{string(member), score}) {
				t.Fatalf("%s %v is number %d of %d, from %d on, reverse %v", member, score, i, len(want), from, reverse)
			}
			i++
			return true
		})
		if i != max(skip, min(skip+3, int64(len(want)))) {
			t.Fatalf("a walk over %d members, from %d on, ends at %d, reverse %v", len(want), skip, i, reverse)
		}
	}
	if n := z.Count(s); n != int64(len(want)) {
		t.Fatalf("%d members, want %d, from %d on", n, len(want), from)
	}
}

// Ranks in a large sorted set match those in a sorted slice after any change, also inside the transaction that makes it.
func TestRankModel(t *testing.T) {
	for seed := range uint64(sizetest.Pick(t, 1, 3)) {
		b := &bench{store: storetest.Open(t), limits: datatype.DefaultLimits}
		m := &ranking{draw: rand.New(rand.NewPCG(seed, 1)), scores: []int{1, 7, 1_000_000}[seed]}
		other := []byte("other")
		key := []byte("zset")
		run := func(f func(z *datatype.ZSet)) {
			b.write(t, func(s datatype.Space) {
				z, err := s.ZSet(key)
				if err != nil {
					t.Fatal(err)
				}
				f(&z)
				z.Save()
			})
		}
		for round := range 80 {
			run(func(z *datatype.ZSet) {
				for range m.draw.IntN(100) {
					m.change(t, z)
				}
				if round%3 == 0 {
					m.ask(t, z)
				}
				for range []int{1500, 1, 0, 0, 0, 0}[round%6] {
					m.insertNew(z)
				}
			})
			run(func(z *datatype.ZSet) { m.ask(t, z) })
			switch round % 40 {
			case 20: // Delete a range of ranks.
				run(func(z *datatype.ZSet) {
					n := int64(len(m.all))
					z.DeleteSpan(z.SpanByRank(n/4, n/2, false), false, -1)
					m.all = slices.Delete(m.all, int(n/4), int(n/2)+1)
					m.ask(t, z)
				})
			case 30: // Rename the set, which also renames its rows.
				b.write(t, func(s datatype.Space) {
					if !s.Rename(key, other) {
						t.Fatal("the key is gone")
					}
				})
				key, other = other, key
			case 39:
				b.write(t, func(s datatype.Space) { s.Tx.FlushAll() })
				m.all = nil
			}
		}
		if err := datatypetest.Check(b.store, namespace, 0); err != nil {
			t.Fatal(err)
		}
	}
}

func (m *ranking) insertNew(z *datatype.ZSet) {
	e := scored{fmt.Sprintf("new%d", m.draw.Uint64()), m.pick()}
	z.Set([]byte(e.member), e.score)
	m.insert(e)
}

// If all scores are equal, the members of a lexicographic range are counted correctly.
func TestRankByLex(t *testing.T) {
	b := &bench{store: storetest.Open(t), limits: datatype.DefaultLimits}
	const members = 20_000
	member := func(i int) []byte { return fmt.Appendf(bytes.Repeat([]byte("a long beginning "), 4), "%06d", i) }
	b.write(t, func(s datatype.Space) {
		z, _ := s.ZSet([]byte("lex"))
		for i := range members {
			z.Set(member(i), 1)
		}
		z.Save()
	})
	draw := rand.New(rand.NewPCG(2, 3))
	b.write(t, func(s datatype.Space) {
		z, _ := s.ZSet([]byte("lex"))
		for range 200 {
			from, to := draw.IntN(members), draw.IntN(members)
			r, err := datatype.ParseLexRange(append([]byte("["), member(from)...), append([]byte("("), member(to)...))
			if err != nil {
				t.Fatal(err)
			}
			if got, want := z.Count(z.SpanByLex(r)), int64(max(0, to-from)); got != want {
				t.Fatalf("%d members from %d to %d, want %d", got, from, to, want)
			}
		}
	})
}

// BenchmarkRank measures rank queries on a large sorted set, with one score change before each query. It also reports the cost of the
// first query, which scans the members.
func BenchmarkRank(b *testing.B) {
	for _, members := range []int{1e4, 1e5, 1e6} {
		b.Run(fmt.Sprint(members), func(b *testing.B) {
			o := storetest.Options(b, vfs.Default, b.TempDir())
			o.WriteBufferBytes, o.RowCacheBytes, o.SegmentBytes, o.RetainBytes = 16<<20, 64<<20, 64<<20, 64<<20
			s := &bench{store: storetest.OpenWith(b, o), limits: datatype.DefaultLimits}
			run := func(f func(z *datatype.ZSet)) {
				s.write(b, func(s datatype.Space) {
					z, _ := s.ZSet([]byte("zset"))
					f(&z)
					z.Save()
				})
			}
			draw := rand.New(rand.NewPCG(1, 1))
			name := func() []byte { return fmt.Appendf(nil, "member:%08d", draw.IntN(members)) }
			for from := 0; from < members; from += 1000 {
				run(func(z *datatype.ZSet) {
					for i := from; i < from+1000; i++ {
						z.Set(fmt.Appendf(nil, "member:%08d", i), draw.Float64())
					}
				})
			}
			began := time.Now()
			run(func(z *datatype.ZSet) { z.SpanByRank(int64(members/2), int64(members/2), false) })
			run(func(z *datatype.ZSet) { z.Rank(name(), false) })
			first := time.Since(began)
			for b.Loop() {
				run(func(z *datatype.ZSet) { z.Set(name(), draw.Float64()) })
				run(func(z *datatype.ZSet) { z.Rank(name(), false) })
			}
			b.ReportMetric(float64(first.Milliseconds()), "first-ms")
		})
	}
}

// TestFewStay removes nearly all members of a large set, from each end and from the middle. The transaction rewrites the remaining
// members, instead of deleting the others one by one.
func TestFewStay(t *testing.T) {
	for what, c := range map[string]struct {
		from, to int // The ranks to remove, of 6000 members.
		remove   func(z *datatype.ZSet) int64
	}{
		"the front":       {0, 5990, func(z *datatype.ZSet) int64 { return z.DeleteSpan(z.SpanByRank(0, -11, false), false, -1) }},
		"the end":         {10, 6000, func(z *datatype.ZSet) int64 { return z.DeleteSpan(z.SpanByRank(10, -1, false), false, -1) }},
		"the middle":      {20, 5800, func(z *datatype.ZSet) int64 { return z.DeleteSpan(z.SpanByRank(20, 5799, false), false, -1) }},
		"popped":          {0, 5500, func(z *datatype.ZSet) int64 { return z.DeleteSpan(z.FullSpan(), false, 5500) }},
		"popped from top": {500, 6000, func(z *datatype.ZSet) int64 { return z.DeleteSpan(z.FullSpan(), true, 5500) }},
		"by score": {1000, 6000, func(z *datatype.ZSet) int64 {
			return z.DeleteSpan(z.SpanByScore(datatype.ScoreRange{Min: 1000, Max: math.Inf(1)}), false, -1)
		}},
	} {
		t.Run(what, func(t *testing.T) {
			b := &bench{store: storetest.Open(t), limits: datatype.DefaultLimits}
			m := &ranking{draw: rand.New(rand.NewPCG(1, 1)), scores: 6000}
			in := func(f func(z *datatype.ZSet)) (size int) {
				b.write(t, func(s datatype.Space) {
					z, err := s.ZSet([]byte("zset"))
					if err != nil {
						t.Fatal(err)
					}
					f(&z)
					z.Save()
					size = s.Tx.Size()
				})
				return size
			}
			in(func(z *datatype.ZSet) {
				for i := range 6000 {
					e := scored{fmt.Sprintf("m%04d", i), float64(i)}
					z.Set([]byte(e.member), e.score)
					m.all = append(m.all, e)
				}
			})
			size := in(func(z *datatype.ZSet) {
				if n := c.remove(z); n != int64(c.to-c.from) {
					t.Errorf("%d have gone, want %d", n, c.to-c.from)
				}
				m.all = slices.Delete(m.all, c.from, c.to)
				m.ask(t, z)
			})
			if size > 200*len(m.all)+1000 {
				t.Errorf("the run holds %d bytes where %d members stay", size, len(m.all))
			}
			in(func(z *datatype.ZSet) { m.ask(t, z) })
			if err := datatypetest.Check(b.store, namespace, 0); err != nil {
				t.Error(err)
			}
		})
	}
}
