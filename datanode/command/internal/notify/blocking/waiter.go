package blocking

import (
	"container/list"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
)

// KeyOverhead is the approximate memory that a waiter uses per key, in bytes, in addition to the key itself.
const KeyOverhead = 256

// Waiter is a client that is blocked on keys, for example in BLPOP.
type Waiter[C any] struct {
	// Call belongs to the batch that is serving the waiter, and otherwise to the waiter's session.
	Call C

	in           *Queues[C]
	order        uint64
	on           family.On
	takes        bool // The command removes elements, so later waiters stay behind it while it retries.
	bytes        int
	keys         []Key           // Sorted by name, without duplicates.
	destinations []Key           // Other keys that the command writes, such as BLMOVE's destination.
	queueEntries []*list.Element // The waiter's place in the queue of each of keys.
	deadline     time.Time       // Zero means no timeout.
	signal       chan struct{}   // Wakes the waiter's goroutine, which then checks state and retry.
	retryAfter   time.Duration   // On.Retry of the client's own latest attempt. Only that attempt writes it.
	panicked     bool            // The command has panicked, so no other client's batch may call it. Belongs with Call.

	// The remaining fields are guarded by in.mu.
	state           State
	batch           *Batch[C]    // The last batch that reserved the waiter in order to serve it.
	skipped         bool         // Another batch could have served the waiter, but found it already answered.
	cancelRequested bool         // The wait was cancelled while a batch had reserved the waiter. It ends unless that batch serves it.
	retry           bool         // The waiter must retry its own command, because a batch couldn't serve it.
	quiet           bool         // On.Quiet of the latest attempt, until one of the keys is written.
	refusal         family.Error // The error to reply with, for example after CLIENT UNBLOCK ERROR.
	// onlyDue is set for a retry that only the On.Retry timer has caused. A write clears it if it stops serving a key's
	// queue at this waiter, because the retry must then go on to serve the waiters behind it.
	onlyDue bool
	watcher func()      // Set by Watch, and called in addition to signal.
	timeout *time.Timer // Ends a watched waiter at its deadline.
}

// State says how far a waiter has come.
type State uint8

// The states of a waiter.
const (
	Waiting  State = iota
	claimed        // An uncommitted batch has reserved the waiter.
	answered       // An uncommitted batch has written the waiter's reply.
	Retrying       // The waiter's own session is retrying the command.
	Served
	Ended // The wait has ended without the waiter being served.
)

// NewWaiter returns a waiter for the keys in on, which are in database db. takes is true if its command writes. A zero
// deadline means no timeout. The caller must pass the waiter to Add.
func (q *Queues[C]) NewWaiter(call C, db int, on family.On, takes bool, deadline time.Time) *Waiter[C] {
	w := &Waiter[C]{
		Call: call, in: q, on: on, takes: takes, deadline: deadline, retryAfter: on.Retry, quiet: on.Quiet,
		signal: make(chan struct{}, 1), keys: make([]Key, len(on.Keys)), bytes: len(on.Group),
	}
	for i, key := range on.Keys {
		w.keys[i] = Key{db, string(key)}
		w.bytes += len(key) + KeyOverhead
	}
	slices.SortFunc(w.keys, compareNames)
	w.keys = slices.Compact(w.keys)
	w.queueEntries = make([]*list.Element, len(w.keys))
	for _, key := range on.Also {
		w.destinations = append(w.destinations, Key{db, string(key)})
	}
	w.on.Keys, w.on.Also, w.on.Args = nil, nil, nil // They point into the connection's buffer.
	return w
}

func compareNames(a, b Key) int { return strings.Compare(a.Name, b.Name) }

// Bytes returns the memory that the waiter uses. w may be nil.
func (w *Waiter[C]) Bytes() int {
	if w == nil {
		return 0
	}
	return w.bytes
}

// On returns what the command waits for, without its keys and arguments. Only the batch that executes the command may use it.
func (w *Waiter[C]) On() *family.On { return &w.on }

// ArgsAfterTimeout returns On.ArgsAfterTimeout.
func (w *Waiter[C]) ArgsAfterTimeout() int { return w.on.ArgsAfterTimeout }

// State returns the waiter's state, and for Ended the error reply, if there is one.
func (w *Waiter[C]) State() (State, family.Error) {
	w.in.mu.Lock()
	defer w.in.mu.Unlock()
	return w.state, w.refusal
}

// Sleep waits until the waiter is Served, has Ended, or is Retrying, which means that it must retry its own command. The end
// of ctx ends the waiter, unless a batch is serving it. If suspendAfter isn't 0 and Watch can take over, Sleep returns false after that
// time. Only the waiter's own goroutine may call Sleep.
func (w *Waiter[C]) Sleep(ctx context.Context, now time.Time, suspendAfter time.Duration) bool {
	w.in.mu.Lock()
	w.stopWatching()
	retryAfter, quiet := w.retryAfter, w.quiet
	w.in.mu.Unlock()
	var over, due, suspend <-chan time.Time
	if !w.deadline.IsZero() {
		over = time.After(w.deadline.Sub(now))
	}
	switch {
	case quiet: // EndQuiet starts the timer.
	case retryAfter > 0:
		due = time.After(retryAfter)
	case suspendAfter > 0:
		suspend = time.After(suspendAfter)
	}
	if ctx.Err() != nil {
		w.Cancel()
	}
	for done := ctx.Done(); !w.beginRetryOrCheckDone(); {
		select {
		case <-w.signal:
			if quiet && !w.isQuiet() {
				quiet = false
				due = time.After(retryAfter)
			}
		case <-over:
			w.Cancel()
		case <-due:
			w.beginDueRetry()
		case <-done:
			done, suspend = nil, nil
			w.Cancel()
		case <-suspend:
			return false
		}
	}
	return true
}

