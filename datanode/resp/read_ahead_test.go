package resp

import (
	"crypto/tls"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/rpc/tlsfiles"
)

// transports runs a test without and with TLS. dial returns an authenticated connection.
func transports(t *testing.T, l Limits, test func(t *testing.T, r *rig, dial func() *client)) {
	t.Run("plain", func(t *testing.T) {
		r := start(t, false, l)
		test(t, r, func() *client { return r.as(t, commandtest.AWriteSecret) })
	})
	t.Run("TLS", func(t *testing.T) {
		a := newAuthority(t)
		cert, key := a.issue("server", 2)
		r := serveTLS(t, false, l, tlsfiles.Files{Cert: cert, Key: key})
		test(t, r, func() *client {
			c, _, err := r.dialTLS(t, a, new(tls.Config))
			if err != nil {
				t.Fatal(err)
			}
			c.say("AUTH "+commandtest.AWriteSecret+"\r\n", 1)
			return c
		})
	})
}

func awaitBlocked(t *testing.T, c *client, n int) {
	t.Helper()
	until(t, fmt.Sprint(n, " blocked clients"), func() bool {
		return strings.Contains(c.bulk("INFO clients\r\n"), fmt.Sprintf("blocked_clients:%d\r", n))
	})
}

// The end of a connection arrives behind its input, so the server must read that while a command is blocked.
func TestBlockedClientLeavesBehindItsInput(t *testing.T) {
	transports(t, Limits{}, func(t *testing.T, _ *rig, dial func() *client) {
		other := dial()
		other.say("XGROUP CREATE s g $ MKSTREAM\r\n", 1)
		for _, line := range []string{"BLPOP jobs 0", "BLMOVE jobs mine LEFT LEFT 0", "BZPOPMIN z 0", "XREADGROUP GROUP g c BLOCK 0 STREAMS s >"} {
			for _, bytes := range []int{240 << 10, 12 << 20} {
				c := dial()
				c.say(line+"\r\n"+strings.Repeat("INCR n\r\n", bytes/8), 0)
				awaitBlocked(t, other, 1)
				_ = c.Close()
				awaitBlocked(t, other, 0)
			}
		}
		if got := other.say("RPUSH jobs j\r\nLLEN jobs\r\nEXISTS n\r\n", 3); got != ":1\r\n:1\r\n:0\r\n" {
			t.Errorf("got %q", got)
		}
	})
}

func TestInputBehindBlockedCommandsRunsInOrder(t *testing.T) {
	transports(t, Limits{}, func(t *testing.T, r *rig, dial func() *client) {
		c, other := dial(), dial()
		var input, want strings.Builder
		for range 2 {
			input.WriteString("BLPOP jobs 0\r\n")
			want.WriteString("*2\r\n$4\r\njobs\r\n$1\r\nj\r\n")
			for i := range 30_000 {
				fmt.Fprintf(&input, "ECHO %06d\r\n", i)
				fmt.Fprintf(&want, "$6\r\n%06d\r\n", i)
			}
		}
		c.say(input.String(), 0)
		until(t, "input that was read ahead", func() bool { return r.server.readAhead.Load() > 500_000 })
		other.say("RPUSH jobs j\r\n", 1)
		awaitBlocked(t, other, 1)
		other.say("RPUSH jobs j\r\n", 1)
		got := make([]byte, want.Len())
		if _, err := io.ReadFull(c.r, got); err != nil || string(got) != want.String() {
			t.Errorf("the replies differ: %v", err)
		}
		if n := r.server.readAhead.Load(); n != 0 {
			t.Errorf("%d bytes are still counted", n)
		}
	})
}

func TestInputBehindBlockedCommandIsBounded(t *testing.T) {
	for name, l := range map[string]Limits{"client-memory": {MemoryBytes: 4 << 20}, "query": {Reader: ReaderLimits{QueryBytes: 1 << 20}}} {
		t.Run(name, func(t *testing.T) {
			r := start(t, false, l)
			c := r.as(t, commandtest.AWriteSecret)
			_, _ = io.WriteString(c, "BLPOP jobs 0\r\n"+strings.Repeat("PING\r\n", 1<<20)) // The server may close first.
			until(t, "end of the connection", func() bool { return r.Registry.Len() == 0 && r.server.readAhead.Load() == 0 })
		})
	}
}

// A bulk load that is paused must be slowed down, and not closed.
func TestPausedClientIsNotReadWithoutEnd(t *testing.T) {
	r := start(t, false, Limits{MemoryBytes: 3 * delayedBytesMax})
	c, admin := r.as(t, commandtest.AWriteSecret), r.as(t, commandtest.AdminSecret)
	admin.say("CLIENT PAUSE 600000 WRITE\r\n", 1)
	const n = 4 * delayedBytesMax >> 16
	written := make(chan struct{})
	go func() {
		defer close(written)
		_, _ = io.WriteString(c, strings.Repeat("SET k "+strings.Repeat("v", 1<<16)+"\r\n", n))
	}()
	until(t, "input that was read ahead", func() bool { return r.server.readAhead.Load() >= delayedBytesMax })
	admin.say("CLIENT UNPAUSE\r\n", 1)
	if got := c.say("", n); got != strings.Repeat("+OK\r\n", n) {
		t.Errorf("got %.100q", got)
	}
	<-written
}
