package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/internal/recovery/generation"
	"github.com/atolldb/atoll/datanode/lost"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/datanode/tenant/tenanttest"
	"github.com/atolldb/atoll/internal/testkit/maintest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"
)

func TestMain(m *testing.M) { maintest.Run(m) }

// cluster is a group of members in one process, with the test as its metadata service.
type cluster struct {
	t        *testing.T
	mu       sync.Mutex
	revision uint64
	group    *atollpb.Group
	spaces   []*atollpb.Namespace
	nodes    map[string]*node
	metadata string            // Lineage id of the metadata. Empty means "m".
	records  *fakeMetadata     // nil for a legacy group.
	disks    map[string]string // Overrides incarnations by node id. "" means a removed node. The default is the node's id.
	format   uint64            // The cluster's format version. 0 means 1.
	noEpochs atomic.Bool       // Makes beginEpoch refuse.
}

// node is one member, which can be stopped and started again on the same directory.
type node struct {
	c        *cluster
	id       string
	dir      string
	views    *tenant.Views
	member   *Member
	server   *grpc.Server
	lis      *bufconn.Listener
	conns    map[string]*grpc.ClientConn
	hadData  bool
	stop     func()
	cut      func(m *atollpb.SnapshotFrame) error // Injects a fault into the snapshot stream.
	spoil    func(data []byte)                    // Modifies the data of the log stream.
	boot     string
	mem      *vfs.MemFS   // holds the node's files
	fs       vfs.FS       // what the member uses: mem, unless the test has wrapped it to inject faults
	ends     func(error)  // Receives fatal errors. If it is nil, they fail the test.
	log      *slog.Logger // If nil, the node logs to stderr in verbose mode.
	follows  atomic.Int64 // Number of Follow streams that the node has served.
	lost     *lost.Values
	syncRate int64 // Config.BytesPerSecond

	sentDirectly atomic.Int64 // Number of chunks that the node's committer has sent.
	directConns  atomic.Int64 // Calls of Config.DirectConn.
	replicated   atomic.Int64 // Calls of Config.Replicated.
}

// testGroup is deliberately not the first group's id, to check that a member uses the group that it is configured for.
const testGroup = 7

func newCluster(t *testing.T) *cluster {
	return &cluster{t: t, nodes: make(map[string]*node), group: &atollpb.Group{Id: testGroup}}
}

// change commits a metadata change, and installs the new view on the given nodes.
func (c *cluster) change(f func(), to ...*node) {
	c.mu.Lock()
	c.revision++
	c.group = proto.CloneOf(c.group) // Existing views still reference the old value.
	f()
	c.mu.Unlock()
	for _, n := range to {
		n.installView()
	}
}

func (c *cluster) frame() *atollpb.ViewFrame {
	c.mu.Lock()
	defer c.mu.Unlock()
	fr := &atollpb.ViewFrame{
		Full: true, Last: true, Revision: c.revision, Namespaces: c.spaces, Groups: []*atollpb.Group{c.group},
		Cluster: &atollpb.ClusterInfo{ClusterId: "c", MetadataHistoryId: cmp.Or(c.metadata, "m"), TokenKey: make([]byte, 32), DefaultNamespaceId: 1, FormatVersion: c.format},
	}
	for id := range c.nodes {
		disk, changed := c.disks[id]
		if !changed {
			disk = id
		}
		if disk != "" {
			fr.Nodes = append(fr.Nodes, &atollpb.Node{Id: id, Incarnation: disk, ClusterAddr: id})
		}
	}
	return fr
}

// installView installs the newest view on the node.
func (n *node) installView() {
	n.c.t.Helper()
	tenanttest.Install(n.c.t, n.views, n.c.frame())
}

func (c *cluster) add(id string) *node {
	n := &node{c: c, id: id, dir: "/" + id, boot: "boot", mem: vfs.NewMem()}
	n.fs = n.mem
	must(c.t, n.mem.MkdirAll(n.dir, 0o755))
	c.mu.Lock()
	c.nodes[id] = n
	c.mu.Unlock()
	return n
}

