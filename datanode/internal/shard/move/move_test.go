package move

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"
)

const acme = 7

// testCluster has two groups of one primary each, and a metadata service that runs package placement's transitions. It
// runs on a fake clock.
type testCluster struct {
	t     *testing.T
	nodes [3]*testNode // By group id.

	// onFrame, if set, is called with each frame that a target receives. An error breaks the stream.
	onFrame      func(context.Context, *atollpb.MoveFrame) error
	dropAcks     atomic.Bool // A target acknowledges no batch.
	metadataDown atomic.Bool
	restoring    atomic.Bool
	format       uint64 // Of the next view.

	mu        sync.Mutex
	revision  uint64
	namespace *atollpb.Namespace
}

type testNode struct {
	atollpb.UnimplementedTransferServer
	cluster *testCluster
	group   uint32
	store   *store.Store
	disk    *storetest.SizedDisk
	views   *tenant.Views
	conn    *grpc.ClientConn // To this node.
	worker  atomic.Pointer[Worker]
	stop    func()
	dialed  atomic.Pointer[net.Conn] // The latest connection of conn.
}

const (
	testReserve = 100 << 20
	testGrace   = time.Minute
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func runCluster(t *testing.T, f func(*testing.T, *testCluster)) {
	bubbletest.Run(t, func(t *testing.T) {
		c := &testCluster{t: t, namespace: &atollpb.Namespace{Id: acme, Name: "acme"}}
		c.nodes[1], c.nodes[2] = c.newNode(1), c.newNode(2)
		c.change(func(p *atollpb.Placement, _ placement.Moment) (*atollpb.Placement, error) { return p, nil })
		c.nodes[1].restart()
		c.nodes[2].restart()
		defer func() { c.nodes[1].stop(); c.nodes[2].stop() }()
		for i := range 100 {
			must(t, c.nodes[1].put(fmt.Sprint("key", i), 4000))
		}
		f(t, c)
	})
}

func (c *testCluster) newNode(group uint32) *testNode {
	n := &testNode{cluster: c, group: group, disk: storetest.NewSizedDisk(vfs.NewMem(), 1<<40), stop: func() {}}
	o := storetest.Options(c.t, n.disk, "data")
	o.ReserveBytes, o.WriteBufferBytes, o.RetainBytes = testReserve, 64<<20, 1<<30
	n.store = storetest.OpenWith(c.t, o)
	var err error
	n.views, err = tenant.OpenViews(vfs.NewMem(), "")
	must(c.t, err)
	listener, server := bufconn.Listen(64<<10), grpc.NewServer(grpc.WaitForHandlers(true))
	atollpb.RegisterTransferServer(server, n)
	go func() { _ = server.Serve(listener) }()
	n.conn, err = grpc.NewClient("passthrough:///node", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			conn, err := listener.DialContext(ctx)
			n.dialed.Store(&conn)
			return conn, err
		}))
	must(c.t, err)
	c.t.Cleanup(func() {
		server.Stop()
		must(c.t, errors.Join(n.conn.Close(), n.views.Close()))
	})
	return n
}

// disconnect breaks the connection to the node.
func (n *testNode) disconnect() { _ = (*n.dialed.Load()).Close() }

// restart replaces the node's worker, which forgets what a restarted process would.
func (n *testNode) restart() {
	n.stop()
	c := n.cluster
	w := NewWorker(Config{
		NodeID: fmt.Sprint("n", n.group), ClusterID: func() string { return "cluster" }, GroupID: func() uint32 { return n.group },
		Views: n.views, Store: func() *store.Store { return n.store }, Change: c.changeMove, Now: time.Now, Log: slog.New(slog.DiscardHandler),
		Conn:      func(address string) (grpc.ClientConnInterface, error) { return c.nodes[address[0]-'0'].conn, nil },
		Restoring: func(namespace uint64) bool { return namespace == acme && c.restoring.Load() },
	})
	n.worker.Store(w)
	ctx, cancel := context.WithCancel(context.Background())
	var done sync.WaitGroup
	done.Go(func() { w.Run(ctx) })
	n.stop = func() { cancel(); done.Wait() }
}

func (n *testNode) Move(stream atollpb.Transfer_MoveServer) error {
	return n.worker.Load().Receive(hookedStream{stream, n.cluster})
}

type hookedStream struct {
	atollpb.Transfer_MoveServer
	cluster *testCluster
}

func (s hookedStream) Recv() (*atollpb.MoveFrame, error) {
	f, err := s.Transfer_MoveServer.Recv()
	if err == nil && s.cluster.onFrame != nil {
		err = s.cluster.onFrame(s.Context(), f)
	}
	return f, err
}

func (s hookedStream) Send(ack *atollpb.MoveAck) error {
	if ack.BatchesWritten > 0 && s.cluster.dropAcks.Load() {
		return nil
	}
	return s.Transfer_MoveServer.Send(ack)
}

