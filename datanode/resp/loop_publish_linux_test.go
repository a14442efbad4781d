package resp

import (
	"fmt"
	"io"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
)

func message(channel, payload string) string {
	return fmt.Sprintf("*3\r\n$7\r\nmessage\r\n$%d\r\n%s\r\n$%d\r\n%s\r\n", len(channel), channel, len(payload), payload)
}

// iterate runs one iteration for connections that the test has claimed, once their input has arrived.
func iterate(t *testing.T, conns ...*conn) {
	t.Helper()
	for _, c := range conns {
		until(t, "arrival of the command", c.hasUnreadInput)
	}
	w := newWorker(conns[0].loop)
	w.claimed = conns
	w.iterate()
}

// Subscribers and publishers are parked, also a subscriber that had to leave its loop for the SUBSCRIBE.
func TestPubSubInALoop(t *testing.T) {
	r := start(t, false, Limits{})
	fresh, earlier, publisher := r.dial(t), r.as(t, commandtest.AWriteSecret), r.as(t, commandtest.AWriteSecret)
	r.parked(t, 2)
	fresh.say("AUTH "+commandtest.AWriteSecret+"\r\nSUBSCRIBE c\r\n", 7)
	served := r.server.listConns()
	earlier.say("SUBSCRIBE c\r\n", 6)
	r.parked(t, 3)
	if got := publisher.say("PUBLISH c 1\r\npublish c 2\r\nSPUBLISH c 3\r\n", 3); got != ":2\r\n:2\r\n:0\r\n" {
		t.Errorf("the publisher got %q", got)
	}
	for _, c := range []*client{fresh, earlier} {
		if got := c.say("PING\r\n", 19); got != message("c", "1")+message("c", "2")+"*2\r\n$4\r\npong\r\n$0\r\n\r\n" {
			t.Errorf("a subscriber got %q", got)
		}
	}
	for _, c := range served {
		if c.state.Load() == stateUnparked {
			t.Errorf("session %d has left its loop", c.session.ID)
		}
	}
}

// A message that was queued before a parked subscriber's command was read precedes the reply.
func TestMessageBeforeReplyInALoop(t *testing.T) {
	r := start(t, true, Limits{})
	c := r.dial(t)
	c.say("SUBSCRIBE c\r\n", 6)
	r.parked(t, 1)
	held := r.held(t)[0]
	r.dial(t).say("PUBLISH c m\r\n", 1)
	_, _ = io.WriteString(c, "PING\r\n")
	iterate(t, held)
	if got := c.say("", 12); !strings.HasPrefix(got, message("c", "m")) {
		t.Errorf("got %q", got)
	}
}

// A connection that has left its loop returns without further commands, and that doesn't count as activity.
func TestQuietConnectionIsParked(t *testing.T) {
	r := start(t, true, Limits{})
	c := r.dial(t)
	c.say("PING\r\n", 1)
	r.parked(t, 1)
	served := r.conn(c)
	until(t, "wait for input", func() bool { return served.parkIn.Load() > 0 || r.parkedNow() == 1 })
	active := served.session.LastActive()
	r.parked(t, 1)
	if !served.session.LastActive().Equal(active) {
		t.Error("parking has reset the idle time")
	}
	if got := c.say("PING\r\n", 1); got != "+PONG\r\n" {
		t.Errorf("got %q", got)
	}
}

// parkedPublishers returns n clients of one namespace, which has a barrier, and their claimed connections.
func parkedPublishers(t *testing.T, n int) (r *rig, clients []*client, conns []*conn) {
	t.Helper()
	r = start(t, false, Limits{Threads: 1})
	for range n {
		c := r.as(t, commandtest.AWriteSecret)
		c.say("PUBLISH c m\r\n", 1)
		clients = append(clients, c)
	}
	r.parkAgain(t, n, clients...)
	return r, clients, r.held(t)
}

// The publishers of an iteration share one scan of the namespace's sockets.
func TestPublishersShareAScan(t *testing.T) {
	r, clients, conns := parkedPublishers(t, 20)
	for _, c := range clients {
		_, _ = io.WriteString(c, "PUBLISH c m\r\n")
	}
	before := r.server.barrierScans.Load()
	iterate(t, conns...)
	for _, c := range clients {
		c.say("", 1)
	}
	if n := r.server.barrierScans.Load() - before; n != 1 {
		t.Errorf("%d scans", n)
	}
}

