package datanode

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Waiting for the primary.
//
// A forwarded command has no deadline. A script may run for a minute and a reply may have a gigabyte, and a write that is given up can only answer
// MAYBE. But a primary that is paused or cut off must not hold a client forever. So while a call is slow, the replica probes the primary, and
// gives the call up once neither a probe nor any other call has been answered for a while.
//
// The probe is the one that WRITABLE sends, which primaries of every release answer. The replication stream can't serve instead: it is also silent
// during a full sync, and while the replica's own disk is slow or full.

// silentChecks is how many checks in a row must find the primary silent. Counting checks rather than time keeps a pause of the replica's own process from
// ending its calls.
const silentChecks = 5

// errUnresponsive says why a call has no answer.
var errUnresponsive = errors.New("the primary has stopped answering")

// liveness is shared by all calls to one primary.
type liveness struct {
	answers atomic.Uint64 // to calls and probes

	mu     sync.Mutex
	probed time.Time
}

// probeDue reports whether the caller is to send a probe. However many calls wait, one is sent per interval.
func (l *liveness) probeDue(interval time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.probed) < interval {
		return false
	}
	l.probed = time.Now()
	return true
}

// watchPrimary calls giveUp once the primary has answered nothing for silenceMax; 0 is no bound. A call that ends within a fifth of that time costs only a
// timer. The returned function ends the watch, and waits for its goroutines.
func (n *Node) watchPrimary(to *callee, silenceMax time.Duration, giveUp context.CancelCauseFunc) (stop func()) {
	if silenceMax == 0 {
		return func() {}
	}
	interval := silenceMax / silentChecks
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	timer := time.AfterFunc(interval, func() {
		defer close(ended)
		if n.awaitSilence(ctx, to, interval) {
			giveUp(errUnresponsive)
		}
	})
	return func() {
		cancel()
		if !timer.Stop() {
			<-ended
		}
	}
}

// awaitSilence probes the primary until it is silent, or ctx ends. It reports whether the primary is silent.
func (n *Node) awaitSilence(ctx context.Context, to *callee, interval time.Duration) bool {
	var probes sync.WaitGroup
	defer probes.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for missed := 0; missed < silentChecks; missed++ {
		answers := to.alive.answers.Load()
		if to.alive.probeDue(interval / 2) {
			probes.Go(func() { n.probe(ctx, to, silentChecks*interval) })
		}
		select {
		case <-ctx.Done():
			return false
		case <-tick.C:
		}
		if to.alive.answers.Load() != answers {
			missed = -1
		}
	}
	return true
}

// probe asks the primary for a sign of life. A refusal is one too.
func (n *Node) probe(ctx context.Context, to *callee, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	stream, err := to.Forward(ctx)
	if err != nil {
		return
	}
	err = stream.Send(&atollpb.ForwardRequest{
		ClusterId: n.identity.ClusterID(), ToNodeId: to.id, Epoch: to.epoch, Protocol: 2, WireVersion: rpc.WireVersion, Probe: true,
		MinRevision: n.views.Current().Revision(), // an earlier release waits for a missing view without a bound, which has to look like silence
	})
	if err != nil {
		return
	}
	if _, err := stream.Recv(); err == nil {
		to.alive.answers.Add(1)
	}
}
