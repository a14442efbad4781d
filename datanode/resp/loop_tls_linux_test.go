package resp

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/rpc/tlsfiles"
)

// corked is a socket that can hold back what is written, so that a test decides how TLS records arrive.
type corked struct {
	net.Conn
	held *bytes.Buffer
}

func (c *corked) Write(b []byte) (int, error) {
	if c.held != nil {
		return c.held.Write(b)
	}
	return c.Conn.Write(b)
}

// records returns the ciphertext that write produces, instead of sending it.
func (c *corked) records(write func()) []byte {
	c.held = new(bytes.Buffer)
	defer func() { c.held = nil }()
	write()
	return c.held.Bytes()
}

func startTLS(t *testing.T) *rig {
	t.Helper()
	cert, key := newAuthority(t).issue("server", 2)
	return serveTLS(t, true, Limits{}, tlsfiles.Files{Cert: cert, Key: key})
}

// parkedTLS returns the only client of a new server, once it is parked.
func parkedTLS(t *testing.T, version uint16) (*rig, *client, *corked) {
	t.Helper()
	r := startTLS(t)
	c, socket := dialCorked(t, r, version)
	c.say("PING\r\n", 1)
	r.parked(t, 1)
	return r, c, socket
}

// dialCorked returns a TLS client that has finished its handshake, and its socket.
func dialCorked(t *testing.T, r *rig, version uint16) (*client, *corked) {
	t.Helper()
	socket := &corked{Conn: r.dial(t).Conn}
	nc := tls.Client(socket, &tls.Config{InsecureSkipVerify: true, MaxVersion: version, DynamicRecordSizingDisabled: true})
	if err := nc.Handshake(); err != nil {
		t.Fatal(err)
	}
	_ = socket.SetDeadline(time.Now().Add(time.Minute))
	return &client{nc, bufio.NewReader(nc), t}, socket
}

// sendRecords sends one record for each text, all in one write.
func (c *corked) sendRecords(from *client, texts ...string) {
	_, _ = c.Write(c.records(func() {
		for _, text := range texts {
			from.say(text, 0)
		}
	}))
}

// A record that crypto/tls has buffered on the connection's goroutine is served, although the Reader has a command of its own left.
func TestRecordBehindAuth(t *testing.T) {
	cert, key := newAuthority(t).issue("server", 2)
	r := serveTLS(t, false, Limits{}, tlsfiles.Files{Cert: cert, Key: key})
	c, socket := dialCorked(t, r, tls.VersionTLS13)
	socket.sendRecords(c, "AUTH "+commandtest.AWriteSecret+"\r\nPING\r\n", "GET k\r\n")
	if got := c.say("", 3); got != "+OK\r\n+PONG\r\n$-1\r\n" {
		t.Errorf("got %q", got)
	}
}

// A record that arrives together with a blocking command is served after the wait, whether a goroutine or a loop has read it.
func TestRecordBehindBlockedCommand(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"goroutine", "loop"} {
		t.Run(name, func(t *testing.T) {
			r := startTLS(t)
			c, socket := dialCorked(t, r, tls.VersionTLS13)
			if name == "loop" {
				c.say("PING\r\n", 1)
				r.parked(t, 1)
			}
			socket.sendRecords(c, "BLPOP q 0.2\r\n", "PING\r\n")
			if got := c.say("", 2); got != "*-1\r\n+PONG\r\n" {
				t.Errorf("got %q", got)
			}
		})
	}
}

// A close_notify that a loop reads together with a blocking command ends the wait, so that the client takes no element.
func TestCloseNotifyBehindBlockedCommand(t *testing.T) {
	_, c, socket := parkedTLS(t, tls.VersionTLS13)
	records := socket.records(func() {
		c.say("BLPOP q 0\r\n", 0)
		_ = c.Conn.(*tls.Conn).CloseWrite()
	})
	_ = socket.SetWriteDeadline(time.Time{}) // CloseWrite has set one.
	_, _ = socket.Write(records)
	if got := c.ends(); got != "" {
		t.Errorf("got %q", got)
	}
}

// A PUBLISH keeps waiting for a connection whose SUBSCRIBE has left the socket, but didn't fit into the Reader's buffer.
func TestUndecryptedSubscribeKeepsTheMark(t *testing.T) {
	for _, before := range []string{strings.Repeat("PING\r\n", startBytes/5), "ECHO " + strings.Repeat("x", startBytes) + "\r\n"} {
		r, c, socket := parkedTLS(t, tls.VersionTLS13)
		held := r.held(t)[0]
		socket.sendRecords(c, before+"SUBSCRIBE c\r\n")
		until(t, "arrival of the record", held.hasUnreadInput)
		w := newWorker(held.loop)
		held.loop.mu.Lock()
		held.tenant.worker = w // No other worker serves the namespace meanwhile.
		w.tenants = append(w.tenants, held.tenant)
		held.loop.mu.Unlock()
		w.claimed = []*conn{held}
		w.iterate()
		held.loop.mu.Lock()
		if stalled := len(w.tenants) == 0; !stalled && !held.barrier.marked.Load() {
			t.Errorf("the mark is gone after %.4s", before)
		}
		held.loop.releaseNamespaces(w)
		held.loop.mu.Unlock()
	}
}

