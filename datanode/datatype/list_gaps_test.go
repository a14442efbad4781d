package datatype_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/datatype/datatypetest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

const gapsMax = 64

// editedList is a stored list and the slice that it must equal.
type editedList struct {
	*bench
	rng     *rand.Rand
	key     []byte
	format  uint64
	model   []string
	created int // The number of distinct elements so far.
	padding int
}

func newEditedList(t *testing.T, limits datatype.Limits) *editedList {
	o := storetest.Options(t, vfs.NewMem(), "data")
	o.RowCacheBytes = 16 << 20
	b := &bench{store: storetest.OpenWith(t, o), limits: limits}
	return &editedList{bench: b, rng: rand.New(rand.NewPCG(seedtest.Seed(t), 0)), key: []byte("list"), format: feature.ListGaps.Format()}
}

func (e *editedList) fresh() string {
	e.created++
	return fmt.Sprintf("%06d%s", e.created, strings.Repeat("-", e.padding))
}

// edit runs one command, and returns the key row before and after it.
func (e *editedList) edit(s datatype.Space, change func(l *datatype.List)) (before, after store.Row) {
	s.Format = e.format
	before, _ = s.Row(e.key)
	l, _ := s.List(e.key)
	change(&l)
	l.Save()
	after, _ = s.Row(e.key)
	return before, after
}

func (e *editedList) push(l *datatype.List, front bool, value string) {
	l.Push(front, []byte(value))
	e.model = pushed(e.model, front, []byte(value))
}

func (e *editedList) fill(t *testing.T, n int) {
	e.write(t, func(s datatype.Space) {
		e.edit(s, func(l *datatype.List) {
			for range n {
				e.push(l, false, e.fresh())
			}
		})
	})
}

func (e *editedList) insert(l *datatype.List, at int, behind bool, value string) {
	l.Insert([]byte(e.model[at]), []byte(value), behind)
	if at = slices.Index(e.model, e.model[at]); behind {
		at++
	}
	e.model = slices.Insert(e.model, at, value)
}

func (e *editedList) remove(l *datatype.List, at int) {
	l.Remove([]byte(e.model[at]), false, 1)
	at = slices.Index(e.model, e.model[at])
	e.model = slices.Delete(e.model, at, at+1)
}

// change makes a random change, and returns its name.
func (e *editedList) change(t *testing.T, l *datatype.List) string {
	size, front := len(e.model), e.rng.IntN(2) == 0
	value := e.fresh()
	if e.rng.IntN(4) == 0 {
		value = "common"
	}
	switch kind := e.rng.IntN(100); {
	case kind < 10 || size < 2:
		e.push(l, front, value)
		return "push"
	case kind < 40:
		e.insert(l, e.rng.IntN(size), front, value)
		return "insert"
	case kind < 70:
		e.remove(l, e.rng.IntN(size))
		return "remove"
	case kind < 72:
		limit := e.rng.Int64N(4)
		e.model = removed(e.model, "common", front, limit)
		if n := l.Remove([]byte("common"), front, limit); int(n) != size-len(e.model) {
			t.Fatalf("removed %d elements, want %d", n, size-len(e.model))
		}
		return "remove many"
	case kind < 82:
		at := e.rng.IntN(size)
		l.Set(int64(at), []byte(value))
		e.model[at] = value
		return "set"
	case kind < 97:
		at := size - 1
		if front {
			at = 0
		}
		if got, _ := l.Pop(front); string(got) != e.model[at] {
			t.Fatalf("popped %.20q, want %.20q", got, e.model[at])
		}
		moved := e.model[at]
		e.model = slices.Delete(e.model, at, at+1)
		e.push(l, !front, moved)
		return "rotate"
	}
	from, dropped := e.rng.IntN(size/10+1), e.rng.IntN(size/10+1)
	l.Trim(int64(from), int64(size-from-dropped))
	e.model = e.model[from : size-dropped]
	return "trim"
}

