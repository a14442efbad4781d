package cli

import (
	"context"
	"os/signal"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/atolldb/atoll/internal/host/machine"
)

// UntilHangup lets the process clean up when its terminal or output pipe is closed, instead of being killed by the
// signal. SIGHUP cancels the returned context, unless SIGHUP is already ignored, as under nohup. SIGPIPE is ignored,
// since a broken connection raises it too. The failed write returns an error instead.
func UntilHangup(ctx context.Context, m machine.Machine) (context.Context, context.CancelFunc) {
	if !m.IsReal() { // A simulated process has no terminal and no pipes.
		return context.WithCancel(ctx)
	}
	ignoreClosedPipes(m)
	if signal.Ignored(syscall.SIGHUP) {
		return context.WithCancel(ctx)
	}
	return signal.NotifyContext(ctx, syscall.SIGHUP)
}

// ignoreClosedPipes makes a write to a closed stdout or stderr return an error. It would otherwise kill the process.
func ignoreClosedPipes(m machine.Machine) {
	if m.IsReal() {
		signal.Ignore(syscall.SIGPIPE)
	}
}

// exitDelayMax bounds how long DelayExit keeps a second signal from ending the process.
const exitDelayMax = 10 * time.Second

type exitDelaysKey struct{}

// WithExitDelays returns a context for DelayExit, and a function that waits until no delay is left, or for exitDelayMax.
func WithExitDelays(ctx context.Context) (context.Context, func()) {
	delays := new(atomic.Int64)
	wait := func() {
		for began := time.Now(); delays.Load() > 0 && time.Since(began) < exitDelayMax; {
			time.Sleep(10 * time.Millisecond)
		}
	}
	return context.WithValue(ctx, exitDelaysKey{}, delays), wait
}

// DelayExit makes a second signal wait for the call of release. It is for a command that must undo a change when it is interrupted.
// People press Ctrl-C twice, and timeout(1) signals both its child and the child's group.
func DelayExit(ctx context.Context) (release func()) {
	delays, ok := ctx.Value(exitDelaysKey{}).(*atomic.Int64)
	if !ok {
		return func() {}
	}
	delays.Add(1)
	return sync.OnceFunc(func() { delays.Add(-1) })
}
