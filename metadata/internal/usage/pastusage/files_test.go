package pastusage

import (
	"io/fs"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// failingDisk refuses everything after some operations. That leaves the files as a crash does.
type failingDisk struct {
	machine.Host
	left int
}

func (d *failingDisk) admit() error {
	d.left--
	if d.left < 0 {
		return syscall.ENOSPC
	}
	return nil
}

func (d *failingDisk) Access(_ machine.AccessKind, _ string, operation func() error) error {
	if err := d.admit(); err != nil {
		return err
	}
	return operation()
}

func (d *failingDisk) DiskSpace(string) (machine.Space, error) {
	return machine.Space{AvailableBytes: freeBytesMin}, nil
}

func (d *failingDisk) OpenFile(name string, flag int, perm fs.FileMode) (machine.File, error) {
	if err := d.admit(); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(name, flag, perm)
	return failingFile{f, d}, err
}

type failingFile struct {
	machine.File
	disk *failingDisk
}

func (f failingFile) Sync() error { return f.disk.admit() }

func (f failingFile) Write(data []byte) (int, error) {
	if err := f.disk.admit(); err != nil {
		n, _ := f.File.Write(data[:len(data)/2])
		return n, err
	}
	return f.File.Write(data)
}

type storedArchive struct {
	Archive
	disk  failingDisk
	files *Files
}

func load(dir string) *storedArchive {
	s := &storedArchive{disk: failingDisk{left: math.MaxInt}}
	s.files = NewFiles(machine.Simulated(&s.disk), dir, slog.New(slog.DiscardHandler))
	s.files.Load(at(0), &s.Archive)
	return s
}

func (s *storedArchive) warnings() string { return strings.Join(s.files.Warnings(at(0), "m"), "\n") }

// saveAndCompare checks that the directory has the archive and nothing else. The archive must have marks.
func (s *storedArchive) saveAndCompare(t *testing.T) {
	t.Helper()
	s.files.Save(&s.Archive)
	loaded := load(s.files.dir)
	if !proto.Equal(loaded.Inventory(), s.Inventory()) || loaded.warnings() != "" {
		t.Fatalf("loaded %v, want %v: %s", loaded.Inventory(), s.Inventory(), loaded.warnings())
	}
	if entries, _ := os.ReadDir(s.files.dir); len(entries) != len(s.allFrames())+1 {
		t.Fatalf("%d frames are in the files %v", len(s.allFrames()), entries)
	}
}

func newStoredArchive(t *testing.T) *storedArchive {
	s := load(filepath.Join(t.TempDir(), "history"))
	s.Merge(at(0), &atollpb.UsageBatch{Marks: []*atollpb.UsageMark{{AtMs: 1}}})
	return s
}

func TestFailureAtEachOperation(t *testing.T) {
	for operations := 0; ; operations++ {
		for _, crashes := range []bool{true, false} {
			s, r := newStoredArchive(t), NewRecorder()
			points := map[Subject]*atollpb.UsagePoint{{}: fullStep(1, 0)}
			s.Merge(at(0), r.Record(at(0), points))
			s.saveAndCompare(t)
			s.Merge(at(1), r.Record(at(1), points))
			s.disk.left = operations
			s.files.Save(&s.Archive)
			if s.disk.left >= 0 {
				return
			}
			if !strings.Contains(s.warnings(), "no space left") {
				t.Fatalf("after %d operations, the warnings are %q", operations, s.warnings())
			}
			s.disk.left = math.MaxInt
			if crashes {
				s = load(s.files.dir)
			}
			s.saveAndCompare(t)
			got := archived(&s.Archive, 2, Subject{}, "30d")
			if got != "[0:1/30:0]" && got != "[0:2/60:0]" || s.warnings() != "" {
				t.Fatalf("after %d operations: %s, %s", operations, got, s.warnings())
			}
		}
	}
}

func TestDroppedFramesLeaveNoFiles(t *testing.T) {
	s := newStoredArchive(t)
	record(&s.Archive, 0, 5)
	s.saveAndCompare(t)
	record(&s.Archive, 6, 130)
	s.saveAndCompare(t)
}

func TestDamagedFileCostsOnlyItsFrame(t *testing.T) {
	for name, damage := range map[string]func([]byte) []byte{
		"empty":     func([]byte) []byte { return nil },
		"truncated": func(b []byte) []byte { return b[:len(b)/2] },
		"zeros":     func(b []byte) []byte { return make([]byte, len(b)) },
		"flipped":   func(b []byte) []byte { return append(b[:len(b)-1], b[len(b)-1]^1) },
		"huge":      func([]byte) []byte { return make([]byte, fileBytesMax+1) },
	} {
		t.Run(name, func(t *testing.T) {
			peer := newStoredArchive(t)
			record(&peer.Archive, 0, 2)
			peer.saveAndCompare(t)
			path := filepath.Join(peer.files.dir, fileName(peer.allFrames()[1].UsageFrame))
			data, err := os.ReadFile(path)
			must(t, err)
			must(t, os.WriteFile(path, damage(data), 0o600))
			found := ""
			Verify(peer.files.dir, func(name string, _ error) { found += name })
			s := load(peer.files.dir)
			if found != filepath.Base(path) || !strings.Contains(s.warnings(), path+": the file is damaged") {
				t.Errorf("Verify found %q, and the warnings are %q", found, s.warnings())
			}
			if got := archived(&s.Archive, 3, Subject{}, "1h"); got != "[0:1/30:0 2:1/30:2]" {
				t.Errorf("the points are %s", got)
			}
			must(t, s.Fetch(at(3), peer.answer))
			s.saveAndCompare(t)
		})
	}
}
