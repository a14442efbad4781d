package resp

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/internal/peer/proxyproto"
	"github.com/atolldb/atoll/rpc/tlsfiles"
)

const (
	headerV1    = "PROXY TCP4 192.0.2.7 192.0.2.1 40000 6379\r\n"
	headerV2    = proxyproto.SignatureV2 + "\x21\x11\x00\x0c\xc0\x00\x02\x07\xc0\x00\x02\x01\x9c\x40\x18\xeb"
	headerLocal = proxyproto.SignatureV2 + "\x20\x00\x00\x00"
	headerEnds  = " addr=192.0.2.7:40000 laddr=192.0.2.1:6379 "
	authA       = "AUTH " + commandtest.AWriteSecret + "\r\n"
)

// proxiedRig is a server with trusted proxies.
type proxiedRig struct {
	*rig
	log strings.Builder
}

// startBehindProxy serves a loopback port with the options of l. Every host name resolves to 127.0.0.1.
func startBehindProxy(t *testing.T, l Listener, limits Limits, trusted ...string) *proxiedRig {
	t.Helper()
	trust, err := proxyproto.NewTrust(trusted, func(context.Context, string, string) ([]netip.Addr, error) {
		time.Sleep(50 * time.Millisecond) // The first client connects meanwhile.
		return []netip.Addr{netip.MustParseAddr("127.0.0.1")}, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if l.Listener, err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
		t.Fatal(err)
	}
	r := &proxiedRig{}
	log := slog.New(slog.NewTextHandler(&r.log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	r.rig = serveConfig(t, commandtest.New(t), Config{Listeners: []Listener{l}, Limits: limits, Log: log, OpenHere: true, TrustedProxies: trust})
	r.addr = l.Addr().String()
	return r
}

// expectWarning stops the server, and checks that it has logged only one line, which contains all the words. Without
// words, the log must be empty.
func (r *proxiedRig) expectWarning(t *testing.T, words ...string) {
	t.Helper()
	r.stop()
	text := r.log.String()
	ok := strings.Count(text, "\n") == min(1, len(words))
	for _, word := range words {
		ok = ok && strings.Contains(text, word)
	}
	if !ok {
		t.Errorf("want a warning with %q, got %q", words, text)
	}
}

func TestClientsOfTrustedProxies(t *testing.T) {
	r := startBehindProxy(t, Listener{}, Limits{}, "127.0.0.0/8")
	for start, want := range map[string]string{
		headerV1: headerEnds, headerV2: headerEnds, "PROXY TCP4 127.0.0.1 127.0.0.1 1 2\r\n": " addr=127.0.0.1:1 laddr=127.0.0.1:2 ",
		headerLocal: "", "PROXY UNKNOWN\r\n": "", "": "", "\r\n": "", // These keep the socket's addresses.
	} {
		c := r.dial(t)
		if want == "" {
			want = " addr=" + c.LocalAddr().String() + " laddr=" + r.addr + " "
		}
		// A loopback client could use GET, and a client on the same host WRITABLE.
		const noAuth = "-NOAUTH Authentication required.\r\n"
		if got := c.say(start+"PING\r\nGET k\r\nWRITABLE\r\n"+authA, 4); got != "+PONG\r\n"+noAuth+noAuth+"+OK\r\n" {
			t.Errorf("after %q: got %q", start, got)
		}
		if got := c.bulk("CLIENT INFO\r\n"); !strings.Contains(got, want) {
			t.Errorf("after %q: got %q, want %q", start, got, want)
		}
	}
	r.expectWarning(t)
}

func TestTrustedProxyByName(t *testing.T) {
	r := startBehindProxy(t, Listener{}, Limits{}, "balancer")
	if got := r.dial(t).say("GET k\r\n", 1); !strings.HasPrefix(got, "-NOAUTH") {
		t.Errorf("the balancer's first client counts as local: got %q", got)
	}
	if got := r.dial(t).say(headerV1+"PING\r\n", 1); got != "+PONG\r\n" {
		t.Errorf("with a header: got %q", got)
	}
}

func TestProxyHeaderOnTheSentinelPort(t *testing.T) {
	c := startBehindProxy(t, Listener{Sentinel: true}, Limits{}, "127.0.0.1").dial(t)
	if got := c.bulk(headerV2 + "INFO server\r\n"); !strings.Contains(got, "redis_mode:sentinel\r\n") || !strings.Contains(got, "tcp_port:6379\r\n") {
		t.Errorf("got %q", got)
	}
}

func TestRefusedProxyHeaders(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		trusted     []string
		first, peer string
	}{
		"no trusted proxies": {nil, "", "127.0.0.1:"},
		"another proxy":      {[]string{"192.0.2.0/24"}, "", "127.0.0.1:"},
		"second header":      {[]string{"127.0.0.1"}, headerV2, "192.0.2.7:"},
	} {
		t.Run(name, func(t *testing.T) {
			r := startBehindProxy(t, Listener{}, Limits{}, tt.trusted...)
			for _, header := range []string{headerV2, headerV1, headerLocal} {
				c := r.dial(t)
				if got := c.say(tt.first+header+authA+"SET k v\r\n", 1); !strings.HasPrefix(got, "-ERR ") || !strings.Contains(got, "trusted-proxies") {
					t.Fatalf("%q: got %q", header, got)
				}
				if got := c.ends(); got != "" {
					t.Errorf("%q: got %q after the error", header, got)
				}
				c.Close()
			}
			if got := r.as(t, commandtest.AWriteSecret).say("EXISTS k\r\n", 1); got != ":0\r\n" {
				t.Errorf("a command behind the header was executed: %q", got)
			}
			r.expectWarning(t, "trusted-proxies", "remote_addr="+tt.peer)
		})
	}
}

func TestProxyHeaderBeforeTLS(t *testing.T) {
	a := newAuthority(t)
	cert, key := a.issue("server", 2)
	certificates, err := tlsfiles.Open(tlsfiles.Files{Cert: cert, Key: key})
	if err != nil {
		t.Fatal(err)
	}
	conf := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "127.0.0.1"}
	conf.RootCAs.AddCert(a.cert)
	dial := func(r *proxiedRig, header string) (*client, error) {
		c := r.dial(t)
		c.say(header, 0)
		nc := tls.Client(c.Conn, conf)
		return &client{nc, bufio.NewReader(nc), t}, nc.Handshake()
	}
	trusting := startBehindProxy(t, Listener{Certificates: certificates}, Limits{}, "127.0.0.1")
	for _, header := range []string{headerV1, headerV2, ""} {
		c, err := dial(trusting, header)
		if err != nil {
			t.Fatalf("%q: %v", header, err)
		}
		c.say(authA, 1)
		if got := c.bulk("CLIENT INFO\r\n"); strings.Contains(got, headerEnds) != (header != "") {
			t.Errorf("%q: got %q", header, got)
		}
	}
	for start, warning := range map[string][]string{headerV1: {"trusted-proxies"}, headerV2: {"trusted-proxies"}, "PING\r\n": nil} {
		r := startBehindProxy(t, Listener{Certificates: certificates}, Limits{})
		if _, err := dial(r, start); err == nil {
			t.Errorf("%q: the handshake succeeded", start)
		}
		r.expectWarning(t, warning...)
	}
}

func TestBadProxyHeaders(t *testing.T) {
	r := startBehindProxy(t, Listener{}, Limits{}, "127.0.0.1")
	for _, header := range []string{"", "PROXY TCP4 nonsense\r\nPING\r\n", headerV1[:20], headerV2[:20]} { // The first is a TCP health check.
		c := r.dial(t)
		io.WriteString(c, header)
		c.Conn.(*net.TCPConn).CloseWrite()
		if got := c.ends(); got != "" {
			t.Errorf("%q: got %q", header, got)
		}
	}
	r.expectWarning(t, "trusted-proxies", "nonsense")
}

func TestWaitForProxyHeaderTimesOut(t *testing.T) {
	r := startBehindProxy(t, Listener{}, Limits{AuthTimeout: 50 * time.Millisecond}, "127.0.0.1")
	for _, start := range []string{"", "PRO", headerV2[:20]} {
		c := r.dial(t)
		c.say(start, 0)
		if got := c.ends(); got != "" {
			t.Errorf("%q: got %q", start, got)
		}
	}
}

// Connections that wait for their header delay neither other clients nor the shutdown, and the oldest make room for new
// ones.
func TestWaitsForProxyHeadersAreBounded(t *testing.T) {
	r := startBehindProxy(t, Listener{}, Limits{MaxClients: 2, AuthTimeout: time.Hour, DrainTimeout: time.Hour}, "127.0.0.1")
	var silent []*client
	for range headerWaitsSpare + 1 {
		silent = append(silent, r.dial(t))
	}
	silent[0].ends()
	if got := silent[1].say(headerV1+authA, 1) + r.dial(t).say(headerV1+authA, 1); got != "+OK\r\n+OK\r\n" {
		t.Errorf("got %q", got)
	}
	if got := silent[2].say(headerV1, 1); got != "-ERR max number of clients reached\r\n" {
		t.Errorf("got %q", got)
	}
	r.expectWarning(t)
	silent[3].ends()
	if n := r.server.headerWaits.Len(); n != 0 {
		t.Errorf("%d connections that have ended are still in the list", n)
	}
}
