package compare

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// Conn sends a pipeline of commands and returns one reply for each.
type Conn interface {
	Do(commands ...[]string) ([]Value, error)
}

// Require skips the test when the program isn't installed, or fails it when ATOLL_REQUIRE names it.
func Require(t testing.TB, program string) string {
	t.Helper()
	path, err := exec.LookPath(program)
	if err == nil {
		return path
	}
	required := strings.FieldsFunc(os.Getenv("ATOLL_REQUIRE"), func(r rune) bool { return r == ',' || r == ' ' })
	if slices.Contains(required, program) {
		t.Fatalf("ATOLL_REQUIRE names %s, and it is not installed", program)
	}
	t.Skipf("%s is not installed", program)
	return ""
}

// Redis is like RedisDial, but its connections are wrapped as a Conn.
func Redis(t testing.TB, options ...string) func() Conn {
	t.Helper()
	dial := RedisDial(t, options...)
	return func() Conn { return NewConn(dial()) }
}

// RedisDial starts a redis-server without persistence on a Unix socket, and returns a function that dials it. The
// server stops when the test ends.
func RedisDial(t testing.TB, options ...string) func() net.Conn {
	t.Helper()
	program := Require(t, "redis-server")
	dir, err := os.MkdirTemp("", "atoll-redis-") // The path of t.TempDir may be too long for a socket.
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	socket := filepath.Join(dir, "redis.sock")
	args := append([]string{"--port", "0", "--unixsocket", socket, "--save", "", "--appendonly", "no", "--slowlog-log-slower-than", "-1", "--dir", dir}, options...)
	// Stop the server even if this process is killed: cat exits when the pipe closes, and the shell then kills the
	// server.
	cmd := exec.Command("sh", append([]string{"-c", `"$0" "$@" >/dev/null & cat; kill $!; wait`, program}, args...)...)
	alive, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = alive.Close()
		_ = cmd.Wait() // The exit status of a killed server doesn't matter.
	})
	return func() net.Conn {
		deadline := time.Now().Add(time.Minute)
		for {
			c, err := net.Dial("unix", socket)
			if err == nil {
				t.Cleanup(func() { _ = c.Close() })
				return c
			}
			if time.Now().After(deadline) {
				t.Fatal(err)
			}
			time.Sleep(10 * time.Millisecond) // The server hasn't created the socket yet.
		}
	}
}

type netConn struct {
	net.Conn
	r *bufio.Reader
}

// NewConn returns a Conn that speaks RESP over c.
func NewConn(c net.Conn) Conn { return &netConn{c, bufio.NewReader(c)} }

func (c *netConn) Do(commands ...[]string) ([]Value, error) {
	if err := c.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		return nil, err
	}
	if _, err := c.Write(Encode(commands...)); err != nil {
		return nil, err
	}
	replies := make([]Value, len(commands))
	for i := range replies {
		var err error
		if replies[i], err = Read(c.r); err != nil {
			return nil, fmt.Errorf("reply to %q: %w", commands[i], err)
		}
	}
	return replies, nil
}

// Encode writes commands as RESP arrays.
func Encode(commands ...[]string) []byte {
	var b []byte
	for _, command := range commands {
		b = fmt.Appendf(b, "*%d\r\n", len(command))
		for _, arg := range command {
			b = fmt.Appendf(b, "$%d\r\n%s\r\n", len(arg), arg)
		}
	}
	return b
}
