package resp

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"time"
	"unsafe"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/tidwall/redcon"
)

// A SUBSCRIBE that was sent before a PUBLISH receives that message, whether the connections are new, parked or on
// goroutines.
func TestSubscribeBeforePublish(t *testing.T) {
	kinds := map[string]string{"SUBSCRIBE": "PUBLISH", "PSUBSCRIBE": "PUBLISH", "SSUBSCRIBE": "SPUBLISH"}
	r := start(t, true, Limits{})
	publisher, other := r.dial(t), r.dial(t)
	publisher.say("PING\r\n", 1)
	var busy sync.WaitGroup
	defer busy.Wait()
	stop := make(chan struct{})
	defer close(stop)
	busy.Go(func() { // Unrelated traffic, which PUBLISH need not wait for.
		for {
			select {
			case <-stop:
				return
			default:
				other.say(strings.Repeat("SET k v\r\n", 20), 20)
			}
		}
	})
	for subscribe, publish := range kinds {
		for i := range sizetest.Pick(t, 12, 80) {
			before := r.Registry.TotalOpened()
			c := r.dial(t)
			switch i % 4 {
			case 1: // parked
				c.say("PING\r\n", 1)
			case 2: // temporarily on its own goroutine
				c.say("PING\r\n", 1)
				c.say("SELECT 0\r\n", 1)
			case 3: // The publisher has just published in a transaction.
				c.say("PING\r\n", 1)
				publisher.say("MULTI\r\n"+publish+" x y\r\nEXEC\r\n", 4)
			default:
				until(t, "connection that is accepted", func() bool { return r.Registry.TotalOpened() > before && r.settled() })
			}
			// Use a new channel, since a closed connection may still be subscribed to an earlier one.
			channel := fmt.Sprint(subscribe[:2], i)
			_, _ = fmt.Fprintf(c, "%s %s\r\n", subscribe, channel)
			began := time.Now()
			got := publisher.say(publish+" "+channel+" m\r\n", 1)
			// A PUBLISH waits no longer than barrierWaitMax for a subscriber that gets no processor.
			if gaveUp := got == ":0\r\n" && time.Since(began) >= barrierWaitMax; got != ":1\r\n" && !gaveUp {
				t.Errorf("%s %d: %s answered %q", subscribe, i, publish, got)
			}
			_ = c.Close()
		}
	}
}

// settled reports whether every connection has joined the barrier of its namespace. The registry counts a connection
// slightly earlier.
func (r *rig) settled() bool {
	if _, watched := r.server.barriers.Load(r.server.tokenlessNamespace()); !watched {
		return true // A barrier that is created later finds all connections.
	}
	for _, c := range r.server.listConns() {
		c.barrier.mu.Lock()
		in := c.barrier.in
		c.barrier.mu.Unlock()
		if in == nil {
			return false
		}
	}
	return true
}

// A PUBLISH doesn't wait for other namespaces or unauthenticated connections, and two publishers don't wait for each
// other.
func TestPublishIgnoresUnrelatedConnections(t *testing.T) {
	r := start(t, false, Limits{})
	a, b, own := r.as(t, commandtest.AWriteSecret), r.as(t, commandtest.BWriteSecret), r.as(t, commandtest.AWriteSecret)
	a.say("PUBLISH c m\r\n", 1)
	served, stranger, neighbour := r.conn(a), r.conn(b), r.conn(own)
	r.parkAgain(t, 3, a, b, own)
	for _, c := range r.held(t) { // Claim the connections, because any read from one would overwrite the marks that are set below.
		defer c.loop.releaseConn(c)
	}
	found, ok := r.server.barriers.Load(uint64(commandtest.AID))
	if !ok {
		t.Fatal("nothing is known of the namespace's arrivals")
	}
	in := found.(*subscribeBarrier)
	arrived := func(c *conn) {
		c.barrier.setMayHaveSubscribe(true)
	}
	arrived(stranger)
	if len(in.findPending(served)) > 0 {
		t.Error("it waits for another namespace")
	}
	arrived(neighbour)
	if len(in.findPending(served)) == 0 {
		t.Error("it doesn't wait for its own namespace")
	}
	served.barrier.waitOrder.Store(1)
	neighbour.barrier.waitOrder.Store(2)
	if len(in.findPending(served)) > 0 {
		t.Error("the earlier waits for the later")
	}
	arrived(served)
	if len(in.findPending(neighbour)) == 0 {
		t.Error("the later doesn't wait for the earlier")
	}
	neighbour.barrier.setMayHaveSubscribe(false)
	if len(in.findPending(served)) > 0 {
		t.Error("it waits for what is executed")
	}
}

