package resp

import (
	"syscall"
	"unsafe"
)

// rawSyscallBytes is up to how many bytes a transfer is brief, since it copies them within microseconds.
const rawSyscallBytes = 64 << 10

// transfer reads from a non-blocking socket, or writes to it. A brief one doesn't tell Go's scheduler, which saves a
// twentieth of what a GET costs: it can't block, and a collection waits for it no longer than for a loop that runs.
func transfer(call uintptr, fd int, b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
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