// start opens and runs the member.
func (n *node) start() {
	t := n.c.t
	t.Helper()
	fs, fail := n.fs, n.ends
	if fail == nil {
		fail = func(err error) { t.Errorf("node %s: %v", n.id, err) }
	}
	var err error
	if n.views, err = tenant.OpenViews(n.mem, n.dir); err != nil {
		t.Fatal(err)
	}
	n.c.mu.Lock()
	n.lis = bufconn.Listen(1 << 20)
	n.conns = make(map[string]*grpc.ClientConn)
	n.c.mu.Unlock()
	level := slog.LevelError + 1
	if testing.Verbose() {
		level = slog.LevelInfo
	}
	log := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: level})).With("node", n.id)
	if n.log != nil {
		log = n.log
	}
	n.member = NewMember(Config{
		FS: fs, Dir: n.dir, GroupID: testGroup, NodeID: n.id, Incarnation: n.id, BootID: n.boot, HadData: n.hadData,
		ClusterAddr: n.id, ClusterID: func() string { return "c" }, Views: n.views,
		Options: n.options(fs, log),
		Peers: func() Placement {
			return Placement{Group: n.c.frame().Groups[0], Nodes: n.c.frame().Nodes, Revision: 1}
		},
		NoteData: func() error {
			// CURRENT must exist before the node records that it has data. Otherwise a process killed in between could never start again.
			look := n.mem // Bypasses the injected faults.
			if memory, ok := fs.(*vfs.MemFS); ok {
				look = memory
			}
			if _, err := look.Stat(filepath.Join(n.dir, generation.CurrentFile)); err != nil {
				t.Errorf("data is noted before there is any: %v", err)
			}
			n.hadData = true
			return nil
		},
		BeginEpoch: n.c.beginEpoch, Lease: n.c.lease, ChangeGroup: n.c.changeGroup,
		DirectConn: n.directConn, Replicated: n.countReplicated,
		Conn: n.conn, SnapshotIdle: time.Minute, SavesKept: 100, BytesPerSecond: n.syncRate, Lost: n.lost, Now: time.Now, Logger: log,
	})
	opened := n.member.Open()
	if opened != nil && n.ends == nil {
		t.Fatal(opened)
	}
	n.server = grpc.NewServer()
	atollpb.RegisterReplicationServer(n.server, &service{n: n, member: n.member})
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { _ = n.server.Serve(n.lis) })
	wg.Go(func() {
		err := opened
		if err == nil {
			err = n.member.Run(ctx)
		}
		if err != nil {
			fail(err)
		}
	})
	n.stop = sync.OnceFunc(func() {
		cancel()
		n.server.Stop()
		wg.Wait() // Until then, the member may still add a connection.
		for _, c := range n.conns {
			_ = c.Close()
		}
		if err := n.member.Close(); err != nil {
			fail(fmt.Errorf("close: %w", err))
		}
		if err := n.views.Close(); err != nil {
			t.Errorf("close views of %s: %v", n.id, err)
		}
	})
	t.Cleanup(func() { n.stop() })
}

// options returns Config.Options. The block cache is created here so that its cleanup runs after the node has stopped,
// because a node may open a store while the test ends.
func (n *node) options(fs vfs.FS, log *slog.Logger) func(dir string) store.Options {
	shared := storetest.Options(n.c.t, fs, "")
	shared.Logger, shared.ReserveBytes = log, 1
	if n.ends != nil {
		shared.Fatal = n.ends
	}
	return func(dir string) store.Options {
		o := shared
		o.Dir = dir
		return o
	}
}

func (n *node) conn(addr string) (grpc.ClientConnInterface, error) {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	if c := n.conns[addr]; c != nil {
		return c, nil
	}
	c, err := grpc.NewClient("passthrough:///"+addr, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
			n.c.mu.Lock()
			lis := n.c.nodes[addr].lis
			n.c.mu.Unlock()
			return lis.DialContext(ctx)
		}))
	if err == nil {
		n.conns[addr] = c
	}
	return c, err
}

// countReplicated implements Config.Replicated. The tests' replies wait in the store instead.
func (n *node) countReplicated() (awaited bool) {
	n.replicated.Add(1)
	return false
}

// directConn implements Config.DirectConn, with the shared connection.
func (n *node) directConn(addr string) grpc.ClientConnInterface {
	n.directConns.Add(1)
	conn, err := n.conn(addr)
	if err != nil {
		n.c.t.Error(err)
	}
	return conn
}

// beginEpoch implements Config.BeginEpoch, as the metadata service does.
func (c *cluster) beginEpoch(_ context.Context, r *atollpb.BeginEpochRequest) error {
	c.mu.Lock()
	if c.noEpochs.Load() || c.group.GetPrimary() != r.GetNodeId() || c.group.GetEpoch() != r.GetEpoch() {
		c.mu.Unlock()
		return fmt.Errorf("conflict")
	}
	c.revision++
	c.setEpoch(r.GetLastIndex() + 1)
	n := c.nodes[r.GetNodeId()]
	c.mu.Unlock()
	n.installView()
	return nil
}

