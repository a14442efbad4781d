package diskfile

import (
	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// Uncache asks the kernel to evict the given number of bytes at the start of a file from the page cache. The file's
// content is not affected.
func Uncache(f vfs.File, bytes int64) {
	if fd := f.Fd(); fd != vfs.InvalidFd && bytes > 0 { // To fadvise, a length of 0 would mean the whole file.
		_ = unix.Fadvise(int(fd), 0, bytes, unix.FADV_DONTNEED)
	}
}