func TestSubscribeCommandNames(t *testing.T) {
	for text, want := range map[string]bool{
		"subscribe a\r\n": true, "PING\r\nPSUBSCRIBE a": true, "*2\r\n$10\r\nssubscribe\r\n$1\r\na\r\n": true, "punsubscribe": true, "UnSubscribe": true,
		"": false, "subscrib": false, "SET k subscribe\r\n": false, "*1\r\n$4\r\nPING\r\n": false, "xsubscribe": false, "s\np\nu\n": false,
	} {
		if got := mentionsSubscribe([]byte(text)); got != want {
			t.Errorf("%q: %v", text, got)
		}
	}
	if subscribes([]redcon.Command{{Args: [][]byte{[]byte("get"), []byte("subscribe")}}}) {
		t.Error("an argument is taken for a command")
	}
}

// A connection that returns from another namespace is waited for again.
func TestBarrierAfterNamespaceChange(t *testing.T) {
	r := start(t, false, Limits{})
	publisher, c := r.as(t, commandtest.AWriteSecret), r.as(t, commandtest.AWriteSecret)
	served := r.conn(c) // The connection has its own goroutine from now on, so its descriptor doesn't change.
	publisher.say("PUBLISH c m\r\n", 1)
	r.as(t, commandtest.BWriteSecret).say("PUBLISH c m\r\n", 1)
	found, _ := r.server.barriers.Load(uint64(commandtest.AID))
	in := found.(*subscribeBarrier)
	of := func() *subscribeBarrier {
		served.barrier.mu.Lock()
		defer served.barrier.mu.Unlock()
		return served.barrier.in
	}
	if of() != in {
		t.Fatal("it isn't among its namespace's")
	}
	c.say("AUTH "+commandtest.BWriteSecret+"\r\n", 1)
	if of() == in {
		t.Error("it is still among those of the namespace that it has left")
	}
	c.say("AUTH "+commandtest.AWriteSecret+"\r\n", 1)
	if of() != in {
		t.Error("it isn't among its namespace's again")
	}
}

// A publisher that reconnects finds its barrier again, but many namespaces without connections don't each hold a descriptor.
func TestFewEmptyBarriersAreKept(t *testing.T) {
	if size := unsafe.Sizeof(subscribeBarrier{}); size > 256 {
		t.Errorf("a barrier takes %d bytes", size)
	}
	s := &Server{sockets: start(t, false, Limits{}).server.sockets} // It doesn't run, so only the test sweeps.
	defer s.sweepBarriers(true)
	for _, step := range []struct{ open, sweeps, want int }{
		{open: 1, sweeps: barrierIdleSweeps, want: 1},
		{open: emptyBarriersMax + 10, sweeps: 2, want: emptyBarriersMax},
		{sweeps: barrierIdleSweeps, want: 0},
	} {
		for namespace := range uint64(step.open) {
			b, err := s.openBarrier(namespace)
			if err != nil {
				t.Fatal(err)
			}
			b.used.Store(true)
		}
		for range step.sweeps {
			s.sweepBarriers(false)
		}
		left := 0
		for range s.barriers.Range {
			left++
		}
		if left != step.want {
			t.Errorf("%+v: %d barriers are left", step, left)
		}
	}
}

// A PUBLISH doesn't wait for a connection that is blocked by its unsent replies, or that is closing.
func TestPublishWaitsForNoSlowReader(t *testing.T) {
	r := start(t, false, Limits{})
	publisher, c := r.as(t, commandtest.AWriteSecret), r.as(t, commandtest.AWriteSecret)
	publisher.say("PUBLISH c m\r\n", 1)
	found, _ := r.server.barriers.Load(uint64(commandtest.AID))
	in, by := found.(*subscribeBarrier), r.conn(publisher)
	value := strings.Repeat("v", sizetest.Pick(t, 8<<20, 16<<20))
	c.say(fmt.Sprintf("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%d\r\n%s\r\n", len(value), value), 1)
	served := r.conn(c)
	_, _ = io.WriteString(c, "GET k\r\n")
	until(t, "reply that waits", func() bool { return served.out.writingSince.Load() != 0 })
	_, _ = io.WriteString(c, "*x\r\n") // After this protocol error, the connection closes once its replies have been read.
	until(t, "end of what it has sent", func() bool { return !served.hasUnreadInput() })
	until(t, "publisher that goes on", func() bool { return len(in.findPending(by)) == 0 })
}

// A connection is marked while it reads the end of its input. A PUBLISH that has found the mark stops waiting at the close.
func TestClosedConnectionHasNoMark(t *testing.T) {
	r := start(t, true, Limits{})
	c := r.dial(t)
	served := r.conn(c)
	_ = c.Close()
	until(t, "end of the connection", func() bool { return len(r.server.listConns()) == 0 })
	if served.barrier.marked.Load() {
		t.Error("a PUBLISH would wait for the closed connection until barrierWaitMax")
	}
}
