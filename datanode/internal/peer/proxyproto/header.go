// Package proxyproto is the receiving side of HAProxy's PROXY protocol, versions 1 and 2. A load balancer sends a header
// before the client's first byte, with the addresses of the client's own connection. Anyone can write such a header, so
// a server must accept it only from the peers that a Trust contains.
package proxyproto

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"syscall"

	"github.com/atolldb/atoll/internal/host/machine"
)

// ErrNoInput means that the connection ended or timed out before its first byte, as a TCP health check does.
var ErrNoInput = errors.New("the peer sent nothing")

const (
	// SignatureV1 and SignatureV2 are the first bytes of a header.
	SignatureV1 = "PROXY "
	SignatureV2 = "\r\n\r\n\x00\r\nQUIT\n"

	v1BytesMax = 107 // The protocol's limit for the line, including its signature and CRLF.

	// The values of the four 4-bit fields that follow SignatureV2.
	version2        = 2
	commandLocal    = 0
	commandProxy    = 1
	familyIPv4      = 1
	familyIPv6      = 2
	familyMax       = 3
	transportStream = 1
	transportMax    = 2
)

// Header holds the two ends of the client's connection to the proxy. Both are zero if the proxy gave no TCP addresses,
// as in its own health checks.
type Header struct {
	Source, Destination netip.AddrPort
}

// Read consumes the header at the start of a connection, and not a byte more, so the caller can go on using the socket
// itself. If the input begins with anything else, Read consumes nothing and returns a zero Header. It blocks until it
// can tell, or until the connection's read deadline.
func Read(sockets machine.Sockets, nc net.Conn) (Header, error) {
	found, err := peekSignature(sockets, nc)
	if !found {
		return Header{}, err
	}
	return parse(nc)
}

// peekSignature waits until the input either begins with a signature or no longer can, and leaves it in the socket.
func peekSignature(sockets machine.Sockets, nc net.Conn) (found bool, err error) {
	raw := sockets.RawConn(nc)
	if raw == nil {
		return false, syscall.ENOTSOCK
	}
	var buf [len(SignatureV2)]byte
	var start string
	err = raw.Read(func(fd uintptr) (done bool) {
		n, err := sockets.Peek(int(fd), buf[:])
		for errors.Is(err, syscall.EINTR) {
			n, err = sockets.Peek(int(fd), buf[:])
		}
		if err != nil || n == 0 {
			return !errors.Is(err, syscall.EAGAIN)
		}
		start = string(buf[:n])
		found = strings.HasPrefix(start, SignatureV1) || start == SignatureV2
		// Go's poller is edge-triggered, so it waits for more input although the peeked bytes are still unread.
		return found || !strings.HasPrefix(SignatureV1, start) && !strings.HasPrefix(SignatureV2, start)
	})
	if start == "" {
		return false, ErrNoInput
	}
	return found, err
}

// parse reads exactly one header from r, whose input must begin with a signature.
func parse(r io.Reader) (Header, error) {
	var first [1]byte
	if _, err := io.ReadFull(r, first[:]); err != nil {
		return Header{}, err
	}
	if first[0] == SignatureV1[0] {
		return parseV1(r)
	}
	return parseV2(r)
}

// parseV1 reads the rest of a line such as "PROXY TCP4 192.0.2.7 192.0.2.1 40000 6379\r\n", after its first byte. The
// line has no length field, so it is read byte by byte.
func parseV1(r io.Reader) (Header, error) {
	line := append(make([]byte, 0, v1BytesMax), SignatureV1[0])
	for n := 1; line[n-1] != '\n'; n++ {
		if n == v1BytesMax {
			return Header{}, fmt.Errorf("version 1 header is longer than %d bytes", v1BytesMax)
		}
		line = line[:n+1]
		if _, err := io.ReadFull(r, line[n:]); err != nil {
			return Header{}, fmt.Errorf("read version 1 header: %w", err)
		}
	}
	text, crlf := strings.CutSuffix(string(line[len(SignatureV1):]), "\r\n")
	switch f := strings.Split(text, " "); {
	case crlf && f[0] == "UNKNOWN":
		return Header{}, nil
	case crlf && len(f) == 5:
		if h := (Header{textAddress(f[0], f[1], f[3]), textAddress(f[0], f[2], f[4])}); h.Source.IsValid() && h.Destination.IsValid() {
			return h, nil
		}
	}
	return Header{}, fmt.Errorf("malformed version 1 header %q", line)
}

// textAddress parses one address of a version 1 header. The result is zero if the address is malformed.
func textAddress(protocol, host, port string) netip.AddrPort {
	ip, ipErr := netip.ParseAddr(host)
	n, portErr := strconv.ParseUint(port, 10, 16)
	matches := protocol == "TCP4" && ip.Is4() || protocol == "TCP6" && ip.Is6()
	if ipErr != nil || portErr != nil || !matches || ip.Zone() != "" { // A zone could carry any text into logs.
		return netip.AddrPort{}
	}
	return netip.AddrPortFrom(ip.Unmap(), uint16(n))
}

// parseV2 reads the rest of a binary header, after its first byte. Extensions (TLVs) are skipped without being buffered.
// The length field limits them to 64 KiB.
func parseV2(r io.Reader) (Header, error) {
	var buf [len(SignatureV2) - 1 + 4]byte
	if _, err := io.ReadFull(r, buf[:]); err != nil {
		return Header{}, fmt.Errorf("read version 2 header: %w", err)
	}
	fixed := buf[len(SignatureV2)-1:]
	version, command, family, transport := fixed[0]>>4, fixed[0]&0xf, fixed[1]>>4, fixed[1]&0xf
	length := int(binary.BigEndian.Uint16(fixed[2:]))
	ipBytes := 0
	switch {
	case version == version2 && command == commandLocal:
	case version != version2 || command != commandProxy || family > familyMax || transport > transportMax:
		return Header{}, fmt.Errorf("version 2 header has an unknown version, command or protocol: %#x", fixed[:2])
	case transport == transportStream && family == familyIPv4:
		ipBytes = net.IPv4len
	case transport == transportStream && family == familyIPv6:
		ipBytes = net.IPv6len
	}
	var h Header
	if ipBytes > 0 {
		b := make([]byte, 2*ipBytes+4) // Both IP addresses, and then both ports.
		if length < len(b) {
			return Header{}, fmt.Errorf("version 2 header has %d bytes for addresses, and needs %d", length, len(b))
		}
		if _, err := io.ReadFull(r, b); err != nil {
			return Header{}, fmt.Errorf("read addresses of version 2 header: %w", err)
		}
		h = Header{binaryAddress(b[:ipBytes], b[2*ipBytes:]), binaryAddress(b[ipBytes:2*ipBytes], b[2*ipBytes+2:])}
		length -= len(b)
	}
	if _, err := io.CopyN(io.Discard, r, int64(length)); err != nil {
		return Header{}, fmt.Errorf("read extensions of version 2 header: %w", err)
	}
	return h, nil
}

func binaryAddress(ip, port []byte) netip.AddrPort {
	addr, _ := netip.AddrFromSlice(ip)
	return netip.AddrPortFrom(addr.Unmap(), binary.BigEndian.Uint16(port))
}
