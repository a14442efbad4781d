package store_test

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// openGrace opens a store that retains the data of FLUSHDB and FLUSHALL for an hour. It also returns the store's fake clock,
// in Unix milliseconds.
func openGrace(t *testing.T, fs vfs.FS) (*store.Store, *atomic.Int64) {
	now := new(atomic.Int64)
	now.Store(time.Now().UnixMilli())
	o := storetest.Options(t, fs, "data")
	o.Now = func() time.Time { return time.UnixMilli(now.Load()) }
	o.FlushGrace = func() time.Duration { return time.Hour }
	o.ReserveBytes = 1 << 20
	return storetest.OpenWith(t, o), now
}

func exclusive(t *testing.T, s *store.Store, ns uint64, f func(tx *store.Tx) error) {
	t.Helper()
	in := s.Enter()
	defer in.Leave()
	tx := new(store.Tx)
	s.Namespace(ns).Begin(tx, store.TxOptions{Exclusive: true, Patient: true})
	defer tx.End()
	if err := errors.Join(f(tx), tx.Commit(store.Async)); err != nil {
		t.Fatal(err)
	}
}

func puts(db int, keys ...string) func(*store.Tx) error {
	return func(tx *store.Tx) error {
		for _, key := range keys {
			tx.Put(tx.DB(db), []byte(key), str(key))
		}
		return nil
	}
}

func flushAll(tx *store.Tx) error { tx.FlushAll(); return nil }

func namesIn(s *store.Store, ns uint64, db int) (list []string) {
	read(s, ns, func(tx *store.Tx) {
		for k := range tx.Keys(tx.DB(db), store.KeyBounds{}) {
			list = append(list, string(k))
		}
	})
	return list
}

// Undoing a FLUSHALL restores all data, and detaches the keys written since then. These are deleted after their grace period.
func TestAdoptFlushedDatabases(t *testing.T) {
	s, now := openGrace(t, vfs.NewMem())
	exclusive(t, s, tenant, puts(0, "a", "b"))
	exclusive(t, s, tenant, puts(3, "c"))
	had := s.TotalCounters().Bytes
	exclusive(t, s, tenant, flushAll)
	if c := s.Namespace(tenant).Counters(); c != (store.Counters{}) {
		t.Errorf("what was flushed counts: %+v", c)
	}
	if r, _ := s.ReadStats(); r.AsideBytes != had {
		t.Errorf("%d bytes are said to be kept of %d", r.AsideBytes, had)
	}
	exclusive(t, s, tenant, puts(0, "new"))
	now.Add(time.Minute.Milliseconds())
	back := s.Namespace(tenant).UndoableFlushDBs()
	if len(back) != 1 || len(back[0].Databases) != 2 || back[0].Databases[0].Keys != 2 || back[0].UntilMS-back[0].SinceMS != time.Hour.Milliseconds() {
		t.Fatalf("%+v is kept", back)
	}
	exclusive(t, s, tenant, func(tx *store.Tx) error { return tx.AttachKeyspaces(back[0].Databases) })
	if got := namesIn(s, tenant, 0); !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("database 0 has %v", got)
	}
	if got := namesIn(s, tenant, 3); !slices.Equal(got, []string{"c"}) {
		t.Errorf("database 3 has %v", got)
	}
	replaced := s.Namespace(tenant).UndoableFlushDBs()
	if len(replaced) != 1 || len(replaced[0].Databases) != 1 || replaced[0].Databases[0].Keys != 1 {
		t.Fatalf("%+v is kept in its place", replaced)
	}
	err := s.Verify()
	if now.Add(time.Hour.Milliseconds()); err != nil {
		t.Error(err)
	}
	for len(s.Namespace(tenant).UndoableFlushDBs()) > 0 {
		s.Sweep(t.Context(), new(store.Tx))
	}
	in := s.Enter()
	defer in.Leave()
	tx := new(store.Tx)
	s.Namespace(tenant).Begin(tx, store.TxOptions{Exclusive: true, Patient: true})
	defer tx.End()
	if err := tx.AttachKeyspaces(replaced[0].Databases); !errors.Is(err, store.ErrNotDetached) {
		t.Errorf("what is gone is adopted: %v", err)
	}
}