// put writes a key as a client's command does.
func (n *testNode) put(key string, size int) error {
	a, _ := primary{group: n.group, view: n.views.Current()}.placementOf(acme)
	var tx store.Tx
	if !n.store.Namespace(acme).Begin(&tx, store.TxOptions{Write: true, Hashes: []uint64{store.HashKey(0, []byte(key))}, Admission: &a}) {
		return tx.PlacementError()
	}
	defer tx.End()
	tx.Put(tx.DB(0), []byte(key), store.Row{Type: store.TypeString, Data: bytes.Repeat([]byte("v"), size)})
	return tx.Commit(store.Async)
}

func (n *testNode) keys() int64 { return n.store.Usage(acme).Keys }

// change applies a transition to the root shard, and sends the new view to both nodes.
func (c *testCluster) change(f func(*atollpb.Placement, placement.Moment) (*atollpb.Placement, error)) (refused string) {
	return c.changeShard(acme, f)
}

func (c *testCluster) changeShard(id placement.ShardID, f func(*atollpb.Placement, placement.Moment) (*atollpb.Placement, error)) (refused string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	shard, ok := placement.FindShard(c.namespace, id)
	if !ok {
		return "no such shard"
	}
	next, err := f(shard.Placement, placement.Moment{Revision: c.revision + 1, TimeMs: time.Now().UnixMilli()})
	if err != nil {
		return err.Error()
	}
	placement.SetPlacement(c.namespace, id, next)
	frame := &atollpb.ViewFrame{
		Full: c.revision == 0, Last: true, FromRevision: c.revision, Revision: c.revision + 1,
		Cluster:    &atollpb.ClusterInfo{ClusterId: "cluster", MetadataHistoryId: "lineage", FormatVersion: c.format},
		Namespaces: []*atollpb.Namespace{proto.CloneOf(c.namespace)},
		Nodes:      []*atollpb.Node{{Id: "n1", ClusterAddr: "1"}, {Id: "n2", ClusterAddr: "2"}},
		Groups:     []*atollpb.Group{{Id: 1, Primary: "n1"}, {Id: 2, Primary: "n2"}},
	}
	c.revision++
	for _, n := range c.nodes[1:] {
		change, err := new(tenant.Assembler).Add(frame)
		if err == nil {
			_, err = n.views.Install(change)
		}
		if err != nil {
			c.t.Error(err)
		}
	}
	return ""
}

func (c *testCluster) changeMove(_ context.Context, r *atollpb.ChangeMoveRequest) (*atollpb.ChangeMoveResponse, error) {
	if c.metadataDown.Load() {
		return nil, errors.New("no leader")
	}
	id := placement.ShardID(r.NamespaceId)
	if r.Change == atollpb.MoveChange_MOVE_CHANGE_ABORT || r.Change == atollpb.MoveChange_MOVE_CHANGE_FAIL {
		id = acme // A child ends its parent's attempt.
	}
	return &atollpb.ChangeMoveResponse{Refused: c.changeShard(id, func(p *atollpb.Placement, at placement.Moment) (*atollpb.Placement, error) {
		switch r.Change {
		case atollpb.MoveChange_MOVE_CHANGE_SWITCH:
			return placement.Switch(p, r.MoveId, placement.Caller{Group: r.GroupId, Epoch: r.Epoch}, at.TimeMs+testGrace.Milliseconds(), at)
		case atollpb.MoveChange_MOVE_CHANGE_ABORT:
			return placement.Abort(p, r.MoveId, r.Reason, at)
		case atollpb.MoveChange_MOVE_CHANGE_FAIL:
			return placement.Fail(p, r.MoveId, r.Reason, at)
		}
		return placement.Unlist(p, r.GroupId, r.MoveId), nil
	})}, nil
}

func (c *testCluster) record() *atollpb.Placement {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.namespace.Placement
}

// open opens an attempt to move the namespace to the other group.
func (c *testCluster) open(bytesPerSecond uint64) {
	c.t.Helper()
	if refused := c.change(func(p *atollpb.Placement, at placement.Moment) (_ *atollpb.Placement, err error) {
		p = placement.End(p, placement.Cancelled, "", at)
		if p, err = placement.Request(p, &atollpb.MoveRequest{Target: 3 - placement.Owner(p), BytesPerSecond: bytesPerSecond}, at); err != nil {
			return nil, err
		}
		return placement.Open(p, 1, 1, at)
	}); refused != "" {
		c.t.Fatal(refused)
	}
}

func (c *testCluster) await(what string, ok func() bool) {
	c.t.Helper()
	for began := time.Now(); !ok(); time.Sleep(20 * time.Millisecond) {
		if time.Since(began) > 2*testGrace {
			c.t.Fatalf("timed out waiting for %s: %v", what, c.record())
		}
	}
}

