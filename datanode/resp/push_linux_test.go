package resp

import (
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
)

// A monitor receives other connections' commands between its own replies, including those of parked connections.
func TestMonitorOverTCP(t *testing.T) {
	r := start(t, true, Limits{})
	m, other := r.dial(t), r.dial(t)
	other.say("SET k v\r\n", 1)
	r.parked(t, 1)
	if got := m.say("MONITOR\r\n", 1); got != "+OK\r\n" {
		t.Fatalf("MONITOR answered %q", got)
	}
	for range 100 {
		other.say("GET k\r\n", 2)
	}
	got := m.say("", 100)
	if n := strings.Count(got, `127.0.0.1:`); n != 100 || strings.Count(got, `] "GET" "k"`+"\r\n") != 100 {
		t.Errorf("the monitor reads %q", got)
	}
	if got := m.say("ECHO x\r\n", 3); !strings.Contains(got, "$1\r\nx\r\n") || !strings.Contains(got, `] "ECHO" "x"`) {
		t.Errorf("its own command answers %q", got)
	}
	m.say("QUIT\r\n", 1)
	m.ends()
	other.say("GET k\r\n", 2)
}

// A monitor that doesn't read is closed, while the other clients are served throughout.
func TestMonitorThatDoesNotRead(t *testing.T) {
	r := start(t, true, Limits{})
	m, other := r.dial(t), r.dial(t)
	if err := m.Conn.(*net.TCPConn).SetReadBuffer(4096); err != nil {
		t.Fatal(err)
	}
	m.say("MONITOR\r\n", 1)
	batch := strings.Repeat("SET k "+strings.Repeat("v", 4000)+"\r\n", 50)
	until(t, "the monitor to be cut", func() bool {
		other.say(batch, 50)
		return r.Registry.Len() == 1
	})
}

// After the reply to AUTH, a monitor receives nothing from its previous namespace.
func TestMonitorThatChangesItsNamespace(t *testing.T) {
	r := start(t, false, Limits{})
	writer := r.as(t, commandtest.AWriteSecret)
	stop := make(chan struct{})
	var busy sync.WaitGroup
	busy.Go(func() {
		for {
			select {
			case <-stop:
				return
			default:
				writer.say(strings.Repeat("SET old v\r\n", 10), 10)
			}
		}
	})
	defer busy.Wait()
	defer close(stop)
	for range sized(2000, 200) {
		m := r.as(t, commandtest.AWriteSecret)
		_, _ = io.WriteString(m, "MONITOR\r\nAUTH "+commandtest.BWriteSecret+"\r\nECHO end\r\n")
		for oks := 0; ; {
			line, err := m.r.ReadString('\n')
			if err != nil {
				t.Fatal(err)
			}
			if line == "+OK\r\n" {
				oks++
			} else if oks == 2 && strings.Contains(line, "old") {
				t.Fatalf("after AUTH it reads %q", line)
			} else if line == "end\r\n" {
				break
			}
		}
		_ = m.Close()
	}
}

// Stopping the server closes the monitors.
func TestStopWithMonitors(t *testing.T) {
	r := start(t, true, Limits{DrainTimeout: 10 * time.Second})
	m := r.dial(t)
	m.say("MONITOR\r\n", 1)
	r.stop()
	m.ends()
}

// CLIENT PAUSE also holds the commands of parked connections, without blocking their loop.
func TestPausedOverTCP(t *testing.T) {
	r := start(t, true, Limits{})
	a, b, c := r.dial(t), r.dial(t), r.as(t, commandtest.AWriteSecret)
	for _, each := range []*client{a, b, c} {
		each.say("SET k v\r\n", 1)
	}
	waits := r.waits(a)
	for range parkAfter + 1 { // Get the connection parked again.
		a.say("PING\r\n", 1)
	}
	r.parked(t, 3)
	b.say("CLIENT PAUSE 1000000 WRITE\r\n", 1)
	if got := a.say("GET k\r\nSET k w\r\nGET k\r\n", 2); got != "$1\r\nv\r\n" {
		t.Errorf("what is before the paused write answered %q", got)
	}
	until(t, "the write to wait", waits)
	if got := b.say("GET k\r\n", 2); got != "$1\r\nv\r\n" {
		t.Errorf("a read of the paused namespace answered %q", got)
	}
	if got := c.say("SET k 2\r\n", 1); got != "+OK\r\n" {
		t.Errorf("another namespace's write answered %q", got)
	}
	b.say("CLIENT UNPAUSE\r\n", 1)
	if got := a.say("", 3); got != "+OK\r\n$1\r\nw\r\n" {
		t.Errorf("the paused write answered %q", got)
	}
}

// A command that blocks forever ends when its client disconnects, although nothing reads from the connection.
func TestWaitEndsWithItsPeer(t *testing.T) {
	r := start(t, true, Limits{})
	c := r.dial(t)
	waits := r.waits(c)
	c.say("SET k v\r\nWAIT 1 0\r\n", 1)
	until(t, "WAIT to wait", waits)
	_ = c.Close()
	until(t, "the session to end", func() bool { return r.Registry.Len() == 0 })
}

// Stopping the server ends a blocked command, which still gets a reply.
func TestStopWithWaiting(t *testing.T) {
	r := start(t, true, Limits{DrainTimeout: 10 * time.Second})
	c := r.dial(t)
	waits := r.waits(c)
	_, _ = io.WriteString(c, "WAIT 1 0\r\n")
	until(t, "WAIT to wait", waits)
	r.stop()
	if got := c.ends(); got != ":0\r\n" {
		t.Errorf("answered %q", got)
	}
}

// Commands that were read before the server stops are answered, even if they were paused.
func TestStopWithPaused(t *testing.T) {
	r := start(t, true, Limits{DrainTimeout: 10 * time.Second})
	c, other := r.dial(t), r.dial(t)
	waits := r.waits(c)
	other.say("CLIENT PAUSE 1000000\r\n", 1)
	_, _ = io.WriteString(c, "SET k v\r\nGET k\r\n")
	until(t, "the write to wait", waits)
	r.stop()
	if got := c.ends(); got != "+OK\r\n$1\r\nv\r\n" {
		t.Errorf("answered %q", got)
	}
}

// An iteration that has stalled for an hour costs a subscriber no more than the write of its message can take.
func TestStallIsNotChargedToSubscribers(t *testing.T) {
	r := start(t, false, Limits{})
	subscriber, publisher := r.as(t, commandtest.AReadSecret), r.Session(t, commandtest.AWriteSecret)
	subscriber.say("SUBSCRIBE c\r\n", 6)
	r.parked(t, 1)
	c := r.held(t)[0]
	r.Do(t, publisher, "PUBLISH", "c", "m")
	w := newWorker(c.loop)
	w.claimed = []*conn{c}
	w.collectPushes(c)
	w.writePushes(time.Now().Add(-time.Hour))
	subscriber.say("", 7)
	_, rest, _ := strings.Cut(r.Do(t, publisher, "INFO", "namespace"), "namespace_execution_usec:")
	usec, _, _ := strings.Cut(rest, "\r")
	if charged, err := time.ParseDuration(usec + "us"); err != nil || charged >= time.Hour {
		t.Errorf("%v are charged, and the error is %v", charged, err)
	}
}
