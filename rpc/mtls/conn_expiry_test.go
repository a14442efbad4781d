package mtls

import (
	"crypto/sha256"
	"net"
	"testing"
	"time"
)

// readableConn always has input until it is closed.
type readableConn struct {
	net.Conn
	closed bool
}

func (c *readableConn) Read(b []byte) (int, error) {
	if c.closed {
		return 0, net.ErrClosed
	}
	return len(b), nil
}

func (c *readableConn) Close() error {
	c.closed = true
	return nil
}

// A connection continues after the end of its certificate only if the same peer has presented one that is still valid.
func TestConnectionsContinueWithARenewedCertificate(t *testing.T) {
	start := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	day := func(n int) time.Time { return start.AddDate(0, 0, n) }
	oldCA, newCA := [sha256.Size]byte{1}, [sha256.Size]byte{2}
	first := Peer{Name: Name{"c1", "d1", []Role{Data}}, KeySHA256: [sha256.Size]byte{3}, NotAfter: day(90), Authority: oldCA}
	renewedWith := func(change func(*Peer)) Peer {
		p := first
		p.NotAfter = day(150)
		p.Authority = newCA
		change(&p)
		return p
	}
	renewed := renewedWith(func(*Peer) {})
	for name, c := range map[string]struct {
		presented                     []Peer
		survivesExpiry, survivesNewCA bool
	}{
		"nothing":                       {nil, false, false},
		"the same certificate":          {[]Peer{first}, false, false},
		"a renewed one":                 {[]Peer{renewed}, true, true},
		"a renewed one, then the first": {[]Peer{renewed, first}, true, true},
		"one of the same CA":            {[]Peer{renewedWith(func(p *Peer) { p.Authority = oldCA })}, true, false},
		"one that expires as early":     {[]Peer{first, renewedWith(func(p *Peer) { p.NotAfter = day(90) })}, false, true},
		"one for another key":           {[]Peer{renewedWith(func(p *Peer) { p.KeySHA256[0]++ })}, false, false},
		"one for another node":          {[]Peer{renewedWith(func(p *Peer) { p.NodeID = "d2" })}, false, false},
		"one for other roles":           {[]Peer{renewedWith(func(p *Peer) { p.Roles = []Role{Meta, Data} })}, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			now := start
			connect := func() (*Identity, net.Conn) {
				now = start
				i := newIdentity("")
				i.now = func() time.Time { return now }
				conn := i.track(new(readableConn), first)
				for _, p := range c.presented {
					i.conns.recordCertificate(p, now)
				}
				return i, conn
			}
			check := func(when string, conn net.Conn, want bool) {
				t.Helper()
				if _, err := conn.Read(make([]byte, 1)); (err == nil) != want {
					t.Errorf("after %s, a read returns %v; the connection should be open: %v", when, err, want)
				}
			}

			_, conn := connect()
			now = day(91)
			check("the first expiry", conn, c.survivesExpiry)
			now = day(151)
			check("the second expiry", conn, false)

			i, conn := connect()
			i.conns.closeSignedBy([][sha256.Size]byte{oldCA})
			check("the first CA's end", conn, c.survivesNewCA)
			i.conns.closeSignedBy([][sha256.Size]byte{newCA})
			check("the second CA's end", conn, false)
		})
	}
}
