package storetest

import (
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// SizedDisk is a file system of 1 TiB that reports the free space which the test sets. Its writes succeed regardless.
type SizedDisk struct {
	vfs.FS
	FreeBytes atomic.Uint64
}

// NewSizedDisk wraps fs.
func NewSizedDisk(fs vfs.FS, freeBytes uint64) *SizedDisk {
	d := &SizedDisk{FS: fs}
	d.FreeBytes.Store(freeBytes)
	return d
}

// GetDiskUsage implements vfs.FS.
func (d *SizedDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: d.FreeBytes.Load(), TotalBytes: 1 << 40}, nil
}
