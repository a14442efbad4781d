package resp

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// A batch ends at batchMax transfers, or at batchBytes. It takes some hundred microseconds then, for which Go can't stop the goroutine.
	batchMax, batchBytes = 16, 256 << 10
	// batchMin transfers are worth the two system calls of a batch.
	batchMin = 3
)

// errNoAIO says that the kernel gives this process no asynchronous I/O.
var errNoAIO = errors.New("no asynchronous I/O")

// aioBatcher reads from several non-blocking sockets, or writes to them, with two system calls.
//
// A command that comes alone costs a read and a write, and on a virtual machine entering the kernel is half of what these take. Linux' old interface for
// asynchronous I/O saves that: on a socket that doesn't block, io_submit makes each transfer at once, as read or write would, and io_getevents only fetches the
// results. So nothing is under way between two calls, and buffers have the owners that they always had. io_uring is no faster at this, and the default profile of
// containers forbids it.
//
// A nil batcher, or one that another goroutine uses just now, makes the transfers one by one.
type aioBatcher struct {
	log      *slog.Logger
	mu       sync.Mutex
	context  uintptr // of io_setup; 0 once the batcher is closed, or has failed
	requests [batchMax]aioRequest
	pointers [batchMax]*aioRequest
	events   [batchMax]aioEvent
	// pinned is the transfers that requests has the addresses of. Through it their buffers escape to the heap, where nothing moves, and stay alive.
	pinned []socketIO
}

// socketIO is one transfer and its result, which is that of transfer.
type socketIO struct {
	fd  int
	b   []byte // at most rawSyscallBytes, and not empty
	n   int
	err error
}

// aioRequest is struct iocb of linux/aio_abi.h.
type aioRequest struct {
	data   uint64
	_      [2]uint32
	opcode uint16
	_      int16
	fd     uint32
	buffer uint64
	bytes  uint64
	_      [3]uint64
}

// aioEvent is struct io_event.
type aioEvent struct {
	data   uint64
	_      uint64
	result int64
	_      int64
}

// The opcodes IOCB_CMD_PREAD and IOCB_CMD_PWRITE.
const aioRead, aioWrite = 0, 1

// openBatcher returns a batcher that was seen to work. The kernel may be without the interface, a sandbox may forbid it, and fs.aio-max-nr may be used up.
func openBatcher(log *slog.Logger) (*aioBatcher, error) {
	b := &aioBatcher{log: log}
	if _, _, errno := syscall.Syscall(unix.SYS_IO_SETUP, batchMax, uintptr(unsafe.Pointer(&b.context)), 0); errno != 0 {
		return nil, fmt.Errorf("%w: io_setup: %w", errNoAIO, errno)
	}
	for i := range b.pointers {
		b.pointers[i] = &b.requests[i]
	}
	if err := b.probe(); err != nil {
		b.close()
		return nil, err
	}
	return b, nil
}

// probe tries a write, a read, and a read that finds nothing, on sockets of its own.
func (b *aioBatcher) probe() error {
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("make sockets: %w", err)
	}
	defer func() { _, _ = syscall.Close(pair[0]), syscall.Close(pair[1]) }()
	list := []socketIO{{fd: pair[0], b: []byte{1}}, {fd: pair[1], b: []byte{0}}, {fd: pair[1], b: []byte{0}}}
	for i, opcode := range [...]uint16{aioWrite, aioRead, aioRead} {
		if b.submit(opcode, list[i:i+1]) != 1 {
			return errors.New("io_submit takes no socket")
		}
	}
	if list[0].n != 1 || list[1].n != 1 || list[1].b[0] != 1 || !errors.Is(list[2].err, syscall.EAGAIN) {
		return fmt.Errorf("io_submit doesn't transfer as read and write do: %v", list)
	}
	return nil
}

func (b *aioBatcher) close() {
	if b != nil && b.context != 0 {
		_, _, _ = syscall.Syscall(unix.SYS_IO_DESTROY, b.context, 0, 0) // which waits for whatever is under way
		b.context = 0
	}
}

// transfer makes up to batchMax transfers; call is SYS_READ or SYS_WRITE.
func (b *aioBatcher) transfer(call uintptr, list []socketIO) {
	if b != nil && len(list) >= batchMin && b.mu.TryLock() {
		opcode := uint16(aioRead)
		if call == syscall.SYS_WRITE {
			opcode = aioWrite
		}
		list = list[b.submit(opcode, list):]
		b.mu.Unlock()
	}
	for i := range list {
		t := &list[i]
		t.n, t.err = transfer(call, t.fd, t.b)
	}
}

// submit makes the first transfers, all of them as a rule, and returns how many.
func (b *aioBatcher) submit(opcode uint16, list []socketIO) int {
	if b.context == 0 {
		return 0
	}
	for i := range list {
		t := &list[i]
		buffer := uint64(uintptr(unsafe.Pointer(unsafe.SliceData(t.b))))
		b.requests[i] = aioRequest{data: uint64(i), opcode: opcode, fd: uint32(t.fd), buffer: buffer, bytes: uint64(len(t.b))}
		t.n, t.err = -1, syscall.EIO // unless a result comes
	}
	b.pinned = list
	defer func() { b.pinned = nil }()
	taken, _, errno := syscall.RawSyscall(unix.SYS_IO_SUBMIT, b.context, uintptr(len(list)), uintptr(unsafe.Pointer(&b.pointers)))
	if errno != 0 {
		return 0
	}
	for left := taken; left > 0; {
		patience := unix.NsecToTimespec(int64(time.Second))
		n, _, errno := syscall.RawSyscall6(unix.SYS_IO_GETEVENTS, b.context, left, left, uintptr(unsafe.Pointer(&b.events)), uintptr(unsafe.Pointer(&patience)), 0)
		if errno == syscall.EINTR {
			continue
		}
		if errno != 0 || n == 0 { // nobody knows what has become of the rest, so their connections end
			b.log.Error("the kernel doesn't tell the results of transfers on sockets: these connections end, and no more batches are made", "connections", left, "errno", int(errno))
			b.close()
			break
		}
		for _, e := range b.events[:n] {
			t := &list[e.data]
			if t.n, t.err = int(e.result), nil; e.result < 0 {
				t.n, t.err = -1, syscall.Errno(-e.result)
			}
		}
		left -= n
	}
	return int(taken)
}
