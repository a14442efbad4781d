package writestream

import (
	"sync/atomic"
	"time"
)

// Calls without a goroutine.
//
// An event loop begins a call with Start, and calls Poll whenever there is input. It only handles the ordinary case, in which the
// commands and their replies are short, and the replies arrive soon. Poll consumes nothing, so in any other case a goroutine
// continues with Call.

// slowReply is how long an event loop waits for replies. Only Call notices a client that has gone, or a primary that has frozen.
const slowReply = 100 * time.Millisecond

// Progress is the state of a call that Start has begun.
type Progress uint8

// The results of Poll.
const (
	Pending  Progress = iota // Call Notify, and poll again.
	Complete                 // Receive will not wait.
	MayWait                  // Call must continue on a goroutine.
)

// notifier calls a function once there is a reason to poll.
type notifier struct {
	notify atomic.Pointer[func()]
	due    atomic.Bool // There was a signal since the last Poll.
	late   atomic.Bool // The call has taken slowReply.
	timer  *time.Timer // Sets late.
}

func (n *notifier) signal() {
	n.due.Store(true)
	if notify := n.notify.Swap(nil); notify != nil {
		(*notify)()
	}
}

func (n *notifier) startTimer() {
	n.late.Store(false)
	if n.timer != nil {
		n.timer.Reset(slowReply)
		return
	}
	n.timer = time.AfterFunc(slowReply, func() {
		n.late.Store(true)
		n.signal()
	})
}

func (n *notifier) stopTimer() {
	if n.timer != nil {
		n.timer.Stop()
	}
}

// Start queues a call if that is possible without waiting. The caller must call Flush once it has started its other calls.
func (s *Stream) Start(settings Settings, calls [][][]byte) {
	s.notifier.due.Store(false)
	if s.tryQueue(settings, calls) {
		s.notifier.startTimer()
	}
}

// Flush sends the queued calls of all streams to the same primary. It doesn't wait, and any goroutine may call it.
func (s *Stream) Flush() { s.stream.Flush() }

// Notify calls notify once, possibly at once and on any goroutine, when the result of Poll may have changed. notify must not block.
func (s *Stream) Notify(notify func()) {
	s.notifier.notify.Store(&notify)
	if s.notifier.due.Load() {
		s.notifier.signal()
	}
}

// Poll looks at what has arrived for the call that Start has begun.
func (s *Stream) Poll() Progress {
	s.notifier.due.Store(false)
	if !s.Sent() {
		return MayWait
	}
	stuck := s.stream.InputContext().Err() != nil || s.notifier.late.Load()
	progress := Pending
	if s.stream.BufferBytes() > 0 {
		buffer := buffers.Get().(*[smallBytes]byte)
		progress = progressOf(buffer[:s.stream.Peek(buffer[:])], s.awaited)
		buffers.Put(buffer)
	}
	if progress == Pending && stuck {
		return MayWait
	}
	return progress
}

// progressOf returns whether input has the given number of replies, in ordinary frames of at most smallBytes together.
func progressOf(input []byte, replies int) Progress {
	for at := 0; replies > 0; {
		if at+HeaderBytes > smallBytes {
			return MayWait
		}
		if at+HeaderBytes > len(input) {
			return Pending
		}
		h, err := ParseHeader(input[at:])
		at += HeaderBytes + h.ReplyBytes
		if err != nil || h.NoteBytes > 0 || at > smallBytes {
			return MayWait
		}
		if at > len(input) {
			return Pending
		}
		replies -= h.Replies
	}
	return Complete
}
