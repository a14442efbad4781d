// Package atomicfile atomically replaces files, and protects JSON records with a checksum. Write and SyncDir work on
// the operating system's files. Replace and SyncDirIn take any filesystem; datanode/diskfile applies them to Pebble's.
package atomicfile

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"

	"github.com/atolldb/atoll/internal/host/machine"
)

// ErrNoSync matches the errors of steps other than an fsync, such as a write or a rename. The operation can then be
// retried. After a failed fsync, the content of the disk is unknown.
var ErrNoSync = errors.New("nothing was fsynced")

type noSyncError struct{ error }

func (e noSyncError) Unwrap() error        { return e.error }
func (e noSyncError) Is(target error) bool { return target == ErrNoSync }

// NoSync marks err as having occurred before any fsync: the result matches ErrNoSync.
func NoSync(err error) error { return noSyncError{err} }

// File is an open file or directory of an FS.
type File interface {
	io.WriteCloser
	Sync() error
}

// FS is a filesystem whose open files have the type F.
type FS[F File] interface {
	Create(path string) (F, error) // Creates or truncates a file.
	OpenDir(path string) (F, error)
	Rename(from, to string) error
	Remove(path string) error
}

// Replace writes a file so that a crash at any step leaves either the old or the new content: temporary file, fsync,
// rename, fsync of the directory. It returns the new file, open and positioned at its end. A crash may leave a file
// whose name ends in ".tmp". Calls for the same path must not run concurrently.
func Replace[F File](fs FS[F], path string, write func(io.Writer) error) (none F, err error) {
	temp := path + ".tmp"
	f, err := fs.Create(temp)
	if err != nil {
		return none, NoSync(fmt.Errorf("write %s: %w", path, err))
	}
	discard := func(err error) error {
		return fmt.Errorf("write %s: %w", path, errors.Join(err, f.Close(), fs.Remove(temp)))
	}
	if err := write(f); err != nil {
		return none, NoSync(discard(err))
	}
	if err := f.Sync(); err != nil {
		return none, discard(err)
	}
	if err := fs.Rename(temp, path); err != nil {
		return none, NoSync(discard(err))
	}
	if err := SyncDirIn(fs, filepath.Dir(path)); err != nil {
		return none, errors.Join(err, f.Close())
	}
	return f, nil
}

// WriteIn replaces the file at path with data, as Replace does, and closes the file.
func WriteIn[F File](fs FS[F], path string, data []byte) error {
	f, err := Replace(fs, path, func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
	if err != nil {
		return err
	}
	return f.Close()
}

// SyncDirIn fsyncs a directory, which makes the creation, renaming and removal of its files durable.
func SyncDirIn[F File](fs FS[F], dir string) error {
	d, err := fs.OpenDir(dir)
	if err != nil {
		return NoSync(fmt.Errorf("open directory %s: %w", dir, err))
	}
	if err := errors.Join(d.Sync(), d.Close()); err != nil {
		return fmt.Errorf("sync directory %s: %w", dir, err)
	}
	return nil
}

// Write is WriteIn for the operating system's files. The file is readable only by its owner.
func Write(path string, data []byte) error { return WriteOn(machine.Machine{}, path, data) }

// WriteOn is Write on the machine m.
func WriteOn(m machine.Machine, path string, data []byte) error {
	return WriteIn(machineFS{m}, path, data)
}

// SyncDir is SyncDirIn for the operating system's files.
func SyncDir(path string) error { return SyncDirOn(machine.Machine{}, path) }

// SyncDirOn is SyncDir on the machine m.
func SyncDirOn(m machine.Machine, path string) error { return SyncDirIn(machineFS{m}, path) }

// machineFS is a machine's filesystem. It creates files that only their owner can read.
type machineFS struct{ machine.Machine }

func (m machineFS) OpenDir(path string) (machine.File, error) { return m.Open(path) }

func (m machineFS) Create(path string) (machine.File, error) {
	f, err := m.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	if err := f.Chmod(0o600); err != nil { // A temporary file left by a crash may have another mode.
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// Seal computes a record's checksum and stores it in *checksum, which must be a field of the record. The checksum is
// the hexadecimal CRC-32C of the record's JSON encoding with that field empty.
func Seal(record any, checksum *string) error {
	*checksum = ""
	b, err := json.Marshal(record)
	if err != nil {
		return err
	}
	*checksum = fmt.Sprintf("%08x", crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)))
	return nil
}

// WriteSealed stores the record's checksum in *checksum, a field of the record, and atomically writes the record as
// indented JSON.
func WriteSealed(path string, record any, checksum *string) error {
	return WriteSealedOn(machine.Machine{}, path, record, checksum)
}

// WriteSealedOn is WriteSealed on the machine m.
func WriteSealedOn(m machine.Machine, path string, record any, checksum *string) error {
	if err := Seal(record, checksum); err != nil {
		return err
	}
	b, err := json.MarshalIndent(record, "", "  ")
	if err != nil {
		return err
	}
	return WriteOn(m, path, append(b, '\n'))
}

// Sealed reports whether *checksum, a field of the record, matches the record's content.
func Sealed(record any, checksum *string) bool {
	had := *checksum
	return Seal(record, checksum) == nil && *checksum == had
}
