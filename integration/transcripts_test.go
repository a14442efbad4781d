package integration

import (
	"net"
	"path/filepath"
	"slices"
	"testing"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// TestTranscripts runs the command transcripts, which contain the replies of a real Redis, against a whole node over TCP. Each file gets
// its own namespace.
func TestTranscripts(t *testing.T) {
	t.Parallel()
	s := cluster.StartServer(t)
	transcripts(t, s, s)
}

// TestTranscriptsOnAReplica runs the same transcripts against a replica, which must give the same replies.
func TestTranscriptsOnAReplica(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	s := cluster.StartServer(t)
	s.ExtendLease()
	replica := s.JoinData()
	replica.WaitReady()
	s.IDOf(replica)
	transcripts(t, s, replica)
}

func transcripts(t *testing.T, s, node *cluster.Process) {
	admin := s.Admin()
	// The transcripts expect an empty slow log, but on a busy machine any command can be slow.
	if _, err := node.Do(t.Context(), s.AdminToken(), "CONFIG", "SET", "slowlog-log-slower-than", "-1"); err != nil {
		t.Fatal(err)
	}
	compare.Transcripts(t, "../datanode/command/testdata/transcript", func(t *testing.T) compare.Conn {
		if s != node && slices.Contains([]string{"hll", "operator"}, filepath.Base(t.Name())) {
			t.Skip("its replies are those of a node alone: PFCOUNT notes what it has counted where it may write, and WAIT counts replicas")
		}
		const secret = "the-secret-of-transcript-"
		name := filepath.Base(t.Name())
		_, err := admin.CreateNamespace(t.Context(), adminapi.CreateNamespace{
			Name: name, Token: &adminapi.CreateToken{Secret: secret + name},
		}, adminapi.WaitApplied(cluster.ReadyWait))
		if err != nil {
			t.Fatal(err)
		}
		conn, err := net.Dial("tcp", node.RESPAddr)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		c := compare.NewConn(conn)
		if r, err := c.Do([]string{"AUTH", secret + name}); err != nil || r[0].Text != "OK" {
			t.Fatalf("AUTH: %v, %v", r, err)
		}
		return c
	})
}
