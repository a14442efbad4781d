package datatype_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/datatype/datatypetest"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/cockroachdb/pebble/v2/vfs"
	"pgregory.net/rapid"
)

// newTimedBench returns a bench whose clock, in Unix milliseconds, is the test's.
func newTimedBench(tb testing.TB, limits datatype.Limits, with ...func(*store.Options)) (*bench, *atomic.Int64) {
	clock := new(atomic.Int64)
	clock.Store(1_000_000)
	o := storetest.Options(tb, vfs.NewMem(), "data")
	o.Now, o.DropFields = func() time.Time { return time.UnixMilli(clock.Load()) }, datatype.DropFields
	for _, f := range with {
		f(&o)
	}
	return &bench{store: storetest.OpenWith(tb, o), limits: limits}, clock
}

type timedField struct {
	value string
	ms    int64 // The expiry time, or 0 for none.
}

// timedModel is the expected content of a hash with expiring fields.
type timedModel map[string]timedField

// pass removes the fields that have expired by now.
func (m timedModel) pass(now int64) {
	maps.DeleteFunc(m, func(_ string, f timedField) bool { return f.ms != 0 && f.ms <= now })
}

// A hash with expiring fields behaves like a map with expiring entries, packed or spread, both before and after a sweep.
func TestTimedHashModel(t *testing.T) {
	b, clock := newTimedBench(t, datatype.LimitsOf(3, 60))
	key := []byte("hash")
	rapid.Check(t, func(t *rapid.T) {
		b.write(t, func(s datatype.Space) { s.Tx.FlushAll() })
		model := timedModel{}
		for range rapid.IntRange(1, 12).Draw(t, "runs") {
			clock.Add(int64(rapid.IntRange(0, 3).Draw(t, "passes")))
			model.pass(clock.Load())
			if rapid.Bool().Draw(t, "read") {
				checkTimedHash(t, b, key, model)
			}
			b.write(t, func(s datatype.Space) {
				for range rapid.IntRange(1, 3).Draw(t, "commands") {
					h, err := s.Hash(key)
					if err != nil {
						t.Fatal(err)
					}
					for range rapid.IntRange(1, 4).Draw(t, "fields") {
						changeTimedHash(t, &h, model, clock.Load())
					}
					h.Save()
				}
			})
			checkTimedHash(t, b, key, model)
			if rapid.Bool().Draw(t, "sweep") {
				b.sweep(t)
				checkTimedHash(t, b, key, model)
				if err := datatypetest.Check(b.store, namespace, 0); err != nil {
					t.Fatal(err)
				}
			}
		}
		clock.Add(100)
		b.sweep(t)
		model.pass(clock.Load())
		if c := b.store.Namespace(namespace).Counters(); c.Keys != min(1, int64(len(model))) || c.Timed != 0 {
			t.Fatalf("%+v when all that could has run out; %d fields stay", c, len(model))
		}
	})
}

// sweep runs the sweeper until nothing expired is left.
func (b *bench) sweep(t interface{ Context() context.Context }) {
	for b.store.Sweep(t.Context(), new(store.Tx)) > 0 {
	}
}

func changeTimedHash(t *rapid.T, h *datatype.Hash, model timedModel, now int64) {
	field := name(t)
	old, had := model[string(field)]
	switch rapid.IntRange(0, 7).Draw(t, "change") {
	case 0:
		if h.Delete(field) != had {
			t.Fatalf("delete of %q: want %v", field, had)
		}
		delete(model, string(field))
	case 1:
		if ms, ok := h.FieldExpiry(field); ok != had || ms != old.ms {
			t.Fatalf("%q runs out at %d, %v; want %d, %v", field, ms, ok, old.ms, had)
		}
	case 2:
		if had {
			h.PersistField(field)
			model[string(field)] = timedField{old.value, 0}
		}
	case 3:
		sum, err := h.Increment(field, 7)
		if want := fmt.Sprint(sum); err == nil {
			model[string(field)] = timedField{want, old.ms}
		}
	case 4, 5:
		at, when := now+int64(rapid.IntRange(-1, 6).Draw(t, "in")), rapid.SampledFrom([]datatype.Condition{0, 0, 0, datatype.IfAbsent, datatype.IfPresent, datatype.IfGreater, datatype.IfLess}).Draw(t, "when")
		want := datatype.TimeSet
		switch {
		case !had:
			want = datatype.NoField
		case when == datatype.IfAbsent && old.ms != 0, when == datatype.IfPresent && old.ms == 0, when == datatype.IfGreater && (old.ms == 0 || at <= old.ms),
			when == datatype.IfLess && old.ms != 0 && at >= old.ms:
			want = datatype.TimeKept
		case at <= now:
			want = datatype.FieldGone
			delete(model, string(field))
		default:
			model[string(field)] = timedField{old.value, at}
		}
		if got := h.ExpireField(field, at, when); got != want {
			t.Fatalf("%q, with %+v, is to run out at %d if %d: %d, want %d", field, old, at, when, got, want)
		}
	default:
		value := fmt.Sprint(rapid.SampledFrom([]int{1, 1e9, 1e15}).Draw(t, "value"))
		if h.Set(field, []byte(value)) == had {
			t.Fatalf("set %q: created must be %v", field, !had)
		}
		model[string(field)] = timedField{value, 0}
	}
}

