package replog

import (
	"errors"
	"maps"
	"sync"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// forgetfulFS models the disk separately from the page cache. Like Linux, it marks pages clean after their fsync has failed: they can
// still be read, but no later fsync writes them.
type forgetfulFS struct {
	vfs.FS
	mu    sync.Mutex
	fails bool
	dirty map[string][][2]int64 // Each file's unsynced byte ranges.
	disk  map[string][]byte
}

func newForgetfulFS() *forgetfulFS {
	return &forgetfulFS{FS: vfs.NewMem(), dirty: map[string][][2]int64{}, disk: map[string][]byte{}}
}

func (f *forgetfulFS) wrap(name string, file vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return &forgetfulFile{file, f, name}, nil
}

func (f *forgetfulFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := f.FS.Create(name, c)
	return f.wrap(name, file, err)
}

func (f *forgetfulFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	file, err := f.FS.OpenReadWrite(name, c, o...)
	return f.wrap(name, file, err)
}

func (f *forgetfulFS) Rename(from, to string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.dirty[to], f.disk[to] = f.dirty[from], f.disk[from]
	delete(f.dirty, from)
	delete(f.disk, from)
	return f.FS.Rename(from, to)
}

// cut returns the filesystem as a power failure would leave it.
func (f *forgetfulFS) cut(t *testing.T) vfs.FS {
	t.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	mem := vfs.NewMem()
	makeDir(t, mem)
	for name, b := range maps.All(f.disk) {
		file, err := mem.Create(name, vfs.WriteCategoryUnspecified)
		must(t, err)
		_, err = file.Write(b)
		must(t, errors.Join(err, file.Close()))
	}
	return mem
}

type forgetfulFile struct {
	vfs.File
	fs   *forgetfulFS
	name string
}

func (f *forgetfulFile) WriteAt(b []byte, at int64) (int, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	f.fs.dirty[f.name] = append(f.fs.dirty[f.name], [2]int64{at, at + int64(len(b))})
	return f.File.WriteAt(b, at)
}

// Write assumes a new file that is only appended to.
func (f *forgetfulFile) Write(b []byte) (int, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	f.fs.dirty[f.name] = append(f.fs.dirty[f.name], [2]int64{info.Size(), info.Size() + int64(len(b))})
	return f.File.Write(b)
}

func (f *forgetfulFile) SyncData() error { return f.Sync() }

func (f *forgetfulFile) Sync() error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	ranges := f.fs.dirty[f.name]
	delete(f.fs.dirty, f.name)
	if f.fs.fails {
		return syscall.EIO
	}
	for _, r := range ranges {
		disk := f.fs.disk[f.name]
		disk = append(disk, make([]byte, max(0, r[1]-int64(len(disk))))...)
		if _, err := f.ReadAt(disk[r[0]:r[1]], r[0]); err != nil {
			return err
		}
		f.fs.disk[f.name] = disk
	}
	return nil
}

// After a failed fsync, the next process must rewrite the affected data before it acknowledges anything that depends on that data.
func TestFailedSyncOfAnEarlierProcess(t *testing.T) {
	fs := newForgetfulFS()
	l := newTestLog(t, fs)
	appendN(t, l, 5, 100)
	must(t, l.Sync())
	appendN(t, l, 50, 100) // over several segments
	fs.fails = true
	if err := l.Sync(); !errors.Is(err, syscall.EIO) {
		t.Fatalf("the fsync: %v", err)
	}
	fs.fails = false

	again, err := Open(testOptions(fs))
	must(t, err)
	appendN(t, again, 1, 100)
	must(t, again.Close())

	left, err := Open(testOptions(fs.cut(t)))
	must(t, err)
	if n := len(readAllEntries(t, left, 1)); n != 56 {
		t.Errorf("%d of 56 entries are left", n)
	}
	must(t, left.Close())
	_ = l.Close()
}

// State reports Torn after Open has discarded a torn tail, until the next append.
func TestTornIsTold(t *testing.T) {
	mem := vfs.NewMem()
	l := newTestLog(t, mem)
	appendN(t, l, 3, 100)
	must(t, l.Close())
	file, err := mem.OpenReadWrite("log/"+segmentName(1), vfs.WriteCategoryUnspecified)
	must(t, err)
	info, err := file.Stat()
	must(t, err)
	_, err = file.WriteAt([]byte("half a record"), info.Size())
	must(t, errors.Join(err, file.Close()))
	for i := range 2 { // Torn survives a restart without an append.
		l, err = Open(testOptions(mem))
		must(t, err)
		if !l.State().Torn {
			t.Errorf("process %d doesn't say that the end was cut off: %+v", i, l.State())
		}
		must(t, l.Close())
	}
	l, err = Open(testOptions(mem))
	must(t, err)
	appendN(t, l, 1, 100)
	if l.State().Torn {
		t.Error("it says so with a new end")
	}
	must(t, l.Close())
	l, err = Open(testOptions(mem))
	must(t, err)
	if l.State().Torn {
		t.Error("it says so again")
	}
	must(t, l.Close())
}