// compare reads the whole list and a random range, in both directions, and one element by its index.
func (e *editedList) compare(t *testing.T, s datatype.Space) {
	t.Helper()
	l, _ := s.List(e.key)
	if l.Len() != int64(len(e.model)) {
		t.Fatalf("the list has %d elements, want %d", l.Len(), len(e.model))
	}
	at := e.rng.IntN(len(e.model))
	if got, _ := l.ElementAt(int64(at)); string(got) != e.model[at] {
		t.Fatalf("element %d is %.20q, want %.20q", at, got, e.model[at])
	}
	for _, r := range [][2]int{{0, len(e.model)}, {at, 1 + e.rng.IntN(len(e.model)-at)}} {
		for _, reverse := range []bool{false, true} {
			want, step, left := r[0], 1, r[1]
			if reverse {
				want, step = r[0]+r[1]-1, -1
			}
			if e.rng.IntN(4) == 0 {
				left = 1 + e.rng.IntN(left)
			}
			l.Each(int64(r[0]), int64(r[1]), reverse, func(i int64, value []byte) bool {
				if left == 0 || int(i) != want || string(value) != e.model[i] {
					t.Fatalf("range %v, reverse %v: got %.20q at %d, want position %d and %d more", r, reverse, value, i, want, left)
				}
				want, left = want+step, left-1
				return left > 0
			})
			if left != 0 {
				t.Fatalf("range %v, reverse %v: %d elements are missing", r, reverse, left)
			}
		}
	}
}

func gapsOf(row store.Row) (n int) {
	if !row.Spread {
		return 0
	}
	for range row.ListRuns {
		n++
	}
	return n - 1
}

