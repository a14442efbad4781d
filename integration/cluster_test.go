package integration

import (
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// TestThreeMetadataNodes kills each metadata node in turn while namespaces are created. No acknowledged change is lost,
// and clients of the data node notice nothing.
func TestThreeMetadataNodes(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	first := cluster.NewProcess(t, "meta")
	first.Start()
	first.WaitReady()
	voters := []*cluster.Process{first}
	for range 2 {
		p := cluster.NewProcess(t, "meta", "--join", first.ClusterAddr)
		p.TokenDir = first.Dir
		p.Start()
		p.WaitReady()
		voters = append(voters, p)
	}
	first.RetryUntil("leading three voters", func(ctx context.Context) error {
		c, err := first.Admin().Cluster(ctx)
		if err == nil && len(c.Voters) != 3 {
			err = fmt.Errorf("%d voters", len(c.Voters))
		}
		return err
	})
	d := cluster.NewProcess(t, "data", "--join", first.ClusterAddr)
	d.TokenDir, d.HTTPAddr = first.Dir, first.HTTPAddr
	d.Start()
	d.WaitReady()
	token := first.CreateNamespace("acme")

	made := []string{"__namespace", "acme"}
	for i, victim := range voters {
		victim.Kill()
		if _, err := d.Do(t.Context(), token, "SET", "k", i); err != nil {
			t.Errorf("a write while metadata node %d is away: %v", i, err)
		}
		other := voters[(i+1)%len(voters)]
		name := fmt.Sprintf("made-%d", i)
		other.RetryUntil("changing metadata without one node", func(ctx context.Context) error {
			_, err := other.Admin().CreateNamespace(ctx, adminapi.CreateNamespace{Name: name}, adminapi.WithIdempotencyKey("a-creation-of-"+name), adminapi.WaitApplied(time.Second))
			return err
		})
		made = append(made, name)
		victim.Restart()
	}
	for i, p := range voters {
		list, err := p.Admin().Namespaces(t.Context())
		var names []string
		for _, n := range list {
			names = append(names, n.Name)
		}
		if err != nil || !slices.Equal(names, made) {
			t.Errorf("metadata node %d lists %v, %v; want %v", i, names, err, made)
		}
	}
	for _, p := range voters {
		p.Stop()
	}
	if got, err := d.Do(t.Context(), token, "GET", "k"); err != nil || got != "2" {
		t.Errorf("with every metadata node stopped: %v, %v", got, err)
	}
	if _, err := d.Do(t.Context(), token, "SET", "k", "alone"); err != nil {
		t.Errorf("a write with every metadata node stopped: %v", err)
	}
}

// TestHostilePeers sends malformed input, and the other ports' protocols, to each port. The server must survive.
func TestHostilePeers(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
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
	if err := s.Redis("").Ping(t.Context()).Err(); err != nil {
		t.Error(err)
	}
	if n, err := s.Redis("").DBSize(t.Context()).Result(); err != nil || n != 0 {
		t.Errorf("%d keys, %v", n, err)
	}
	s.CreateNamespace("still-here")
	s.Stop()
}

// sendRaw writes a packet, and discards the response until the server closes the connection or 100 ms have passed.
func sendRaw(t *testing.T, addr, packet string) {
	t.Helper()
	conn, err := net.DialTimeout("tcp", addr, cluster.ReadyWait)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(100 * time.Millisecond)); err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Write([]byte(packet)); err != nil {
		return // The server has closed the connection.
	}
	_, _ = io.Copy(io.Discard, conn)
}
