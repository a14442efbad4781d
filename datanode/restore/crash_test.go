package restore

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/seedtest"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

const (
	source = 5
	target = 9
	dir    = "to"
)

// crashes is an errorfs.Injector that takes crash images of a disk, before randomly chosen write operations.
type crashes struct {
	mu   sync.Mutex
	disk *vfs.MemFS
	rnd  *rand.Rand
	on   bool
	left []*vfs.MemFS
}

// MaybeError implements errorfs.Injector.
func (c *crashes) MaybeError(op errorfs.Op) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.on && op.Kind.ReadOrWrite() == errorfs.OpIsWrite && c.rnd.IntN(60) == 0 {
		c.left = append(c.left, c.disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: c.rnd.IntN(3) * 50, RNG: c.rnd}))
	}
	return nil
}

// String implements errorfs.Injector.
func (c *crashes) String() string { return "crashes" }

func (c *crashes) set(on bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.on = on
}

func write(t *testing.T, s *store.Store, namespace uint64, from, to int) {
	t.Helper()
	in := s.Enter()
	defer in.Leave()
	var tx store.Tx
	for i := from; i < to; i += 100 {
		s.Namespace(namespace).Begin(&tx, store.TxOptions{Write: true, Exclusive: true, Patient: true})
		for k := i; k < i+100; k++ {
			tx.Put(tx.DB(k%3), fmt.Appendf(nil, "k%d", k), store.Row{Type: store.TypeString, Data: fmt.Appendf(nil, "%0300d", k)})
		}
		err := tx.Commit(store.Local)
		tx.End()
		if err != nil {
			t.Fatal(err)
		}
	}
}

func read(s *store.Store, namespace uint64) map[string]string {
	all := make(map[string]string)
	var tx store.Tx
	s.Namespace(namespace).Begin(&tx, store.TxOptions{})
	defer tx.End()
	for db := range store.Databases {
		for key, row := range tx.Keys(tx.DB(db), store.KeyBounds{}) {
			all[fmt.Sprint(db, string(key))] = string(row.Data)
		}
	}
	return all
}

// TestCrashes crashes a restore at random points. The namespace must have either its old data or all of the restored data, and no staged
// rows may remain.
func TestCrashes(t *testing.T) {
	seed := seedtest.Seed(t)
	from := storetest.Open(t)
	write(t, from, source, 0, 6000)
	c := &crashes{disk: vfs.NewCrashableMem(), rnd: rand.New(rand.NewPCG(seed, 4))}
	s := storetest.OpenWith(t, storetest.Options(t, errorfs.Wrap(c.disk, c), dir))
	write(t, s, target, 10_000, 11_000)
	was, is := read(s, target), read(from, source)

	view := (&tenant.Change{Full: true}).View()
	o := &restoreJob{
		jobs: New(Config{}), status: new(restoreStatus),
		store: s, view: view, request: new(atollpb.RestoreRequest), source: source, target: &tenant.Namespace{ID: target},
	}
	c.set(true)
	stage, err := o.copyRows(t.Context(), from)
	if err == nil {
		err = o.commitStaged(stage, nil)
	}
	c.set(false)
	if err != nil {
		t.Fatal(err)
	}
	if !maps.Equal(read(s, target), is) {
		t.Fatal("it isn't restored")
	}
	for _, disk := range c.left {
		afterCrash(t, disk, was, is)
	}
	t.Logf("%d crashes", len(c.left))
	if !afterCrash(t, c.disk.CrashClone(vfs.CrashCloneCfg{}), was, is) {
		t.Error("a power cut has taken what was restored")
	}
}

