package consensus

import (
	"context"
	"io"
	"net"
	"testing"

	"github.com/atolldb/atoll/rpc"
)

// acceptAsEarlierRelease answers one handshake as a node that doesn't know process queries.
func acceptAsEarlierRelease(conn net.Conn, status byte) {
	defer conn.Close()
	var header [2]byte
	_, _ = io.ReadFull(conn, header[:])
	id := make([]byte, header[1])
	_, _ = io.ReadFull(conn, id)
	if string(id) == processQuery {
		status = handshakeRefuse
	}
	_, _ = conn.Write([]byte{status, rpc.WireVersion})
	_, _ = io.Copy(io.Discard, conn)
}

func TestEarlierReleaseHoldsAnIDOnlyInItsOwnLineage(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		for status, holds := range map[byte]bool{handshakeAccept: true, handshakeRefuse: false, handshakeRestored: false} {
			s := newStream(nil, "new:1", func() string { return "c1" })
			s.connect = func(context.Context, string) (net.Conn, error) {
				dialed, accepted := net.Pipe()
				go acceptAsEarlierRelease(accepted, status)
				return dialed, nil
			}
			if _, err := s.queryProcess(t.Context(), "meta1", "old:1"); (err == nil) != holds {
				t.Errorf("a node that answers Raft with status %d: %v", status, err)
			}
		}
	})
}
