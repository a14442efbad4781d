package diskread

import (
	"errors"
	"fmt"
	"runtime"
	"sync"
	"syscall"
	"unsafe"

	"github.com/atolldb/atoll/internal/host/aio"
	"golang.org/x/sys/unix"
)

// queueDepth is the number of direct reads that can be in flight. It is half of the default length of a disk's queue in
// the kernel, because io_submit blocks while that queue is full.
const queueDepth = 128

// errSubmit means that the kernel has refused a read without starting it.
var errSubmit = errors.New("io_submit")

// queue runs direct reads with Linux AIO.
//
// A goroutine takes a slot, adds its request to pending, and parks. The goroutine that has found pending empty first lets
// the other runnable goroutines add their requests, and then submits all of them. That matters because notifying the
// disk costs more than a request, especially on a virtual machine. One more goroutine, the reaper, waits in the kernel
// and wakes the goroutines whose reads have completed.
type queue struct {
	context aio.Context
	slots   [queueDepth]slot
	free    chan *slot

	mu        sync.Mutex
	pending   []*aio.Request // Not yet submitted.
	inFlight  int            // Submitted and not yet reaped. It can be negative while a submission is being counted.
	submitted sync.Cond      // Signaled when inFlight has grown, or the queue is closed.
	closed    bool

	reaper sync.WaitGroup
	events [queueDepth]aio.Event
}

// slot is the state of one read.
type slot struct {
	id      int
	request aio.Request
	buffer  []byte // Keeps the request's buffer on the heap and alive.
	done    chan completion
}

type completion struct {
	n   int
	err error
}

func openQueue() (*queue, error) {
	context, err := aio.Setup(queueDepth)
	if err != nil {
		return nil, err
	}
	q := &queue{context: context, free: make(chan *slot, queueDepth)}
	q.submitted.L = &q.mu
	for i := range q.slots {
		q.slots[i] = slot{id: i, done: make(chan completion, 1)}
		q.free <- &q.slots[i]
	}
	q.reaper.Go(q.reap)
	return q, nil
}

// read is like pread, but blocks only the calling goroutine. fd must have O_DIRECT, or the submission would block.
func (q *queue) read(fd int, b []byte, offset int64) (int, error) {
	s := <-q.free
	s.buffer, s.request = b, aio.NewRequest(s.id, aio.Read, fd, b, offset)
	q.mu.Lock()
	q.pending = append(q.pending, &s.request)
	first := len(q.pending) == 1
	q.mu.Unlock()
	if first {
		runtime.Gosched()
		q.submit()
	}
	c := <-s.done
	s.buffer = nil
	q.free <- s
	if errors.Is(c.err, errSubmit) { // For example for lack of memory. The read will report any error that is permanent.
		return blockingRead(fd, b, offset)
	}
	return c.n, c.err
}

// submit submits the pending requests. A request that the kernel refuses completes with errSubmit.
func (q *queue) submit() {
	var list [queueDepth]*aio.Request
	q.mu.Lock()
	requests := list[:copy(list[:], q.pending)]
	q.pending = q.pending[:0]
	q.mu.Unlock()
	for len(requests) > 0 {
		n, err := result(syscall.Syscall(unix.SYS_IO_SUBMIT, uintptr(q.context), uintptr(len(requests)), uintptr(unsafe.Pointer(&requests[0]))))
		if err != nil { // The error is that of the first request.
			q.slots[requests[0].ID()].done <- completion{err: errSubmit}
			requests = requests[1:]
			continue
		}
		requests = requests[n:]
		q.mu.Lock()
		q.inFlight += n
		q.mu.Unlock()
		q.submitted.Signal()
	}
}

// reap completes the reads in flight, until the queue is closed.
func (q *queue) reap() {
	for n := 0; q.awaitInFlight(n); {
		var err error
		n, err = blockingSyscall(unix.SYS_IO_GETEVENTS, uintptr(q.context), 1, queueDepth, uintptr(unsafe.Pointer(&q.events)), 0)
		if err != nil && !errors.Is(err, syscall.EINTR) {
			// Only invalid arguments cause this. The reads can't be failed, because the kernel still owns their buffers.
			panic(fmt.Sprint("diskread: io_getevents: ", err))
		}
		for _, e := range q.events[:n] {
			read, err := e.Result()
			q.slots[e.ID()].done <- completion{read, err}
		}
		runtime.Gosched() // Run the readers on this thread. Blocking now would have to wake another thread for them.
	}
}

// awaitInFlight records that some reads were reaped, and waits until others are in flight. It returns false if the queue
// is closed.
func (q *queue) awaitInFlight(reaped int) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.inFlight -= reaped; q.inFlight <= 0 && !q.closed; {
		q.submitted.Wait()
	}
	return !q.closed
}

// close frees the queue. No read may be running.
func (q *queue) close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	q.submitted.Signal()
	q.reaper.Wait()
	q.context.Destroy()
}
