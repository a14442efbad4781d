package forward

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Detecting an unresponsive primary.
//
// A forwarded command has no deadline. A script may run for a minute, a reply may be a gigabyte long, and an abandoned
// write can only be answered with MAYBE (outcome unknown). But a primary that is paused or partitioned must not block a
// client forever. So while a call is slow, the replica probes the primary. It abandons the call once neither a probe
// nor any other call has been answered for a while.
//
// The probe is the request that Atoll's WRITABLE command sends, which primaries of every release answer. The
// replication stream is no substitute, because it is also silent during a full sync and while the replica's own disk is
// slow or full.

// silentChecks is the number of consecutive checks without an answer after which the primary counts as unresponsive.
// Counting checks instead of elapsed time keeps a pause of the replica's own process from failing its calls.
const silentChecks = 5

// errUnresponsive is the cause with which calls to an unresponsive primary are canceled.
var errUnresponsive = errors.New("the primary has stopped answering")

// liveness tracks whether a primary still answers. All calls to that primary share it.
type liveness struct {
	answers atomic.Uint64 // Number of answers to calls and probes so far.

	mu     sync.Mutex
	probed time.Time
}

// tryClaimProbe reports whether the caller should send a probe. At most one is sent per interval, however many calls wait.
func (l *liveness) tryClaimProbe(interval time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.probed) < interval {
		return false
	}
	l.probed = time.Now()
	return true
}

// watchPrimary calls giveUp once the primary has answered nothing for silenceMax. A silenceMax of 0 means no limit.
// Probing starts only after a fifth of silenceMax, so a short call costs only a timer. The returned function stops the
// watch and waits for its goroutines.
func (c *Client) watchPrimary(to *target, silenceMax time.Duration, giveUp context.CancelCauseFunc) (stop func()) {
	if silenceMax == 0 {
		return func() {}
	}
	interval := silenceMax / silentChecks
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	timer := time.AfterFunc(interval, func() {
		defer close(ended)
		if c.awaitUnresponsive(ctx, to, interval) {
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

// awaitUnresponsive probes the primary until it stops answering or ctx ends. It returns true in the first case.
func (c *Client) awaitUnresponsive(ctx context.Context, to *target, interval time.Duration) bool {
	var probes sync.WaitGroup
	defer probes.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for missed := 0; missed < silentChecks; missed++ {
		answers := to.alive.answers.Load()
		if to.alive.tryClaimProbe(interval / 2) {
			probes.Go(func() { c.probe(ctx, to, silentChecks*interval) })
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

// probe sends one probe to the primary. Any response counts as an answer, even a refusal.
func (c *Client) probe(ctx context.Context, to *target, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	stream, err := c.openForward(ctx, to, true)
	if err != nil {
		return
	}
	err = stream.Send(&atollpb.ForwardRequest{
		ClusterId: c.cfg.ClusterID(), ToNodeId: to.id, Epoch: to.epoch, Protocol: 2, WireVersion: rpc.WireVersion, Probe: true,
		// On a primary of an earlier release, a forwarded command hangs if it needs a view that the primary lacks.
		// Sending the revision makes the probe hang too, so that such calls are abandoned.
		MinRevision: c.cfg.Views.Current().Revision(),
	})
	if err != nil {
		return
	}
	if _, err := stream.Recv(); err == nil {
		to.alive.answers.Add(1)
	}
}
