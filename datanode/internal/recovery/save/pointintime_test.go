package save

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/internal/recovery/generation"
	"github.com/atolldb/atoll/datanode/internal/recovery/save/savetest"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/atolldb/atoll/rpc/seedtest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

var restorePoints = flag.Int("past.moments", 0, "how many moments TestPointInTime goes back to")

// modelValue is a key's value in the model.
type modelValue struct {
	data    string
	expires int64 // Unix milliseconds; 0: never
	members int   // The number of members, for a hash.
}

// modelKey is a key of a database of a namespace.
type modelKey struct {
	ns  uint64
	db  int
	key string
}

type modelState map[modelKey]modelValue

// modelStep is one entry of the log.
type modelStep struct {
	epoch int
	ms    int64
	do    func(modelState)
}

// randomWriter writes random entries to a store, and records them as steps of a model.
type randomWriter struct {
	*fixture
	rnd   *rand.Rand
	ms    *atomic.Int64
	then  *atomic.Int64 // The clock of the restored stores.
	epoch int
	steps []modelStep
}

var modelNamespaces = []uint64{3, 7, 2300}

func (w *randomWriter) step() {
	w.ms.Add(w.rnd.Int64N(3000))
	n, db, key := modelNamespaces[w.rnd.IntN(3)], w.rnd.IntN(3), fmt.Sprintf("k%d", w.rnd.IntN(40))
	at, now := modelKey{n, db, key}, w.ms.Load()
	v := modelValue{data: strings.Repeat(fmt.Sprint(w.rnd.Uint32()), 1+w.rnd.IntN(200))}
	if w.rnd.IntN(4) == 0 {
		v.expires = now + 1 + w.rnd.Int64N(100_000)
	}
	other := (db + 1) % 3
	run := func(f func(tx *store.Tx), does func(modelState)) {
		w.T.Helper()
		w.Store.Namespace(n).Begin(&w.tx, store.TxOptions{Write: true, Exclusive: true, Revision: 1})
		defer w.tx.End()
		f(&w.tx)
		must(w.T, w.tx.Commit(store.Async))
		if i := w.tx.LogIndex(); i != 0 { // Use the entry's own time, because the sweeper may have begun that entry earlier.
			now = w.timeOf(i)
		}
		w.steps = append(w.steps, modelStep{w.epoch, now, does})
	}
	empty := func(s modelState, db int) {
		maps.DeleteFunc(s, func(p modelKey, _ modelValue) bool { return p.ns == n && (p.db == db || db < 0) })
	}
	switch x := w.rnd.IntN(200); {
	case x < 1:
		run(func(tx *store.Tx) { tx.FlushAll() }, func(s modelState) { empty(s, -1) })
	case x < 4:
		run(func(tx *store.Tx) { tx.FlushDB(tx.DB(db)) }, func(s modelState) { empty(s, db) })
	case x < 8:
		run(func(tx *store.Tx) { tx.SwapDB(tx.DB(db), tx.DB(other)) }, func(s modelState) {
			was := maps.Clone(s)
			empty(s, db)
			empty(s, other)
			for p, v := range was {
				if p.ns == n && (p.db == db || p.db == other) {
					s[modelKey{n, db + other - p.db, p.key}] = v
				}
			}
		})
	case x < 50:
		run(func(tx *store.Tx) { tx.Delete(tx.DB(db), []byte(key)) }, func(s modelState) { delete(s, at) })
	case x < 70:
		v.members = 1 + w.rnd.IntN(300)
		run(func(tx *store.Tx) { putMembers(tx, db, key, v) }, func(s modelState) { s[at] = v })
	default:
		run(func(tx *store.Tx) {
			tx.Put(tx.DB(db), []byte(key), store.Row{Type: store.TypeString, Data: []byte(v.data), ExpireMS: v.expires})
		}, func(s modelState) { s[at] = v })
	}
}

// timeOf returns the time of an entry.
func (w *randomWriter) timeOf(index uint64) int64 {
	w.T.Helper()
	r, err := w.Store.Log().NewReader(index)
	must(w.T, err)
	body, err := r.Next()
	must(w.T, err)
	var e replog.Entry
	must(w.T, e.Decode(body))
	return e.TimeMS
}

func putMembers(tx *store.Tx, db int, key string, v modelValue) {
	r := store.Row{Type: store.TypeHash, Spread: true, Version: tx.NewCollectionVersion(), Count: uint64(v.members), ExpireMS: v.expires}
	for i := range v.members {
		name := fmt.Appendf(nil, "%04d", i)
		tx.PutSubRow(tx.DB(db), []byte(key), r.Version, store.SubMember, name, []byte(v.data))
		r.Bytes += store.SubSize(name, []byte(v.data))
	}
	tx.Put(tx.DB(db), []byte(key), r)
}

