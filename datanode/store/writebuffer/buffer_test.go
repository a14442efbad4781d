package writebuffer_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/store/writebuffer"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
	"github.com/cockroachdb/pebble/v2"
)

// batch builds the records of a Pebble batch.
type batch struct {
	b     []byte
	count uint32
}

func (b *batch) add(kind pebble.InternalKeyKind, fields ...string) {
	b.b = append(b.b, byte(kind))
	for _, f := range fields {
		b.b = append(binary.AppendUvarint(b.b, uint64(len(f))), f...)
	}
	b.count++
}

// model is the expected state. below holds the rows of the storage beneath the buffer, and rows the result of merging the buffer over them.
type model struct {
	below, rows map[string]string
}

func (w model) clone() model { return model{w.below, maps.Clone(w.rows)} }

// oncePrefix begins the keys that the model never overwrites.
const oncePrefix = "once:"

// key returns a random key. The keys share prefixes of many lengths.
func key(rng *rand.Rand) string {
	switch rng.IntN(6) {
	case 4:
		return fmt.Sprint(oncePrefix, rng.IntN(100))
	case 3:
		return fmt.Sprint(strings.Repeat("long:", 5), rng.IntN(2000))
	case 0:
		return strings.Repeat("a", rng.IntN(30)) + fmt.Sprint(rng.IntN(5))
	case 1:
		return fmt.Sprintf("key:%012d", rng.IntN(3000))
	case 2:
		return string([]byte{byte(rng.IntN(256)), byte(rng.IntN(3))})
	}
	return fmt.Sprintf("%d:\x00%d", rng.IntN(3), rng.IntN(2000))
}

// TestModel adds random entries, and compares lookups and scans of old views with a map.
func TestModel(t *testing.T) {
	first := seedtest.Seed(t)
	for seed := first; seed != first+sizetest.Pick[uint64](t, 3, 30); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { runModel(t, rand.New(rand.NewPCG(seed, 1)), seed%3 != 0) })
	}
}

// runModel runs one sequence of operations. Range deletions hide nearly all rows beneath the buffer, so a missing tombstone only shows without them.
func runModel(t *testing.T, rng *rand.Rand, deletesRanges bool) {
	memory := writebuffer.NewMemory(64 << 20)
	memory.NeverOverwritten = func(key []byte) bool { return bytes.HasPrefix(key, []byte(oncePrefix)) }
	b := memory.New(0)
	w := model{map[string]string{}, map[string]string{}}
	for range 200 { // Rows beneath the buffer, which range deletions may hide.
		w.below[key(rng)] = "below"
	}
	w.rows = maps.Clone(w.below)
	type old struct {
		v writebuffer.View
		w model
	}
	var views []old
	size := 1 + rng.IntN(100)
	for i := range 300 {
		var e batch
		for range rng.IntN(size) {
			switch k, choice := key(rng), rng.IntN(30); {
			case choice == 0 && deletesRanges:
				to := key(rng)
				e.add(pebble.InternalKeyKindRangeDelete, k, to)
				maps.DeleteFunc(w.rows, func(key, _ string) bool { return key >= k && key < to })
			case choice <= 4, w.rows[k] != "" && memory.NeverOverwritten([]byte(k)):
				e.add(pebble.InternalKeyKindDelete, k)
				delete(w.rows, k)
			default:
				v := strings.Repeat("v", rng.IntN(200)) + fmt.Sprint(i)
				e.add(pebble.InternalKeyKindSet, k, v)
				w.rows[k] = v
			}
		}
		addBatch(t, b, e)
		if rng.IntN(20) == 0 {
			views = append(views, old{b.View(), w.clone()})
		}
		for range 20 {
			k := key(rng)
			value, exists, known := b.Get(b.Hash([]byte(k)), []byte(k))
			if !known {
				value, exists = []byte(w.below[k]), w.below[k] != ""
			}
			if want, ok := w.rows[k]; exists != ok || string(value) != want {
				t.Fatalf("%q is %q, %v; want %q, %v", k, value, exists, want, ok)
			}
		}
	}
	for _, o := range append(views, old{b.View(), w}) {
		from, to := key(rng), key(rng)
		for _, bounds := range []writebuffer.Bounds{{}, {From: []byte(from)}, {To: []byte(to)}, {From: []byte(from), To: []byte(to)}} {
			for _, bounds.Reverse = range []bool{false, true} {
				checkWalk(t, o.v, o.w, bounds)
			}
		}
	}
	checkAll(t, b, w)
}