// A list with gaps behaves like a slice, and has exact counters. The test goes on until it has reached each kind of transition.
func TestListGapsModel(t *testing.T) {
	e := newEditedList(t, datatype.LimitsOf(5, 200))
	unreached := []string{
		"insert: more gaps", "insert: fewer gaps", "insert: most gaps", "remove: more gaps", "remove: fewer gaps", "remove: most gaps",
		"remove many: more gaps", "rotate: fewer gaps", "trim: fewer gaps", "push: most gaps", "set: most gaps",
	}
	for round, least := 0, sizetest.Pick(t, 8, 24); round < least || len(unreached) > 0; round++ {
		if round == 200 {
			t.Fatalf("%q weren't reached", unreached)
		}
		e.write(t, func(s datatype.Space) { s.Tx.FlushAll() })
		// The large elements make some changes large enough for a rewrite.
		shape := []struct{ size, padding, steps int }{{900, 0, 300}, {3, 0, 100}, {60, 0, 200}, {60, 100_000, 15}}[round%4]
		e.model, e.padding, e.format = nil, shape.padding, feature.ListGaps.Format()
		e.limits.List.Bytes = []int{200, 1}[round/4%2] // With the second limit, even single elements stay between gaps.
		e.fill(t, shape.size)
		for step := range shape.steps {
			if step == shape.steps*9/10 {
				e.format-- // A session may still have the format version of an older view.
			}
			e.write(t, func(s datatype.Space) {
				for range 1 + e.rng.IntN(3) {
					var name string
					before, after := e.edit(s, func(l *datatype.List) { name = e.change(t, l) })
					name += ": " + transition(t, before, after, e.format)
					unreached = slices.DeleteFunc(unreached, func(u string) bool { return u == name })
				}
				e.compare(t, s)
			})
			for range 3 { // Pages are built at the second miss.
				e.read(e.key, func(s datatype.Space) { e.compare(t, s) })
			}
			if err := datatypetest.Check(e.store, namespace, 0); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// transition names what a command did to a list's layout.
func transition(t *testing.T, before, after store.Row, format uint64) string {
	was, is := gapsOf(before), gapsOf(after)
	switch {
	case is > gapsMax || is > was && !feature.ListGaps.EnabledAt(format):
		t.Fatalf("a list with %d gaps has got %d at format version %d", was, is, format)
	case before.Version != after.Version:
		return "new version"
	case is > was:
		return "more gaps"
	case is < was:
		return "fewer gaps"
	case is == gapsMax:
		return "most gaps"
	}
	return "same gaps"
}

// A change that would move much of a list rewrites it. After an insertion, the new rows have gaps if the format allows them.
func TestListGapsRewrite(t *testing.T) {
	for format, want := range map[uint64]int{feature.ListGaps.Format() - 1: 0, feature.ListGaps.Format(): gapsMax / 2} {
		e := newEditedList(t, datatype.DefaultLimits)
		e.format, e.padding = format, 4000
		e.fill(t, 1000)
		rewrites := func(gaps int, change func(l *datatype.List)) {
			t.Helper()
			e.write(t, func(s datatype.Space) {
				if before, after := e.edit(s, change); before.Version == after.Version || gapsOf(after) != gaps {
					t.Errorf("format %d: got version %d after %d, with %d gaps, want %d", format, after.Version, before.Version, gapsOf(after), gaps)
				}
				e.compare(t, s)
			})
			if err := datatypetest.Check(e.store, namespace, 0); err != nil {
				t.Fatal(err)
			}
		}
		rewrites(want, func(l *datatype.List) { e.insert(l, 500, false, "common") })
		rewrites(0, func(l *datatype.List) { // The scattered removals leave too many segments to move.
			for i := 0; i < 1000; i += 5 {
				l.Set(int64(i), []byte("common"))
				e.model[i] = "common"
			}
			l.Remove([]byte("common"), false, 0)
			e.model = removed(e.model, "common", false, 0)
		})
		rewrites(0, func(l *datatype.List) { // The removals themselves are too many.
			for range 20_000 {
				e.push(l, false, "common")
			}
			l.Remove([]byte("common"), true, 19_999)
			e.model = e.model[:len(e.model)-19_999]
		})
	}
}

// A move to unused indexes writes and deletes a row for each element, so it may be too much work where a move by one index isn't.
func TestListMoveCountsDeletedRows(t *testing.T) {
	for format, want := range map[uint64]bool{feature.ListGaps.Format() - 1: false, feature.ListGaps.Format(): true} {
		e := newEditedList(t, datatype.DefaultLimits)
		e.format = format
		e.fill(t, 19200)
		e.write(t, func(s datatype.Space) {
			before, after := e.edit(s, func(l *datatype.List) { e.insert(l, 9600, false, e.fresh()) })
			if got := before.Version != after.Version; got != want {
				t.Errorf("format %d: rewritten is %v, want %v", format, got, want)
			}
			e.compare(t, s)
		})
	}
}

// A change beside a few very large elements moves the many small ones on its other side, and doesn't rewrite the list.
func TestListMovesTheLighterSide(t *testing.T) {
	for _, format := range []uint64{feature.ListGaps.Format() - 1, feature.ListGaps.Format()} {
		for front, at := range map[bool]int{true: 6, false: 998} {
			for _, insert := range []bool{true, false} {
				e := newEditedList(t, datatype.DefaultLimits)
				e.format = format
				e.fill(t, 1000)
				e.write(t, func(s datatype.Space) {
					e.edit(s, func(l *datatype.List) {
						for range 5 {
							e.push(l, front, e.fresh()+strings.Repeat("-", 1<<20))
						}
					})
				})
				e.write(t, func(s datatype.Space) {
					before, after := e.edit(s, func(l *datatype.List) { e.insertOrRemove(l, insert, at) })
					if before.Version != after.Version || s.Tx.Size() >= 1<<20 {
						t.Errorf("format %d, position %d, insert %v: the large elements were written again", format, at, insert)
					}
				})
				e.read(e.key, func(s datatype.Space) { e.compare(t, s) })
				if err := datatypetest.Check(e.store, namespace, 0); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
}

// Wherever elements are inserted and removed, a change writes a small share of the list on average, and the indexes stay near
// the first one.
func TestListGapsCosts(t *testing.T) {
	sizetest.MediumOrLong(t)
	size, changes := sizetest.Pick(t, 4000, 8000), sizetest.Pick(t, 500, 1200)
	random := func(e *editedList) int { return e.rng.IntN(len(e.model)) }
	for name, change := range map[string]func(e *editedList, l *datatype.List, i int){
		"remove at random":      func(e *editedList, l *datatype.List, _ int) { e.remove(l, random(e)) },
		"remove in the middle":  func(e *editedList, l *datatype.List, _ int) { e.remove(l, len(e.model)/2) },
		"remove evenly":         func(e *editedList, l *datatype.List, i int) { e.remove(l, i%(gapsMax+2)*len(e.model)/(gapsMax+2)) },
		"insert at random":      func(e *editedList, l *datatype.List, i int) { e.insert(l, random(e), i%2 == 0, e.fresh()) },
		"insert after a pivot":  func(e *editedList, l *datatype.List, _ int) { e.insert(l, size/2, true, e.fresh()) },
		"insert before a pivot": func(e *editedList, l *datatype.List, i int) { e.insert(l, size/2+i, false, e.fresh()) },
		"insert in two places":  func(e *editedList, l *datatype.List, i int) { e.insert(l, (1+i%2)*size/3, true, e.fresh()) },
		"insert and remove at random": func(e *editedList, l *datatype.List, i int) {
			e.insertOrRemove(l, i%2 == 0, random(e))
		},
		"insert and remove far apart": func(e *editedList, l *datatype.List, i int) {
			e.insertOrRemove(l, i%2 == 0, (2-i%2)*size/4)
		},
		"insert in the middle between narrow gaps": func(e *editedList, l *datatype.List, i int) {
			if i/gapsMax%2 == 0 {
				e.remove(l, random(e))
			} else {
				e.insert(l, size/2, false, e.fresh())
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			e := newEditedList(t, datatype.DefaultLimits)
			e.padding = 94
			e.fill(t, size)
			written := 0
			for i := range changes {
				e.write(t, func(s datatype.Space) {
					before, after := e.edit(s, func(l *datatype.List) { change(e, l, i) })
					if written += s.Tx.Size(); before.Version != after.Version {
						written += int(after.Bytes)
					}
					if len(after.Data) > 6*gapsMax || after.Head < store.ListHead-100*uint64(size) {
						t.Fatalf("the gaps take %d bytes, and the first index is %x", len(after.Data), after.Head)
					}
				})
			}
			e.read(e.key, func(s datatype.Space) { e.compare(t, s) })
			t.Logf("%d bytes for each change", written/changes)
			if most := size * 100 / 40; written/changes > most {
				t.Errorf("a change writes %d bytes on average, want at most %d", written/changes, most)
			}
		})
	}
}

func (e *editedList) insertOrRemove(l *datatype.List, insert bool, at int) {
	if insert {
		e.insert(l, at, false, e.fresh())
	} else {
		e.remove(l, at)
	}
}

// Pushes and pops work when a single element is left beside a gap, at either end.
func TestListEndsBesideAGap(t *testing.T) {
	for _, front := range []bool{false, true} {
		e := newEditedList(t, datatype.LimitsOf(1, 1))
		e.fill(t, 3)
		e.write(t, func(s datatype.Space) {
			if _, row := e.edit(s, func(l *datatype.List) { e.remove(l, 1) }); gapsOf(row) != 1 {
				t.Fatalf("the list has %d gaps, want 1", gapsOf(row))
			}
			e.edit(s, func(l *datatype.List) { e.push(l, front, e.fresh()) })
			e.compare(t, s)
			if _, row := e.edit(s, func(l *datatype.List) { l.Pop(!front) }); gapsOf(row) != 0 || row.Count != 2 {
				t.Errorf("%d elements and %d gaps are left, want 2 and 0", row.Count, gapsOf(row))
			}
		})
		if err := datatypetest.Check(e.store, namespace, 0); err != nil {
			t.Error(err)
		}
	}
}
