package resp

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"syscall"
	"time"
	"unsafe"

	"github.com/atolldb/atoll/internal/host/aio"
	"github.com/atolldb/atoll/internal/host/machine"
	"golang.org/x/sys/unix"
)

const (
	// An I/O batch is limited to batchMax transfers and about batchBytes. It then takes a few hundred microseconds,
	// during which the Go runtime can't preempt the goroutine.
	batchMax, batchBytes = 16, 256 << 10
	// batchMin is the smallest number of transfers that is worth the two system calls of a batch.
	batchMin = 3
)

// errNoAIO means that the kernel doesn't let this process use asynchronous I/O.
var errNoAIO = errors.New("no asynchronous I/O")

// aioBatcher reads from or writes to several non-blocking sockets with just two system calls.
//
// A command that isn't pipelined costs one read and one write, and on a virtual machine half of that time goes into
// entering the kernel. Linux AIO avoids this. On a non-blocking socket, io_submit performs each transfer synchronously,
// as read or write would, and io_getevents only collects the results. No I/O is in flight between calls, so the buffers
// need no special ownership rules. io_uring is no faster at this.
//
// If the aioBatcher is nil or in use by another goroutine, the transfers are made with one system call each.
type aioBatcher struct {
	log      *slog.Logger
	mu       sync.Mutex
	context  aio.Context // It is 0 after the batcher was closed or has failed.
	requests [batchMax]aio.Request
	pointers [batchMax]*aio.Request
	events   [batchMax]aio.Event
	// pinned holds the transfers whose buffer addresses are in requests. Storing them here makes the buffers escape to
	// the heap, where they don't move, and keeps them alive.
	pinned []socketIO
}

// socketIO is one socket read or write in a batch. n and err hold the result.
type socketIO struct {
	fd  int
	b   []byte // Not empty, and at most about rawSyscallBytes long.
	n   int
	err error
}

// openBatcher returns an aioBatcher that has passed a self-test. It fails if the kernel lacks AIO, a sandbox forbids
// it, or fs.aio-max-nr is exhausted.
func openBatcher(log *slog.Logger) (*aioBatcher, error) {
	context, err := aio.Setup(batchMax)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errNoAIO, err)
	}
	b := &aioBatcher{log: log, context: context}
	for i := range b.pointers {
		b.pointers[i] = &b.requests[i]
	}
	if err := b.probe(); err != nil {
		b.close()
		return nil, err
	}
	return b, nil
}

// probe tests a write, a read, and a read that would block, on a temporary socket pair.
func (b *aioBatcher) probe() error {
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("make sockets: %w", err)
	}
	defer func() { _, _ = syscall.Close(pair[0]), syscall.Close(pair[1]) }()
	list := []socketIO{{fd: pair[0], b: []byte{1}}, {fd: pair[1], b: []byte{0}}, {fd: pair[1], b: []byte{0}}}
	for i, opcode := range [...]aio.Opcode{aio.Write, aio.Read, aio.Read} {
		if b.submit(opcode, list[i:i+1]) != 1 {
			return errors.New("io_submit rejects sockets")
		}
	}
	if list[0].n != 1 || list[1].n != 1 || list[1].b[0] != 1 || !errors.Is(list[2].err, syscall.EAGAIN) {
		return fmt.Errorf("io_submit returned unexpected results in a test read and write: %v", list)
	}
	return nil
}

func (b *aioBatcher) close() {
	if b != nil && b.context != 0 {
		b.context.Destroy()
		b.context = 0
	}
}

// transfer performs up to batchMax transfers. call is SYS_READ or SYS_WRITE. b must be nil unless m is real.
func (b *aioBatcher) transfer(m machine.Machine, call uintptr, list []socketIO) {
	if b != nil && len(list) >= batchMin && b.mu.TryLock() {
		opcode := aio.Read
		if call == syscall.SYS_WRITE {
			opcode = aio.Write
		}
		list = list[b.submit(opcode, list):]
		b.mu.Unlock()
	}
	for i := range list {
		t := &list[i]
		t.n, t.err = transfer(m, call, t.fd, t.b)
	}
}

// submit performs a prefix of the transfers, normally all of them, and returns the length of that prefix.
func (b *aioBatcher) submit(opcode aio.Opcode, list []socketIO) int {
	if b.context == 0 {
		return 0
	}
	for i := range list {
		t := &list[i]
		b.requests[i] = aio.NewRequest(i, opcode, t.fd, t.b, 0)
		t.n, t.err = -1, syscall.EIO // Overwritten when the result arrives.
	}
	b.pinned = list
	defer func() { b.pinned = nil }()
	taken, _, errno := syscall.RawSyscall(unix.SYS_IO_SUBMIT, uintptr(b.context), uintptr(len(list)), uintptr(unsafe.Pointer(&b.pointers)))
	if errno != 0 {
		return 0
	}
	for left := taken; left > 0; {
		patience := unix.NsecToTimespec(int64(time.Second))
		n, _, errno := syscall.RawSyscall6(unix.SYS_IO_GETEVENTS, uintptr(b.context), left, left, uintptr(unsafe.Pointer(&b.events)), uintptr(unsafe.Pointer(&patience)), 0)
		if errno == syscall.EINTR {
			continue
		}
		// The outcome of the remaining transfers is unknown. They keep EIO, which closes their connections.
		if errno != 0 || n == 0 {
			b.log.Error("io_getevents returned no results: closing the affected connections, and no longer batching socket I/O", "connections", left, "errno", int(errno))
			b.close()
			break
		}
		for _, e := range b.events[:n] {
			t := &list[e.ID()]
			t.n, t.err = e.Result()
		}
		left -= n
	}
	return int(taken)
}
