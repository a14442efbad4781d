package resp

import (
	"fmt"
	"io"
	"runtime"
	"slices"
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
	t.Parallel()
	r := start(t, true, Limits{})
	c := r.dial(t)
	c.say("PING\r\n", 1)
	r.parked(t, 1)
	served := r.conn(c)
	until(t, "wait for input", func() bool { return served.sweepsUntilPark.Load() > 0 || r.parkedNow() == 1 })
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

// A namespace's publishers share one wait, which also takes over a scan that is too long for the loop.
func TestPublishersShareAWait(t *testing.T) {
	const publishers = 5
	for name, tt := range map[string]struct {
		others int
		input  string
		waits  uint64
	}{
		"few sockets":  {2, "PING\r\n", 0},
		"many sockets": {loopPeeksMax + 4, "PING\r\n", 1},
		"subscriber":   {1, "SUBSCRIBE other\r\n", 1},
	} {
		t.Run(name, func(t *testing.T) {
			r, clients, conns := parkedPublishers(t, publishers+tt.others)
			for i := publishers; i < len(clients); i++ {
				clients[i].say(tt.input, 0)
				until(t, "arrival of the command", conns[i].hasUnreadInput)
			}
			for _, c := range clients[:publishers] {
				c.say("PUBLISH c m\r\n", 0)
			}
			before := r.server.barrierWaits.Load()
			iterate(t, slices.Clone(conns[:publishers])...)
			until(t, "wait", func() bool { return r.server.barrierWaits.Load()-before >= tt.waits })
			for _, c := range conns[publishers:] {
				c.loop.requeue(c)
			}
			for _, c := range clients[:publishers] {
				c.say("", 1)
			}
			if n := r.server.barrierWaits.Load() - before; n != tt.waits {
				t.Errorf("%d waits", n)
			}
		})
	}
}

// Of the publishers that share a wait, one with a SUBSCRIBE behind its PUBLISH proceeds before the others.
func TestPublisherWithPendingSubscribe(t *testing.T) {
	_, clients, conns := parkedPublishers(t, 2)
	w := newWorker(conns[0].loop)
	w.batcher.Begin()
	for i, channel := range []string{"c", "other"} {
		clients[i].say("PUBLISH "+channel+" m\r\n", 0)
		until(t, "arrival of the PUBLISH", conns[i].hasUnreadInput)
		conns[i].prepareRead()
		w.collectCommands(conns[i], true, time.Now())
	}
	clients[1].say("SUBSCRIBE c\r\n", 0)
	until(t, "event of the SUBSCRIBE", func() bool { return conns[1].hasUnreadInput() && conns[1].state.Load() == stateAgain })
	began := time.Now()
	w.passBarriers()
	w.execute()
	w.batcher.End()
	if got := clients[0].say("", 1); got != ":1\r\n" && time.Since(began) < barrierWaitMax {
		t.Errorf("PUBLISH answered %q", got)
	}
}

// pushInLoop publishes a payload to the server's only client, which is parked and subscribes to c, and collects the message.
func pushInLoop(t *testing.T, r *rig, payload string) (*worker, *conn) {
	t.Helper()
	r.parked(t, 1)
	held := r.held(t)[0]
	r.dial(t).say("PUBLISH c "+payload+"\r\n", 1)
	w := newWorker(held.loop)
	held.skipRead = true
	w.collectCommands(held, true, time.Now())
	return w, held
}

// A message counts as work by its size, and the subscriber doesn't keep the buffer that it was copied to.
func TestSubscriberKeepsNoCopy(t *testing.T) {
	r := start(t, true, Limits{})
	c := r.dial(t)
	c.say("SUBSCRIBE c\r\n", 6)
	payload := strings.Repeat("m", 30_000)
	w, held := pushInLoop(t, r, payload)
	if held.cost <= connCost || w.commands != held.cost {
		t.Errorf("the message costs the connection %d, and the iteration %d", held.cost, w.commands)
	}
	w.loop.writeReplies(w.pushed, &w.io, time.Now())
	if c.say("", 7) != message("c", payload) {
		t.Error("the message is damaged")
	}
	until(t, "claim", func() bool { return held.state.CompareAndSwap(stateIdle, stateClaimed) })
	defer held.loop.requeue(held)
	if n := held.session.Out.BufferBytes(); n > 4<<10 {
		t.Errorf("the subscriber keeps %d bytes", n)
	}
}

// A subscriber is closed if a message doesn't fit into its output buffer.
func TestLostMessageClosesSubscriber(t *testing.T) {
	r := start(t, true, Limits{OutputBytes: 1000})
	c := r.dial(t)
	c.say("SUBSCRIBE c\r\n", 6)
	w, _ := pushInLoop(t, r, strings.Repeat("m", 2000))
	w.loop.writeReplies(w.pushed, &w.io, time.Now())
	_, _ = io.WriteString(c, "PING\r\n")
	if line, err := c.r.ReadString('\n'); err == nil {
		t.Errorf("the subscriber goes on with %q", line)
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
			held.parkBackoff = parkAfter // Otherwise the connection could be back before the test looks.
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
	payload := strings.Repeat("m", 100_000)
	if w, _ := pushInLoop(t, r, payload); len(w.pushed) > 0 {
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