func checkTimedHash(t *rapid.T, b *bench, key []byte, model timedModel) {
	b.write(t, func(s datatype.Space) {
		h, err := s.Hash(key)
		if err != nil {
			t.Fatal(err)
		}
		got, values := timedModel{}, 0
		h.EachWithExpiry(func(field, value []byte, ms int64) bool {
			got[string(field)] = timedField{string(value), ms}
			return true
		})
		h.Each(func(field, value []byte) bool {
			values++
			if string(value) != model[string(field)].value {
				t.Fatalf("%q is %q, want %+v", field, value, model[string(field)])
			}
			return true
		})
		if !maps.Equal(got, model) || values != len(model) || h.Len() != int64(len(model)) || s.Exists(key) != (len(model) > 0) {
			t.Fatalf("%v of length %d, %d walked over, want %v", got, h.Len(), values, model)
		}
		for field, want := range model {
			if v, ok := h.Get([]byte(field)); !ok || string(v) != want.value {
				t.Fatalf("%q is %q, %v; want %+v", field, v, ok, want)
			}
		}
	})
}

// contents returns all hashes of a store as text, as a client sees them, with their fields' expiry times.
func contents(s *store.Store) string {
	var tx store.Tx
	s.Namespace(namespace).Begin(&tx, store.TxOptions{})
	defer tx.End()
	space := datatype.Space{Tx: &tx, DB: tx.DB(0), Buf: new(datatype.Buffers)}
	var b strings.Builder
	for key := range tx.Keys(space.DB, store.KeyBounds{}) {
		h, _ := space.Hash(key)
		fmt.Fprintf(&b, "%s(%d)", key, h.Len())
		h.EachWithExpiry(func(field, value []byte, ms int64) bool {
			fmt.Fprintf(&b, " %s=%s@%d", field, value, ms)
			return true
		})
		b.WriteString("\n")
	}
	return b.String()
}

// A replica hides expired fields even before it receives their removal, but never removes them itself. After it has caught up, and after a
// restart, it has the same data as the primary.
func TestTimedHashesOnAReplica(t *testing.T) {
	b, clock := newTimedBench(t, datatype.LimitsOf(8, 200))
	o := storetest.Options(t, vfs.NewMem(), "data")
	o.Now, o.DropFields = func() time.Time { return time.UnixMilli(clock.Load()) }, datatype.DropFields
	replica, err := store.Create(o, replog.Start{})
	if err != nil {
		t.Fatal(err)
	}
	began := clock.Load()
	b.write(t, func(s datatype.Space) {
		for key, n := range map[string]int64{"packed": 6, "spread": 3000, "gone": 20} {
			h, _ := s.Hash([]byte(key))
			for i := range n {
				field := fmt.Appendf(nil, "f%04d", i)
				h.Set(field, []byte("v"))
				if key == "gone" || i%3 > 0 {
					h.ExpireField(field, began+i%3+1, 0)
				}
			}
			h.Save()
		}
	})
	storetest.Replicate(t, b.store, replica, b.store.Log().State().Last)
	before, end := contents(b.store), replica.Log().State().Last
	if got := contents(replica); got != before || !strings.Contains(got, "gone(20)") {
		t.Fatalf("the replica has\n%.500s\nand the primary\n%.500s", got, before)
	}
	clock.Add(10)
	alone := contents(replica)
	if !strings.HasPrefix(alone, "packed(2) f0000=v@0 f0003=v@0\nspread(1000) ") || strings.Contains(alone, "gone") {
		t.Fatalf("the replica shows\n%.500s", alone)
	}
	if replica.Sweep(t.Context(), new(store.Tx)); replica.Log().State().Last != end {
		t.Error("the replica has removed something itself")
	}
	b.sweep(t)
	if c := b.store.TotalCounters(); c.Timed != 0 || c.Keys != 2 {
		t.Errorf("the primary is left with %+v", c)
	}
	storetest.Replicate(t, b.store, replica, b.store.Log().State().Last)
	if err := replica.Close(); err != nil {
		t.Fatal(err)
	}
	if replica, err = store.Open(o); err != nil {
		t.Fatal(err)
	}
	if got := contents(replica); got != alone || got != contents(b.store) {
		t.Errorf("in the end the replica has\n%.500s", got)
	}
	if got, want := replica.TotalCounters(), b.store.TotalCounters(); got != want {
		t.Errorf("the replica counts %+v, and the primary %+v", got, want)
	}
	if err := errors.Join(datatypetest.Check(replica, namespace, 0), replica.Close()); err != nil {
		t.Error(err)
	}
}

