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
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// replyTo runs a command on a new connection, and returns its reply or its error as text.
func replyTo(p *cluster.Process, token, command string) string {
	reply, err := p.Do(p.T.Context(), token, redisArgs(command)...)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(reply)
}

// requireReplies takes pairs of a command and its exact reply.
func requireReplies(p *cluster.Process, token string, pairs ...string) {
	p.T.Helper()
	for pair := range slices.Chunk(pairs, 2) {
		if got := replyTo(p, token, pair[0]); got != pair[1] {
			p.T.Fatalf("%s: got %q, want %q", pair[0], got, pair[1])
		}
	}
}

// retryForReply repeats a command until its reply is want.
func retryForReply(p *cluster.Process, token, command, want string) {
	p.T.Helper()
	p.RetryUntil(fmt.Sprintf("answering %s with %.100s", command, want), func(context.Context) error {
		if got := replyTo(p, token, command); got != want {
			return fmt.Errorf("it answers %q", got)
		}
		return nil
	})
}

// requireExit runs an atoll command, which must end with an exit code and have a text in its stderr.
func requireExit(p *cluster.Process, command string, code int, want string) (stdout string) {
	p.T.Helper()
	stdout, stderr, err := p.CLI(strings.Fields(command)...)
	if cluster.ExitCode(err) != code || !strings.Contains(stderr, want) {
		p.T.Fatalf("atoll %s: %v, want exit code %d and %q\n%s%s", command, err, code, want, stdout, stderr)
	}
	return stdout
}

// joinVoters invites the metadata nodes m1, m2 and so on, until count nodes vote. It returns them all, beginning with first.
func joinVoters(first *cluster.Process, count int) []*cluster.Process {
	first.T.Helper()
	voters := []*cluster.Process{first}
	for i := 1; i < count; i++ {
		p := cluster.NewProcess(first.T, "meta", "--join", first.ClusterAddr, "--node-id", fmt.Sprint("m", i))
		p.TokenDir = first.Dir
		p.Restart()
		voters = append(voters, p)
	}
	oneCluster(voters)
	return voters
}

// TestThreeMetadataNodes kills each metadata node in turn while namespaces are created. No acknowledged change is lost,
// and clients of the data node notice nothing.
func TestThreeMetadataNodes(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		g := cluster.StartGroup(t, 0)
		voters := joinVoters(g.Meta, 3)
		d := g.Join()
		token := g.CreateNamespace("acme")

		made := []string{"__namespace", "acme"}
		for i, victim := range voters {
			victim.Kill()
			requireReplies(d, token, fmt.Sprint("SET k ", i), "OK")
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
		requireReplies(d, token, "GET k", "2", "SET k alone", "OK")
	})
}

// TestHostilePeers sends malformed input, and the other ports' protocols, to each port. The server must survive.
func TestHostilePeers(t *testing.T) {
	sizetest.MediumOrLong(t)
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
	requireReplies(s, "", "PING", "PONG", "DBSIZE", "0")
	s.CreateNamespace("still-here")
	s.Stop()
}

// sendRaw writes a packet, and discards the response until the server closes the connection or 100 ms have passed.
func sendRaw(t *testing.T, addr, packet string) {
	t.Helper()
	conn, err := net.DialTimeout("tcp", addr, cluster.ReadyWait)
	cluster.Must(t, err)
	defer conn.Close()
	cluster.Must(t, conn.SetDeadline(time.Now().Add(100*time.Millisecond)))
	if _, err := conn.Write([]byte(packet)); err != nil {
		return // The server has closed the connection.
	}
	_, _ = io.Copy(io.Discard, conn)
}
