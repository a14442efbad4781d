package security

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// TestHostilePeers sends malformed input, and the other ports' protocols, to each port. The server must survive.
func TestHostilePeers(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		s := cluster.StartServer(t)
		packets := map[string]string{
			"huge bulk":     "*1\r\n$9223372036854775807\r\n",
			"huge array":    "*2000000000\r\n",
			"negative bulk": "*1\r\n$-100\r\n",
			"HTTP":          "POST / HTTP/1.1\r\nHost: x\r\n\r\nSET a b\r\n",
			"HTTP/2":        "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
			"raft":          "R\x00\x00\x00\x00\xff\xff\xff\xff",
			"noise":         strings.Repeat("\xff\x00\r\n", 1<<16),
			"TLS":           "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03",
			"long line":     strings.Repeat("x", 1<<20),
		}
		for name, packet := range packets {
			for port, addr := range map[string]string{"resp": s.RESPAddr, "http": s.HTTPAddr, "cluster": s.ClusterAddr} {
				t.Run(name+" to "+port, func(t *testing.T) { sendRaw(t, addr, packet) })
			}
		}
		s.RequireReplies("", "PING", "PONG", "DBSIZE", "0")
		s.CreateNamespace("still-here")
		s.Stop()
	})
}

// sendRaw writes a packet, and discards the response until the server closes the connection or 100 ms have passed.
func sendRaw(t *testing.T, addr, packet string) {
	t.Helper()
	conn, err := cluster.Dial(t.Context(), "tcp", addr)
	cluster.Must(t, err)
	defer conn.Close()
	cluster.Must(t, conn.SetDeadline(time.Now().Add(100*time.Millisecond)))
	if _, err := conn.Write([]byte(packet)); err != nil {
		return // The server has closed the connection.
	}
	_, _ = io.Copy(io.Discard, conn)
}