// afterCrash opens a crash image, and reports whether the namespace has the restored data.
func afterCrash(t *testing.T, disk *vfs.MemFS, was, is map[string]string) (restored bool) {
	t.Helper()
	o := storetest.Options(t, disk, dir)
	later := time.Duration(0)
	o.Now = func() time.Time { return time.Now().Add(later) }
	s, err := store.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	got := read(s, target)
	if restored = maps.Equal(got, is); !restored && !maps.Equal(got, was) {
		t.Errorf("the namespace has %d keys, had %d, and gets %d", len(got), len(was), len(is))
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	later = 3 * time.Hour // The staged keyspaces have expired by then.
	if s, err = store.Open(o); err != nil {
		t.Fatal(err)
	}
	if err := s.BeginEpoch(2, "history", 0); err != nil {
		t.Fatal(err)
	}
	for s.Sweep(t.Context(), new(store.Tx)) > 0 {
		continue
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	check := store.Check{Say: func(f replog.Finding) { t.Errorf("after a crash: %s", f.What) }}
	sum, err := store.Verify(t.Context(), o, check)
	if err != nil || sum.Rows > uint64(len(got)+50) { // The node has a few rows of its own.
		t.Errorf("there are %d rows for %d keys, %v", sum.Rows, len(got), err)
	}
	return restored
}

// TestFullDisk fills the disk at each log write of a restore, one per round. The namespace must keep its old data, and no staged rows may
// remain.
func TestFullDisk(t *testing.T) {
	from := storetest.Open(t)
	write(t, from, source, 0, 300)
	is := read(from, source)
	for writes := int64(0); ; writes++ {
		var left atomic.Int64
		left.Store(math.MaxInt64)
		disk := vfs.NewCrashableMem()
		s := storetest.OpenWith(t, storetest.Options(t, errorfs.Wrap(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if (op.Kind == errorfs.OpFileWrite || op.Kind == errorfs.OpFileWriteAt) && replog.IsSegment(disk.PathBase(op.Path)) && left.Add(-1) < 0 {
				return syscall.ENOSPC
			}
			return nil
		})), dir))
		write(t, s, target, 10_000, 10_100)
		was := read(s, target)
		o := &restoreJob{jobs: New(Config{}), status: new(restoreStatus), store: s, view: (&tenant.Change{Full: true}).View(), source: source, target: &tenant.Namespace{ID: target}}
		left.Store(writes)
		stage, err := o.copyRows(t.Context(), from)
		if err == nil {
			err = o.commitStaged(stage, nil)
		}
		left.Store(math.MaxInt64)
		if restored := afterCrash(t, disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(1, 1))}), was, is); restored != (err == nil) {
			t.Errorf("after %d writes it ended with %v, and is restored: %v", writes, err, restored)
		}
		if err == nil && writes > 1 {
			return
		}
		if !errors.Is(err, store.ErrDiskFull) || !maps.Equal(read(s, target), was) {
			t.Fatalf("after %d writes the namespace has %d keys of %d: %v", writes, len(read(s, target)), len(was), err)
		}
	}
}

// A save or a backup may be taken at any step of a restore, so Verify must not report a half-filled staged keyspace as damage.
func TestVerifyDuringRestore(t *testing.T) {
	from := storetest.Open(t)
	var tx store.Tx
	from.Namespace(source).Begin(&tx, store.TxOptions{Write: true, Exclusive: true})
	db, key := tx.DB(0), []byte("hash")
	hash := store.Row{Type: store.TypeHash, Spread: true, Version: tx.NewCollectionVersion(), Count: 3, ExpireMS: math.MaxInt64 / 2}
	for _, field := range [][]byte{{'a'}, {'b'}, {'c'}} {
		tx.PutSubRow(db, key, hash.Version, store.SubMember, field, field)
		hash.Bytes += store.SubSize(field, field)
	}
	tx.Put(db, key, hash)
	err := tx.Commit(store.Local)
	tx.End()
	if err != nil {
		t.Fatal(err)
	}

	disk := vfs.NewCrashableMem()
	s := storetest.OpenWith(t, storetest.Options(t, disk, dir))
	stage, rows := s.NewRestoreStage(target, from.Applied().Versions, 0), 0
	_, err = from.EachRow(t.Context(), source, func(db int, row, value []byte) error {
		rows++
		if err := errors.Join(stage.Add(db, row, value), stage.Flush(), s.SyncLog()); err != nil {
			return err
		}
		check := store.Check{Say: func(f replog.Finding) { t.Errorf("after %d rows: %s", rows, f.What) }}
		_, err := store.Verify(t.Context(), storetest.Options(t, disk.CrashClone(vfs.CrashCloneCfg{}), dir), check)
		return err
	})
	if err != nil || rows != 5 {
		t.Errorf("%d rows: %v", rows, err)
	}
}
