package store_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

const manifestSyncPath = "data/manifest.synced"

// A flipped bit in the MANIFEST's last record is reported as damage, although it looks like a torn tail, and no sstable is
// deleted. The log may no longer have the entries that the record covers.
func TestLastManifestRecord(t *testing.T) {
	fs := vfs.NewMem()
	o := closedStoreWithRows(t, fs, 7)
	name := manifest(t, fs)
	good := readFile(t, fs, name)
	bad := bytes.Clone(good)
	bad[len(bad)-3] ^= 1
	writeFile(t, fs, name, bad)
	before := sstableNames(content(t, fs))
	if s, err := store.Open(o); !errors.Is(err, store.ErrDamage) {
		t.Fatalf("it opens: %v, %v", s != nil, err)
	}
	if after := sstableNames(content(t, fs)); len(before) == 0 || !slices.Equal(before, after) {
		t.Errorf("tables %v, before %v", after, before)
	}
	writeFile(t, fs, name, good)
	s := reopenStore(t, o)
	if v, err := readKey(s, 7, 0, "k"); err != nil || len(v.data) != 64<<10 {
		t.Errorf("with the bit put right, the row reads as %d bytes, %v", len(v.data), err)
	}
}

// A broken record beyond the MANIFEST's recorded fsynced size is a torn tail. That holds even if the record contains a
// tenant's key that looks like another valid record. The lost rows are replayed from the log.
func TestTornManifest(t *testing.T) {
	sum := crc32.Checksum([]byte{1}, crc32.MakeTable(crc32.Castagnoli))
	chunk := binary.LittleEndian.AppendUint32(nil, (sum>>15|sum<<17)+0xa282ead8)
	key := "zzz" + string(append(chunk, 0, 0, 1)) + "zzzzzzzzz" // Embeds a valid, empty MANIFEST chunk.
	fs := vfs.NewMem()
	o := closedStoreWithRows(t, fs, 7)
	s, err := store.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	s.ResumeAsPrimary()
	if _, err := s.Flush(t.Context()); err != nil { // Waits for the flush that Open starts in the background.
		t.Fatal(err)
	}
	if err := put(s, 7, key, []byte("v")); err != nil {
		t.Fatal(err)
	}
	noted := readFile(t, fs, manifestSyncPath)
	if _, err := s.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	name := manifest(t, fs)
	b := readFile(t, fs, name)
	at := bytes.LastIndex(b, []byte(key))
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if at < 0 || manifest(t, fs) != name {
		t.Fatal("the key isn't in the manifest")
	}
	writeFile(t, fs, name, b[:at+len(key)+2])
	if s, err := store.Open(o); !errors.Is(err, store.ErrDamage) {
		t.Fatalf("torn below its note it opens: %v, %v", s != nil, err)
	}
	writeFile(t, fs, manifestSyncPath, noted) // As if the power had failed before the new size was recorded.
	s = reopenStore(t, o)
	if v, err := readKey(s, 7, 0, key); err != nil || v.data != "v" {
		t.Errorf("the row reads as %q, %v", v.data, err)
	}
}

// manifestSyncFS injects errors into the file that records the MANIFEST's fsynced size, when it is created, written or fsynced.
type manifestSyncFS struct {
	vfs.FS
	noRoom, noSync atomic.Bool
}

func (f *manifestSyncFS) wrap(name string, open func() (vfs.File, error)) (vfs.File, error) {
	if !strings.HasPrefix(name, manifestSyncPath) {
		return open()
	}
	if f.noRoom.Load() {
		return nil, syscall.ENOSPC
	}
	file, err := open()
	if err != nil {
		return nil, err
	}
	return manifestSyncFile{file, f}, nil
}

func (f *manifestSyncFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return f.wrap(name, func() (vfs.File, error) { return f.FS.Create(name, c) })
}

func (f *manifestSyncFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	return f.wrap(name, func() (vfs.File, error) { return f.FS.OpenReadWrite(name, c, o...) })
}

type manifestSyncFile struct {
	vfs.File
	fs *manifestSyncFS
}

func (f manifestSyncFile) sync(sync func() error) error {
	if f.fs.noSync.Load() {
		return syscall.ENOSPC
	}
	return sync()
}

func (f manifestSyncFile) Sync() error     { return f.sync(f.File.Sync) }
func (f manifestSyncFile) SyncData() error { return f.sync(f.File.SyncData) }

// If a full disk prevents recording the MANIFEST's fsynced size, only the deletion of old log segments is delayed.
func TestManifestSyncRecordOnAFullDisk(t *testing.T) {
	for _, made := range []bool{false, true} {
		fs := &manifestSyncFS{FS: vfs.NewMem()}
		fs.noRoom.Store(!made)
		o := storetest.Options(t, fs, "data")
		o.SegmentBytes, o.RetainBytes = 32<<10, 64<<10
		s := storetest.OpenWith(t, o)
		fs.noRoom.Store(true)
		for range 40 {
			if err := put(s, 7, "k", make([]byte, 8<<10)); err != nil {
				t.Fatal(err)
			}
		}
		if err := errors.Join(s.SyncLog(), s.FlushBuffers(t.Context())); err != nil {
			t.Fatal(err)
		}
		if err := s.RetireLog(); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("file there %v: retire: %v", made, err)
		}
		if first := s.Log().State().First; first != 1 {
			t.Errorf("file there %v: the log begins at %d: it was retired for a flush that isn't noted", made, first)
		}
		fs.noRoom.Store(false)
		if err := s.RetireLog(); err != nil {
			t.Error(err)
		}
		if first := s.Log().State().First; first == 1 {
			t.Errorf("file there %v: the log isn't retired", made)
		}
	}
}

// A failed fsync of the file that records the MANIFEST's fsynced size is fatal.
func TestManifestSyncRecordFsyncFails(t *testing.T) {
	fs := &manifestSyncFS{FS: vfs.NewMem()}
	o := storetest.Options(t, fs, "data")
	ends := make(chan error, 1)
	o.Fatal = func(err error) {
		select {
		case ends <- err:
		default:
		}
	}
	s, err := store.Create(o, replog.Start{})
	if err == nil {
		err = s.BeginEpoch(1, "history", 0)
	}
	if err == nil {
		err = put(s, 7, "k", []byte("v"))
	}
	if err != nil {
		t.Fatal(err)
	}
	fs.noSync.Store(true)
	ctx, cancel := context.WithCancel(t.Context())
	var flushing sync.WaitGroup
	flushing.Go(func() { _, _ = s.Flush(ctx) })
	if err := <-ends; !errors.Is(err, syscall.ENOSPC) || !strings.Contains(err.Error(), "record the synced manifest size") {
		t.Errorf("the process ends with %v", err)
	}
	cancel()
	flushing.Wait() // Flush must not run concurrently with Close.
	fs.noSync.Store(false)
	_ = s.Close()
}
