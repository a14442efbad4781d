package pastusage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/atomicfile"
)

// errDamaged means that a file could be read, but doesn't hold what was written.
var errDamaged = errors.New("the file is damaged")

const (
	marksFile = "marks"
	// fileOverheadBytes bounds what a file has besides its frame.
	fileOverheadBytes = 16
	// freeBytesMin is the free space below which nothing is stored, so that the past usage never takes what Raft needs.
	freeBytesMin = 2 * ArchiveBytesMax
	// lossWarningSpan is how long Warnings mentions the files that could not be loaded.
	lossWarningSpan = 24 * time.Hour
)

// Files stores an Archive in a directory, with one file for each frame and one for the marks. A file has the CRC-32C of an encoded
// UsageBatch, and then the batch. Failures are logged and show in Warnings, which is the only method that is safe for concurrent use.
type Files struct {
	machine machine.Machine
	dir     string
	log     *slog.Logger
	stored  map[string]uint64 // The version of each file.

	mu       sync.Mutex
	loadErr  error
	loadedAt time.Time
	saveErr  error
}

// NewFiles doesn't access the directory. The first Save that has something to store creates it.
func NewFiles(m machine.Machine, dir string, log *slog.Logger) *Files {
	return &Files{machine: m, dir: dir, log: log, stored: map[string]uint64{}}
}

func fileName(f *atollpb.UsageFrame) string {
	return fmt.Sprintf("%ds-%d-%016x", f.StepMs/1000, f.AtMs/1000, f.Writer)
}

func checksum(data []byte) uint32 { return crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli)) }

func (f *Files) read(name string) (*atollpb.UsageBatch, error) {
	batch := &atollpb.UsageBatch{}
	if strings.HasSuffix(name, ".tmp") { // A crash has interrupted the write.
		return batch, nil
	}
	path := filepath.Join(f.dir, name)
	info, err := f.machine.Stat(path)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, errors.New("it is not a regular file")
	}
	if info.Size() > fileBytesMax {
		return nil, fmt.Errorf("%w: it has more than %d bytes", errDamaged, fileBytesMax)
	}
	data, err := f.machine.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if len(data) <= crc32.Size || binary.BigEndian.Uint32(data) != checksum(data[crc32.Size:]) {
		return nil, fmt.Errorf("%w: its checksum is wrong", errDamaged)
	}
	if err := proto.Unmarshal(data[crc32.Size:], batch); err != nil {
		return nil, fmt.Errorf("%w: %w", errDamaged, err)
	}
	return batch, nil
}

// readAll calls visit for each file. The name is empty for an error of the directory itself.
func (f *Files) readAll(visit func(name string, batch *atollpb.UsageBatch, err error)) {
	entries, err := f.machine.ReadDir(f.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		visit("", nil, err)
	}
	for _, entry := range entries {
		batch, err := f.read(entry.Name())
		visit(entry.Name(), batch, err)
	}
}

// Verify calls report for each file in dir that can't be loaded. It changes nothing.
func Verify(dir string, report func(name string, err error)) {
	files := Files{dir: dir}
	files.readAll(func(name string, _ *atollpb.UsageBatch, err error) {
		if err != nil {
			report(name, fmt.Errorf("%w; it holds only past usage, and can be deleted", err))
		}
	})
}

// Load merges the intact files into an Archive. The next Save replaces or removes the damaged ones.
func (f *Files) Load(now time.Time, a *Archive) {
	all := &atollpb.UsageBatch{}
	var failures []error
	f.readAll(func(name string, batch *atollpb.UsageBatch, err error) {
		if err == nil || errors.Is(err, errDamaged) {
			f.stored[name] = versionOf(batch)
		}
		if err != nil {
			failures = append(failures, fmt.Errorf("%s: %w", filepath.Join(f.dir, name), err))
		}
		all.Frames = append(all.Frames, batch.GetFrames()...)
		all.Marks = append(all.Marks, batch.GetMarks()...)
	})
	a.Merge(now, all)
	if len(failures) == 0 {
		return
	}
	f.log.Warn("skipped files of the past usage: the charts have gaps, unless another metadata node has a copy", "files", len(failures), "err", failures[0])
	f.mu.Lock()
	defer f.mu.Unlock()
	f.loadedAt = now
	f.loadErr = fmt.Errorf("skipped %d of its files of past usage, which leaves gaps unless another metadata node has a copy: %w", len(failures), failures[0])
}

func versionOf(file *atollpb.UsageBatch) uint64 {
	if frames := file.GetFrames(); len(frames) > 0 {
		return uint64(frames[0].UntilMs)
	}
	return digestOf(file.GetMarks())
}

// Save makes the files equal to an Archive. After a failure, the next call writes what is still missing.
func (f *Files) Save(a *Archive) {
	err := f.save(a)
	f.mu.Lock()
	previous := f.saveErr
	f.saveErr = err
	f.mu.Unlock()
	if err != nil && previous == nil {
		f.log.Warn("the past usage can't be stored, and is kept in memory meanwhile", "err", err)
	} else if err == nil && previous != nil {
		f.log.Info("the past usage is stored again")
	}
}

func (f *Files) save(a *Archive) error {
	files := map[string]*atollpb.UsageBatch{}
	for _, frame := range a.allFrames() {
		files[fileName(frame.UsageFrame)] = &atollpb.UsageBatch{Frames: []*atollpb.UsageFrame{frame.UsageFrame}}
	}
	if marks, _ := a.allMarks(); len(marks) > 0 {
		files[marksFile] = &atollpb.UsageBatch{Marks: marks}
	}
	if _, err := f.machine.Stat(f.dir); errors.Is(err, fs.ErrNotExist) && len(files) > 0 {
		clear(f.stored)
		if err := f.machine.Mkdir(f.dir, 0o700); err != nil {
			return err
		}
		if err := atomicfile.SyncDirOn(f.machine, filepath.Dir(f.dir)); err != nil {
			return err
		}
	}
	for name, version := range f.stored {
		if file := files[name]; file == nil {
			if err := f.machine.Remove(filepath.Join(f.dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
			delete(f.stored, name)
		} else if versionOf(file) == version {
			delete(files, name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if err := f.write(name, files[name]); err != nil {
			return err
		}
	}
	return nil
}

func (f *Files) write(name string, file *atollpb.UsageBatch) error {
	if space, err := f.machine.DiskSpace(f.dir); err == nil && space.AvailableBytes < freeBytesMin {
		return fmt.Errorf("the disk of %s has less than %d MiB free", f.dir, freeBytesMin>>20)
	}
	data, err := proto.MarshalOptions{}.MarshalAppend(make([]byte, crc32.Size), file)
	if err != nil {
		return err
	}
	binary.BigEndian.PutUint32(data, checksum(data[crc32.Size:]))
	f.stored[name] = 0 // A write that fails may leave the file.
	if err := atomicfile.WriteOn(f.machine, filepath.Join(f.dir, name), data); err != nil {
		return err
	}
	f.stored[name] = versionOf(file)
	return nil
}

// Warnings describes the recent failures of the given node's files.
func (f *Files) Warnings(now time.Time, node string) (warnings []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.loadErr != nil && now.Sub(f.loadedAt) < lossWarningSpan {
		warnings = append(warnings, strings.ToValidUTF8(fmt.Sprintf("metadata node %s %v", node, f.loadErr), "?"))
	}
	if f.saveErr != nil {
		warnings = append(warnings, strings.ToValidUTF8(fmt.Sprintf("metadata node %s can't store the past usage, and keeps it in memory: %v", node, f.saveErr), "?"))
	}
	return warnings
}
