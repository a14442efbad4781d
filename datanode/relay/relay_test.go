package relay

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/datanode/tenant/tenanttest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/porttest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// groupID is deliberately not the first group's id, to check that a relay uses the group that it is configured for.
const groupID = 7

// node is a Relay together with its gRPC server. The messages that it delivers are sent to heard.
type node struct {
	atollpb.UnimplementedReplicationServer
	*Relay
	t       *testing.T
	addr    string
	heard   chan string
	applied atomic.Uint64 // Index of the last applied entry.
	stop    func()        // Stops the gRPC server.
}

// Publish implements atollpb.ReplicationServer.
func (n *node) Publish(s grpc.ClientStreamingServer[atollpb.PublishRequest, atollpb.PublishResponse]) error {
	return n.Receive(s)
}

// say publishes a message as a client of the node would. Receivers deliver it once they have applied the entry with the index after.
func (n *node) say(namespace uint64, text string, after uint64) {
	n.Relay.Publish(&Message{Namespace: namespace, Channel: []byte("c"), Payload: []byte(text), Index: after})
}

func (n *node) hears(want ...string) {
	n.t.Helper()
	for _, w := range want {
		select {
		case got := <-n.heard:
			if got != w {
				n.t.Errorf("%s heard %q, want %q", n.cfg.NodeID, got, w)
			}
		case <-time.After(time.Minute):
			n.t.Fatalf("%s never heard %q", n.cfg.NodeID, w)
		}
	}
}

func (n *node) serve() {
	n.t.Helper()
	l, err := net.Listen("tcp", n.addr)
	if err != nil {
		n.t.Fatal(err)
	}
	s := grpc.NewServer()
	atollpb.RegisterReplicationServer(s, n)
	var serving sync.WaitGroup
	serving.Go(func() { _ = s.Serve(l) })
	n.stop = func() {
		s.Stop()
		serving.Wait()
	}
}

// show installs a view in which the group consists of members. The first member is the primary.
func (n *node) show(revision uint64, members ...*node) {
	n.t.Helper()
	g := &atollpb.Group{Id: groupID, Primary: members[0].cfg.NodeID}
	f := &atollpb.ViewFrame{
		Full: true, Last: true, Revision: revision, Groups: []*atollpb.Group{g, {Id: 1, Replicas: []string{"n9"}}},
		Cluster: &atollpb.ClusterInfo{ClusterId: "c", MetadataHistoryId: "m", TokenKey: make([]byte, 32), DefaultNamespaceId: 1},
		Nodes:   []*atollpb.Node{{Id: "n9", ClusterAddr: "127.0.0.1:1"}}, // A node of another group.
	}
	for i, m := range members {
		f.Nodes = append(f.Nodes, &atollpb.Node{Id: m.cfg.NodeID, ClusterAddr: m.addr})
		if i > 0 {
			g.Replicas = append(g.Replicas, m.cfg.NodeID)
		}
	}
	tenanttest.Install(n.t, n.cfg.Views, f)
}

// sendsTo returns the ids of the peers that the node sends to.
func (n *node) sendsTo() (ids string) {
	if list := n.peers.Load(); list != nil {
		for _, p := range *list {
			ids += p.id + " "
		}
	}
	return ids
}

func eventually(t *testing.T, what string, yes func() bool) {
	t.Helper()
	for began := time.Now(); !yes(); time.Sleep(time.Millisecond) {
		if time.Since(began) > time.Minute {
			t.Fatal("waited in vain for " + what)
		}
	}
}

// group starts nodes n1, n2 and so on, as members of one group.
func group(t *testing.T, size int) []*node {
	t.Helper()
	list := startNodes(t, size)
	for _, n := range list {
		n.show(3, list...)
	}
	run(t, list)
	for _, n := range list {
		eventually(t, "the peers", func() bool { return n.peers.Load() != nil })
	}
	return list
}

