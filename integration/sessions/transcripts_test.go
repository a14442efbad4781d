package sessions

import (
	"flag"
	"path/filepath"
	"slices"
	"testing"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/integration/movetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

const transcriptDir = "../../datanode/command/family/testdata/transcript"

// transcriptRoots hold the folders of all transcripts.
var transcriptRoots = []string{filepath.Dir(transcriptDir), "../../datanode/command/internal/handler/searchcmd/testdata"}

// simulateWithTranscripts is simulation.Run for a body that reads transcripts. It lists them first, so that Go's test cache notices changes.
func simulateWithTranscripts(t *testing.T, body func(*testing.T)) {
	for _, root := range transcriptRoots {
		cluster.FilesBelow(t, root)
	}
	simulation.Run(t, body)
}

// TestTranscripts runs the command transcripts, which contain the replies of a real Redis, against a whole node over TCP. Each file gets
// its own namespace.
func TestTranscripts(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	s := cluster.StartServer(t)
	transcripts(t, s, s)
}

// TestTranscriptsOnAReplica runs the same transcripts against a replica, which must give the same replies.
func TestTranscriptsOnAReplica(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulateWithTranscripts(t, func(t *testing.T) {
		s := cluster.StartServer(t)
		replica := s.StartDataNode()
		replica.WaitReady()
		s.AwaitNodeID(replica)
		transcripts(t, s, replica)
	})
}

func transcripts(t *testing.T, s, node *cluster.Process) {
	// The transcripts expect an empty slow log, but on a busy machine any command can be slow.
	if _, err := node.Do(t.Context(), s.AdminToken(), "CONFIG", "SET", "slowlog-log-slower-than", "-1"); err != nil {
		t.Fatal(err)
	}
	compare.Transcripts(t, transcriptDir, func(t *testing.T) compare.Conn {
		skipIfClockDiffers(t)
		if s != node && slices.Contains([]string{"hll", "operator"}, filepath.Base(t.Name())) {
			t.Skip("its replies are those of a node alone: PFCOUNT notes what it has counted where it may write, and WAIT counts replicas")
		}
		secret := s.CreateNamespace(filepath.Base(t.Name()))
		conn, err := cluster.Dial(t.Context(), "tcp", node.RESPAddr)
		cluster.Must(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		c := compare.NewConn(conn)
		if r, err := c.Do([]string{"AUTH", secret}); err != nil || r[0].Text != "OK" {
			t.Fatalf("AUTH: %v, %v", r, err)
		}
		return c
	})
}

// skipIfClockDiffers skips a transcript that can't run with the node's clock.
func skipIfClockDiffers(t *testing.T) {
	switch name := filepath.Base(t.Name()); {
	case name == "hashexpire":
		t.Skip("it sets the server's clock, which only the executor's own tests can do")
	case name == "functiontimeout" && cluster.Simulated():
		t.Skip("a simulated clock stands still while a script runs")
	}
}

// allTranscripts runs the transcripts of all folders in parallel, including those of later versions of Redis, its modules and Valkey.
func allTranscripts(t *testing.T, open func(*testing.T) compare.Conn) {
	var dirs []string
	for _, root := range transcriptRoots {
		found, err := filepath.Glob(filepath.Join(root, "transcript*"))
		if len(found) == 0 {
			t.Fatalf("no transcripts in %s: %v", root, err)
		}
		dirs = append(dirs, found...)
	}
	for _, dir := range dirs {
		t.Run(filepath.Base(dir), func(t *testing.T) {
			t.Parallel()
			compare.Transcripts(t, dir, func(t *testing.T) compare.Conn {
				skipIfClockDiffers(t)
				t.Parallel()
				return compare.WithoutSeriesSizes{Conn: open(t)}
			})
		})
	}
}

func TestTranscriptsThroughAnotherGroup(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulateWithTranscripts(t, func(t *testing.T) {
		allTranscripts(t, movetest.Start(t).DialViaNonOwner)
	})
}

var moveOneIn = flag.Int("transcripts.move-one-in", 20, "TestTranscriptsWithMoves moves the namespace before one in this many commands")

func TestTranscriptsWithMoves(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	simulateWithTranscripts(t, func(t *testing.T) {
		c, seed := movetest.Start(t), seedtest.Seed(t)
		allTranscripts(t, func(t *testing.T) compare.Conn { return c.DialMovingNamespace(t, seed, *moveOneIn) })
	})
}
