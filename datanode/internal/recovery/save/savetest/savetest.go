// Package savetest provides a data node's directory with a store, and disk faults, for tests of saves and of lost
// writes. It doesn't import package save, so that the tests inside that package can use it.
package savetest

import (
	"bytes"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/internal/recovery/generation"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// Root is the directory of a Node.
const Root = "node"

// Node is a data node's directory with views and a primary's store in generation 1. It is closed when the test ends.
type Node struct {
	T       *testing.T
	FS      vfs.FS
	Disk    generation.Dir
	Views   *tenant.Views
	Store   *store.Store
	Fatal   atomic.Pointer[error] // The error with which a store would have ended the process.
	AheadMS atomic.Int64          // How many milliseconds Now is ahead of the stores' clock.

	tx       store.Tx
	revision atomic.Uint64
	clock    func(dir string) func() time.Time
}

// New makes a Node on fs. Unless clock is nil, it returns the clock of the store in a directory, and the log is
// retained for the whole test.
func New(t *testing.T, fs vfs.FS, clock func(dir string) func() time.Time) *Node {
	t.Helper()
	k := &Node{T: t, FS: fs, Disk: generation.Dir{FS: fs, Root: Root}, clock: clock}
	must(t, fs.MkdirAll(Root, 0o700))
	must(t, diskfile.SyncDir(fs, ""))
	var err error
	k.Views, err = tenant.OpenViews(fs, Root)
	must(t, err)
	k.InstallNextView()
	must(t, k.Disk.Prepare())
	k.Store, err = store.Create(k.Options(k.Disk.StorePath(1)), replog.Start{History: "h"})
	must(t, err)
	t.Cleanup(func() {
		if err := errors.Join(k.Store.Close(), k.Views.Close()); err != nil && k.Fatal.Load() == nil {
			t.Error(err)
		}
	})
	must(t, k.Store.BeginEpoch(1, "h", 1))
	must(t, k.Disk.SetCurrent(1))
	return k
}

// Options returns the options of a store in dir.
func (k *Node) Options(dir string) store.Options {
	o := storetest.Options(k.T, k.FS, dir)
	o.Fatal = func(err error) { k.Fatal.Store(&err) }
	if k.clock != nil {
		o.Now, o.RetainAge, o.RetainBytes = k.clock(dir), 1000*time.Hour, 1<<30
	}
	return o
}

// Now is the node's clock.
func (k *Node) Now() time.Time {
	if k.clock != nil {
		return k.clock(Root)()
	}
	return time.Now().Add(time.Duration(k.AheadMS.Load()) * time.Millisecond)
}

// CurrentStore returns the store, as the configuration of a manager needs it.
func (k *Node) CurrentStore() *store.Store { return k.Store }

// ReadString returns a string's raw value. It stands in for the DUMP encoding in a list of lost writes.
func ReadString(s *store.Store, e store.Edit, _ int) (store.Type, []byte, int64, error) {
	var tx store.Tx
	s.Namespace(e.Namespace).Begin(&tx, store.TxOptions{})
	defer tx.End()
	r, ok := tx.Get(tx.DB(e.DB), e.Key)
	if !ok {
		return store.TypeNone, nil, 0, nil
	}
	return r.Type, bytes.Clone(r.Data), r.ExpireMS, nil
}

// InstallNextView installs a view of the next revision.
func (k *Node) InstallNextView(groups ...*atollpb.Group) {
	k.T.Helper()
	var a tenant.Assembler
	c, err := a.Add(&atollpb.ViewFrame{
		Full: true, Last: true, Revision: k.revision.Add(1), Groups: groups,
		Cluster:    &atollpb.ClusterInfo{ClusterId: "c", MetadataHistoryId: "m", TokenKey: make([]byte, 32), DefaultNamespaceId: 1},
		Namespaces: []*atollpb.Namespace{{Id: 1, Name: "__namespace", State: atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE}},
	})
	must(k.T, err)
	_, err = k.Views.Install(c)
	must(k.T, err)
}

// Put writes Key(i) in one log entry, which needs the current view.
func (k *Node) Put(i int) error { return k.PutAtRevision(i, k.Views.Current().Revision()) }

// PutAtRevision is Put with an entry that needs the given view.
func (k *Node) PutAtRevision(i int, revision uint64) error {
	key := Key(i)
	k.Store.Namespace(1).Begin(&k.tx, store.TxOptions{Write: true, Hashes: []uint64{store.HashKey(0, key)}, Revision: revision})
	defer k.tx.End()
	k.tx.Put(k.tx.DB(0), key, store.Row{Type: store.TypeString, Data: fmt.Appendf(nil, "%0200d", i)})
	return k.tx.Commit(store.Async)
}

// Key returns the name of test key number i.
func Key(i int) []byte { return fmt.Appendf(nil, "k%06d", i) }

// Fill writes the keys in [from, to).
func (k *Node) Fill(from, to int) {
	k.T.Helper()
	for i := from; i < to; i++ {
		must(k.T, k.Put(i))
	}
}

// Fault is an errorfs.Injector that fails one chosen operation on the files of a save.
type Fault struct {
	Armed atomic.Bool
	Errno syscall.Errno
	At    int64 // The number of the operation that fails, from 0; -1 for none.
	seen  atomic.Int64
	Hit   atomic.Pointer[errorfs.Op]
	Each  func(errorfs.Op) // If set, Each is called for every operation on a save's files while Armed is true.
}

// String implements errorfs.Injector.
func (f *Fault) String() string { return "save" }

// MaybeError implements errorfs.Injector.
func (f *Fault) MaybeError(op errorfs.Op) error {
	if !f.Armed.Load() || !strings.Contains(op.Path, "saves") {
		return nil
	}
	if f.Each != nil {
		f.Each(op)
	}
	switch op.Kind {
	case errorfs.OpFileWrite, errorfs.OpFileWriteAt, errorfs.OpCreate, errorfs.OpLink, errorfs.OpRename, errorfs.OpMkdirAll:
	case errorfs.OpFileSync, errorfs.OpFileSyncData, errorfs.OpOpenDir:
		if f.Errno == syscall.ENOSPC || CalledByPebble() { // Pebble panics if these operations fail.
			return nil
		}
	default:
		if f.Errno == syscall.ENOSPC {
			return nil
		}
	}
	if f.seen.Add(1) != f.At+1 {
		return nil
	}
	f.Hit.Store(&op)
	return fmt.Errorf("operation of kind %d on %s: %w", op.Kind, op.Path, f.Errno)
}

// CalledByPebble reports whether a function of package pebble is on the call stack.
func CalledByPebble() bool {
	pcs := make([]uintptr, 64)
	frames := runtime.CallersFrames(pcs[:runtime.Callers(2, pcs)])
	for {
		f, more := frames.Next()
		if strings.HasPrefix(f.Function, "github.com/cockroachdb/pebble/v2.") {
			return true
		}
		if !more {
			return false
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