func (c *testCluster) awaitEnd() {
	c.t.Helper()
	c.await("the end of the move", func() bool { return c.record().Move == nil })
}

// wantAborted checks that group 1 has the namespace to itself again, and that a new attempt succeeds.
func (c *testCluster) wantAborted(reason string) {
	c.t.Helper()
	c.awaitEnd()
	if p := c.record(); placement.Owner(p) != 1 || !strings.Contains(p.Request.Error, reason) {
		c.t.Fatalf("want an abort because of %q: %v", reason, p)
	}
	source, target := c.nodes[1], c.nodes[2]
	c.await("the cleanup", func() bool { return len(c.record().Stale) == 0 && source.store.CopyState(acme).CheckWritable() == nil })
	if target.keys() != 0 || target.store.CopyState(acme).Phase != placement.Dropped {
		c.t.Fatalf("the target has %d keys in %+v", target.keys(), target.store.CopyState(acme))
	}
	must(c.t, source.put("after the abort", 1))
	time.Sleep(2 * sealTimeout) // The target's handler may still be asking for the abort.
	bubbletest.Wait()
	c.onFrame = nil
	target.disk.FreeBytes.Store(1 << 40)
	c.await("room on the target", func() bool { return !target.store.DiskFull() })
	c.open(0)
	c.awaitEnd()
	if placement.Owner(c.record()) != 2 || target.store.Usage(acme) != source.store.Usage(acme) {
		c.t.Fatalf("the next attempt has %+v of %+v: %v", target.store.Usage(acme), source.store.Usage(acme), c.record())
	}
}

func TestMoveThereAndBack(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		want := int64(100)
		for _, from := range []uint32{1, 2} {
			source, target := c.nodes[from], c.nodes[3-from]
			began := time.Now()
			for c.open(100 << 10); c.record().Move != nil; time.Sleep(10 * time.Millisecond) {
				if source.put(fmt.Sprint("during", want), 10) == nil {
					want++
				}
			}
			if took := time.Since(began); took < 3500*time.Millisecond { // On the fake clock.
				t.Errorf("400 KB at 100 KiB/s took %v", took)
			}
			if target.keys() != want || !errors.Is(source.put("late", 1), placement.ErrOtherGroup) {
				t.Fatalf("group %d has %d keys, want %d: %v", target.group, target.keys(), want, c.record())
			}
			must(t, target.put("key0", 4000))
		}
		time.Sleep(testGrace / 2)
		if c.nodes[2].keys() != want {
			t.Error("the stale copy was dropped during its grace period")
		}
		c.await("the drop", func() bool { return len(c.record().Stale) == 0 })
		if moves, strays, _ := c.nodes[2].worker.Load().Report(); c.nodes[2].keys() != 0 || len(moves)+len(strays) > 0 {
			t.Errorf("%d keys are left, and the report has %v and %v", c.nodes[2].keys(), moves, strays)
		}
	})
}

func TestStaleCopyGoesEarlyOnLowDisk(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		c.nodes[1].disk.FreeBytes.Store(testReserve - 1)
		c.await("a full disk", c.nodes[1].store.DiskFull)
		began := time.Now()
		c.open(0)
		c.await("the drop", func() bool { p := c.record(); return p.Move == nil && len(p.Stale) == 0 })
		if c.nodes[1].keys() != 0 || c.nodes[2].keys() != 100 || time.Since(began) >= testGrace {
			t.Errorf("%d and %d keys after %v", c.nodes[1].keys(), c.nodes[2].keys(), time.Since(began))
		}
	})
}

func TestLostSealIsWrittenAgain(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		c.open(0)
		c.awaitEnd()
		source := c.nodes[1]
		source.stop()
		sealed := source.store.CopyState(acme)
		must(t, source.store.SetCopyState(acme, 0, sealed, placement.Copy{})) // The state of a replica that lagged.
		source.restart()
		c.await("the seal", func() bool { return source.store.CopyState(acme) == sealed })
	})
}

// Below feature.MoveResume the target may run an earlier release, and no attempt is resumed.
func TestFaultAtEachFrame(t *testing.T) {
	for step, at := range map[string]func(*atollpb.MoveFrame) bool{
		"hello": func(f *atollpb.MoveFrame) bool { return f.GetHello() != nil },
		"batch": func(f *atollpb.MoveFrame) bool { return len(f.GetBatch()) > 4000 },
		"sync":  (*atollpb.MoveFrame).GetSync,
		"end":   isEnd,
	} {
		t.Run("the stream breaks at "+step, func(t *testing.T) {
			runCluster(t, func(_ *testing.T, c *testCluster) {
				c.onFrame = func(_ context.Context, f *atollpb.MoveFrame) error {
					if at(f) {
						return errors.New("cut cable")
					}
					return nil
				}
				c.open(0)
				c.wantAborted("cut cable")
			})
		})
		if step == "hello" {
			continue // Nothing has happened yet, so the restarted source may go on with the same attempt.
		}
		t.Run("the source restarts at "+step, func(t *testing.T) {
			runCluster(t, func(_ *testing.T, c *testCluster) {
				c.onFrame = func(ctx context.Context, f *atollpb.MoveFrame) error {
					if at(f) { // The target doesn't notice the restart until the source has given up.
						c.nodes[1].restart()
						c.awaitEnd()
					}
					return ctx.Err()
				}
				c.open(0)
				c.wantAborted(map[bool]string{false: "interrupted", true: "being moved"}[step == "end"])
			})
		})
	}
}

