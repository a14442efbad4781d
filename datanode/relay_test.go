package datanode

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/porttest"
)

// testNode is a node whose own view makes it the primary, with the other nodes as its replicas.
type testNode struct {
	*Node
	t    *testing.T
	stop func() // Stops the gRPC server that serveCluster has started.
}

// serveCluster serves the node's services at its address.
func (i *testNode) serveCluster() {
	i.t.Helper()
	l, err := net.Listen("tcp", i.cfg.ClusterAddr)
	if err != nil {
		i.t.Fatal(err)
	}
	s := grpc.NewServer()
	i.Register(s)
	done := make(chan error, 1)
	go func() { done <- s.Serve(l) }()
	var once sync.Once
	i.stop = func() {
		once.Do(func() {
			s.Stop()
			<-done
		})
	}
	i.t.Cleanup(func() { i.stop() })
}

// startGroup returns nodes that serve clients and form one group, without a metadata service.
func startGroup(t *testing.T, ids ...string) []*testNode {
	t.Helper()
	var list []*testNode
	for _, id := range ids {
		c := config(t, t.TempDir())
		c.NodeID, c.ClusterAddr = id, porttest.Addr(t)
		i := &testNode{Node: open(t, c), t: t}
		i.serveCluster()
		list = append(list, i)
	}
	for _, i := range list {
		i.show(3, list...)
		start := func(run func(context.Context) error) {
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan error, 1)
			go func() { done <- run(ctx) }()
			t.Cleanup(func() {
				cancel()
				if err := <-done; err != nil {
					t.Error(err)
				}
			})
		}
		start(i.member.Run)
		start(i.relay.Run)
		start(i.server.Run)
	}
	for _, i := range list {
		for _, other := range list {
			if other != i {
				i.find(other)
			}
		}
	}
	return list
}

// find waits until messages published on this node reach subscribers on other.
func (i *testNode) find(other *testNode) {
	i.t.Helper()
	c := other.client("")
	channel := "found by " + i.cfg.NodeID // Unique, because other nodes' messages may still be in flight.
	c.do("SUBSCRIBE", channel)
	stop := make(chan struct{})
	var publishing sync.WaitGroup
	publishing.Go(func() {
		for {
			select {
			case <-stop:
				return
			case <-time.After(time.Millisecond):
				i.executor.Publish(&command.Message{Namespace: 1, Channel: []byte(channel)})
			}
		}
	})
	c.read()
	close(stop)
	publishing.Wait()
	_ = c.Close()
}

// show installs a view in which the node is the primary, and the others are its replicas.
func (i *testNode) show(revision uint64, members ...*testNode) {
	i.t.Helper()
	g := &atollpb.Group{
		Id: i.member.GroupID(), Primary: i.cfg.NodeID, PrimaryIncarnation: i.identity.Incarnation(), Epoch: 3, HistoryId: "h",
		Epochs: []*atollpb.EpochStart{{Epoch: 3, StartIndex: 1}},
	}
	f := &atollpb.ViewFrame{
		Full: true, Last: true, Revision: revision,
		Cluster: &atollpb.ClusterInfo{ClusterId: "c", MetadataHistoryId: "m", TokenKey: make([]byte, 32), DefaultNamespaceId: 1},
		Namespaces: []*atollpb.Namespace{
			{Id: 1, Name: "__namespace", State: atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE, Durability: atollpb.Durability_DURABILITY_ASYNC},
			{Id: 2, Name: "two", State: atollpb.NamespaceState_NAMESPACE_STATE_ACTIVE, Durability: atollpb.Durability_DURABILITY_ASYNC},
		},
	}
	var a tenant.Assembler
	if c, err := a.Add(&atollpb.ViewFrame{Full: true, Last: true, Revision: 1, Cluster: f.Cluster}); err != nil {
		i.t.Fatal(err)
	} else {
		f.Tokens = []*atollpb.Token{{Id: "t2", NamespaceId: 2, Hash: c.View().HashSecret([]byte("secret-of-two")), Role: atollpb.Role_ROLE_READ_WRITE}}
	}
	for _, m := range members {
		f.Nodes = append(f.Nodes, &atollpb.Node{Id: m.cfg.NodeID, Incarnation: m.identity.Incarnation(), ClusterAddr: m.cfg.ClusterAddr})
		if m != i {
			g.Replicas = append(g.Replicas, m.cfg.NodeID)
		}
	}
	f.Groups = []*atollpb.Group{g}
	var b tenant.Assembler
	c, err := b.Add(f)
	if err == nil {
		_, err = i.views.Install(c)
	}
	if err == nil && i.identity.ClusterID() == "" {
		err = i.identity.RecordJoined(&atollpb.JoinResponse{ClusterId: "c", Revision: 3})
	}
	if err != nil {
		i.t.Fatal(err)
	}
}

// redisClient is a connection of a Redis client.
type redisClient struct {
	net.Conn
	r *bufio.Reader
	t *testing.T
}