// With UseStoreListeners, a transaction that belongs to no session notifies the listeners, which serve client-side caching.
func TestListenForAll(t *testing.T) {
	o := storetest.Options(t, vfs.NewMem(), "data")
	told, done := 0, 0
	o.Listeners = func() (func(uint64) store.Listener, func()) {
		return func(ns uint64) store.Listener {
			return func(_ []byte, what store.Change) {
				if ns == tenant && what == store.Everything {
					told++
				}
			}
		}, func() { done++ }
	}
	s := storetest.OpenWith(t, o)
	g := s.NewRestoreStage(tenant, 0, 0)
	exclusive(t, s, tenant, func(tx *store.Tx) error {
		defer tx.UseStoreListeners()()
		return tx.AttachRestoreStage(g)
	})
	if told == 0 || done != 1 {
		t.Errorf("told %d times, ended %d times", told, done)
	}
}

// Some programs empty their databases constantly, so only the most recently detached keyspaces are retained.
func TestFlushesInALoop(t *testing.T) {
	s, _ := openGrace(t, vfs.NewMem())
	for i := range 100 {
		exclusive(t, s, tenant, puts(0, fmt.Sprint(i)))
		exclusive(t, s, tenant, flushAll)
	}
	for len(s.Namespace(tenant).UndoableFlushDBs()) > store.DetachedMax+1 {
		s.Sweep(t.Context(), new(store.Tx))
	}
	newest := s.Namespace(tenant).UndoableFlushDBs()[0]
	exclusive(t, s, tenant, func(tx *store.Tx) error { return tx.AttachKeyspaces(newest.Databases) })
	if got := namesIn(s, tenant, 0); !slices.Equal(got, []string{"99"}) {
		t.Errorf("the last flush gives back %v", got)
	}
}

// When disk space is low, the store drops detached keyspaces, oldest first and no more than necessary. It accepts writes meanwhile.
func TestLowDiskDropsDetachedKeyspaces(t *testing.T) {
	disk := storetest.NewSizedDisk(vfs.NewMem(), 1<<30)
	s, now := openGrace(t, disk)
	for i := range 5 {
		exclusive(t, s, tenant, puts(0, strings.Repeat(fmt.Sprint(i), 40<<10)))
		exclusive(t, s, tenant, flushAll)
		now.Add(1)
	}
	disk.FreeBytes.Store(2<<20 - 100<<10) // 100 KiB are lacking, and each detached keyspace occupies 80 KiB.
	s.CheckSpace()
	s.CheckSpace()
	for len(s.Namespace(tenant).UndoableFlushDBs()) > 3 {
		s.Sweep(t.Context(), new(store.Tx))
	}
	exclusive(t, s, tenant, puts(0, "taken"))
	newest := s.Namespace(tenant).UndoableFlushDBs()
	exclusive(t, s, tenant, func(tx *store.Tx) error { return tx.AttachKeyspaces(newest[len(newest)-1].Databases) })
	if got := namesIn(s, tenant, 0); len(got) != 1 || got[0][0] != '2' {
		t.Errorf("the oldest that is left has %.10s", got)
	}
}

// onLine is an io.Writer that passes each log line to a function.
type onLine func(line string)

func (f onLine) Write(b []byte) (int, error) { f(string(b)); return len(b), nil }

// brieflyShortDisk reports low space to a single free-space check, which may be the test's or the store's periodic one.
type brieflyShortDisk struct {
	vfs.FS
	short atomic.Bool
}

func (d *brieflyShortDisk) GetDiskUsage(path string) (vfs.DiskUsage, error) {
	if path == "data" && d.short.Swap(false) {
		return vfs.DiskUsage{AvailBytes: 2<<20 - 100<<10, TotalBytes: 1 << 40}, nil
	}
	return vfs.DiskUsage{AvailBytes: 1 << 30, TotalBytes: 1 << 40}, nil
}

