package replog

import (
	"bytes"
	"errors"
	"strings"
	"syscall"
	"testing"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// noted returns a log with n fsynced entries. Only the watermark records that fsync; no record does.
func noted(t *testing.T, fs *vfs.MemFS, n int) *Log {
	t.Helper()
	l := newTestLog(t, fs)
	appendN(t, l, n, 100)
	must(t, l.Sync())
	must(t, l.PersistSyncWatermark())
	return l
}

// Corruption below the watermark is reported as damage. Beyond the watermark it is a torn tail.
func TestNoteTellsDamage(t *testing.T) {
	for _, c := range []struct {
		name   string
		file   string
		change func([]byte) []byte
		want   error
		last   uint64
	}{
		{"nothing", segmentName(1), bytes.Clone, nil, 4},
		{"a flip in the last noted entry", segmentName(1), func(b []byte) []byte { return flip(len(b) - 300)(b) }, ErrDamaged, 0},
		{"a cut in it", segmentName(1), func(b []byte) []byte { return b[:len(b)-300] }, ErrDamaged, 0},
		{"a flip behind it", segmentName(1), func(b []byte) []byte { return flip(len(b) - 2)(b) }, nil, 3},
		{"a torn slot", watermarkSlots.Name, flip(20), nil, 4},
		{"the other slot", watermarkSlots.Name, flip(diskfile.SlotSector + 20), nil, 4},
		{"both", watermarkSlots.Name, func(b []byte) []byte { return flip(20)(flip(diskfile.SlotSector + 20)(b)) }, ErrDamaged, 0},
		{"both of the commit index", watermarkSlots.Name, func(b []byte) []byte {
			return flip(commitSlots.At + 20)(flip(commitSlots.At + diskfile.SlotSector + 20)(b))
		}, ErrDamaged, 0},
		{"one of them", watermarkSlots.Name, flip(commitSlots.At + 20), nil, 4},
		{"another version", watermarkSlots.Name, func(b []byte) []byte { b[8] = 2; return b }, ErrFormat, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			fs := vfs.NewMem()
			l := noted(t, fs, 3)
			appendN(t, l, 1, 100) // Neither a record nor the watermark covers this entry.
			must(t, l.Close())
			l, err := reopenWith(t, fs, c.file, c.change)
			if !errors.Is(err, c.want) || c.want == nil && err != nil {
				t.Fatalf("it opens with %v, want %v", err, c.want)
			}
			if err != nil {
				return
			}
			if st := l.State(); st.Last != c.last {
				t.Errorf("the last entry is %d, want %d", st.Last, c.last)
			}
			must(t, l.Close())
		})
	}
}

// After a truncation the offsets are reused, and the old watermark must not apply to them.
func TestNoteOutlivesNoCut(t *testing.T) {
	fs := vfs.NewMem()
	l := noted(t, fs, 5)
	must(t, l.TruncateAfter(2))
	must(t, l.Close())
	l, err := Open(testOptions(fs))
	must(t, err)
	if st := l.State(); st.Last != 2 {
		t.Errorf("the last entry is %d", st.Last)
	}
	appendN(t, l, 1, 10)
	must(t, l.Sync())
	must(t, l.PersistSyncWatermark())
	must(t, l.Close())
	l, err = Open(testOptions(fs))
	must(t, err)
	must(t, l.Close())
}

// A missing last segment is reported as damage if the watermark refers to it.
func TestLostSegment(t *testing.T) {
	fs := vfs.NewMem()
	l := noted(t, fs, 40)
	last := l.segs[len(l.segs)-1].path
	if len(l.segs) < 2 {
		t.Fatal("one segment")
	}
	must(t, l.Close())
	must(t, fs.Remove(last))
	if l, err := Open(testOptions(fs)); !errors.Is(err, ErrDamaged) {
		t.Errorf("it opens: %v, %v", l, err)
	}
}

// While full is set, fullFS fails to create files (EMFILE), and has no space for writes to the watermark file.
type fullFS struct {
	vfs.FS
	full *bool
}

func (f fullFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if *f.full {
		return nil, syscall.EMFILE
	}
	return f.FS.Create(name, c)
}

