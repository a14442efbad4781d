// Package leadership runs the loops that work only while this node is the Raft leader.
//
// The simple way is a loop that asks "do I lead?", does its work, and sleeps. That is not enough, for three reasons:
//
//   - A node can lose the leadership and win it back between two steps. Another leader has acted meanwhile, so the timers and
//     lists that the loop remembers are out of date, although every check has answered yes.
//   - A new leader has not yet applied the entries of earlier terms. It would decide on an old state.
//   - A loop that reads the state and then waits for a change misses a change that happens in between.
//
// So a Loop calls a function for each term in which this node leads and has applied all earlier entries. The function
// keeps the term's state in local variables, and takes steps until the term ends:
//
//	loop := leadership.Loop{Node: node, StateChanged: node.Feed().Changed, Interval: time.Second}
//	loop.Run(ctx, func(term *leadership.Term) {
//		timers := map[uint64]time.Time{} // Every term starts without timers.
//		for term.Next() {
//			step(ctx, term.Number, node.State(), timers)
//		}
//	})
//
// These rules hold:
//
//   - Next subscribes to the loop's events before it checks the term and returns. An event during a step therefore causes
//     another step, provided that the step reads its inputs after Next has returned. Several events may cause only one step.
//   - The function of one term returns before that of the next term is called. Both run on the goroutine of Run.
//   - A step is not interrupted when its term ends. It must propose with consensus.Node.ProposeInTerm, which refuses a
//     term that has ended. That check precedes the append, so a command that is derived from reports must also use compare-and-set.
//
// Raft announces an election, but not the moment at which the winner has applied the earlier entries. A loop notices that at its
// next event or timeout. A loop that must not wait so long sets ReadFirst.
package leadership

import (
	"context"
	"time"

	"github.com/atolldb/atoll/raftfsm"
)

// Node is the part of consensus.Node that a Loop needs.
type Node interface {
	NodeID() string
	Leader() (id, addr string, ok bool)
	LeaderChanged() <-chan struct{}
	ReadyLeaderTerm() (term uint64, leads bool)
	Read(context.Context) (*raftfsm.State, error)
}

// Event returns a channel that closes the next time something happens.
type Event func() <-chan struct{}

// Loop says when a leader's loop takes its steps. Node and Interval are required.
type Loop struct {
	Node Node

	// Interval is the longest wait between two steps. A change of the leader also ends the wait.
	Interval time.Duration
	// Periodic makes the loop keep to a ticker of Interval, which starts with Run and ignores elections. Its first step in a term
	// is at the next tick.
	Periodic bool

	// StateChanged and Signal each end the wait early, unless they are nil. The former is for changes of the metadata, and the
	// latter for any other input of the steps.
	StateChanged Event
	Signal       Event

	// ReadFirst makes an elected node do a linearizable read, and begin its term as soon as that has succeeded.
	ReadFirst bool
	// Follow, unless it is nil, is called in place of a step while this node doesn't lead.
	Follow func()
}

// Run calls lead in each term in which this node leads, until ctx ends. If lead returns before its term has ended, it is called
// again after Interval, or when the leader changes.
func (l Loop) Run(ctx context.Context, lead func(*Term)) {
	w := &waiter{loop: l, done: ctx.Done()}
	if l.Periodic {
		ticker := time.NewTicker(l.Interval)
		defer ticker.Stop()
		w.ticks = ticker.C
		w.wait(l.Interval)
	}
	for ctx.Err() == nil {
		w.subscribe()
		number, leads := l.termToBegin(ctx)
		if !leads {
			if l.Follow != nil {
				l.Follow()
			}
			w.wait(l.Interval)
			continue
		}
		term := &Term{Number: number, waiter: w}
		lead(term)
		if !term.ended {
			w.stateChanged = nil
			w.signal = nil
			w.wait(l.Interval)
		}
	}
}

func (l Loop) termToBegin(ctx context.Context) (number uint64, leads bool) {
	if l.ReadFirst {
		id, _, hasLeader := l.Node.Leader()
		if !hasLeader || id != l.Node.NodeID() {
			return 0, false
		}
		if _, err := l.Node.Read(ctx); err != nil {
			return 0, false
		}
	}
	return l.Node.ReadyLeaderTerm()
}

// Term is a Raft term in which this node leads. It is not safe for concurrent use.
type Term struct {
	Number uint64

	waiter  *waiter
	timeout time.Duration // The longest wait before the next step.
	started bool          // Next has been called.
	ended   bool          // Next has returned false.
}

// Next waits until the next step is due. The first call doesn't wait. It returns false once the term or the context of Run has ended.
func (t *Term) Next() bool {
	if t.ended {
		return false
	}
	w := t.waiter
	if t.started {
		w.wait(t.timeout)
	}
	t.started = true
	t.timeout = w.loop.Interval
	w.subscribe()
	number, leads := w.loop.Node.ReadyLeaderTerm()
	t.ended = w.isDone() || !leads || number != t.Number
	return !t.ended
}

// WakeAfter replaces the loop's Interval for the next wait only. It has no effect on a periodic loop.
func (t *Term) WakeAfter(d time.Duration) { t.timeout = d }

// waiter holds the channels that end a loop's next wait. A nil channel never does.
type waiter struct {
	loop  Loop
	done  <-chan struct{}
	ticks <-chan time.Time // Nil unless the loop is periodic.

	leaderChanged <-chan struct{}
	stateChanged  <-chan struct{}
	signal        <-chan struct{}
}

// subscribe makes the events from now on end the next wait.
func (w *waiter) subscribe() {
	if !w.loop.Periodic {
		w.leaderChanged = w.loop.Node.LeaderChanged()
	}
	if w.loop.StateChanged != nil {
		w.stateChanged = w.loop.StateChanged()
	}
	if w.loop.Signal != nil {
		w.signal = w.loop.Signal()
	}
}

func (w *waiter) wait(timeout time.Duration) {
	due := w.ticks
	if due == nil {
		due = time.After(timeout)
	}
	select {
	case <-w.done:
	case <-w.leaderChanged:
	case <-w.stateChanged:
	case <-w.signal:
	case <-due:
	}
}

func (w *waiter) isDone() bool {
	select {
	case <-w.done:
		return true
	default:
		return false
	}
}
