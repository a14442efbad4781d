package diskread

import (
	"syscall"
	_ "unsafe" // For go:linkname.
)

// Go has no public way to say that a system call will block. The runtime keeps these two functions linkable for that
// purpose, and has promised not to change them: see go.dev/issue/67401.

//go:linkname entersyscallblock runtime.entersyscallblock
func entersyscallblock()

//go:linkname exitsyscall runtime.exitsyscall
func exitsyscall()

// blockingSyscall makes a system call that is expected to block. Unlike syscall.Syscall6, it first gives the calling
// goroutine's P to another thread, so that other goroutines keep running.
//
//go:uintptrescapes
//go:noinline
func blockingSyscall(trap, a1, a2, a3, a4, a5 uintptr) (int, error) {
	return result(syscallWithoutP(trap, a1, a2, a3, a4, a5))
}

// syscallWithoutP must neither grow the stack nor call the race detector, because both need a P.
//
//go:nosplit
//go:norace
func syscallWithoutP(trap, a1, a2, a3, a4, a5 uintptr) (r1, r2 uintptr, errno syscall.Errno) {
	entersyscallblock()
	r1, r2, errno = syscall.RawSyscall6(trap, a1, a2, a3, a4, a5, 0)
	exitsyscall()
	return r1, r2, errno
}

// result converts the results of a system call that returns a count.
func result(n, _ uintptr, errno syscall.Errno) (int, error) {
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}
