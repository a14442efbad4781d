package proxyproto

import (
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/host/machine"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	ipv4Block = "\xc0\x00\x02\x07" + "\xc0\x00\x02\x01" + "\x9c\x40\x18\xeb"
	ipv6Net   = "\x20\x01\x0d\xb8\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"
	mapped    = "\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\xff\xff"
	ipv4Ends  = "192.0.2.7:40000 192.0.2.1:6379"
	ipv6Ends  = "[2001:db8::7]:40000 [2001:db8::1]:6379"
)

// v2 returns a version 2 header with the given command and protocol bytes.
func v2(kind, body string) string {
	return SignatureV2 + kind + string([]byte{byte(len(body) >> 8), byte(len(body))}) + body
}

// validHeaders maps each header to its source and destination, or to "" if it has none.
func validHeaders() map[string]string {
	return map[string]string{
		"PROXY TCP4 192.0.2.7 192.0.2.1 40000 6379\r\n":               ipv4Ends,
		"PROXY TCP6 2001:db8::7 2001:db8::1 40000 6379\r\n":           ipv6Ends,
		"PROXY TCP6 ::ffff:192.0.2.7 ::ffff:192.0.2.1 40000 6379\r\n": ipv4Ends,
		"PROXY UNKNOWN\r\n": "",
		"PROXY UNKNOWN " + strings.Repeat("x", 91) + "\r\n": "", // 107 bytes

		v2("\x21\x11", ipv4Block): ipv4Ends,
		v2("\x21\x11", ipv4Block+"\x04\xff\x00"+strings.Repeat("\x00", 0xff00)): ipv4Ends,
		v2("\x21\x21", ipv6Net+"\x07"+ipv6Net+"\x01"+ipv4Block[8:]):             ipv6Ends,
		v2("\x21\x21", mapped+ipv4Block[:4]+mapped+ipv4Block[4:]):               ipv4Ends,

		v2("\x20\x00", ""):                          "", // LOCAL
		v2("\x20\x11", ipv4Block):                   "", // LOCAL, whose addresses must be ignored
		v2("\x21\x00", ""):                          "", // UNSPEC
		v2("\x21\x12", ipv4Block):                   "", // UDP
		v2("\x21\x31", strings.Repeat("\x00", 216)): "", // a Unix socket
	}
}

func ends(h Header) string {
	if h == (Header{}) {
		return ""
	}
	return h.Source.String() + " " + h.Destination.String()
}

// socketPair returns both ends of a TCP connection.
func socketPair(t *testing.T) (client, server *net.TCPConn) {
	t.Helper()
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if client, err = net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	if server, err = l.AcceptTCP(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Close() })
	server.SetDeadline(time.Now().Add(time.Minute))
	return client, server
}

// readFrom sends the pieces and closes the connection. It returns what Read made of them, and the input that is left.
func readFrom(t *testing.T, pieces ...string) (h Header, rest string, err error) {
	client, server := socketPair(t)
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		for _, piece := range pieces {
			io.WriteString(client, piece)
			time.Sleep(time.Millisecond) // This only makes it likely that Read sees the pieces separately.
		}
		client.CloseWrite()
	}()
	h, err = Read(machine.Machine{}.Sockets(), server)
	b, _ := io.ReadAll(server)
	<-sent
	return h, string(b), err
}

func TestReadConsumesExactlyTheHeader(t *testing.T) {
	for header, want := range validHeaders() {
		input := header + "PING\r\n"
		for _, cut := range []int{0, 1, 4, 11, 14, len(header) - 1} {
			if h, rest, err := readFrom(t, input[:cut], input[cut:]); ends(h) != want || rest != "PING\r\n" || err != nil {
				t.Errorf("%.60q, cut at %d: got %q, %v, and then %.60q", header, cut, ends(h), err, rest)
			}
		}
	}
}

func TestReadLeavesOtherInput(t *testing.T) {
	for _, pieces := range [][]string{{"*"}, {"\x16\x03\x01"}, {"P", "ING\r\n"}, {"PROXY", "X\r\n"}, {"\r\n", "*1\r\n"}, {SignatureV2[:11], "\r\n"}} {
		if h, rest, err := readFrom(t, pieces...); h != (Header{}) || rest != strings.Join(pieces, "") || err != nil {
			t.Errorf("%q: got %v, %v, and then %q", pieces, h, err, rest)
		}
	}
	if _, _, err := readFrom(t); !errors.Is(err, ErrNoInput) {
		t.Errorf("without input: %v", err)
	}
}

func TestReadEndsAtTheDeadline(t *testing.T) {
	for _, start := range []string{"PRO", "PROXY TCP4", SignatureV2} {
		client, server := socketPair(t)
		io.WriteString(client, start)
		server.SetDeadline(time.Now().Add(20 * time.Millisecond))
		// On a slow machine the deadline may pass before the first byte is seen.
		if _, err := Read(machine.Machine{}.Sockets(), server); !errors.Is(err, os.ErrDeadlineExceeded) && !errors.Is(err, ErrNoInput) {
			t.Errorf("%q: %v", start, err)
		}
	}
}

func TestMalformedHeaders(t *testing.T) {
	for _, header := range []string{
		"PROXY \r\n", "PROXY UNKNOWN \n", "PROXY UNKNOWN " + strings.Repeat("x", 92) + "\r\n",
		"PROXY TCP4 192.0.2.7 192.0.2.1 40000\r\n", "PROXY TCP4 192.0.2.7 192.0.2.1 40000 6379 1\r\n", "PROXY TCP4 192.0.2.7 192.0.2.1 65536 6379\r\n",
		"PROXY TCP4 192.0.2.7 ::1 1 2\r\n", "PROXY TCP6 192.0.2.7 ::1 1 2\r\n", "PROXY UDP4 192.0.2.7 192.0.2.1 1 2\r\n", "PROXY TCP6 fe80::1%name=x ::1 1 2\r\n",
		v2("\x11\x11", ipv4Block), v2("\x10\x00", ""), v2("\x22\x11", ipv4Block), v2("\x21\x41", ipv4Block), v2("\x21\x13", ipv4Block),
		v2("\x21\x11", ipv4Block[:11]) + "PING\r\n",
	} {
		if h, err := parse(strings.NewReader(header)); err == nil {
			t.Errorf("%q was read as %v", header, h)
		}
	}
	for header := range validHeaders() {
		if h, err := parse(strings.NewReader(header[:len(header)-1])); err == nil {
			t.Errorf("%.60q without its last byte was read as %v", header, h)
		}
	}
}

// FuzzHeader checks that a header has both addresses or none, and that the input behind it has no effect.
func FuzzHeader(f *testing.F) {
	for header := range validHeaders() {
		f.Add(header[:min(len(header), 300)] + "PING\r\n")
	}
	f.Fuzz(func(t *testing.T, input string) {
		if !strings.HasPrefix(input, SignatureV1) && !strings.HasPrefix(input, SignatureV2) {
			return
		}
		r := strings.NewReader(input)
		h, err := parse(r)
		if err != nil {
			return
		}
		if h.Source.IsValid() != h.Destination.IsValid() || strings.Trim(ends(h), "0123456789abcdef.:[] ") != "" {
			t.Errorf("got the addresses %q", ends(h))
		}
		if again, err := parse(strings.NewReader(input[:len(input)-r.Len()])); again != h || err != nil {
			t.Errorf("got %v, but without the rest %v, %v", h, again, err)
		}
	})
}