// TestWalksOfOldViews checks that a short scan of an old view doesn't step over the many rows that were later written outside its range.
func TestWalksOfOldViews(t *testing.T) {
	sizetest.LongOnly(t)
	b := writebuffer.NewMemory(64 << 20).New(0)
	add := func(format string, rows int) {
		var e batch
		for i := range rows {
			e.add(pebble.InternalKeyKindSet, fmt.Sprintf(format, i), "value")
		}
		addBatch(t, b, e)
	}
	fastest := func(v writebuffer.View, reverse bool) time.Duration { // Takes the minimum, because some scans may be preempted.
		took := time.Hour
		for range 100 {
			began := time.Now()
			var c writebuffer.Cursor
			c.Start(v, writebuffer.Bounds{From: []byte("m"), To: []byte("n"), Reverse: reverse})
			took = min(took, time.Since(began))
			if c.Row() == nil {
				t.Fatal("no row")
			}
		}
		return took
	}
	add("m%d", 3)
	old := b.View()
	add("a%06d", 100_000)
	add("z%06d", 100_000)
	for _, reverse := range []bool{false, true} {
		if took, fresh := fastest(old, reverse), fastest(b.View(), reverse); took > 20*fresh {
			t.Errorf("reverse %v: a walk of an old view took %v, of a fresh one %v", reverse, took, fresh)
		}
	}
}

func addBatch(t *testing.T, b *writebuffer.Buffer, e batch) {
	t.Helper()
	const front = 7 // Size of the entry's header, which precedes the batch.
	entry := append(b.Alloc(front+12+len(e.b)), make([]byte, front+12)...)
	binary.LittleEndian.PutUint32(entry[front+8:], e.count)
	if err := b.Add(append(entry, e.b...), front); err != nil {
		t.Fatal(err)
	}
}

// checkWalk merges a scan of the view v over the rows beneath the buffer, and compares the result with the model.
func checkWalk(t *testing.T, v writebuffer.View, w model, bounds writebuffer.Bounds) {
	t.Helper()
	within := func(k string) bool {
		return k >= string(bounds.From) && (bounds.To == nil || k < string(bounds.To))
	}
	found := map[string]string{}
	for k := range w.below {
		if within(k) && !v.RangeDeleted([]byte(k)) {
			found[k] = "below"
		}
	}
	var last []byte
	var c writebuffer.Cursor
	c.Start(v, bounds)
	for r := c.Row(); r != nil; r = c.Row() {
		if last != nil && (bytes.Compare(last, r.Key) < 0) == bounds.Reverse {
			t.Fatalf("%q comes behind %q, reverse: %v", r.Key, last, bounds.Reverse)
		}
		last = r.Key
		delete(found, string(r.Key))
		if r.Here {
			found[string(r.Key)] = string(r.Value)
		}
		c.Next()
	}
	want := maps.Clone(w.rows)
	maps.DeleteFunc(want, func(k, _ string) bool { return !within(k) })
	if !maps.Equal(found, want) {
		t.Fatalf("a walk in %+v found %d rows, want %d", bounds, len(found), len(want))
	}
}