// client connects to the node, and authenticates if there is a secret.
func (i *testNode) client(secret string) *redisClient {
	i.t.Helper()
	nc, err := net.Dial("tcp", i.cfg.RESPAddr)
	if err != nil {
		i.t.Fatal(err)
	}
	i.t.Cleanup(func() { _ = nc.Close() })
	_ = nc.SetDeadline(time.Now().Add(60 * time.Second))
	c := &redisClient{nc, bufio.NewReader(nc), i.t}
	for began := time.Now(); ; time.Sleep(time.Millisecond) {
		v := c.do("ECHO", "x")
		if secret != "" {
			v = c.do("AUTH", secret)
		}
		if v.Kind != '-' {
			return c
		}
		if time.Since(began) > time.Minute {
			i.t.Fatal(v)
		}
	}
}

func (c *redisClient) do(words ...string) compare.Value {
	c.t.Helper()
	if _, err := c.Write(compare.Encode(words)); err != nil {
		c.t.Fatal(err)
	}
	return c.read()
}

func (c *redisClient) read() compare.Value {
	c.t.Helper()
	v, err := compare.Read(c.r)
	if err != nil {
		c.t.Fatal(err)
	}
	return v
}

// texts returns the elements of an array reply, separated by spaces.
func texts(v compare.Value) string {
	var list []string
	for _, e := range v.List {
		list = append(list, e.Text)
	}
	return strings.Join(list, " ")
}

// A message that is published on any node reaches every node once, in its publisher's order, and only in its namespace.
func TestMessagesReachEveryNode(t *testing.T) {
	nodes := startGroup(t, "n1", "n2", "n3")
	const each = 200
	var listeners, others []*redisClient
	for _, n := range nodes {
		l, o := n.client(""), n.client("secret-of-two")
		for _, c := range []*redisClient{l, o} {
			c.do("SUBSCRIBE", "c")
			c.do("SSUBSCRIBE", "c")
		}
		l.do("PSUBSCRIBE", "p*")
		listeners, others = append(listeners, l), append(others, o)
	}
	for from, n := range nodes {
		p := n.client("")
		for i := range each {
			if got := p.do("PUBLISH", "c", fmt.Sprint(from, " ", i)); got.Text != "1" {
				t.Fatalf("PUBLISH answered %v", got)
			}
		}
		p.do("SPUBLISH", "c", fmt.Sprint("shard of ", from))
		p.do("PUBLISH", "pattern", fmt.Sprint("pattern of ", from))
		p.do("PUBLISH", "c", fmt.Sprint("end of ", from))
	}
	for at, l := range listeners {
		next, ends := make([]int, len(nodes)), 0
		heard := make(map[string]int)
		for ends < len(nodes) {
			got := texts(l.read())
			heard[got]++
			var from, i int
			if n, _ := fmt.Sscanf(got, "message c %d %d", &from, &i); n == 2 {
				if i != next[from] {
					t.Fatalf("node %d: %q came after %d", at, got, next[from])
				}
				next[from]++
			} else if strings.HasPrefix(got, "message c end of ") {
				ends++
			}
		}
		for from := range nodes {
			for _, want := range []string{"smessage c shard of %d", "pmessage p* pattern pattern of %d", "message c end of %d"} {
				if want = fmt.Sprintf(want, from); heard[want] != 1 || next[from] != each {
					t.Errorf("node %d: %q came %d times, after %d messages", at, want, heard[want], next[from])
				}
			}
		}
	}
	two := nodes[0].client("secret-of-two")
	two.do("PUBLISH", "c", "of two")
	for at, o := range others {
		if got := texts(o.read()); got != "message c of two" {
			t.Errorf("node %d: another namespace's subscriber got %q", at, got)
		}
	}
}

// A node delays the notification of a write until it has applied that write, and later messages of the namespace queue
// behind it. Other namespaces don't wait, and the delay is bounded.
func TestEventsWaitForTheirWrites(t *testing.T) {
	t.Parallel()
	nodes := startGroup(t, "n1", "n2")
	one, two := nodes[1].client(""), nodes[1].client("secret-of-two")
	one.do("SUBSCRIBE", "c")
	two.do("SUBSCRIBE", "c")
	tell := func(namespace uint64, text string, index uint64) {
		nodes[0].executor.Publish(&command.Message{Namespace: namespace, Channel: []byte("c"), Payload: []byte(text), Index: index})
	}
	applied := nodes[1].member.Store().Applied().Index
	tell(2, "late", applied+1)
	tell(2, "behind", 0)
	tell(1, "of one", 0)
	if got := texts(one.read()); got != "message c of one" {
		t.Errorf("another namespace was told %q", got)
	}
	if got := texts(two.do("PING")); got != "pong " {
		t.Errorf("told %q before the write was there", got)
	}
	nodes[1].client("").do("SET", "k", "v")
	for _, want := range []string{"message c late", "message c behind"} {
		if got := texts(two.read()); got != want {
			t.Errorf("told %q, want %q", got, want)
		}
	}
	if sizetest.Quick(t) {
		return // The longest delay takes seconds.
	}
	tell(2, "never applied", 1<<60)
	if got := texts(two.read()); got != "message c never applied" {
		t.Errorf("told %q", got)
	}
}