// The sweeper's work on a hash is proportional to the number of expired fields, not to the size of the hash.
func TestSweepTakesWhatHasRunOut(t *testing.T) {
	b, clock := newTimedBench(t, datatype.DefaultLimits)
	b.write(t, func(s datatype.Space) {
		h, _ := s.Hash([]byte("large"))
		for i := range 20_000 {
			field := fmt.Appendf(nil, "f%05d", i)
			h.Set(field, []byte("value"))
			if i < 5_000 {
				h.ExpireField(field, clock.Load()+int64(i/2500+1), 0)
			}
		}
		h.Save()
	})
	for _, want := range []int64{17_500, 15_000} {
		before := b.store.Log().State()
		clock.Add(1)
		b.sweep(t)
		b.write(t, func(s datatype.Space) {
			if h, _ := s.Hash([]byte("large")); h.Len() != want {
				t.Errorf("%d fields are left, want %d", h.Len(), want)
			}
		})
		if n := b.store.Log().State().Last - before.Last; n < 3 || n > 6 { // The sweeper removes 1,024 fields per transaction.
			t.Errorf("2,500 fields were removed by %d entries", n)
		}
	}
	if c := b.store.TotalCounters(); c.Timed != 0 {
		t.Errorf("%+v", c)
	}
}

// blocks returns the number of Pebble block accesses so far.
func (b *bench) blocks() int64 {
	m := b.store.Metrics().BlockCache
	return m.Hits + m.Misses
}

// Changing or scanning a hash doesn't iterate over its expired fields to count them, with or without keyspace notifications.
func TestChangesWalkOverNothing(t *testing.T) {
	sizetest.MediumOrLong(t)
	b, clock := newTimedBench(t, datatype.DefaultLimits)
	key := []byte("large")
	b.write(t, func(s datatype.Space) {
		h, _ := s.Hash(key)
		h.Set([]byte("stays"), nil)
		for i := range 20_000 {
			field := fmt.Appendf(nil, "f%05d", i)
			h.Set(field, []byte("value"))
			h.ExpireField(field, clock.Load()+1, 0)
		}
		h.Save()
	})
	if _, err := b.store.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	clock.Add(1)
	looked := func(f func(h *datatype.Hash)) (n int64) {
		b.write(t, func(s datatype.Space) {
			s.Events = new(datatype.Events)
			s.Events.Begin(func(string) bool { return true })
			before := b.blocks()
			h, _ := s.Hash(key)
			f(&h)
			n = b.blocks() - before
		})
		return n
	}
	// The sweeper may access blocks concurrently, so take the minimum of several tries.
	least := func(f func(h *datatype.Hash)) int64 {
		n := looked(f)
		for range 5 {
			n = min(n, looked(f))
		}
		return n
	}
	walk := looked(func(h *datatype.Hash) { h.Len() })
	again := least(func(h *datatype.Hash) { h.Len() })
	change := least(func(h *datatype.Hash) {
		h.Set([]byte("stays"), []byte("longer"))
		h.SaveAndNotify("hset")
	})
	scan := least(func(h *datatype.Hash) {
		if h.Empty() {
			t.Error("it is empty")
		}
	})
	if walk < 20 || again > walk/4 || change > walk/2 || scan > 0 {
		t.Errorf("counting looks at %d blocks, and then at %d, a change at %d, and whether it is empty at %d", walk, again, change, scan)
	}
}

