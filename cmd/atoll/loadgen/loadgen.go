// Package loadgen sends a bounded load of Redis commands to a server and measures throughput and latency. Like
// redis-benchmark, it serves all connections from one thread with epoll, because a generator that needs more CPU than
// the server would only measure itself.
package loadgen

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Load is one run against one server.
type Load struct {
	Addr     string // host:port, or the path of a unix socket
	Token    string // for AUTH; empty: none
	Conns    int    // concurrent connections, 1 to 10,000
	Pipeline int    // commands that a connection sends before it waits for their replies, 1 to 1,024
	Requests int64  // total number of commands; 0 runs until Duration has passed
	Duration time.Duration
	Rate     float64 // most commands per second; 0 sends as fast as the server answers
	Workload Workload
	Seed     uint64
}

// The bounds of a load.
const (
	ConnsMax    = 10_000
	PipelineMax = 1_024
)

// Result holds the measurements of a run.
type Result struct {
	Requests int64
	Took     time.Duration
	Latency  Histogram     // from writing a pipeline to its last reply
	Gap      time.Duration // the longest time in which no reply came
	CPU      time.Duration // CPU time of the server's process; 0 if unknown
	Errors   int64         // error replies
	Error    string        // the first error reply
}

// Rate is commands per second.
func (r *Result) Rate() float64 { return float64(r.Requests) / r.Took.Seconds() }

// ErrClosed says that the server ended a connection.
var ErrClosed = errors.New("the server closed a connection")

// Run connects, sends the load and disconnects. If the context ends first, Run returns its error.
func (l *Load) Run(ctx context.Context) (*Result, error) {
	switch {
	case l.Conns < 1 || l.Conns > ConnsMax:
		return nil, fmt.Errorf("connections: %d is not between 1 and %d", l.Conns, ConnsMax)
	case l.Pipeline < 1 || l.Pipeline > PipelineMax:
		return nil, fmt.Errorf("pipeline: %d is not between 1 and %d", l.Pipeline, PipelineMax)
	case l.Requests <= 0 && l.Duration <= 0:
		return nil, errors.New("the load has no end: set a number of requests or a duration")
	}
	return l.run(ctx)
}