// A keyspace that is reattached while low disk space drops older detached keyspaces must not be dropped too.
func TestAdoptedWhileDiskIsShort(t *testing.T) {
	disk, adopted := &brieflyShortDisk{FS: vfs.NewMem()}, make(chan struct{})
	var s *store.Store
	var now atomic.Int64
	o := storetest.Options(t, disk, "data")
	o.Now = func() time.Time { return time.UnixMilli(now.Add(1)) }
	o.FlushGrace = func() time.Duration { return time.Hour }
	o.ReserveBytes = 1 << 20
	o.Logger = slog.New(slog.NewTextHandler(onLine(func(line string) {
		// Logged for the older keyspace, after both were selected to be dropped.
		if strings.Contains(line, "before its grace period ends") {
			defer close(adopted)
			exclusive(t, s, tenant, func(tx *store.Tx) error { return tx.AttachKeyspaces(tx.UndoableFlushDBs()[0].Databases) })
		}
	}), nil))
	s = storetest.OpenWith(t, o)
	for _, key := range []string{"older", "newer"} {
		write(t, s, tenant, func(tx *store.Tx) { tx.Put(tx.DB(0), []byte(key), str(strings.Repeat("v", 20<<10))) }) // Less would be spared.
		exclusive(t, s, tenant, flushAll)
	}
	disk.short.Store(true)
	s.CheckSpace()
	<-adopted
	s.Sweep(t.Context(), new(store.Tx))
	if got := namesIn(s, tenant, 0); !slices.Equal(got, []string{"newer"}) {
		t.Errorf("the database has %q", got)
	}
}

// A Stage copies a namespace into another one, whose clients see none of the rows until the stage is adopted. The sweeper
// deletes an abandoned stage.
func TestStage(t *testing.T) {
	from := storetest.Open(t)
	w := newWorkloadOn(t, from)
	for range 300 {
		w.step()
	}
	s, now := openGrace(t, vfs.NewMem())
	exclusive(t, s, tenant, puts(0, "old"))
	exclusive(t, s, tenant, puts(9, "old too"))
	source := w.ns[0]
	var g *store.Stage
	copied := func() {
		g = s.NewRestoreStage(tenant, from.Applied().Versions, 0)
		add := func() error { _, err := from.EachRow(t.Context(), source, g.Add); return err }
		if err := from.WithoutSweeper(add); err != nil { // EachRow allows no writer, and the sweeper is one
			t.Fatal(err)
		}
		if err := g.Flush(); err != nil {
			t.Fatal(err)
		}
		if err := s.Verify(); err != nil {
			t.Error(err)
		}
	}
	copied()
	if got := namesIn(s, tenant, 0); !slices.Equal(got, []string{"old"}) {
		t.Errorf("%v is seen of a stage", got)
	}
	now.Add(2 * time.Hour.Milliseconds())
	for s.Sweep(t.Context(), new(store.Tx)) > 0 {
	}
	if in := s.Enter(); in != nil {
		tx := new(store.Tx)
		s.Namespace(tenant).Begin(tx, store.TxOptions{Exclusive: true, Patient: true})
		if err := tx.AttachRestoreStage(g); !errors.Is(err, store.ErrNotDetached) {
			t.Errorf("an abandoned stage is adopted: %v", err)
		}
		tx.End()
		in.Leave()
	}
	if err := errors.Join(g.Add(0, []byte{1, 'k'}, store.EncodeRow(str("v"))), g.Flush()); !errors.Is(err, store.ErrNotDetached) {
		t.Errorf("an abandoned stage takes more rows: %v", err)
	}
	copied()
	exclusive(t, s, tenant, func(tx *store.Tx) error { return tx.AttachRestoreStage(g) })
	if got := namesIn(s, tenant, 9); len(got) > 0 {
		t.Errorf("database 9 keeps %v", got)
	}
	w.now.Store(now.Load())
	w.s = s
	for at, db := range w.live.dbs {
		if at.ns == source && at.db != functionsAt {
			at.ns = tenant
			maps.DeleteFunc(db, func(_ string, v value) bool { return v.expire != 0 })
			w.live.dbs[at] = db
			read(s, tenant, func(tx *store.Tx) {
				if err := w.differsAt(tx, at); err != nil {
					t.Error(err)
				}
			})
		}
	}
	if err := s.WithoutSweeper(s.Verify); err != nil {
		t.Error(err)
	}
	if versions := from.Applied().Versions; s.Applied().Versions < versions {
		t.Errorf("the copy's versions go up to %d, and the next one may be %d", versions, s.Applied().Versions+1)
	}
}