// A target that completes its copy only after the source has given up must not become the owner.
func TestTargetStallsAfterSeal(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		c.onFrame = func(ctx context.Context, f *atollpb.MoveFrame) error {
			if isEnd(f) {
				if err := c.nodes[1].put("sealed", 1); !errors.Is(err, placement.ErrSealed) {
					t.Errorf("a write after the seal: %v", err)
				}
				c.awaitEnd()
			}
			return nil
		}
		c.open(0)
		c.wantAborted("the switch didn't finish within 5s")
	})
}

func TestMetadataDownAfterSeal(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		c.metadataDown.Store(true)
		c.open(0)
		time.Sleep(4 * sealTimeout)
		if err := c.nodes[1].put("k", 1); !errors.Is(err, placement.ErrSealed) || c.nodes[2].put("k", 1) == nil {
			t.Errorf("a group serves while the move is undecided: %v", err)
		}
		c.metadataDown.Store(false)
		c.wantAborted("")
	})
}

// lateLease is the commit waiter of a primary that gets its lease at a given time.
type lateLease time.Time

func (l lateLease) Kept(uint64, store.Durability) bool { return !time.Now().Before(time.Time(l)) }
func (lateLease) Takes() (now, soon bool)              { return true, true }
func (lateLease) Appending(uint64)                     {}
func (lateLease) Keep(uint64, store.Durability) error  { return nil }

func TestMoveWaitsForLeases(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		c.nodes[2].store.SetCommitWaiter(lateLease(time.Now().Add(3 * time.Second)))
		c.nodes[1].store.SetCommitWaiter(lateLease(time.Now().Add(6 * time.Second)))
		c.open(0)
		if c.awaitEnd(); placement.Owner(c.record()) != 2 {
			t.Errorf("the first attempt failed: %v", c.record())
		}
	})
}

func TestTargetDiskFull(t *testing.T) {
	runCluster(t, func(_ *testing.T, c *testCluster) {
		c.nodes[2].disk.FreeBytes.Store(testReserve - 1)
		c.await("a full disk", c.nodes[2].store.DiskFull)
		c.open(0)
		c.wantAborted("the disk is full")
	})
}

func TestTenantWritesFasterThanTheMove(t *testing.T) {
	sizetest.MediumOrLong(t)
	runCluster(t, func(t *testing.T, c *testCluster) {
		for c.open(200 << 10); c.record().Move != nil; time.Sleep(100 * time.Millisecond) {
			must(t, c.nodes[1].put("hot", 22<<10)) // The namespace is never sealed.
		}
		c.wantAborted("can't catch up")
	})
}

// A whole move can arrive while the worker is busy with a step for an earlier view.
func TestCopyNewerThanTheWorkersViewIsNotStray(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		busy := NewWorker(c.nodes[2].worker.Load().cfg)
		busy.queueChangedShards()
		c.open(0)
		c.awaitEnd()
		busy.recordIfStray(acme)
		if _, strays, _ := busy.Report(); len(strays) > 0 || c.nodes[2].keys() == 0 {
			t.Errorf("%d keys have arrived, and the report has %v", c.nodes[2].keys(), strays)
		}
	})
}

// An owner without rows reports that, until an operator accepts an empty namespace.
func TestAssignment(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		strays := func() int { _, list, _ := c.nodes[2].worker.Load().Report(); return len(list) }
		assign := func(empty bool) {
			c.change(func(p *atollpb.Placement, at placement.Moment) (*atollpb.Placement, error) {
				return placement.Assign(p, 2, empty, at), nil
			})
		}
		must(t, c.nodes[2].store.SetCopyState(acme, 1, placement.Copy{}, placement.Copy{Phase: placement.Incoming, Move: 1, History: "lineage"}))
		assign(false)
		c.await("a report", func() bool { return strays() == 1 })
		if err := c.nodes[2].put("k", 1); !errors.Is(err, placement.ErrNotArrived) {
			t.Errorf("a write without the rows: %v", err)
		}
		assign(true)
		c.await("the end of the report", func() bool { return strays() == 0 })
		must(t, c.nodes[2].put("k", 1))
	})
}
