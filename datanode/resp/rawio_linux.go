package resp

import (
	"syscall"
	"unsafe"

	"github.com/atolldb/atoll/internal/host/machine"
)

// rawSyscallBytes is the size up to which a read or write takes only microseconds, so that it can be a raw system call.
const rawSyscallBytes = 64 << 10

// transfer reads from or writes to a non-blocking socket. call is SYS_READ or SYS_WRITE. A small transfer bypasses the
// Go scheduler, which saves about 5% of the cost of a GET. That is safe because it can't block, and so delays a GC
// pause only by microseconds.
func transfer(m machine.Machine, call uintptr, fd int, b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	if !m.IsReal() {
		if call == syscall.SYS_READ {
			return m.Sockets().Read(fd, b)
		}
		return m.Sockets().Write(fd, b)
	}
	start := unsafe.Pointer(unsafe.SliceData(b))
	var r uintptr
	var errno syscall.Errno
	if len(b) <= rawSyscallBytes {
		r, _, errno = syscall.RawSyscall(call, uintptr(fd), uintptr(start), uintptr(len(b)))
	} else {
		r, _, errno = syscall.Syscall(call, uintptr(fd), uintptr(start), uintptr(len(b)))
	}
	if errno != 0 {
		return -1, errno
	}
	return int(r), nil
}