// A PUBLISH in a loop waits for a SUBSCRIBE that is still in its socket, without leaving the loop.
func TestPublishInALoopWaitsForSubscribe(t *testing.T) {
	r, clients, conns := parkedPublishers(t, 2)
	publisher, subscriber := conns[0], conns[1]
	_, _ = io.WriteString(clients[1], "SUBSCRIBE c\r\n")
	until(t, "arrival of the SUBSCRIBE", subscriber.hasUnreadInput)
	_, _ = io.WriteString(clients[0], "PUBLISH c m\r\n")
	waits := r.server.barrierWaits.Load()
	began := time.Now()
	iterate(t, publisher)
	subscriber.loop.requeue(subscriber)
	if got := clients[0].say("", 1); got != ":1\r\n" && time.Since(began) < barrierWaitMax {
		t.Errorf("PUBLISH answered %q", got)
	}
	if r.server.barrierWaits.Load() != waits+1 || publisher.state.Load() == stateUnparked {
		t.Error("the publisher didn't wait once, in its loop")
	}
}

// A PUBLISH that must wait, or that could take long, leaves the loop, and its pipeline is answered in order.
func TestPublishLeavesTheLoop(t *testing.T) {
	for name, tt := range map[string]struct {
		setUp string
		lines int
	}{
		"paused":   {"CLIENT PAUSE 1000000 WRITE\r\n", 1},
		"patterns": {"PSUBSCRIBE " + strings.Repeat("*a", 2000) + "\r\n", 6},
	} {
		t.Run(name, func(t *testing.T) {
			r := start(t, true, Limits{})
			publisher := r.dial(t)
			publisher.say("PUBLISH c m\r\n", 1)
			r.parked(t, 1)
			held := r.held(t)[0]
			r.dial(t).say(tt.setUp, tt.lines)
			_, _ = io.WriteString(publisher, "PUBLISH c m\r\nPUBLISH "+strings.Repeat("b", 100)+" m\r\n")
			iterate(t, held)
			until(t, "goroutine for the publisher", func() bool { return held.state.Load() == stateUnparked })
			r.dial(t).say("CLIENT UNPAUSE\r\n", 1)
			if got := publisher.say("", 2); got != ":0\r\n:0\r\n" {
				t.Errorf("got %q", got)
			}
		})
	}
}

// A large message is written from the queue, and not copied into each parked subscriber's buffer.
func TestLargeMessageLeavesTheLoop(t *testing.T) {
	r := start(t, true, Limits{})
	c := r.dial(t)
	c.say("SUBSCRIBE c\r\n", 6)
	r.parked(t, 1)
	held := r.held(t)[0]
	payload := strings.Repeat("m", 100_000)
	r.dial(t).say("PUBLISH c "+payload+"\r\n", 1)
	w := newWorker(held.loop)
	held.noInput = true
	if w.collectCommands(held, true, time.Now()); len(w.pushed) > 0 {
		t.Error("the loop has copied the message")
		w.loop.writeReplies(w.pushed, &w.io, time.Now())
	}
	if c.say("", 7) != message("c", payload) {
		t.Error("the message is damaged")
	}
}

// An idle subscriber has no goroutine and no read buffer, and gets a buffer for its next command.
func TestIdleSubscribersAreSmall(t *testing.T) {
	r := start(t, true, Limits{})
	const n = 100
	first := r.dial(t)
	first.say("SUBSCRIBE c\r\n", 6)
	r.parked(t, 1)
	before := runtime.NumGoroutine()
	for range n - 1 {
		r.dial(t).say("SUBSCRIBE c\r\n", 6)
	}
	r.parked(t, n)
	until(t, "end of the subscribers' goroutines", func() bool { return runtime.NumGoroutine() < before+n/2 })
	until(t, "release of the read buffers", func() bool {
		buffers := 0
		for _, c := range r.held(t) {
			buffers += cap(c.reader.buf)
			c.loop.requeue(c)
		}
		return buffers == 0
	})
	if got := first.say("UNSUBSCRIBE\r\n", 6); !strings.HasSuffix(got, ":0\r\n") {
		t.Errorf("got %q", got)
	}
}
