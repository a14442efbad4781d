package resp

import (
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/tlsfiles"
)

// sendFirst sends text the given number of times without reading. Callers send more than the socket buffers hold in both directions.
func (c *client) sendFirst(text string, times int) {
	c.t.Helper()
	for range times {
		if _, err := io.WriteString(c, text); err != nil {
			c.t.Fatalf("the server doesn't read on: %v", err)
		}
	}
}

// A client may send a whole pipeline before it reads the first reply.
func TestPipelineThatIsReadAtItsEnd(t *testing.T) {
	times, each := sizetest.Pick(t, 140, 250), 8
	long := strings.Repeat("x", 15_000)
	text := strings.Repeat("*2\r\n$4\r\nECHO\r\n$15000\r\n"+long+"\r\n", each)
	check := func(t *testing.T, c *client) {
		c.sendFirst(text, times)
		want := "$15000\r\n" + long + "\r\n"
		b := make([]byte, len(want))
		for i := range times * each {
			if _, err := io.ReadFull(c.r, b); err != nil || string(b) != want {
				t.Fatalf("reply %d is %.20q, then %v", i, b, err)
			}
		}
		if got := c.say("PING\r\n", 1); got != "+PONG\r\n" {
			t.Errorf("got %q", got)
		}
	}
	t.Run("plain", func(t *testing.T) {
		r := start(t, true, Limits{})
		c := r.dial(t)
		check(t, c)
		until(t, "account that is even", func() bool {
			bytes, _ := r.server.unsentBytes(r.conn(c))
			return bytes == 0
		})
	})
	t.Run("TLS", func(t *testing.T) {
		a := newAuthority(t)
		cert, key := a.issue("server", 2)
		r := serveTLS(t, true, Limits{}, tlsfiles.Files{Cert: cert, Key: key})
		c, _, err := r.dialTLS(t, a, new(tls.Config))
		if err != nil {
			t.Fatal(err)
		}
		check(t, c)
	})
}

// A client whose command sends it a message reads the message right after the reply, even if both were queued.
func TestMessagesBetweenWaitingReplies(t *testing.T) {
	r := start(t, true, Limits{})
	c := r.dial(t)
	if _, err := io.WriteString(c, "HELLO 3\r\nSUBSCRIBE c\r\n"); err != nil {
		t.Fatal(err)
	}
	for line := ""; line != "subscribe\r\n"; {
		line = c.say("", 1)
	}
	c.say("", 3)
	long := strings.Repeat("x", 10_000)
	const times = 1500
	for i := range times {
		c.sendFirst(fmt.Sprintf("PUBLISH c %d\r\nECHO %s\r\n", i, long), 1)
	}
	for i := range times {
		n := fmt.Sprint(i)
		want := fmt.Sprintf(":1\r\n>3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$%d\r\n%s\r\n$10000\r\n%s\r\n", len(n), n, long)
		b := make([]byte, len(want))
		if _, err := io.ReadFull(c.r, b); err != nil || string(b) != want {
			t.Fatalf("%d: got %.80q, then %v", i, b, err)
		}
	}
}

// A client whose host responds gets its reply, however long it takes to read it.
func TestSlowPeerIsKept(t *testing.T) {
	size := sizetest.Pick(t, 8<<20, 16<<20)
	r := start(t, true, Limits{})
	c := r.dial(t)
	c.say(fmt.Sprintf("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%d\r\n%s\r\n", size, strings.Repeat("v", size)), 1)
	served := r.conn(c)
	_, _ = io.WriteString(c, "GET k\r\nPING\r\n")
	until(t, "write that waits", func() bool { return served.out.writingSince.Load() != 0 })
	if why := served.stuckReason(time.Now().Add(time.Hour)); why != "" {
		t.Errorf("it would be cut: %s", why)
	}
	n, err := io.CopyN(io.Discard, c.r, int64(size+len(fmt.Sprintf("$%d\r\n\r\n+PONG\r\n", size))))
	if err != nil {
		t.Errorf("%d bytes, then %v", n, err)
	}
}

// Once unsent replies fill their part of the memory, only connections above their fair share are throttled.
func TestUnsentRepliesShareMemory(t *testing.T) {
	const mib = 1 << 20
	r := start(t, false, Limits{MemoryBytes: 8 * mib}) // 6 MiB of this is for unsent replies.
	many := []*conn{r.holder(t, commandtest.AWriteSecret, 0), r.holder(t, commandtest.AWriteSecret, 0), r.holder(t, commandtest.AWriteSecret, 0)}
	one := r.holder(t, commandtest.BWriteSecret, 0)
	stranger := r.holder(t, "", 0)
	check := func(what string, c *conn, want bool) {
		t.Helper()
		if _, room := r.server.unsentBytes(c); room != want {
			t.Errorf("%s: there is room: %v", what, room)
		}
	}
	r.server.addUnsent(many[0], 5*mib)
	check("a large one alone", many[0], true)
	r.server.addUnsent(many[0], 2*mib)
	check("a larger one", many[0], false)
	r.server.addUnsent(many[1], mib/2)
	r.server.addUnsent(one, mib/2)
	check("a small one of the same namespace", many[1], true)
	check("a small one of another namespace", one, true)
	check("one that waits for nothing", many[2], true)
	r.server.addUnsent(many[0], -7*mib)
	check("after it has read", many[0], true)
	r.server.addUnsent(stranger, 1)
	check("one without a token", stranger, false)
	for _, c := range []*conn{many[1], one, stranger} {
		r.server.releaseConnMemory(c)
	}
	if m := &r.server.memory; m.total != 0 || m.anonymous != 0 || len(m.backlogs) != 0 {
		t.Errorf("%d bytes are left, %d of the anonymous, and %d debts", m.total, m.anonymous, len(m.backlogs))
	}
}

// A client that closes its sending side, as with piped input, still gets all replies.
func TestHalfClosedClientGetsReplies(t *testing.T) {
	times, size := sizetest.Pick(t, 700, 1500), 15_000
	r := start(t, true, Limits{})
	c := r.dial(t)
	c.sendFirst("ECHO "+strings.Repeat("x", size)+"\r\n", times)
	if err := c.Conn.(*net.TCPConn).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	time.Sleep(100 * time.Millisecond) // Give the server time to notice the half-close.
	want := int64(times * (size + len("$15000\r\n\r\n")))
	if n, err := io.Copy(io.Discard, c.r); n != want || err != nil {
		t.Errorf("%d bytes of %d, then %v", n, want, err)
	}
}
