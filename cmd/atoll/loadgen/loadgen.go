// Package loadgen sends a bounded load of Redis commands to a server and measures throughput and latency. Like
// redis-benchmark, it serves all connections from one thread with epoll, because a generator that needs more CPU than
// the server would only measure itself.
package loadgen

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"time"
)

// Load is one run against one server.
type Load struct {
	Addr     string // host:port, or the path of a unix socket
	Token    string // for AUTH; empty: none
	Conns    int    // concurrent connections, 1 to 10,000
	Pipeline int    // operations that a connection sends before it waits for their replies, 1 to 1,024
	Requests int64  // total number of operations; 0 runs until Duration has passed
	Duration time.Duration
	Rate     float64 // most operations per second; 0 sends as fast as the server answers
	Workload Workload
	Seed     uint64

	TLS *tls.Config // nil: no TLS
	// Namespaces is the number of tenants, among which the connections and the workload's keys are divided; 0 means 1. If there
	// are several, the keys of each have their own prefix, so that a server without namespaces keeps them apart too.
	Namespaces int
	Tokens     []string // for AUTH, one for each namespace; empty: all use Token

	lostAfter time.Duration // 0 means lostAfterDefault.
}

// The bounds of a load.
const (
	ConnsMax      = 10_000
	PipelineMax   = 1_024
	NamespacesMax = 10_000
)

// Result holds the measurements of a run. It counts operations: most are one command, but a transaction, a job that a consumer
// has received and a message that one subscriber has received are one operation each.
type Result struct {
	Requests int64
	Took     time.Duration
	Latency  Histogram     // from writing a pipeline to its last reply, or a job or message to its arrival at a consumer
	Gap      time.Duration // the longest time in which no reply came
	CPU      time.Duration // CPU time of the server's process; 0 if unknown
	Errors   int64         // error replies, and replies to WAIT with too few replicas
	Error    string        // the first of them
	Lost     int64         // jobs and messages that the server accepted and did not deliver
	// Mismatch says that the jobs or messages that arrived are not those that were sent, as when some are delivered twice.
	Mismatch bool
}

// Rate is operations per second.
func (r *Result) Rate() float64 { return float64(r.Requests) / r.Took.Seconds() }

// ErrClosed says that the server ended a connection.
var ErrClosed = errors.New("the server closed a connection")

// Run connects, sends the load and disconnects. If the context ends first, Run returns its error.
func (l *Load) Run(ctx context.Context) (*Result, error) {
	if err := l.Check(); err != nil {
		return nil, err
	}
	return l.run(ctx)
}

// Check validates the load without connecting.
func (l *Load) Check() error {
	connsMin := max(l.Namespaces, 1)
	if l.Workload.delivery != nil {
		connsMin *= 2 // A producer and a consumer.
	}
	switch {
	case l.Conns < 1 || l.Conns > ConnsMax:
		return fmt.Errorf("connections: %d is not between 1 and %d", l.Conns, ConnsMax)
	case l.Pipeline < 1 || l.Pipeline > PipelineMax:
		return fmt.Errorf("pipeline: %d is not between 1 and %d", l.Pipeline, PipelineMax)
	case l.Requests <= 0 && l.Duration <= 0:
		return errors.New("the load has no end: set a number of requests or a duration")
	case l.Namespaces < 0 || l.Namespaces > NamespacesMax:
		return fmt.Errorf("namespaces: %d is not between 1 and %d", l.Namespaces, NamespacesMax)
	case len(l.Tokens) > 0 && len(l.Tokens) < l.Namespaces:
		return fmt.Errorf("tokens: %d are too few for %d namespaces", len(l.Tokens), l.Namespaces)
	case l.TLS != nil && l.Workload.sequence != nil && l.Workload.sequence.reconnect:
		return fmt.Errorf("the workload %s does not support TLS", l.Workload.Name)
	case l.Conns < connsMin && !l.Workload.skewed:
		return fmt.Errorf("connections: %s needs at least %d for this number of namespaces", l.Workload.Name, connsMin)
	}
	return nil
}