func (f fullFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	file, err := f.FS.OpenReadWrite(name, c, o...)
	if err == nil && strings.HasSuffix(name, watermarkSlots.Name) {
		file = fullFile{file, f.full}
	}
	return file, err
}

type fullFile struct {
	vfs.File
	full *bool
}

func (f fullFile) WriteAt(b []byte, at int64) (int, error) {
	if *f.full {
		return 0, syscall.ENOSPC
	}
	return f.File.WriteAt(b, at)
}

// If the disk is too full for the watermark, the log keeps working and writes the watermark later.
func TestNoteOnFullDisk(t *testing.T) {
	full := true
	mem := vfs.NewMem()
	makeDir(t, mem)
	o := testOptions(fullFS{mem, &full})
	full = false
	l, err := Create(o, Start{History: "h"})
	must(t, err)
	for range 2 { // The first round creates the file, and the second updates it.
		appendN(t, l, 2, 10)
		must(t, l.Sync())
		full = true
		must(t, l.PersistSyncWatermark())
		if l.watermark.offset == l.State().SyncedOffset {
			t.Error("noted without room")
		}
		full = false
		must(t, l.PersistSyncWatermark())
		if l.watermark.offset != l.State().SyncedOffset {
			t.Error("not noted with room")
		}
	}
	must(t, l.Close())
}

// A segment that was never fsynced may be lost in a power failure, and a truncation may then reuse its number. A watermark written before
// the failure must not apply to the new segment.
func TestNoteOfUnsyncedSegment(t *testing.T) {
	fs := vfs.NewCrashableMem()
	l := newTestLog(t, fs)
	appendN(t, l, 5, 100)
	must(t, l.Sync())
	l.opts.SegmentBytes = 1
	appendN(t, l, 1, 10) // This starts a new segment.
	must(t, l.PersistSyncWatermark())
	fs = fs.CrashClone(vfs.CrashCloneCfg{})
	must(t, l.Close())
	l, err := Open(testOptions(fs))
	must(t, err)
	must(t, l.TruncateAfter(2))
	fs = fs.CrashClone(vfs.CrashCloneCfg{})
	must(t, l.Close())
	l, err = Open(testOptions(fs))
	must(t, err)
	if st := l.State(); st.Last != 2 {
		t.Errorf("the last entry is %d", st.Last)
	}
	must(t, l.Close())
}

// Truncated entries remain in the old segment, beyond the watermark's offset. They must not reappear if the segment that overrides them is
// lost or corrupt.
func TestLostCut(t *testing.T) {
	for _, c := range []struct {
		name string
		harm func(t *testing.T, fs *vfs.MemFS, path string)
		more bool // Whether entries are appended after the truncation.
		roll bool // Whether another segment follows.
	}{
		{"lost", removeFile, true, false},
		{"lost at once", removeFile, false, false},
		{"broken", breakHeader, true, false},
		{"broken at once", breakHeader, false, false},
		{"broken before another", breakHeader, true, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			fs := vfs.NewMem()
			l := noted(t, fs, 5)
			must(t, l.TruncateAfter(2))
			if c.more {
				appendN(t, l, 1, 10)
				must(t, l.Sync())
				must(t, l.PersistSyncWatermark())
			}
			path := l.current.path
			if c.roll {
				l.opts.SegmentBytes = 1
				appendN(t, l, 1, 10)
			}
			must(t, l.Close())
			c.harm(t, fs, path)
			if l, err := Open(testOptions(fs)); !errors.Is(err, ErrDamaged) {
				t.Errorf("it opens: %v", err)
				if err == nil {
					t.Errorf("with %+v", l.State())
				}
			}
		})
	}
}

func removeFile(t *testing.T, fs *vfs.MemFS, path string) {
	t.Helper()
	must(t, fs.Remove(path))
}

func breakHeader(t *testing.T, fs *vfs.MemFS, path string) {
	t.Helper()
	f, err := fs.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	must(t, err)
	_, err = f.WriteAt([]byte{0xff}, 30)
	must(t, errors.Join(err, f.Close()))
}