// startNodes starts the servers of nodes n1, n2 and so on, which have no view yet.
func startNodes(t *testing.T, size int) []*node {
	t.Helper()
	var list []*node
	for i := range size {
		views := tenanttest.OpenViews(t)
		n := &node{t: t, addr: porttest.Addr(t), heard: make(chan string, 10_000)}
		n.Relay = New(Config{
			GroupID: groupID, NodeID: fmt.Sprint("n", i+1), ClusterID: func() string { return "c" }, Views: views, Conn: conns(t),
			Deliver: func(m *Message) { n.heard <- fmt.Sprint(m.Namespace, " ", string(m.Payload)) },
			Shows:   func(index uint64) bool { return index <= n.applied.Load() },
			WaitApplied: func(ctx context.Context, index uint64) error {
				for index > n.applied.Load() && ctx.Err() == nil {
					time.Sleep(time.Millisecond)
				}
				return ctx.Err()
			},
			Log: slog.New(slog.DiscardHandler),
		})
		n.serve()
		t.Cleanup(func() {
			n.stop()
		})
		list = append(list, n)
	}
	return list
}

// run runs the nodes' relays until the test ends.
func run(t *testing.T, list []*node) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	t.Cleanup(func() {
		cancel()
		running.Wait()
	})
	for _, n := range list {
		running.Go(func() { _ = n.Run(ctx) }) // Always returns nil.
	}
}

