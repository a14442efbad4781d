package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
)

// lastLineWait is how long a second signal waits for stderr, whose reader may be stuck.
const lastLineWait = time.Second

// untilSignal returns a context that is cancelled by the first SIGINT or SIGTERM. A second signal kills the process at
// once, unless the command has called cli.DelayExit. That is safe because every acknowledged write is in the log. Restoring
// the default handler would not be enough, since a shell makes its background processes ignore SIGINT.
func untilSignal(stderr io.Writer) context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	ctx, awaitDelays := cli.WithExitDelays(ctx)
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM)
	go func() { // This goroutine lives as long as the process.
		<-signals
		cancel()
		s := <-signals
		awaitDelays()
		time.AfterFunc(lastLineWait, func() { end(s.(syscall.Signal)) })
		fmt.Fprintf(stderr, "atoll: received a second signal (%v): exiting immediately\n", s)
		end(s.(syscall.Signal))
	}()
	return ctx
}

// end kills the process with the signal s, as its parent expects. If the signal is ignored, it exits with 128+s
// instead.
func end(s syscall.Signal) {
	signal.Reset(s)
	if syscall.Kill(os.Getpid(), s) == nil {
		time.Sleep(100 * time.Millisecond) // Unless it is ignored, the signal arrives within this time.
	}
	os.Exit(128 + int(s))
}
