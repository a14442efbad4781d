package diskfile

import (
	"errors"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// errNoSize means that a file system reports neither a size nor free space, as some FUSE and network file systems do.
var errNoSize = errors.New("the file system reports no size")

// Usage returns the size and the free space of the file system that holds dir. After an error they are unknown, and
// callers assume that there is room.
func Usage(fs vfs.FS, dir string) (vfs.DiskUsage, error) {
	u, err := fs.GetDiskUsage(dir)
	if err == nil && u.TotalBytes == 0 && u.AvailBytes == 0 {
		err = errNoSize
	}
	return u, err
}