func (c *cluster) setEpoch(start uint64) {
	c.group = &atollpb.Group{
		Id: testGroup, Primary: c.group.GetPrimary(), PrimaryIncarnation: c.group.GetPrimary(), Epoch: c.revision,
		HistoryId: c.group.GetHistoryId(), Epochs: append(c.group.GetEpochs(), &atollpb.EpochStart{Epoch: c.revision, StartIndex: start}),
	}
}

// first makes n the first primary.
func (c *cluster) first(n *node, to ...*node) {
	c.change(func() {
		c.spaces = []*atollpb.Namespace{{Id: 1, Name: "__namespace", State: atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE}}
		c.group.Primary, c.group.HistoryId = n.id, "h1"
		c.setEpoch(1)
	}, append(to, n)...)
}

type service struct {
	atollpb.UnimplementedReplicationServer
	n      *node
	member *Member // Fixed, because a call may outlast a restart, which replaces n.member.
}

func (s *service) Follow(st grpc.BidiStreamingServer[atollpb.SinkMessage, atollpb.SourceMessage]) error {
	s.n.follows.Add(1)
	return s.member.ServeFollower(&grpc.GenericServerStream[atollpb.SinkMessage, atollpb.SourceMessage]{ServerStream: &spoiling{st, s.n}})
}

func (s *service) Snapshot(r *atollpb.SnapshotRequest, st grpc.ServerStreamingServer[atollpb.SnapshotFrame]) error {
	return s.member.ServeSnapshot(r, &faulty{st, s.n})
}

// spoiling passes the data of a log stream through node.spoil. Like a direct stream, it lets the committer send.
type spoiling struct {
	grpc.ServerStream
	n *node
}

func (s *spoiling) TrySendMsg(m proto.Message) bool {
	s.n.sentDirectly.Add(1)
	return s.SendMsg(m) == nil
}

func (s *spoiling) SendMsg(m any) error {
	s.n.c.mu.Lock()
	spoil := s.n.spoil
	s.n.c.mu.Unlock()
	if spoil != nil {
		spoil(m.(*atollpb.SourceMessage).GetLog().GetData())
	}
	return s.ServerStream.SendMsg(m)
}

// faulty breaks a snapshot stream when node.cut returns an error.
type faulty struct {
	grpc.ServerStreamingServer[atollpb.SnapshotFrame]
	n *node
}

func (f *faulty) Send(m *atollpb.SnapshotFrame) error {
	f.n.c.mu.Lock()
	cut := f.n.cut
	f.n.c.mu.Unlock()
	if cut != nil {
		if err := cut(m); err != nil {
			return err
		}
	}
	return f.ServerStreamingServer.Send(m)
}

// eventually polls until ok holds. Its deadline is on the fake clock, so a slow machine doesn't reach it.
func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !ok(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("gave up waiting for %s", what)
		}
	}
}

// put writes keys [from, to) of namespace 1 on a primary.
func (n *node) put(from, to int) {
	n.c.t.Helper()
	n.putAt(n.views.Current().Revision(), from, to)
}

func (n *node) putAt(revision uint64, from, to int) {
	n.c.t.Helper()
	s := n.member.Store()
	var tx store.Tx
	for i := from; i < to; i++ {
		key := fmt.Appendf(nil, "k%d", i)
		s.Namespace(1).Begin(&tx, store.TxOptions{Write: true, Hashes: []uint64{store.HashKey(0, key)}, Revision: revision})
		tx.Put(tx.DB(0), key, store.Row{Type: store.TypeString, Data: fmt.Appendf(nil, "%0100d", i)})
		err := tx.Commit(store.Async)
		tx.End()
		if err != nil {
			n.c.t.Fatal(err)
		}
	}
}

func (n *node) ready() bool {
	return n.member.Store() != nil && n.member.BlockedReason() == nil && n.member.Status().State == atollpb.NodeState_NODE_STATE_SERVING
}

func (n *node) writable() bool { return n.ready() && n.member.Store().Role() == store.Primary }

