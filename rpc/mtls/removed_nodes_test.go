package mtls

import (
	"crypto/tls"
	"errors"
	"testing"
	"time"
)

// Only a metadata node that this process has dialed can show that it is locked out.
func TestLockoutIsShownByADialedMetadataNode(t *testing.T) {
	now := time.Now()
	c := newCluster(t, "c1", now)
	_, next := c.next(false)
	meta, data := c.identity("m1", now, Meta), c.identity("d1", now, Data)
	renew(t, meta, next)
	renew(t, data, next)

	for peer, want := range map[*Identity]bool{meta: true, data: false} {
		late := c.identity("m2", now, Meta)
		if _, err := late.DialRaft(t.Context(), serve(t, peer, known).addr); !errors.Is(err, ErrReplaced) {
			t.Errorf("the handshake: %v", err)
		}
		if got := len(late.lockouts) > 0; got != want {
			t.Errorf("after dialing %s, locked out is %v", peer.current.Load().peer.NodeID, got)
		}
	}

	late := c.identity("d2", now, Data)
	s := serve(t, late, known)
	conn, err := tls.Dial("tcp", s.addr, &tls.Config{
		InsecureSkipVerify: true, NextProtos: []string{protoGRPC}, Certificates: []tls.Certificate{meta.current.Load().tls},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if err := <-s.refused; !errors.Is(err, ErrReplaced) || len(late.lockouts) > 0 {
		t.Errorf("an incoming connection was refused with %v, and has caused %d lockouts", err, len(late.lockouts))
	}
}
