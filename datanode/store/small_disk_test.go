package store_test

import (
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	smallDiskBytes = 16 << 20
	// saveDir is where a smallDisk expects a checkpoint of the store in "data".
	saveDir = "save"
)

// smallDisk is a file system whose files take space. Creating a file fails if none is left. An sstable in saveDir is a hard link
// to the store's file of the same name.
type smallDisk struct {
	vfs.FS
	overflowed atomic.Bool
}

func (d *smallDisk) usedBytes() (sum uint64) {
	tables := make(map[string]uint64)
	sum = d.measure("data", tables) + d.measure(saveDir, tables)
	for _, size := range tables {
		sum += size
	}
	return sum
}

// measure records the sizes of the sstables below dir, and returns the size of the other files.
func (d *smallDisk) measure(dir string, tables map[string]uint64) (others uint64) {
	names, _ := d.List(dir)
	for _, name := range names {
		path := d.PathJoin(dir, name)
		info, err := d.FS.Stat(path)
		switch {
		case err != nil: // The file was just removed.
		case info.IsDir():
			others += d.measure(path, tables)
		case strings.HasSuffix(name, ".sst"):
			tables[name] = uint64(info.Size())
		default:
			others += uint64(info.Size())
		}
	}
	return others
}

func (d *smallDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: smallDiskBytes - min(d.usedBytes(), smallDiskBytes), TotalBytes: smallDiskBytes}, nil
}

func (d *smallDisk) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if d.usedBytes() >= smallDiskBytes {
		d.overflowed.Store(true)
		return nil, syscall.ENOSPC
	}
	return d.FS.Create(name, category)
}

func (d *smallDisk) Stat(name string) (vfs.FileInfo, error) {
	info, err := d.FS.Stat(name)
	if err != nil || !strings.HasSuffix(name, ".sst") {
		return info, err
	}
	if _, err := d.FS.Stat(d.PathJoin(saveDir, d.PathBase(name))); err == nil {
		return linkedFile{info}, nil
	}
	return info, nil
}

type linkedFile struct{ vfs.FileInfo }

func (linkedFile) Sys() any { return &syscall.Stat_t{Nlink: 2} }