// equal reports whether n has applied the same entry as other. If so, it fails the test unless their rows and counters match.
func (n *node) equal(other *node) bool {
	a, b := n.member.Store(), other.member.Store()
	if a == nil || b == nil || a.Applied() != b.Applied() {
		return false
	}
	if a.Namespace(1).Counters() != b.Namespace(1).Counters() {
		n.c.t.Fatalf("counters %+v and %+v at the same entry", a.Namespace(1).Counters(), b.Namespace(1).Counters())
	}
	var ta, tb store.Tx
	a.Namespace(1).Begin(&ta, store.TxOptions{})
	defer ta.End()
	b.Namespace(1).Begin(&tb, store.TxOptions{})
	defer tb.End()
	rows := 0
	for k, r := range ta.Keys(ta.DB(0), store.KeyBounds{}) {
		got, ok := tb.Get(tb.DB(0), k)
		if !ok || string(got.Data) != string(r.Data) {
			n.c.t.Fatalf("key %s differs", k)
		}
		rows++
	}
	if int64(rows) != a.Namespace(1).Counters().Keys {
		n.c.t.Fatalf("%d rows, %d counted", rows, a.Namespace(1).Counters().Keys)
	}
	return true
}

// segments returns the paths of a node's log segments, oldest first.
func (n *node) segments() (paths []string) {
	n.c.t.Helper()
	dir := filepath.Join(n.member.Store().Dir(), "log")
	names, err := n.mem.List(dir)
	must(n.c.t, err)
	for _, name := range slices.Sorted(slices.Values(names)) {
		if replog.IsSegment(name) {
			paths = append(paths, filepath.Join(dir, name))
		}
	}
	return paths
}

// scribble writes text into a file, at an offset from its end.
func (n *node) scribble(path string, fromEnd int64, text string) {
	n.c.t.Helper()
	file, err := n.mem.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	must(n.c.t, err)
	info, err := file.Stat()
	must(n.c.t, err)
	_, err = file.WriteAt([]byte(text), info.Size()+fromEnd)
	must(n.c.t, errors.Join(err, file.Close()))
}

// tear appends a partial record to a stopped node's log, like a torn write.
func (n *node) tear() {
	n.c.t.Helper()
	logs := n.segments()
	n.scribble(logs[len(logs)-1], 0, "half a record")
}

// inParallel is bubbletest.Run for tests that look for races between goroutines. It gives f all processors, except
// under the race detector, for which bubbletest.Run needs a single one.
func inParallel(t *testing.T, f func(*testing.T)) {
	t.Helper()
	processors := runtime.GOMAXPROCS(0)
	info, _ := debug.ReadBuildInfo()
	bubbletest.Run(t, func(t *testing.T) {
		if !slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
			runtime.GOMAXPROCS(processors)
		}
		f(t)
	})
}

// breathe is called in iteration i of a busy loop. The fake clock only advances while all goroutines are blocked, so
// such a loop has to sleep now and then.
func breathe(i int) {
	if runtime.Gosched(); i%32 == 31 {
		time.Sleep(time.Millisecond)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newLegacyPair starts a legacy group with the primary a, which has 100 keys, and the replica b, which has caught up.
func newLegacyPair(t *testing.T) (c *cluster, a, b *node) {
	c = newCluster(t)
	a, b = c.add("a"), c.add("b")
	a.start()
	b.start()
	c.first(a, b)
	eventually(t, "the primary", a.writable)
	a.put(0, 100)
	eventually(t, "the sync", func() bool { return b.ready() && b.equal(a) })
	return c, a, b
}

// force performs a forced failover into a new history, like an operator who accepts data loss. Only the nodes in see get the new view.
func (c *cluster) force(to *node, history string, see ...*node) {
	c.change(func() {
		c.group = &atollpb.Group{
			Id: testGroup, Primary: to.id, PrimaryIncarnation: to.id, Epoch: c.revision, HistoryId: history,
			Epochs: []*atollpb.EpochStart{{Epoch: c.revision, StartIndex: 1}},
		}
	}, see...)
}

// backUpDisk copies the disk of a stopped node; the function that it returns rolls the disk back to that copy.
func (n *node) backUpDisk() (rollBack func()) {
	t := n.c.t
	t.Helper()
	before := vfs.NewMem()
	_, err := vfs.Clone(n.mem, before, n.dir, n.dir)
	must(t, err)
	return func() {
		t.Helper()
		must(t, n.mem.RemoveAll(n.dir))
		_, err := vfs.Clone(before, n.mem, n.dir, n.dir)
		must(t, err)
	}
}

// restart stops a primary, calls between, which may change its disk, and starts it again.
func (n *node) restart(between func()) {
	n.c.t.Helper()
	n.stop()
	between()
	n.start()
	n.installView()
	eventually(n.c.t, "the primary", n.writable)
}
