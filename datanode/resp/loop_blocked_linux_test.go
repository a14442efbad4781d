package resp

import (
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
)

// blockedInLoop sends a command that blocks, and waits until the connection is idle in a loop.
func blockedInLoop(t *testing.T, r *rig, c *client, text string) *conn {
	t.Helper()
	all := r.server.listConns() // rig.conn would take the connection out of its loop.
	served := all[slices.IndexFunc(all, func(s *conn) bool { return s.session.Peer.Remote == c.LocalAddr().String() })]
	_, _ = io.WriteString(c, text)
	until(t, "wait in a loop", func() bool { return served.session.Waiting() && served.state.Load() == stateIdle })
	return served
}

// A worker stays in its loop through jobs, timeouts and transactions.
func TestQueueWorkerStaysInALoop(t *testing.T) {
	r := start(t, false, Limits{})
	worker, producer := r.as(t, commandtest.AWriteSecret), r.as(t, commandtest.AWriteSecret)
	r.parked(t, 2)
	served := blockedInLoop(t, r, worker, "BRPOP q 0\r\n")
	producer.say("LPUSH q job\r\n", 1)
	for _, step := range []struct {
		send, want string
		lines      int
	}{
		{"", "*2\r\n$1\r\nq\r\n$3\r\njob\r\n", 5},
		{"INCR done\r\nBRPOP q 0.001\r\nINCR done\r\n", ":1\r\n*-1\r\n:2\r\n", 3},
		{"MULTI\r\nINCR done\r\nEXEC\r\nMULTI\r\nINCR done\r\n", "+OK\r\n+QUEUED\r\n*1\r\n:3\r\n+OK\r\n+QUEUED\r\n", 6},
		{"EXEC\r\n", "*1\r\n:4\r\n", 2},
	} {
		if got := worker.say(step.send, step.lines); got != step.want {
			t.Fatalf("%q: got %q", step.send, got)
		}
	}
	until(t, "end of the iteration", func() bool { return !served.busy.Load() })
	if served.state.Load() == stateUnparked {
		t.Error("the worker has left its loop")
	}
}

// A command that has blocked on a goroutine moves to a loop, where input behind it and the end of the connection are noticed.
func TestBlockedConnectionIsParked(t *testing.T) {
	r := start(t, false, Limits{})
	sends, leaves, producer := r.as(t, commandtest.AWriteSecret), r.as(t, commandtest.AWriteSecret), r.as(t, commandtest.AWriteSecret)
	for _, c := range []*client{leaves, sends} {
		c.say("SELECT 0\r\n", 1)
		blockedInLoop(t, r, c, "BLPOP q 0\r\n")
	}
	_ = leaves.Close()
	awaitBlocked(t, producer, 1)
	_, _ = io.WriteString(sends, "LLEN q\r\n")
	producer.say("RPUSH q a b\r\n", 1)
	if got := sends.say("", 6); got != "*2\r\n$1\r\nq\r\n$1\r\na\r\n:1\r\n" {
		t.Errorf("got %q", got)
	}
}

// A blocked connection gives up its read buffer, so other connections overwrite the command that was in it.
func TestBlockedCommandOutlivesItsBuffer(t *testing.T) {
	r := start(t, false, Limits{Threads: 1})
	worker, producer := r.as(t, commandtest.AWriteSecret), r.as(t, commandtest.AWriteSecret)
	r.parked(t, 2)
	served := blockedInLoop(t, r, worker, "*6\r\n$6\r\nBLMOVE\r\n$1\r\nq\r\n$4\r\ndone\r\n$4\r\nLEFT\r\n$4\r\nLEFT\r\n$1\r\n0\r\n")
	until(t, "claim", func() bool { return served.state.CompareAndSwap(stateIdle, stateClaimed) })
	if served.reader.buf != nil {
		t.Error("the connection has kept its buffer")
	}
	served.loop.requeue(served)
	for range 20 {
		r.as(t, commandtest.BWriteSecret).say("SET k "+strings.Repeat("x", 200)+"\r\n", 1)
	}
	producer.say("RPUSH q a\r\n", 1)
	if got := worker.say("", 2) + worker.say("LLEN done\r\n", 1); got != "$1\r\na\r\n:1\r\n" {
		t.Errorf("got %q", got)
	}
}

// One claim stands for both the end of the wait and new input, which epoll reports only once.
func TestInputArrivesWithTheEndOfAWait(t *testing.T) {
	r := start(t, false, Limits{Threads: 1})
	worker := r.as(t, commandtest.AWriteSecret)
	r.parked(t, 1)
	blockedInLoop(t, r, worker, "BLPOP q 0\r\n")
	held := r.held(t)[0]
	_, _ = io.WriteString(worker, "PING\r\n")
	until(t, "event of the socket", func() bool { return held.state.Load() == stateAgain })
	r.as(t, commandtest.AWriteSecret).say("RPUSH q a\r\n", 1)
	until(t, "wake", func() bool {
		held.loop.mu.Lock()
		defer held.loop.mu.Unlock()
		return len(held.loop.woken) == 0
	})
	held.state.Store(stateClaimed)
	w := newWorker(held.loop)
	w.claimed = []*conn{held}
	w.iterate()
	_ = worker.SetReadDeadline(time.Now().Add(time.Minute)) // A lost event must fail the test, not hang it.
	if got := worker.say("", 6); got != "*2\r\n$1\r\nq\r\n$1\r\na\r\n+PONG\r\n" {
		t.Errorf("got %q", got)
	}
}