// The length of a large hash stays correct while its fields expire, change and are removed, also inside the transaction that changes them.
func TestTimedLenModel(t *testing.T) {
	for seed := range uint64(sizetest.Pick(t, 1, 3)) {
		b, clock := newTimedBench(t, datatype.DefaultLimits)
		draw := rand.New(rand.NewPCG(seed, 1))
		key, other := []byte("hash"), []byte("other")
		model := timedModel{}
		check := func(h *datatype.Hash) {
			if h.Len() != int64(len(model)) {
				t.Fatalf("seed %d: %d fields, want %d", seed, h.Len(), len(model))
			}
		}
		for round := range 120 {
			now := clock.Add([]int64{0, 1, 2, 20}[draw.IntN(4)])
			var ended []string
			for field, f := range model {
				if f.ms != 0 && f.ms <= now {
					ended = append(ended, field)
				}
			}
			model.pass(now)
			b.write(t, func(s datatype.Space) {
				h, _ := s.Hash(key)
				check(&h)
				if len(ended) > 0 && draw.IntN(2) == 0 { // Set the expired fields again, so that the same number expires later.
					for _, field := range ended {
						h.Set([]byte(field), nil)
						h.ExpireField([]byte(field), now+50, 0)
						model[field] = timedField{"", now + 50}
					}
					check(&h)
					h.Save()
					return
				}
				for range []int{6000, 20, 200, 1, 0}[min(round, 1+draw.IntN(4))] {
					field := fmt.Sprintf("%04d", draw.IntN(8000))
					switch f, had := model[field]; draw.IntN(6) {
					case 0:
						h.Delete([]byte(field))
						delete(model, field)
					case 1:
						h.Set([]byte(field), nil)
						model[field] = timedField{}
					default:
						if !had {
							h.Set([]byte(field), nil)
						}
						f.ms = now + 1 + draw.Int64N(100)
						h.ExpireField([]byte(field), f.ms, 0)
						model[field] = f
					}
				}
				check(&h)
				h.Save()
			})
			b.write(t, func(s datatype.Space) {
				h, _ := s.Hash(key)
				check(&h)
				if round%40 == 39 {
					if !s.Rename(key, other) {
						t.Fatal("the key is gone")
					}
					key, other = other, key
				}
			})
			if draw.IntN(4) == 0 { // One sweep may leave some expired fields.
				b.store.Sweep(t.Context(), new(store.Tx))
			}
		}
		b.sweep(t)
		if err := datatypetest.Check(b.store, namespace, 0); err != nil {
			t.Fatal(err)
		}
	}
}

// BenchmarkTimedLen measures Len on a large hash in which all fields but one have expired. It also reports the cost of the first call, and
// the time that the sweeper needs to remove the fields.
func BenchmarkTimedLen(b *testing.B) {
	const fields = 1_000_000
	o := storetest.Options(b, vfs.Default, b.TempDir())
	clock := new(atomic.Int64)
	clock.Store(1)
	o.Now, o.DropFields = func() time.Time { return time.UnixMilli(clock.Load()) }, datatype.DropFields
	o.WriteBufferBytes, o.RowCacheBytes, o.SegmentBytes, o.RetainBytes = 16<<20, 64<<20, 64<<20, 64<<20
	s := &bench{store: storetest.OpenWith(b, o), limits: datatype.DefaultLimits}
	run := func(f func(h *datatype.Hash)) {
		s.write(b, func(s datatype.Space) {
			h, _ := s.Hash([]byte("hash"))
			f(&h)
			h.Save()
		})
	}
	run(func(h *datatype.Hash) { h.Set([]byte("stays"), nil) })
	for from := 0; from < fields; from += 1000 {
		run(func(h *datatype.Hash) {
			for i := from; i < from+1000; i++ {
				field := fmt.Appendf(nil, "field:%08d", i)
				h.Set(field, field)
				h.ExpireField(field, 2, 0)
			}
		})
	}
	clock.Store(2)
	length := func() {
		run(func(h *datatype.Hash) {
			if h.Len() != 1 {
				b.Fatal(h.Len())
			}
		})
	}
	began := time.Now()
	length()
	first := time.Since(began)
	for b.Loop() {
		length()
	}
	b.StopTimer()
	began = time.Now()
	s.sweep(b)
	b.ReportMetric(float64(first.Milliseconds()), "first-ms")
	b.ReportMetric(time.Since(began).Seconds(), "sweep-s")
}
