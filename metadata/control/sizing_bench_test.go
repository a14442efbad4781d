package control

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"path/filepath"
	"runtime"
	"sync"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/internal/hosttest"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// The cluster of BenchmarkSizing, which integration/speed/README.md works out.
const (
	sizingGroups     = 100
	sizingNodes      = 3 * sizingGroups
	sizingNamespaces = 100_000
)

// BenchmarkSizing measures the metadata leader's costs in a large cluster. The Raft node is real. The data nodes are only
// records and reports, and the controllers are called one at a time, so the figures include no network.
func BenchmarkSizing(b *testing.B) {
	c, term := sizingLeader(b)
	nodes := registerGroups(b, c)
	before := heapBytes()
	owned := createNamespaces(b, c)
	heap, state := heapBytes()-before, c.node.State()

	var snapshot bytes.Buffer
	measure(b, "snapshot", func(b *testing.B) {
		snapshot.Reset()
		must(b, state.WriteSnapshot(&snapshot))
	})
	b.Logf("bytes: %d of heap for the namespaces, %d in a snapshot, %d in the records of a view", heap, snapshot.Len(), viewBytes(state))
	snapshot = bytes.Buffer{}

	for _, active := range []int{0, 200, 1000} {
		var messages [][]byte
		for i, node := range nodes {
			data, err := proto.Marshal(&atollpb.ReportRequest{ClusterId: c.node.ClusterID(), Report: sizingReport(state, node, owned[i/3][:active])})
			must(b, err)
			messages = append(messages, data)
		}
		next, before := 0, heapBytes()
		receive := func(b *testing.B) {
			var r atollpb.ReportRequest
			must(b, proto.Unmarshal(messages[next%len(messages)], &r))
			r.Report.TimeMs += int64(next) // Otherwise the report counts as a repeat, and its usage as unchanged.
			for _, use := range r.Report.NamespaceUses {
				use.CommandsPerSecond += uint64(next % 7)
			}
			_, err := c.HandleReport(b.Context(), &r)
			must(b, err)
			next++
		}
		for range messages {
			receive(b)
		}
		b.Logf("bytes: %d in a report of %d namespaces, %d more of heap for all nodes' reports", len(messages[len(messages)-1]), active, heapBytes()-before)
		measure(b, fmt.Sprint("report of ", active), receive)
		c.localNamespacesByPressure(&atollpb.PressureQuery{Limit: 50})
		measure(b, fmt.Sprint("all nodes' reports of ", active, " and the ranking"), func(b *testing.B) {
			for range messages {
				receive(b)
			}
			c.localNamespacesByPressure(&atollpb.PressureQuery{Limit: 50})
		})
		c.maintainRanking(time.Now().Add(rankingIdleMax)) // discards the ranking
	}
	measure(b, "controller pass", func(b *testing.B) { c.stepSwitchoversAndPurges(b.Context(), term) })
}

// measure runs f as a sub-benchmark that also reports the process's CPU time, which other load on the machine affects less.
func measure(b *testing.B, name string, f func(*testing.B)) {
	b.Run(name, func(b *testing.B) {
		var before, after syscall.Rusage
		must(b, syscall.Getrusage(syscall.RUSAGE_SELF, &before))
		for b.Loop() {
			f(b)
		}
		must(b, syscall.Getrusage(syscall.RUSAGE_SELF, &after))
		b.ReportMetric(float64(after.Utime.Nano()+after.Stime.Nano()-before.Utime.Nano()-before.Stime.Nano())/float64(b.N), "cpu-ns/op")
	})
}

func must(b testing.TB, err error) {
	if err != nil {
		b.Helper()
		b.Fatal(err)
	}
}

