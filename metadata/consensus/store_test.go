package consensus

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/internal/host/stall"
)

// badStore is a store whose writes hang or fail.
type badStore struct {
	boltStore
	hang   chan struct{}
	err    error
	writes int
}

func (s *badStore) StoreLogs([]*raft.Log) error {
	s.writes++
	if s.hang != nil {
		<-s.hang
	}
	return s.err
}

func (s *badStore) Set(_, _ []byte) error { return s.StoreLogs(nil) }

func diskOf(t *testing.T, s *badStore) (d *disk, fatal chan error) {
	t.Helper()
	fatal = make(chan error, 2)
	dir := t.TempDir()
	return &disk{
		boltStore: s, path: filepath.Join(dir, boltFile), reserve: &diskReserve{path: filepath.Join(dir, reserveFile)}, operations: new(stall.Detector),
		fatal: func(err error) { fatal <- err },
	}, fatal
}

// written returns once the node is ready and has written its identity and its disk reserve, which it otherwise does in the background.
func (r *running) written() {
	r.t.Helper()
	r.ready()
	if err := r.reconcile(r.t.Context()); err != nil {
		r.t.Fatal(err)
	}
	if !r.store.refillReserve() {
		r.t.Fatal("no room for the disk reserve")
	}
}

func TestDiskTrouble(t *testing.T) {
	t.Parallel()
	broken := &badStore{err: syscall.EIO}
	d, fatal := diskOf(t, broken)
	if err := d.StoreLog(&raft.Log{}); !errors.Is(err, syscall.EIO) || !errors.Is(<-fatal, syscall.EIO) {
		t.Errorf("failed append: %v", err)
	}
	broken.err = nil
	if err := d.Set([]byte("k"), nil); !errors.Is(err, syscall.EIO) || broken.writes != 1 {
		t.Errorf("a write after a failed one: %v, %d writes", err, broken.writes)
	}
}

// Raft panics if storing its term returns an error. So the store doesn't return in that case, and the node stops.
func TestTermThatCannotBeStored(t *testing.T) {
	t.Parallel()
	d, fatal := diskOf(t, &badStore{err: syscall.EIO})
	d.raftRunning.Store(true)
	returned, ended := false, make(chan struct{})
	go func() {
		defer close(ended)
		_ = checkedStable{d}.SetUint64([]byte(termKey), 2)
		returned = true
	}()
	<-ended
	if err := <-fatal; returned || !errors.Is(err, syscall.EIO) {
		t.Errorf("Raft goes on: %v; the node stops with %v", returned, err)
	}
}

// A full disk or quota fails the write without stopping the node, even if bbolt preserves only the error's text.
func TestNoRoom(t *testing.T) {
	t.Parallel()
	for _, full := range []error{
		syscall.ENOSPC, &fs.PathError{Op: "write", Path: "raft.db", Err: syscall.EDQUOT},
		fmt.Errorf("file sync error: %s", syscall.ENOSPC), fmt.Errorf("file resize error: %s", syscall.EDQUOT), //nolint:errorlint // as bbolt does
	} {
		s := &badStore{err: full}
		d, fatal := diskOf(t, s)
		if err := d.StoreLog(&raft.Log{}); !errors.Is(err, full) || len(fatal) != 0 || !d.refused.Load() || !d.reserve.full.Load() {
			t.Errorf("%v: %v, refused: %v, full: %v", full, err, d.refused.Load(), d.reserve.full.Load())
		}
		s.err = nil
		if err := d.StoreLog(&raft.Log{}); err != nil || d.refused.Load() {
			t.Errorf("with room again: %v, refused: %v", err, d.refused.Load())
		}
		if !d.refillReserve() {
			t.Error("the disk reserve isn't whole where there is room")
		}
	}
}

// An operator who frees disk space may delete the ballast file.
func TestBallastFileIsRemoved(t *testing.T) {
	t.Parallel()
	s := &badStore{}
	d, _ := diskOf(t, s)
	if !d.refillReserve() {
		t.Fatal("the disk reserve isn't whole where there is room")
	}
	if err := os.Remove(d.reserve.path); err != nil {
		t.Fatal(err)
	}
	s.err = syscall.ENOSPC
	if err := d.StoreLog(&raft.Log{}); !errors.Is(err, syscall.ENOSPC) || d.reserve.full.Load() != true {
		t.Error(err)
	}
	if !d.refillReserve() {
		t.Error("changes are refused for ever, though there is room again")
	}
}

// lostMeta is a file whose newest meta page exists only in the page cache, because the last fsync has failed.
type lostMeta struct {
	*os.File
	disk, dirty []byte
}

func (f *lostMeta) WriteAt(b []byte, at int64) (int, error) {
	f.dirty = bytes.Clone(f.disk)
	return copy(f.dirty[at:], b), nil
}

func (f *lostMeta) Sync() error { f.disk = f.dirty; return nil }

// After the fsync of a meta page has failed, the next transaction overwrites pages that the older meta page on disk
// still refers to. A power cut then loses durable entries, unless the meta page was rewritten first.
func TestMetaPageThatNeverCameToTheDisk(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		dir, _ := usedDirectory(t)
		path := filepath.Join(dir, boltFile)
		store, _, err := openStore(machine.Machine{}, dir)
		if err != nil {
			t.Fatal(err)
		}
		read := func() []byte {
			b, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			return b
		}
		change := func(index uint64) {
			if err := (checkedLog{store}).StoreLog(&raft.Log{Index: index, Data: make([]byte, 9000)}); err != nil {
				t.Fatal(err)
			}
		}
		change(1000)
		before := read()
		change(1001) // its meta page doesn't reach the disk
		f, err := os.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		meta, _, err := newestMeta(f)
		if err != nil {
			t.Fatal(err)
		}
		lost := &lostMeta{File: f, disk: read()}
		copy(lost.disk[meta.at:], before[meta.at:meta.at+meta.pageSize])
		metas := 2 * meta.pageSize
		old := bytes.Clone(lost.disk[:metas])
		if err := rewriteMeta(lost); err != nil {
			t.Fatal(err)
		}
		change(1002) // the power is cut before its meta page is written
		if err := store.Close(); err != nil {
			t.Fatal(err)
		}
		for _, disk := range []struct {
			metas []byte
			valid bool
		}{{old, false}, {lost.disk[:metas], true}} {
			name := filepath.Join(t.TempDir(), boltFile)
			if err := os.WriteFile(name, append(bytes.Clone(disk.metas), read()[metas:]...), 0o600); err != nil {
				t.Fatal(err)
			}
			broken, last := error(nil), uint64(0)
			_, err := readBolt(name, func(l *raft.Log, e error) bool { broken, last = e, l.Index; return e == nil })
			if err = errors.Join(err, broken); (err == nil && last == 1001) != disk.valid {
				t.Errorf("whole %v: the log ends at %d, %v", disk.valid, last, err)
			}
		}
	})
}