func (w *Waiter[C]) isQuiet() bool {
	w.in.mu.Lock()
	defer w.in.mu.Unlock()
	return w.quiet
}

// EndQuiet is called when a write to one of the keys has not served the waiter. The waiter then retries within On.Retry.
func (w *Waiter[C]) EndQuiet() {
	if w.on.Retry == 0 { // Most commands have no timed retries, and need no lock here.
		return
	}
	w.in.mu.Lock()
	defer w.in.mu.Unlock()
	if w.quiet {
		w.quiet = false
		w.wake()
	}
}

// Watch is the form of Sleep that needs no goroutine. If the waiter must go on waiting, Watch returns true, and calls notify once
// that may have changed. notify runs under locks. After false, the waiter is Served or has Ended, or its session must call Sleep.
func (w *Waiter[C]) Watch(notify func(), clock func() time.Time) bool {
	w.in.mu.Lock()
	defer w.in.mu.Unlock()
	if w.state == Served || w.state == Ended || w.state == Waiting && w.retry || w.retryAfter > 0 {
		return false
	}
	if w.watcher == nil && !w.deadline.IsZero() {
		w.timeout = time.AfterFunc(w.deadline.Sub(clock()), func() {
			w.in.mu.Lock()
			defer w.in.mu.Unlock()
			if w.watcher != nil { // Otherwise the session may be retrying the command.
				w.cancelLocked()
			}
		})
	}
	w.watcher = notify
	return true
}

// stopWatching undoes Watch. The caller holds w.in.mu.
func (w *Waiter[C]) stopWatching() {
	if w.watcher = nil; w.timeout != nil {
		w.timeout.Stop()
	}
}

// beginRetryOrCheckDone reports whether Sleep must return, and begins a retry that was requested.
func (w *Waiter[C]) beginRetryOrCheckDone() bool {
	w.in.mu.Lock()
	defer w.in.mu.Unlock()
	if w.state == Waiting && w.retry {
		w.retry, w.onlyDue, w.state = false, false, Retrying
	}
	return w.state == Served || w.state == Ended || w.state == Retrying
}

// beginDueRetry is called when On.Retry has passed. The waiter retries at once, or as soon as no batch is serving it.
func (w *Waiter[C]) beginDueRetry() {
	w.in.mu.Lock()
	defer w.in.mu.Unlock()
	if w.state != Waiting || w.retry {
		w.retry = true
		return
	}
	w.state, w.onlyDue = Retrying, true
}

// RequestRetry tells the waiter to retry its own command, unless it is served first.
func (w *Waiter[C]) RequestRetry() {
	w.in.mu.Lock()
	defer w.in.mu.Unlock()
	w.requestRetry()
}

// requestRetry tells a waiter to retry its own command. The caller holds w.in.mu.
func (w *Waiter[C]) requestRetry() {
	if w.retry = true; w.state == Waiting {
		w.wake()
	}
}

// Resume lets other batches serve a waiter again after its own retry has found nothing. The caller holds the
// locks of the waiter's keys.
func (w *Waiter[C]) Resume(retryAfter time.Duration, quiet bool) {
	w.in.mu.Lock()
	defer w.in.mu.Unlock()
	w.state = Waiting
	w.retryAfter = retryAfter
	w.quiet = quiet
}

// Unblock ends the wait from another goroutine, with refusal as the error reply. It returns false, and does nothing, if a
// batch is serving the waiter or the waiter is retrying its command.
func (w *Waiter[C]) Unblock(refusal family.Error) bool {
	w.in.mu.Lock()
	defer w.in.mu.Unlock()
	if w.state != Waiting {
		return false
	}
	w.refusal = refusal
	w.in.dequeue(w, Ended)
	return true
}

// Cancel ends the wait on behalf of the waiter's session. If a batch has reserved the waiter, the wait ends once that batch
// has failed to serve it.
func (w *Waiter[C]) Cancel() {
	w.in.mu.Lock()
	defer w.in.mu.Unlock()
	w.cancelLocked()
}

func (w *Waiter[C]) cancelLocked() {
	switch w.state {
	case Waiting, Retrying:
		w.in.dequeue(w, Ended)
	case claimed, answered:
		w.cancelRequested = true
	}
}

// CancelAndWait is like Cancel, but waits for a batch that is serving the waiter. It reports whether the waiter was served.
func (w *Waiter[C]) CancelAndWait() (served bool) {
	for w.Cancel(); ; <-w.signal {
		if state, _ := w.State(); state != claimed && state != answered {
			return state == Served
		}
	}
}

// wake signals the waiter's goroutine without blocking. Signals that arrive while one is pending are merged. The caller
// holds w.in.mu.
func (w *Waiter[C]) wake() {
	if w.watcher != nil {
		w.watcher()
	}
	select {
	case w.signal <- struct{}{}:
	default:
	}
}
