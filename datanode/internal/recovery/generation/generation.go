// Package generation manages the generations in a data node's directory. A generation is one complete store, with its
// rows and its log, in generations/NUMBER. The file CURRENT names the generation that is served. A full sync stages its
// files under the next number, and becomes current by one atomic rename of CURRENT.
package generation

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Names in a data node's directory.
const (
	StoresDir      = "generations"
	CheckpointsDir = "checkpoints" // Scratch space, which Prepare empties.
	CurrentFile    = "CURRENT"
)

// Dir is a data node's directory.
type Dir struct {
	FS   vfs.FS
	Root string
}

// Path returns the path of a name in the directory.
func (d Dir) Path(elem ...string) string {
	return d.FS.PathJoin(append([]string{d.Root}, elem...)...)
}

// NumberOf returns the number of a store's generation.
func (d Dir) NumberOf(s *store.Store) uint64 {
	n, _ := strconv.ParseUint(d.FS.PathBase(s.Dir()), 10, 64)
	return n
}

// StorePath returns the path of a generation's store.
func (d Dir) StorePath(n uint64) string { return d.Path(StoresDir, strconv.FormatUint(n, 10)) }

// Prepare creates the directories, and removes the checkpoints that an earlier process left behind.
func (d Dir) Prepare() error {
	if err := d.FS.RemoveAll(d.Path(CheckpointsDir)); err != nil {
		return err
	}
	for _, sub := range [...]string{StoresDir, CheckpointsDir} {
		if err := d.FS.MkdirAll(d.Path(sub), 0o700); err != nil {
			return err
		}
	}
	return nil
}

// Current returns the number of the generation being served, 0 if there is none.
func (d Dir) Current() (uint64, error) {
	b, err := diskfile.Read(d.FS, d.Path(CurrentFile))
	if errors.Is(err, os.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, fmt.Errorf("read %s: %w", CurrentFile, err)
	}
	return parseCurrent(b)
}

// CURRENT is one line with a fixed name, the format, the generation's number, and the CRC-32C of the preceding text in
// hex. Without the checksum, a flipped bit in the number could select another generation.
const (
	currentName   = "atoll-current"
	currentFormat = 1
)

func appendCurrent(b []byte, n uint64) []byte {
	b = fmt.Appendf(b, "%s %d %d", currentName, currentFormat, n)
	return fmt.Appendf(b, " %08x\n", replog.Checksum(b))
}

func parseCurrent(b []byte) (uint64, error) {
	fields := strings.Fields(string(b))
	if len(fields) < 2 || fields[0] != currentName {
		return 0, fmt.Errorf("%w: the file %s has the invalid content %q", store.ErrDamage, CurrentFile, b)
	}
	// Check the format first, because another format may store its checksum elsewhere.
	if format := fields[1]; format != strconv.Itoa(currentFormat) {
		return 0, fmt.Errorf("%w: %s has format %s, this program reads format %d", store.ErrFormat, CurrentFile, format, currentFormat)
	}
	if len(fields) < 3 {
		return 0, fmt.Errorf("%w: the file %s has the invalid content %q", store.ErrDamage, CurrentFile, b)
	}
	n, err := strconv.ParseUint(fields[2], 10, 64)
	if err != nil || n == 0 || !bytes.Equal(b, appendCurrent(nil, n)) {
		return 0, fmt.Errorf("%w: the file %s has the invalid content %q", store.ErrDamage, CurrentFile, b)
	}
	return n, nil
}

// SetCurrent points CURRENT at a generation, durably.
func (d Dir) SetCurrent(n uint64) error {
	return diskfile.Write(d.FS, d.Path(CurrentFile), appendCurrent(nil, n))
}

// List returns the numbers of the generations on disk, ascending.
func (d Dir) List() ([]uint64, error) {
	names, err := d.FS.List(d.Path(StoresDir))
	if err != nil {
		return nil, err
	}
	var list []uint64
	for _, name := range names {
		if n, err := strconv.ParseUint(name, 10, 64); err == nil {
			list = append(list, n)
		}
	}
	slices.Sort(list)
	return list, nil
}

// Remove deletes a generation.
func (d Dir) Remove(n uint64) error { return d.FS.RemoveAll(d.StorePath(n)) }
