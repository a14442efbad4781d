package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// untilSignal returns a context that ends with the first SIGINT or SIGTERM. The second one ends the process at once, whatever still runs:
// every acknowledged write is in the log. The default handling alone wouldn't do, since a shell has its background processes ignore SIGINT.
func untilSignal(stderr io.Writer) context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM)
	go func() { // as long as the process
		<-signals
		cancel()
		s := <-signals
		fmt.Fprintf(stderr, "atoll: %v again: exiting immediately\n", s)
		end(s.(syscall.Signal))
	}()
	return ctx
}

// end has the process end by a signal, as its parent expects, or with the exit code that stands for that if the parent has it ignored.
func end(s syscall.Signal) {
	signal.Reset(s)
	if syscall.Kill(os.Getpid(), s) == nil {
		time.Sleep(100 * time.Millisecond) // it comes before that is over, or never
	}
	os.Exit(128 + int(s))
}