// A TLS connection stays parked however its records arrive, and no input is left behind in a buffer that epoll can't see.
func TestTLSRecordsInALoop(t *testing.T) {
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		r, c, socket := parkedTLS(t, version)
		served := r.server.listConns()[0]
		for _, b := range socket.records(func() { c.say("PING\r\n", 0) }) {
			_, _ = socket.Write([]byte{b})
			until(t, "read of the byte", func() bool { return !served.hasUnreadInput() })
		}
		if got := c.say("", 1); got != "+PONG\r\n" {
			t.Errorf("a record that arrives byte by byte got %q", got)
		}
		// First one record that exceeds the Reader's buffer, then more short records than one read takes. Each causes one event.
		set := "SET k " + strings.Repeat("v", 100) + "\r\n"
		for _, tt := range []struct{ records, commands int }{{1, 150}, {400, 1}} {
			_, _ = socket.Write(socket.records(func() {
				for range tt.records {
					c.say(strings.Repeat(set, tt.commands), 0)
				}
			}))
			if n := tt.records * tt.commands; c.say("", n) != strings.Repeat("+OK\r\n", n) {
				t.Errorf("wrong replies to %v", tt)
			}
		}
		r.server.memory.mu.Lock()
		if !served.mem.shrunkAt.IsZero() {
			t.Error("the connection slept until the server looked for idle ones")
		}
		r.server.memory.mu.Unlock()
		if r.parkedNow() != 1 {
			t.Error("the connection has left its loop")
		}
	}
}

// The commands before a close_notify are answered, and the server then closes, although the socket reports no end.
func TestCloseNotifyInALoop(t *testing.T) {
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		_, c, socket := parkedTLS(t, version)
		records := socket.records(func() {
			c.say("PING\r\n", 0)
			_ = c.Conn.(*tls.Conn).CloseWrite()
		})
		_ = socket.SetWriteDeadline(time.Time{}) // CloseWrite has set one.
		_, _ = socket.Write(records)
		if got := c.ends(); got != "+PONG\r\n" {
			t.Errorf("got %q", got)
		}
	}
}

// A damaged record ends the connection with an alert.
func TestDamagedRecordInALoop(t *testing.T) {
	_, c, socket := parkedTLS(t, tls.VersionTLS13)
	records := socket.records(func() { c.say("PING\r\n", 0) })
	records[len(records)-1]++
	_, _ = socket.Write(records)
	if _, err := io.ReadAll(c.r); err == nil || !strings.Contains(err.Error(), "bad record MAC") {
		t.Errorf("got %v", err)
	}
}

// Ciphertext that a full socket refuses is sent later and in order, and the connection then returns to its loop.
func TestFullSocketWithTLS(t *testing.T) {
	r, c, _ := parkedTLS(t, tls.VersionTLS13)
	served := r.server.listConns()[0]
	value, n := strings.Repeat("v", 20_000), 0
	c.say("SET k "+value+"\r\n", 1)
	for ; r.parkedNow() == 1; n++ { // One command at a time, so that each reply is short enough for the loop.
		c.say(fmt.Sprintf("GET k\r\nECHO %06d\r\n", n), 0)
		until(t, "read of the command", func() bool { return r.parkedNow() == 0 || !served.hasUnreadInput() && served.state.Load() == stateIdle })
	}
	for i := range n {
		if got := c.say("", 4); got != fmt.Sprintf("$20000\r\n%s\r\n$6\r\n%06d\r\n", value, i) {
			t.Fatalf("reply %d of %d is wrong", i, n)
		}
	}
	r.parkAgain(t, 1, c)
	if got := c.say(strings.Repeat("GET k\r\n", 5), 10); len(got) != 5*(len(value)+10) {
		t.Errorf("large replies have %d bytes", len(got))
	}
}

// Go's client never updates its keys, so this test uses OpenSSL's, whose command K also asks the server to update.
func TestKeyUpdateInALoop(t *testing.T) {
	compare.Require(t, "openssl")
	r := startTLS(t)
	cmd := exec.CommandContext(t.Context(), "openssl", "s_client", "-brief", "-tls1_3", "-connect", r.addr)
	in, _ := cmd.StdinPipe()
	out, _ := cmd.StdoutPipe()
	cmd.Stderr = cmd.Stdout
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = in.Close(), cmd.Wait() }()
	lines := bufio.NewScanner(out)
	say := func(text, want string) {
		_, _ = io.WriteString(in, text)
		for lines.Scan() {
			if lines.Text() == want {
				return
			}
		}
		t.Fatalf("no %q after %q", want, text)
	}
	say("PING\n", "+PONG")
	r.parked(t, 1)
	for _, update := range []string{"k\n", "K\n"} {
		say(update, "KEYUPDATE")
		say("PING\n", "+PONG")
	}
}
