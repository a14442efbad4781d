// Package logqueue keeps a node's log from blocking the node.
//
// A write to stderr waits for as long as its reader does: a stuck journald, a full pipe, a paused terminal. Goroutines log while they
// hold locks, and in the middle of elections and failovers, so one such write would stop the node although it still answers its peers.
// Lines therefore go into a queue of bounded size, and a single goroutine writes them out, in order.
//
// A full queue drops its oldest lines, so the last ones before an exit are always in it. A line that the output refuses is dropped too.
// Every dropped line is counted, and a notice takes the place of the gap once the output works again.
package logqueue

import (
	"bytes"
	"io"
	"slices"
	"sync"
	"time"
)

const (
	// BytesMax bounds the size of the queued lines.
	BytesMax = 4 << 20

	// bytesAfterDrop is the size to which a full queue shrinks. An output that stays too slow then has a few long gaps, instead of
	// a notice before every line.
	bytesAfterDrop = BytesMax * 3 / 4

	// noticeRetry is how often a notice is offered to an output that fails, while nothing is logged.
	noticeRetry = time.Second

	// stallMax is how long Close waits for an output that makes no progress.
	stallMax = 2 * time.Second
)

// Queue is an io.Writer that never waits for its output. It is safe for concurrent use.
type Queue struct {
	out     io.Writer
	notice  func(dropped uint64) []byte
	wake    chan struct{} // A line was queued, or the queue was closed.
	wrote   chan struct{} // A write to the output has returned.
	drained chan struct{} // Closed when the goroutine has ended.
	torn    bool          // The output has taken only a part of the last line. Only the goroutine uses it.

	mu       sync.Mutex
	lines    [][]byte
	bytes    int
	dropped  uint64
	reported uint64 // The dropped lines that notices have told of.
	closed   bool
}

// Open starts a queue in front of out. notice returns the line that tells of a number of dropped lines.
func Open(out io.Writer, notice func(dropped uint64) []byte) *Queue {
	q := &Queue{out: out, notice: notice, wake: make(chan struct{}, 1), wrote: make(chan struct{}, 1), drained: make(chan struct{})}
	go q.drain()
	return q
}

// Write queues a copy of line. It never fails.
func (q *Queue) Write(line []byte) (int, error) {
	defer signal(q.wake)
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(line) > BytesMax {
		q.dropped++
		return len(line), nil
	}
	if q.bytes+len(line) > BytesMax {
		for len(q.lines) > 0 && q.bytes+len(line) > bytesAfterDrop {
			q.removeOldest()
			q.dropped++
		}
	}
	q.lines = append(q.lines, bytes.Clone(line))
	q.bytes += len(line)
	return len(line), nil
}

// Dropped returns the number of lines that were dropped so far.
func (q *Queue) Dropped() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.dropped
}

// Close waits until the queued lines are written. It gives up after limit, or once the output has stalled for stallMax. A write can't be
// interrupted, so the queue's goroutine then remains until the process exits. Lines that are queued after Close may never be written.
func (q *Queue) Close(limit time.Duration) {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	signal(q.wake)
	deadline := time.After(limit)
	for {
		select {
		case <-q.wrote:
		case <-q.drained:
			return
		case <-deadline:
			return
		case <-time.After(stallMax):
			return
		}
	}
}

// removeOldest requires mu, and a line in the queue.
func (q *Queue) removeOldest() []byte {
	line := q.lines[0]
	q.lines[0] = nil
	q.lines = q.lines[1:]
	q.bytes -= len(line)
	return line
}

// work is what the queue's goroutine has to do next.
type work struct {
	gap    uint64 // The dropped lines to report first.
	line   []byte // nil if the queue is empty
	closed bool
}

func (q *Queue) takeWork() work {
	q.mu.Lock()
	defer q.mu.Unlock()
	next := work{gap: q.dropped - q.reported, closed: q.closed}
	if len(q.lines) > 0 {
		next.line = q.removeOldest()
	}
	return next
}

func (q *Queue) drain() {
	defer close(q.drained)
	for {
		next := q.takeWork()
		gapReported := q.reportGap(next.gap)
		switch {
		case next.line != nil:
			if !gapReported || !q.write(next.line) {
				q.mu.Lock()
				q.dropped++
				q.mu.Unlock()
			}
		case next.closed:
			return
		case gapReported:
			<-q.wake
		default:
			select {
			case <-q.wake:
			case <-time.After(noticeRetry):
			}
		}
	}
}

func (q *Queue) reportGap(lines uint64) (ok bool) {
	if lines == 0 {
		return true
	}
	if !q.write(q.notice(lines)) {
		return false
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.reported += lines
	return true
}

// write passes one line to the output. If the previous line was cut short, as by a full disk, it first ends that one.
func (q *Queue) write(line []byte) (ok bool) {
	defer signal(q.wrote)
	if q.torn {
		line = slices.Concat([]byte("\n"), line)
	}
	written, err := q.out.Write(line)
	if written > 0 {
		q.torn = err != nil && line[written-1] != '\n'
	}
	return err == nil
}

// signal wakes the receiver of a channel with a buffer of one, without waiting.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
