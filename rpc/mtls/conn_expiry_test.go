package mtls

import (
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/rpc/bubbletest"
)

// readableConn always has input until it is closed.
type readableConn struct {
	net.Conn
	closed atomic.Bool
}

func (c *readableConn) Read(b []byte) (int, error) {
	if c.closed.Load() {
		return 0, net.ErrClosed
	}
	return len(b), nil
}

func (c *readableConn) Close() error {
	c.closed.Store(true)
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
	ofSameCA := renewedWith(func(p *Peer) { p.Authority = oldCA })
	for name, c := range map[string]struct {
		presented                     []Peer
		survivesExpiry, survivesNewCA bool
	}{
		"nothing":                       {nil, false, false},
		"the same certificate":          {[]Peer{first}, false, false},
		"a renewed one":                 {[]Peer{renewed}, true, true},
		"a renewed one, then the first": {[]Peer{ofSameCA, first}, true, false},
		"one of the same CA":            {[]Peer{ofSameCA}, true, false},
		"one of a forged successor CA":  {[]Peer{renewedWith(func(p *Peer) { p.Authority[0], p.endorser = 9, oldCA })}, true, false},
		"one of the endorsed next CA":   {[]Peer{renewedWith(func(p *Peer) { p.endorser = oldCA })}, true, true},
		"one that expires earlier":      {[]Peer{first, renewedWith(func(p *Peer) { p.NotAfter = day(89) })}, false, true},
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
			i.conns.closeDistrusted([][sha256.Size]byte{oldCA}, [][sha256.Size]byte{newCA})
			check("the first CA's end", conn, c.survivesNewCA)
			i.conns.closeDistrusted([][sha256.Size]byte{newCA}, nil)
			check("the second CA's end", conn, false)
		})
	}
}

// The holder of a CA's key can endorse any CA. When the trust in that key ends, only the real successor's connections stay open.
func TestConnectionsOfAForgedSuccessorEnd(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c := newCluster(t, "c1", time.Now())
		host := c.identity("m1", time.Now(), Meta)
		connect := func(authority *Authority) net.Conn {
			peer := c.identity("m2", time.Now(), Meta)
			renew(t, peer, authority)
			var chain []*x509.Certificate
			for _, der := range peer.current.Load().tls.Certificate {
				cert, err := x509.ParseCertificate(der)
				if err != nil {
					t.Fatal(err)
				}
				chain = append(chain, cert)
			}
			p, err := host.verifyPeer(chain)
			if err != nil {
				t.Fatal(err)
			}
			return host.track(new(readableConn), p)
		}
		next, successor := c.next(true)
		_, forgery := c.next(true)
		genuine, forged := connect(successor), connect(forgery)

		renew(t, host, successor)
		if err := host.RestrictTrust([][]byte{next.cert}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * CutWait)
		if _, err := genuine.Read(make([]byte, 1)); err != nil {
			t.Errorf("a read under the real successor returns %v", err)
		}
		if _, err := forged.Read(make([]byte, 1)); !errors.Is(err, net.ErrClosed) {
			t.Errorf("a read under the forged successor returns %v, want a closed connection", err)
		}
	})
}
