package integration

import (
	"flag"
	"net"
	"path/filepath"
	"slices"
	"testing"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/movetest"
	"github.com/atolldb/atoll/internal/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/seedtest"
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
	s.UseLongLease()
	replica := s.StartDataNode()
	replica.WaitReady()
	s.AwaitNodeID(replica)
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

// allTranscripts runs the transcripts of all folders in parallel, including those of later versions of Redis, its modules and Valkey.
func allTranscripts(t *testing.T, open func(*testing.T) compare.Conn) {
	dirs, err := filepath.Glob("../datanode/command/testdata/transcript*")
	if len(dirs) == 0 {
		t.Fatalf("no transcripts: %v", err)
	}
	for _, dir := range dirs {
		t.Run(filepath.Base(dir), func(t *testing.T) {
			t.Parallel()
			compare.Transcripts(t, dir, func(t *testing.T) compare.Conn {
				if filepath.Base(t.Name()) == "hashexpire" {
					t.Skip("it sets the server's clock, which only a server in the test's process allows")
				}
				t.Parallel()
				return compare.WithoutSeriesSizes{Conn: open(t)}
			})
		})
	}
}

func TestTranscriptsThroughAnotherGroup(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	allTranscripts(t, movetest.Start(t).DialViaNonOwner)
}

var moveOneIn = flag.Int("transcripts.move-one-in", 20, "TestTranscriptsWithMoves moves the namespace before one in this many commands")

func TestTranscriptsWithMoves(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	c, seed := movetest.Start(t), seedtest.Seed(t)
	allTranscripts(t, func(t *testing.T) compare.Conn { return c.DialMovingNamespace(t, seed, *moveOneIn) })
}
