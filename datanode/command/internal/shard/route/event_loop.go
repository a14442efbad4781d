package route

import (
	"context"
	"errors"
	"math"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/redis/respclient"
)

// Rounds without a goroutine.
//
// Waking a connection's goroutine twice, and its own system calls, cost more than a command. So an event loop may begin a round
// with Start, and call Poll whenever there is input. It only handles the ordinary case, in which all links are open and all
// replies are short and arrive soon. Poll consumes nothing, so in any other case a goroutine continues with the same Finish.

var errNotOpen = errors.New("an event loop opens no link")

// Progress is the state of a round that Start has begun.
type Progress uint8

// The results of Poll.
const (
	Pending  Progress = iota // Call Notify, and poll again.
	Complete                 // Finish will not wait.
	MayWait                  // Finish must run on a goroutine that may wait.
)

// notifier calls a function once there is a reason to poll.
type notifier struct {
	notify atomic.Pointer[func()]
	due    atomic.Bool // There was a signal since the last Poll.
	late   atomic.Bool // The round has taken slowReply.
	timer  *time.Timer // Sets late.
}

func (n *notifier) signal() {
	n.due.Store(true)
	if notify := n.notify.Swap(nil); notify != nil {
		(*notify)()
	}
}

// Start is the first half of Run, for non-blocking commands that have keys and are outside a transaction. It never waits.
func (r *Router) Start(v *tenant.View, s Settings) {
	n := &r.notifier
	if n.timer == nil {
		n.timer = time.AfterFunc(slowReply, func() {
			n.late.Store(true)
			n.signal()
		})
	}
	n.late.Store(false)
	n.timer.Reset(slowReply)
	r.round.inEventLoop = true
	r.start(context.Background(), v, s, false)
	r.round.inEventLoop = false
}

// Notify calls notify once, possibly at once and on any goroutine, when the result of Poll may have changed. notify must not block.
func (r *Router) Notify(notify func()) {
	if r.notifier.notify.Store(&notify); r.notifier.due.Load() {
		r.notifier.signal()
	}
}

// Poll reads what has arrived for the round that Start has begun.
func (r *Router) Poll() Progress {
	r.notifier.due.Store(false)
	o, progress, sent := &r.round, Complete, 0
	for _, l := range o.used {
		sent += l.expected
		switch l.poll() {
		case MayWait:
			return MayWait
		case Pending:
			progress = Pending
		}
	}
	if sent < len(o.parts) || progress == Pending && r.notifier.late.Load() {
		return MayWait
	}
	return progress
}

func (l *link) poll() Progress {
	for n := l.stream.BufferBytes(); n > 0; n = l.stream.BufferBytes() {
		if len(l.in.buf)-l.in.start+n > bufferBytesKept/2 {
			return MayWait
		}
		l.fill()
	}
	if l.unsent != nil || l.stream.InputContext().Err() != nil {
		return MayWait
	}
	if l.in.head != nil { // The buffer begins in the middle of a large push message.
		return MayWait
	}
	rest := l.in.buf[l.in.start:]
	for range l.expected {
		switch size := respclient.Length(rest, math.MaxInt); {
		case size == 0:
			return Pending
		case size < 0 || rest[0] == '>':
			return MayWait
		default:
			rest = rest[size:]
		}
	}
	return Complete
}