// beginEpoch begins an epoch whose clock is somewhat behind the last one's.
func (w *randomWriter) beginEpoch() {
	w.Store.StopWrites(store.Replica)
	w.ms.Add(-w.rnd.Int64N(20_000))
	w.epoch++
	must(w.T, w.Store.BeginEpoch(uint64(w.epoch), "h", 1))
	w.steps = append(w.steps, modelStep{w.epoch, w.ms.Load(), func(modelState) {}})
}

// at returns the model's state at a point in time, and the latest time that any clock had shown by then. Keys that had
// expired by that time may have been removed.
func (w *randomWriter) at(ms int64) (state modelState, latest int64) {
	began := 0 // The first step of the last epoch that had begun by then.
	for i, s := range w.steps {
		if (i == 0 || w.steps[i-1].epoch != s.epoch) && s.ms <= ms {
			began = i
		}
	}
	state = make(modelState)
	for i, s := range w.steps {
		if i > began && s.ms > ms {
			break
		}
		s.do(state)
		latest = max(latest, s.ms)
	}
	return state, max(latest, ms)
}

// readState returns the keys of a namespace in a store.
func readState(t *testing.T, s *store.Store, n uint64) modelState {
	t.Helper()
	state := make(modelState)
	var tx store.Tx
	s.Namespace(n).Begin(&tx, store.TxOptions{})
	defer tx.End()
	for db := range store.Databases {
		for key, row := range tx.Keys(tx.DB(db), store.KeyBounds{}) {
			v := modelValue{data: string(row.Data), expires: row.ExpireMS}
			if row.Spread {
				for _, value := range tx.SubRows(tx.DB(db), key, row.Version, store.SubMember, store.Bounds{}) {
					if v.members++; v.data == "" {
						v.data = string(value)
					} else if v.data != string(value) {
						t.Fatalf("%q has members of two writes", key)
					}
				}
			}
			state[modelKey{n, db, string(key)}] = v
		}
	}
	return state
}

// A restore to any point in time, of one namespace or of all, has the rows that the model had at that time.
func TestPointInTime(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		seed := seedtest.Seed(t)
		var ms, then atomic.Int64 // The clocks of the node, and of the restored stores.
		ms.Store(time.Date(2026, 12, 22, 9, 30, 0, 0, time.UTC).UnixMilli())
		k := withManager(savetest.New(t, vfs.NewMem(), func(dir string) func() time.Time {
			clock := &ms
			if strings.Contains(dir, restoreDir) {
				clock = &then
			}
			return func() time.Time { return time.UnixMilli(clock.Load()) }
		}))
		k.m.cfg.Retain = 4
		w := &randomWriter{fixture: k, rnd: rand.New(rand.NewPCG(seed, 1)), ms: &ms, then: &then, epoch: 1}
		w.steps = append(w.steps, modelStep{1, ms.Load(), func(modelState) {}})
		first := int64(0)
		for i := range sizetest.Pick(t, 1200, 3000) {
			w.step()
			if i%700 == 300 {
				ms.Add(30_000) // More than the clock skew between epochs.
				must(t, k.save())
				if first == 0 {
					first = ms.Load()
				}
				ms.Add(30_000)
			}
			if i%400 == 399 {
				w.beginEpoch()
			}
		}
		for range cmp.Or(*restorePoints, sizetest.Pick(t, 4, 25)) {
			at := first + w.rnd.Int64N(ms.Load()-first+1)
			then.Store(at)
			p, err := k.m.FindPointInTime(t.Context(), time.UnixMilli(at))
			must(t, err)
			only := uint64(0)
			if w.rnd.IntN(3) > 0 {
				only = modelNamespaces[w.rnd.IntN(3)]
			}
			s, err := p.Open(t.Context(), only, func(uint64) {})
			must(t, err)
			if done, total := p.ReplayProgress(); total != uint64(at-p.save.man.MadeMs) || done > total {
				t.Errorf("%d of %d ms are replayed", done, total)
			}
			got := make(modelState)
			want, latest := w.at(at)
			for _, n := range modelNamespaces {
				if only == 0 || only == n {
					maps.Copy(got, readState(t, s, n))
				} else {
					maps.DeleteFunc(want, func(p modelKey, _ modelValue) bool { return p.ns == n })
				}
			}
			must(t, p.Close())
			for _, state := range [...]modelState{got, want} {
				maps.DeleteFunc(state, func(_ modelKey, v modelValue) bool { return v.expires != 0 && v.expires <= latest })
			}
			compareStates(t, at, got, want)
		}
		w.checkAdvanced(first, ms.Load())
		if _, err := k.m.FindPointInTime(t.Context(), time.UnixMilli(first-600_000)); !errors.Is(err, ErrNotRestorable) || !strings.Contains(err.Error(), "the restore window is from") {
			t.Errorf("before the first save: %v", err)
		}
		if _, err := k.m.FindPointInTime(t.Context(), time.UnixMilli(ms.Load()+1)); !errors.Is(err, ErrNotRestorable) {
			t.Errorf("in the future: %v", err)
		}
	})
}