func heapBytes() int64 {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// sizingLeader returns the Controller of a new cluster of one voter, and its term. The Controller doesn't run.
func sizingLeader(b testing.TB) (*Controller, uint64) {
	listener := hosttest.Listen(b, "127.0.0.1:0")
	dir, log := b.TempDir(), slog.New(slog.DiscardHandler)
	node, err := consensus.Open(consensus.Config{
		Dir: dir, NodeID: "meta", ClusterAddr: listener.Addr().String(), HTTPAddr: listener.Addr().String(), Listener: listener,
		AdminTokenFile: filepath.Join(dir, "admin-token"), Log: log, TimeoutScale: 10, Machine: hosttest.WithInstantDisk(),
	})
	must(b, err)
	ctx, stop := context.WithCancel(context.Background())
	ran := make(chan error, 1)
	go func() { ran <- node.Run(ctx) }()
	b.Cleanup(func() {
		stop()
		must(b, <-ran)
		must(b, node.Close())
	})
	c := New(Config{Node: node, Log: log, TimeoutScale: 10})
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(pollInterval) {
		if term, ok := c.leaderTerm(); ok && node.State().Cluster() != nil {
			return c, term
		}
	}
	b.Fatal("the node has not become the leader")
	return nil, 0
}

// registerGroups creates the groups with three nodes each, and returns the nodes in the order of their groups.
func registerGroups(b *testing.B, c *Controller) (nodes []*atollpb.Node) {
	for i := range sizingNodes {
		id, group := fmt.Sprintf("data-%03d", i), uint32(i/3+1)
		if c.node.State().Group(group) == nil {
			_, err := c.node.Propose(b.Context(), &raftfsm.CreateGroup{ID: group}, consensus.ProposeOptions{})
			must(b, err)
		}
		_, err := c.node.Propose(b.Context(), &raftfsm.RegisterNode{
			NodeID: id, Incarnation: newID(), Boot: newID(), NewHistoryID: newID(), RESPAddr: id + ".test:6379", ClusterAddr: id + ".test:7379",
			FormatVersion: rpc.FormatNewest, Group: group,
		}, consensus.ProposeOptions{})
		must(b, err)
		nodes = append(nodes, c.node.State().Node(id))
	}
	return nodes
}

// createNamespaces creates the namespaces with one token each, and returns their ids by the index of their group.
func createNamespaces(b *testing.B, c *Controller) (owned [sizingGroups][]uint64) {
	var callers sync.WaitGroup
	for group := range owned {
		callers.Go(func() {
			for i := range sizingNamespaces / sizingGroups {
				name := fmt.Sprintf("tenant-%d-%d", group, i)
				hash := sha256.Sum256([]byte(name))
				if _, err := c.node.Propose(b.Context(), &raftfsm.CreateNamespace{Name: name, Group: uint32(group + 1), Tokens: []raftfsm.NewToken{
					{ID: newID(), Hash: hash[:], Role: atollpb.Role_ROLE_READ_WRITE},
				}}, consensus.ProposeOptions{Actor: "bench"}); err != nil {
					b.Error(err)
					return
				}
				owned[group] = append(owned[group], c.node.State().NamespaceByName(name).GetId())
			}
		})
	}
	if callers.Wait(); b.Failed() {
		b.FailNow()
	}
	return owned
}

func viewBytes(s *raftfsm.State) (sum int) {
	for n := range s.AllNamespaces() {
		sum += proto.Size(n)
	}
	for t := range s.AllTokens() {
		sum += proto.Size(t)
	}
	for n := range s.Nodes() {
		sum += proto.Size(n)
	}
	for g := range s.Groups() {
		sum += proto.Size(g)
	}
	return sum
}

// sizingReport returns a node's report with the usage of the given namespaces and of their tokens.
func sizingReport(s *raftfsm.State, node *atollpb.Node, active []uint64) *atollpb.NodeReport {
	const index = 1 << 30
	r := &atollpb.NodeReport{
		NodeId: node.Id, Incarnation: node.Incarnation, ClusterAddr: node.ClusterAddr, FormatVersion: rpc.FormatNewest, ViewRevision: s.Revision(),
		State: atollpb.NodeState_NODE_STATE_SERVING, Written: &atollpb.Position{HistoryId: s.GroupOfNode(node.Id).HistoryId, Epoch: 1, Index: index},
		SyncedIndex: index, CommitIndex: index, AppliedIndex: index, Keys: 1e8, Bytes: 1e11, TimeMs: time.Now().UnixMilli(),
		Disk: &atollpb.DiskUse{CapacityBytes: 1e12, FreeBytes: 8e11}, ActivityMs: 1000,
	}
	for _, id := range active {
		r.NamespaceUses = append(r.NamespaceUses, &atollpb.NamespaceUse{
			NamespaceId: id, Keys: 1e5, Bytes: 1e8, Connections: 5, CommandsPerSecond: 100, InBytesPerSecond: 1e4, OutBytesPerSecond: 1e4,
			Activity: &atollpb.NamespaceActivity{Commands: 100, ExecutionNs: 1e6, Hits: 80, Misses: 10},
		})
		for t := range s.Tokens(id) {
			r.TokenUses = append(r.TokenUses, &atollpb.TokenUse{TokenId: t.Id, LastUsedMs: r.TimeMs, Connections: 5})
		}
	}
	return r
}
