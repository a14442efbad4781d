package resp

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/internal/peer/proxyproto"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/atolldb/atoll/rpc/tlsfiles"
)

// serveSimulated serves a simulated port with the options of l. dial returns an authenticated client behind a trusted proxy.
func serveSimulated(t *testing.T, l Listener) (r *rig, server *machinetest.Process, dial func() *client) {
	t.Helper()
	network := machinetest.NewNetwork(1)
	server = network.NewComputer("server").NewProcess()
	proxy := network.NewComputer("proxy").NewProcess()
	trust, err := proxyproto.NewTrust([]string{"127.0.0.0/8"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	l.Listener, err = server.Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	r = serveConfig(t, commandtest.New(t), Config{
		Listeners: []Listener{l}, Log: slog.New(slog.DiscardHandler), Machine: server.Machine(), TrustedProxies: trust,
	})
	return r, server, func() *client {
		nc, err := proxy.Dial(t.Context(), "tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		c := &client{Conn: nc, t: t}
		c.say(headerV1, 0)
		if l.Certificates != nil {
			c.Conn = tls.Client(nc, &tls.Config{InsecureSkipVerify: true})
		}
		c.r = bufio.NewReader(c.Conn)
		c.say(authA, 1)
		return c
	}
}

// The PROXY protocol, TLS, the event loops and the subscribe barrier all work on simulated sockets.
func TestSimulatedSockets(t *testing.T) {
	cert, key := newAuthority(t).issue("server", 2)
	certificates, err := tlsfiles.Open(tlsfiles.Files{Cert: cert, Key: key})
	if err != nil {
		t.Fatal(err)
	}
	for name, l := range map[string]Listener{"plain": {}, "TLS": {Certificates: certificates}} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) { testSimulatedSockets(t, l) })
		})
	}
}

func testSimulatedSockets(t *testing.T, l Listener) {
	r, server, dial := serveSimulated(t, l)
	c, subscriber := dial(), dial()
	if got := c.bulk("CLIENT INFO\r\n"); !strings.Contains(got, headerEnds) {
		t.Errorf("CLIENT INFO answered %q", got)
	}
	r.parkAgain(t, 2, c, subscriber)
	if n := runtime.GOMAXPROCS(0); n != 1 {
		t.Errorf("a simulated server has set GOMAXPROCS to %d", n)
	}

	const size = 2 << 20 // More than a socket holds.
	value := fmt.Sprintf("$%d\r\n%s\r\n", size, strings.Repeat("v", size))
	if got := c.say("*2\r\n$4\r\nECHO\r\n"+value, 2); got != value {
		t.Errorf("ECHO answered %.40q", got)
	}
	r.parkAgain(t, 2, c, subscriber)

	subscriber.say("SUBSCRIBE c\r\n", 6)
	c.say("PUBLISH c m\r\n", 1)
	if got := subscriber.say("", 7); got != message("c", "m") {
		t.Errorf("the subscriber got %q", got)
	}

	// The server finishes although it is killed during its shutdown, with connections still in its loop.
	server.Signal(syscall.SIGSTOP)
	time.AfterFunc(time.Millisecond, server.Kill)
	r.stop()
}
