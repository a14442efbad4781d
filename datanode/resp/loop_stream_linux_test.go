package resp

import (
	"bufio"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/internal/peer/multiplex"
)

// openStream returns both ends of a stream such as a handoff uses.
func openStream(t *testing.T) (opened, accepted *multiplex.Stream) {
	near, far := net.Pipe()
	streams := make(chan *multiplex.Stream, 1)
	config := multiplex.Config{Heartbeat: time.Hour, Held: new(atomic.Int64), Accept: func(s *multiplex.Stream) { streams <- s }}
	proxy := multiplex.New(near, config)
	var running sync.WaitGroup
	running.Go(func() { _ = proxy.Run() })
	running.Go(func() { _ = multiplex.New(far, config).Run() })
	t.Cleanup(running.Wait)
	t.Cleanup(proxy.Shutdown)
	opened, err := proxy.Open()
	if err != nil {
		t.Fatal(err)
	}
	return opened, <-streams
}

// A session moves to an event loop with commands in its buffer, and more in its stream. No further event announces those.
func TestInputBehindBufferedCommandsSurvivesParking(t *testing.T) {
	r := start(t, false, Limits{})
	r.dial(t).say("PING\r\n", 1) // The server runs.
	opened, accepted := openStream(t)
	c := &client{opened, bufio.NewReader(opened), t}
	served := r.server.register(accepted, command.Peer{}, 0, func(c *conn) { c.stream = accepted })
	_, _ = io.WriteString(c, "AUTH "+commandtest.AWriteSecret+"\r\nMULTI\r\nGET k\r\n")
	auth, err := served.reader.Next(false)
	if err != nil {
		t.Fatal(err)
	}
	_, _ = io.WriteString(c, "EXEC\r\n")
	until(t, "input", served.hasUnreadInput)
	accepted.OnInput(served.onStreamInput)
	go served.serve(auth)
	_ = c.SetReadDeadline(time.Now().Add(time.Minute))
	if got := c.say("", 5); got != "+OK\r\n+OK\r\n+QUEUED\r\n*1\r\n$-1\r\n" {
		t.Errorf("got %q", got)
	}
}
