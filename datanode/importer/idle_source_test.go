package importer

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"
)

// repeat sends commands to a source every few milliseconds until stop is called.
func (s *source) repeat(lines ...string) (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var runs sync.WaitGroup
	runs.Go(func() {
		for tick := time.Tick(10 * time.Millisecond); ctx.Err() == nil; <-tick {
			s.do(lines...)
		}
	})
	return func() {
		cancel()
		runs.Wait()
	}
}

// Published messages, such as those of Sentinels, and writes to databases that aren't imported don't prevent the import from finishing.
func TestFinishCountsOnlyWrites(t *testing.T) {
	t.Parallel()
	s := startSource(t, "--port")
	s.do("SET a 1", "SELECT 1")
	defer s.repeat("PUBLISH __sentinel__:hello x", "INCR other")()
	m := newMove(t, s.addr)
	m.to = map[int]Route{0: {}}
	m.finishes(1)
}

// The source isn't quiescent if there was a write between two samples, or if the stream isn't applied up to the last sample.
func TestLull(t *testing.T) {
	begin := time.Now()
	var u quiescence
	for i, step := range []struct {
		offset, applied, written int64
		complete                 bool
	}{{10, 10, 10, false}, {20, 20, 15, false}, {30, 30, 15, false}, {40, 35, 15, false}, {50, 50, 15, true}, {60, 60, 55, false}} {
		u.add(sample{step.offset, begin.Add(time.Duration(i) * quiet / 2)}, step.written)
		if got := u.isReached(step.applied, step.written); got != step.complete {
			t.Errorf("step %d: complete is %v", i, got)
		}
	}
}

// startReplica starts a replica of a source, and waits until it has the data.
func startReplica(t *testing.T, primary *source) *source {
	r := startSource(t, "--port", "--replicaof", "127.0.0.1", primary.port)
	await(t, "the replica", func() bool { return strings.Contains(r.do("INFO replication"), "master_link_status:up") })
	return r
}

// A replica's replication stream doesn't begin with SELECT, but its commands must still reach the right database.
func TestSourceIsReplica(t *testing.T) {
	t.Parallel()
	primary := startSource(t, "--port")
	replica := startReplica(t, primary)
	primary.do("SELECT 2", "SET k before", "WAIT 1 0")
	m := newMove(t, replica.addr)
	m.interrupt(1)
	primary.do("SET k after", "WAIT 1 0")
	m.finishes(0)
	if got := m.ask("SELECT 2", "GET k"); got != "$5\r\nafter\r\n" {
		t.Errorf("k is %q", got)
	}
}

// A replica that is disconnected from its primary looks idle but may lack writes, so its offset must not count as the end of the stream.
func TestReplicaWithoutPrimary(t *testing.T) {
	t.Parallel()
	primary := startSource(t, "--port")
	replica := startReplica(t, primary)
	l := newMove(t, replica.addr).live()
	var c *Conn
	if _, err := l.sourceOffset(t.Context(), &c); err != nil {
		t.Fatal(err)
	}
	primary.do("CONFIG SET requirepass secret", "CLIENT KILL TYPE REPLICA")
	await(t, "the broken link", func() bool { return strings.Contains(replica.do("INFO replication"), "master_link_status:down") })
	_, err := l.sourceOffset(t.Context(), &c)
	if err = errors.Join(err, c.Close()); err == nil {
		t.Error("its offset counts as the end of the stream")
	}
}