// checkAll applies the whole buffer to the rows beneath it, as a flush does to Pebble, and compares the result with the model.
func checkAll(t *testing.T, b *writebuffer.Buffer, w model) {
	t.Helper()
	found, keys := maps.Clone(w.below), []string(nil)
	err := b.All(func(from, to []byte) error {
		maps.DeleteFunc(found, func(k, _ string) bool { return k >= string(from) && k < string(to) })
		return nil
	}, func(r writebuffer.Row) error {
		keys = append(keys, string(r.Key))
		delete(found, string(r.Key))
		if r.Here {
			found[string(r.Key)] = string(r.Value)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if !maps.Equal(found, w.rows) {
		t.Errorf("%d rows were handed on over those below, want %d", len(found), len(w.rows))
	}
	if !slices.IsSorted(keys) {
		t.Error("the rows were not in order")
	}
}

// BenchmarkAdd adds entries of 16 rows, and iterates over each full buffer as a flush would. One operation is one row: a
// key, or a field of one of 1,000 hashes.
func BenchmarkAdd(b *testing.B) {
	keys := func(n int) func(*rand.Rand) string {
		return func(rng *rand.Rand) string { return fmt.Sprintf("\x07\x00\x01key:%012d", rng.IntN(n)) }
	}
	fields := func(rng *rand.Rand) string {
		hash, field := rng.IntN(1000), rng.IntN(1000)
		var place [4]byte
		binary.BigEndian.PutUint32(place[:], uint32(field)*2654435761)
		return fmt.Sprintf("\x07\x00\x02\x08hash:%03d\x00\x00\x00\x00\x00\x01%c%c%sfield:%03d", hash, hash/256, hash%256, place[:], field)
	}
	for _, load := range []struct {
		name string
		key  func(*rand.Rand) string
	}{{"50000", keys(50_000)}, {"1000000", keys(1_000_000)}, {"fields", fields}} {
		b.Run(load.name, func(b *testing.B) {
			rng, memory, value := rand.New(rand.NewPCG(1, 2)), writebuffer.NewMemory(64<<20), strings.Repeat("v", 100)
			buf := memory.New(0)
			var e batch
			for i := 0; b.Loop(); i++ {
				if e.add(pebble.InternalKeyKindSet, load.key(rng), value); i%16 != 15 {
					continue
				}
				entry := append(buf.Alloc(12+len(e.b)), make([]byte, 12)...)
				binary.LittleEndian.PutUint32(entry[8:], e.count)
				if err := buf.Add(append(entry, e.b...), 0); err != nil {
					b.Fatal(err)
				}
				if e.b, e.count = e.b[:0], 0; buf.Size() > 64<<20 {
					if err := buf.All(func(_, _ []byte) error { return nil }, func(writebuffer.Row) error { return nil }); err != nil {
						b.Fatal(err)
					}
					rows := buf.Len()
					buf.Release()
					buf = memory.New(rows)
				}
			}
		})
	}
}

// A view that is taken while a large batch is being added sees the state before that batch.
func TestViewsBetweenRows(t *testing.T) {
	const rows = 20_000
	for taken := 0; taken < sizetest.Pick(t, 1, 10); {
		b := writebuffer.NewMemory(64 << 20).New(0)
		var one, many batch
		one.add(pebble.InternalKeyKindSet, "a", "old")
		for i := range rows {
			many.add(pebble.InternalKeyKindSet, fmt.Sprintf("b%07d", i), "v")
			if i == 0 {
				many.add(pebble.InternalKeyKindSet, "a", "new")
			}
		}
		addBatch(t, b, one)
		done := make(chan struct{})
		go func() {
			defer close(done)
			addBatch(t, b, many)
		}()
		for b.Len() == 1 { // Wait for the batch's first row. An earlier view would make the buffer retain the old value anyway.
		}
		for more := true; more; {
			select {
			case <-done:
				more = false
			default:
			}
			v := b.View()
			var c writebuffer.Cursor
			c.Start(v, writebuffer.Bounds{})
			switch r := c.Row(); string(r.Value) {
			case "old":
				if b.Len() > 1 {
					taken++
				}
			case "new":
				if n := b.Len(); n != rows+1 {
					t.Fatalf("a view shows a batch of which %d rows are there", n)
				}
			default:
				t.Fatalf("a view shows %q", r.Value)
			}
		}
	}
}

// SplitKey splits a range into pieces of about the requested number of rows, and omits no row.
func TestCut(t *testing.T) {
	b := writebuffer.NewMemory(64 << 20).New(0)
	const rows, piece, spread = 20_000, 1000, 512
	for _, i := range rand.New(rand.NewPCG(seedtest.Seed(t), 1)).Perm(rows) {
		var e batch
		e.add(pebble.InternalKeyKindSet, fmt.Sprintf("k%05d", i), "v")
		addBatch(t, b, e)
	}
	from, to := []byte("k00100"), []byte("k19900")
	number := func(key []byte) (n int) {
		if _, err := fmt.Sscanf(string(key), "k%d", &n); err != nil {
			t.Fatal(err)
		}
		return n
	}
	for {
		cut := b.SplitKey(from, to, piece)
		if cut == nil {
			break
		}
		if n := number(cut) - number(from); n < piece-spread || n > piece+spread {
			t.Fatalf("%d rows from %s to %s", n, from, cut)
		}
		from = cut
	}
	if n := number(to) - number(from); n < 0 || n > piece+spread {
		t.Errorf("%d rows from %s on to the end, %s", n, from, to)
	}
	if cut := writebuffer.NewMemory(64<<20).New(0).SplitKey(from, to, piece); cut != nil {
		t.Errorf("an empty buffer is cut at %s", cut)
	}
}
