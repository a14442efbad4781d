package aio

import (
	"fmt"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Opcode is the operation of a Request.
type Opcode uint16

// The opcodes IOCB_CMD_PREAD and IOCB_CMD_PWRITE.
const (
	Read  Opcode = 0
	Write Opcode = 1
)

// Request is struct iocb of linux/aio_abi.h.
type Request struct {
	id     uint64
	_      [2]uint32
	opcode Opcode
	_      int16
	fd     uint32
	buffer uint64
	bytes  uint64
	offset int64
	_      [2]uint64
}

// NewRequest returns a request whose Event will have the given id. The request holds only the address of b, so the caller
// must keep b on the heap and reachable until that event has arrived.
func NewRequest(id int, opcode Opcode, fd int, b []byte, offset int64) Request {
	buffer := uint64(uintptr(unsafe.Pointer(unsafe.SliceData(b))))
	return Request{id: uint64(id), opcode: opcode, fd: uint32(fd), buffer: buffer, bytes: uint64(len(b)), offset: offset}
}

// ID returns the id that the request was created with.
func (r *Request) ID() int { return int(r.id) }

// Event is struct io_event, which reports that a request has completed.
type Event struct {
	id     uint64
	_      uint64
	result int64
	_      int64
}

// ID returns the id of the request.
func (e *Event) ID() int { return int(e.id) }

// Result returns the number of bytes transferred, or -1 and an error, as read and write do.
func (e *Event) Result() (int, error) {
	if e.result < 0 {
		return -1, syscall.Errno(-e.result)
	}
	return int(e.result), nil
}

// Context is a queue of requests in the kernel. Its value is the first argument of io_submit and io_getevents. Callers
// make these two calls themselves, because they must tell Go's scheduler whether the call may block.
type Context uintptr

// Setup returns a context for up to depth requests in flight. It fails if the kernel lacks AIO, a sandbox forbids it, or
// fs.aio-max-nr is exhausted.
func Setup(depth int) (c Context, err error) {
	if _, _, errno := syscall.Syscall(unix.SYS_IO_SETUP, uintptr(depth), uintptr(unsafe.Pointer(&c)), 0); errno != 0 {
		return 0, fmt.Errorf("io_setup: %w", errno)
	}
	return c, nil
}

// Destroy waits for the requests in flight, and frees the context. It takes tens of milliseconds.
func (c Context) Destroy() {
	_, _, _ = syscall.Syscall(unix.SYS_IO_DESTROY, uintptr(c), 0, 0) // This fails only for an invalid context.
}
