package diskfile

import (
	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// Uncache tells the kernel that the first bytes of a file needn't stay in memory. It is a hint: nothing that is read or written changes by it.
func Uncache(f vfs.File, bytes int64) {
	if fd := f.Fd(); fd != vfs.InvalidFd && bytes > 0 { // 0 would mean all
		_ = unix.Fadvise(int(fd), 0, bytes, unix.FADV_DONTNEED)
	}
}
