// Package job runs long operations, such as a save or a restore, in the background and one at a time. It also has the error
// with which a namespace refuses their writes.
package job

import (
	"context"
	"errors"
	"sync"
)

var (
	// ErrBusy means that a job is already running.
	ErrBusy = errors.New("a job is already running")
	// ErrClosed means that the Runner was closed.
	ErrClosed = errors.New("the job runner is closed")
)

// Runner runs at most one job at a time. The zero value is ready to use.
//
// The embedded mutex also guards the status that the Runner's owner reports about its job. A client that sees the
// status of a finished job can therefore always start the next one. Every method except Close needs the mutex held.
type Runner struct {
	sync.Mutex
	closed  bool
	cancel  context.CancelCauseFunc // Cancels the running job. It is nil if there is none.
	running sync.WaitGroup
}

// CheckReady returns nil if a job can be started, and otherwise ErrClosed or ErrBusy.
func (r *Runner) CheckReady() error {
	switch {
	case r.closed:
		return ErrClosed
	case r.cancel != nil:
		return ErrBusy
	}
	return nil
}

// Start calls run on a new goroutine, and then passes its result to done with the mutex held. CheckReady must have returned
// nil since the caller locked the mutex.
func (r *Runner) Start(run func(context.Context) error, done func(error)) {
	if err := r.CheckReady(); err != nil {
		panic(err)
	}
	ctx, cancel := context.WithCancelCause(context.Background())
	r.cancel = cancel
	r.running.Go(func() {
		err := run(ctx)
		cancel(nil)
		r.Lock()
		defer r.Unlock()
		r.cancel = nil
		done(err)
	})
}

// Cancel cancels the context of the running job, if there is one. It doesn't wait for the job.
func (r *Runner) Cancel(cause error) {
	if r.cancel != nil {
		r.cancel(cause)
	}
}

// Close cancels the running job, waits for it, and refuses further jobs. The caller must not hold the mutex.
func (r *Runner) Close() {
	r.Lock()
	r.closed = true
	r.Cancel(nil)
	r.Unlock()
	r.running.Wait()
}