// conns returns a function for Config.Conn. Its connections are closed when the test ends.
func conns(t *testing.T) func(address string) (grpc.ClientConnInterface, error) {
	var mu sync.Mutex
	made := make(map[string]*grpc.ClientConn)
	t.Cleanup(func() {
		for _, c := range made {
			_ = c.Close()
		}
	})
	return func(address string) (grpc.ClientConnInterface, error) {
		mu.Lock()
		defer mu.Unlock()
		if c := made[address]; c != nil {
			return c, nil
		}
		c, err := rpc.Dial(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
		made[address] = c
		return c, err
	}
}

// Each message reaches each other node once, in its publisher's order. Receivers don't forward it.
func TestEveryNodeIsTold(t *testing.T) {
	nodes := group(t, 3)
	const each = 500
	for i := range each {
		nodes[0].say(1, fmt.Sprint(i), 0)
	}
	for _, n := range nodes[1:] {
		for i := range each {
			n.hears(fmt.Sprint("1 ", i))
		}
		eventually(t, "the count", func() bool { return n.received.Load() == each })
	}
	eventually(t, "the count", func() bool { return nodes[0].sent.Load() == 2*each })
	if len(nodes[0].heard) > 0 || nodes[1].sent.Load()+nodes[2].sent.Load() > 0 {
		t.Error("messages go in circles")
	}
}

// When a node comes back after an outage, the relay reconnects automatically and delivers new messages.
func TestAfterAnOutage(t *testing.T) {
	nodes := group(t, 2)
	nodes[0].say(1, "before", 0)
	nodes[1].hears("1 before")
	nodes[1].stop()
	for range 20 {
		nodes[0].say(1, "meanwhile", 0) // Must not block.
	}
	nodes[1].serve()
	for began := time.Now(); time.Since(began) < time.Minute; {
		nodes[0].say(1, "after", 0)
		select {
		case got := <-nodes[1].heard:
			if got == "1 after" {
				return
			}
		case <-time.After(10 * time.Millisecond):
		}
	}
	t.Error("nothing gets there any more")
}

// The queue for an unreachable peer is bounded in bytes and in age, and never blocks the publisher.
func TestWaitingIsBounded(t *testing.T) {
	nodes := group(t, 2)
	nodes[1].stop()
	n := nodes[0]
	defer nodes[1].serve()
	m := &Message{Namespace: 1, Channel: []byte("c"), Payload: bytes.Repeat([]byte("m"), 1<<20)}
	for range 40 {
		n.Relay.Publish(m)
	}
	p := (*n.peers.Load())[0]
	p.mu.Lock()
	held := p.bytes
	p.mu.Unlock()
	if dropped := n.dropped.Load(); held > bytesMax || dropped < 40-bytesMax>>20 || dropped >= 40 {
		t.Errorf("%d bytes wait, and %d messages were dropped", held, dropped)
	}
	p.dropExpired(time.Now().Add(ageMax + time.Second))
	p.mu.Lock()
	if p.bytes != 0 || p.waiting != nil || n.dropped.Load() != 40 {
		t.Errorf("%d bytes of what is too old wait, and %d messages were dropped", p.bytes, n.dropped.Load())
	}
	p.mu.Unlock()
	m.Payload = bytes.Repeat(m.Payload, 20) // A message above the byte limit is accepted if the queue is empty.
	if n.Relay.Publish(m); n.dropped.Load() != 40 {
		t.Error("a large message was dropped")
	}
}

// A node sends nothing to nodes that have left the group, and nothing at all while it is outside the group itself.
func TestPeersAreThoseOfTheView(t *testing.T) {
	nodes := group(t, 3)
	eventually(t, "both peers", func() bool { return strings.Count(nodes[0].sendsTo(), "n") == 2 })
	nodes[0].show(4, nodes[0], nodes[2])
	eventually(t, "one peer", func() bool { return nodes[0].sendsTo() == "n3 " })
	nodes[0].say(1, "to n3", 0)
	nodes[2].hears("1 to n3")

	nodes[0].show(5, nodes[1], nodes[2])
	eventually(t, "no peer outside the group", func() bool { return nodes[0].peers.Load() == nil })
	nodes[0].say(1, "from outside", 0)

	// This message is the next one that both nodes hear, so n2 got neither of the earlier ones, and n3 only the first.
	nodes[0].show(6, nodes...)
	eventually(t, "both peers", func() bool { return strings.Count(nodes[0].sendsTo(), "n") == 2 })
	nodes[0].say(1, "to both", 0)
	nodes[1].hears("1 to both")
	nodes[2].hears("1 to both")

	nodes[0].show(7, nodes[0])
	eventually(t, "no peer in a group of one", func() bool { return nodes[0].peers.Load() == nil })
	nodes[0].say(1, "to nobody", 0)
}

// publishStream is a fake stream that delivers one request to a server.
type publishStream struct {
	grpc.ServerStream
	ctx     context.Context
	request *atollpb.PublishRequest
}

func (s *publishStream) Context() context.Context { return s.ctx }

func (s *publishStream) SendAndClose(*atollpb.PublishResponse) error { return nil }

func (s *publishStream) Recv() (*atollpb.PublishRequest, error) {
	r := s.request
	if s.request = nil; r == nil {
		return nil, status.Error(codes.Aborted, "it was delivered")
	}
	return r, nil
}

// Receive rejects requests for another cluster, wire version or node, and requests from a node outside the group.
func TestReceiveIsForTheGroup(t *testing.T) {
	n := group(t, 2)[0]
	for what, want := range map[string]codes.Code{
		"": codes.Aborted, "cluster": codes.FailedPrecondition, "to": codes.FailedPrecondition, "wire": codes.FailedPrecondition, "node": codes.PermissionDenied,
	} {
		r := &atollpb.PublishRequest{ClusterId: "c", NodeId: "n2", ToNodeId: "n1", WireVersion: rpc.WireVersion,
			Messages: []*atollpb.PublishedMessage{{NamespaceId: 1, Channel: []byte("c")}, {NamespaceId: 99, Channel: bytes.Repeat([]byte("c"), 10_000)}}}
		switch what {
		case "cluster":
			r.ClusterId = "other"
		case "to":
			r.ToNodeId = "n2"
		case "wire":
			r.WireVersion++
		case "node":
			r.NodeId = "n9"
		}
		before := n.received.Load()
		err := n.Receive(&publishStream{ctx: t.Context(), request: r})
		if took := n.received.Load() - before; status.Code(err) != want || took != map[bool]uint64{true: 2}[what == ""] {
			t.Errorf("another %s: %v, and %d were taken", what, err, took)
		}
	}
}

// A node delays the notification of a write until it has applied that write, and later messages of the namespace queue
// behind it. Other namespaces don't wait, and the delay is bounded.
func TestEventsWaitForTheirWrites(t *testing.T) {
	nodes := group(t, 2)
	nodes[0].say(2, "late", 1)
	nodes[0].say(2, "behind", 0)
	nodes[0].say(1, "of one", 0)
	nodes[1].hears("1 of one")
	if len(nodes[1].heard) > 0 {
		t.Errorf("heard %q before the write was there", <-nodes[1].heard)
	}
	nodes[1].applied.Store(1)
	nodes[1].hears("2 late", "2 behind")
	if sizetest.Quick(t) {
		return // The longest delay takes seconds.
	}
	nodes[0].say(2, "never applied", 1<<60)
	nodes[1].hears("2 never applied")
}
