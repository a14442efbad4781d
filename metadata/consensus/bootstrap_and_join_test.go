package consensus

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/metadata/internal/hosttest"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// joinService serves the calls that a joining node makes.
type joinService struct {
	atollpb.UnimplementedConsensusServer
	node *Node
}

func (s joinService) AddVoter(ctx context.Context, r *atollpb.AddVoterRequest) (*atollpb.AddVoterResponse, error) {
	return s.node.HandleAddVoter(ctx, r)
}

func (s joinService) ReadIndex(ctx context.Context, r *atollpb.ReadIndexRequest) (*atollpb.ReadIndexResponse, error) {
	return s.node.HandleReadIndex(ctx, r)
}

// voterConfig configures a node that keeps one log entry behind a snapshot. Only a node without join addresses starts
// elections, so the leader never changes.
func voterConfig(t *testing.T, id string, join ...string) Config {
	t.Helper()
	const lease = 5 * time.Second
	silence, dir := lease, t.TempDir()
	if len(join) > 0 {
		silence = time.Hour
	}
	return Config{
		Dir: dir, NodeID: id, ClusterAddr: hosttest.Addr(t), HTTPAddr: "127.0.0.1:1", Join: join,
		AdminTokenFile: filepath.Join(dir, "admin-token"), Log: slog.New(slog.DiscardHandler), TrailingLogs: 1,
		Timing:       &Timing{Heartbeat: silence, Election: silence, Lease: lease, Commit: 10 * time.Millisecond},
		TimeoutScale: 2, // makes the first node start its election at once
		Machine:      hosttest.Machine(), DialRaft: hosttest.DialRaft, DialOptions: hosttest.DialOptions(),
	}
}

// runVoter runs a node that serves Raft and gRPC at its cluster address. stop frees the address, and may be called again.
func runVoter(t *testing.T, c Config) (r *running, stop func()) {
	t.Helper()
	l := hosttest.Listen(t, c.ClusterAddr)
	mux := rpc.Split(l)
	c.Listener = mux.RaftListener()
	r = run(t, c)
	server := grpc.NewServer()
	atollpb.RegisterConsensusServer(server, joinService{node: r.Node})
	var wg sync.WaitGroup
	wg.Go(func() { _ = server.Serve(mux.GRPCListener()) })
	stop = sync.OnceFunc(func() {
		server.Stop()
		wg.Wait()
		if err := r.stop(); err != nil {
			t.Errorf("run %s: %v", c.NodeID, err)
		}
		_ = mux.Close()
	})
	t.Cleanup(stop)
	return r, stop
}

// until polls a condition that another goroutine brings about.
func (r *running) until(what string, ok func() bool) {
	r.t.Helper()
	for deadline := time.Now().Add(time.Minute); !ok(); time.Sleep(2 * time.Millisecond) {
		if time.Now().After(deadline) {
			r.t.Fatalf("timeout waiting for %s: %+v", what, r.Status())
		}
	}
}

// createNamespaces creates three namespaces through the leader, and waits until follower has applied each of them.
func (r *running) createNamespaces(prefix string, follower *running) {
	r.t.Helper()
	for i := range 3 {
		name := fmt.Sprint(prefix, i)
		if _, err := r.Propose(r.t.Context(), &raftfsm.CreateNamespace{Name: name}, ProposeOptions{}); err != nil {
			r.t.Fatal(err)
		}
		follower.until(name, func() bool { return follower.State().NamespaceByName(name) != nil })
	}
}

func (r *running) takeSnapshot() {
	r.t.Helper()
	if err := r.raft.Snapshot().Error(); err != nil {
		r.t.Fatal(err)
	}
}

// filteredConn fails each write for which drop returns true.
type filteredConn struct {
	net.Conn
	drop func([]byte) bool
}

func (c filteredConn) Write(b []byte) (int, error) {
	if c.drop(b) {
		return 0, errors.New("dropped by the test")
	}
	return c.Conn.Write(b)
}

// removedVoter starts three voters, and then stops and removes the third. The leader's snapshot ends before the
// namespaces "late*", and the removed voter's log starts after them. drop sees the leader's Raft writes to the removed
// voter's address, from the removal on.
func removedVoter(t *testing.T, drop func([]byte) bool) (first *running, removed Config) {
	t.Helper()
	c := voterConfig(t, "meta1")
	removed = voterConfig(t, "meta3", c.ClusterAddr)
	var filter atomic.Bool
	addr := removed.ClusterAddr
	c.DialRaft = func(ctx context.Context, to string) (net.Conn, error) {
		conn, err := hosttest.DialRaft(ctx, to)
		if err != nil || to != addr {
			return conn, err
		}
		return filteredConn{conn, func(b []byte) bool { return filter.Load() && drop(b) }}, nil
	}
	first, _ = runVoter(t, c)
	first.ready()
	runVoter(t, voterConfig(t, "meta2", c.ClusterAddr))
	third, stop := runVoter(t, removed)
	first.until("three voters", func() bool { return len(first.raftVoters()) == 3 })
	first.createNamespaces("early", third)
	first.takeSnapshot()
	first.createNamespaces("late", third)
	first.createNamespaces("last", third)
	third.takeSnapshot()
	stop()
	filter.Store(true)
	if err := first.RemoveVoter(t.Context(), "meta3", ProposeOptions{Actor: "test"}); err != nil {
		t.Fatal(err)
	}
	return first, removed
}

// A replacement stops right after it has installed the leader's snapshot, and the old directory returns. The old
// directory has compacted its log beyond that snapshot, so it rejects the entries that follow, and the leader sends the
// snapshot again and again. The old directory's own state never shows the replacement, but it must still exit.
func TestReplacedDirectoryThatCannotCatchUp(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		var dropped, restored atomic.Bool
		first, old := removedVoter(t, func(b []byte) bool {
			if restored.Load() || !bytes.Contains(b, []byte("late0")) {
				return false
			}
			dropped.Store(true)
			return true
		})
		replacement := old
		replacement.Dir = t.TempDir()
		_, stop := runVoter(t, replacement)
		first.until("the entries after the snapshot", dropped.Load)
		stop()
		restored.Store(true)

		r, _ := runVoter(t, old)
		select {
		case err := <-r.ran:
			r.ran <- nil
			if !errors.Is(err, ErrTaken) {
				t.Fatalf("the old directory: %v", err)
			}
		case <-time.After(time.Minute):
			t.Fatalf("the old directory is still a voter: %+v", r.Status())
		}
	})
}

// Raft makes a last attempt to replicate to a removed voter, which can deliver an old snapshot to the replacement before
// that is a voter. The replacement's state then shows its predecessor, and no more entries arrive. It must still join.
func TestReplacementWithAnOldSnapshotJoins(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		first, c := removedVoter(t, func([]byte) bool { return true })
		id, err := openIdentity(&c)
		if err != nil {
			t.Fatal(err)
		}
		id.Incarnation = newID() // turns the old directory into a replacement that holds an old snapshot
		if err := id.save(machine.Machine{}, c.Dir); err != nil {
			t.Fatal(err)
		}
		c.ClusterAddr = hosttest.Addr(t)
		r, _ := runVoter(t, c)
		r.until("the admission", func() bool {
			return first.hasServer("meta3", c.ClusterAddr) && metadataNode(r.State().Cluster(), "meta3").GetIncarnation() == id.Incarnation
		})
	})
}