// checkAdvanced replays a copy of the first save up to a point in time, and opens it as a new cluster would.
func (w *randomWriter) checkAdvanced(first, last int64) {
	t := w.T
	t.Helper()
	names, err := w.m.disk.requestedSaves()
	must(t, err)
	at := first + w.rnd.Int64N(last-first+1)
	w.then.Store(at)
	const dir = "fetched/" + restoreDir // A store in this directory uses the clock w.then.
	_, err = vfs.Clone(w.FS, w.FS, w.m.disk.Path(RequestedDir, names[0]), dir)
	must(t, err)
	read := func(ctx context.Context, after uint64, take func(body []byte) error) error {
		files, err := replog.OpenFiles(w.FS, w.FS.PathJoin(w.m.disk.StorePath(1), "log"))
		if err != nil {
			return err
		}
		return files.ReadEntries(ctx, after, take)
	}
	fetched, err := w.m.CreateFetchDir()
	must(t, err)
	_, err = vfs.Clone(w.FS, w.FS, dir, fetched)
	must(t, err)
	w.compareFetched(read, at)
	err = Advance(t.Context(), w.FS, dir, w.Options(dir), read, at, func(r Replayed) (*tenant.View, time.Time, error) {
		return r.View, time.UnixMilli(at), nil
	})
	must(t, err)
	saved, err := w.checkSave(w.FS, dir)
	must(t, err)
	if saved.RevisionUpperBound() < uint64(w.epoch)-1 && at == last {
		t.Errorf("the floor is %d", saved.RevisionUpperBound())
	}
	must(t, w.FS.MkdirAll("begun/"+restoreDir, 0o700))
	must(t, saved.Install(t.Context(), "begun/"+restoreDir))
	s, err := store.Open(w.Options(generation.Dir{FS: w.FS, Root: "begun/" + restoreDir}.StorePath(1)))
	must(t, err)
	defer func() { must(t, s.Close()) }()
	got := make(modelState)
	for _, n := range modelNamespaces {
		maps.Copy(got, readState(t, s, n))
	}
	want, latest := w.at(at)
	for _, state := range [...]modelState{got, want} {
		maps.DeleteFunc(state, func(_ modelKey, v modelValue) bool { return v.expires != 0 && v.expires <= latest })
	}
	compareStates(t, at, got, want)
}

// compareFetched restores to a point in time from a save that was downloaded from a backup, and compares the result with the model.
func (w *randomWriter) compareFetched(read LogReader, at int64) {
	t := w.T
	t.Helper()
	p, err := w.m.PointInTimeFromBackup(t.Context(), read, time.UnixMilli(at))
	must(t, err)
	s, err := p.Open(t.Context(), modelNamespaces[0], func(uint64) {})
	must(t, err)
	got := readState(t, s, modelNamespaces[0])
	must(t, p.Close())
	want, latest := w.at(at)
	maps.DeleteFunc(want, func(p modelKey, v modelValue) bool {
		return p.ns != modelNamespaces[0] || v.expires != 0 && v.expires <= latest
	})
	maps.DeleteFunc(got, func(_ modelKey, v modelValue) bool { return v.expires != 0 && v.expires <= latest })
	compareStates(t, at, got, want)
}

func compareStates(t *testing.T, at int64, got, want modelState) {
	t.Helper()
	if maps.Equal(got, want) {
		return
	}
	t.Errorf("at %s there are %d keys, and were %d", time.UnixMilli(at).UTC().Format(time.RFC3339Nano), len(got), len(want))
	said := 0
	for p, v := range want {
		if got[p] != v && said < 5 {
			said++
			t.Errorf("%v: %.40v, and was %.40v", p, got[p], v)
		}
	}
	t.FailNow()
}

// A replica may lag, so it offers a point in time only if it has applied a later entry. That entry may be of the same epoch.
func TestPointInTimeOnAReplica(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		k, a := newScheduledFixture(t, vfs.NewMem())
		k.InstallNextView(&atollpb.Group{Id: 1, HistoryId: "h", Epoch: 1})
		must(t, a.stepUntilIdle())
		k.Fill(0, 10)
		want := k.Store.Applied().Index
		time.Sleep(time.Second)
		between := k.Now()
		time.Sleep(time.Second)
		k.Fill(10, 20)
		time.Sleep(time.Second)
		k.Store.StopWrites(store.Replica)
		if _, err := k.m.FindPointInTime(t.Context(), k.Now()); !errors.Is(err, ErrNotRestorable) {
			t.Errorf("after the last entry: %v", err)
		}
		p, err := k.m.FindPointInTime(t.Context(), between)
		must(t, err)
		s, err := p.Open(t.Context(), 0, func(uint64) {})
		must(t, err)
		if got := s.Applied().Index; got != want {
			t.Errorf("the restore ends at entry %d, want %d", got, want)
		}
		must(t, p.Close())
	})
}
