package forward

import (
	"bufio"
	"context"
	"errors"
	"io"
	"log/slog"
	"math"
	"net"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/internal/forwarding/handoff"
	"github.com/atolldb/atoll/datanode/internal/peer/multiplex"
	"github.com/atolldb/atoll/datanode/resp"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/internal/cluster/lineage/gate"
	"github.com/atolldb/atoll/internal/cluster/lineage/lineagetest"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/internal/redis/respclient"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/atolldb/atoll/rpc/mtls"
	"google.golang.org/grpc"
)

// pair is a primary and a replica with real servers and mutual TLS, on simulated machines. Nothing is replicated.
type pair struct {
	t                *testing.T
	network          *machinetest.Network
	authority        *mtls.Authority
	primary, replica *pairNode
	silent           atomic.Bool  // Replication has not heard from the primary.
	singleCalls      atomic.Int64 // Commands that the replica has forwarded with Node.Forward.
	openings         atomic.Int64 // Attempts to open a write stream.
	specs            []family.Spec
}

type pairNode struct {
	*commandtest.Bench
	id                    string
	process               *machinetest.Process
	respAddr, clusterAddr string
	server                *resp.Server
	client                *Client
	handoffs              *handoff.Service
	stop                  func()

	claim       atomic.Pointer[lineage.Claim]
	peerRemoved atomic.Bool
	// batches counts the batches of write streams, and onBatch is called before each.
	batches atomic.Int64
	onBatch atomic.Pointer[func()]
	inLoop  atomic.Bool // An event loop has sent or executed the last forwarded write.
}

// pairOptions are what a test changes before the nodes start.
type pairOptions struct {
	primary, replica resp.Limits
	replicaRole      mtls.Role
	extraCommands    []family.Spec
	newPrimary       func(testing.TB) *commandtest.Bench // The default is commandtest.New.
}

const pairHoldTimeout = 3 * time.Second

// runPair calls test with a new pair, on a simulated clock.
func runPair(t *testing.T, o pairOptions, test func(*pair)) {
	t.Helper()
	bubbletest.Run(t, func(t *testing.T) {
		p := &pair{t: t, network: machinetest.NewNetwork(1), specs: append(command.All(), o.extraCommands...)}
		cert, key, err := mtls.NewAuthority("cluster", time.Now())
		p.must(err)
		p.authority, err = mtls.ReadAuthority(cert, key)
		p.must(err)
		if o.replicaRole == 0 {
			o.replicaRole = mtls.Data
		}
		if o.newPrimary == nil {
			o.newPrimary = commandtest.New
		}
		p.primary = p.startNode(o.newPrimary(t), commandtest.NodeID, mtls.Data, o.primary)
		p.replica = p.startNode(commandtest.New(t), "replica", o.replicaRole, o.replica)
		p.replica.Node.SetReplica(true)
		forwarder := command.NewForwarder(p.primary.Executor)
		p.replica.Node.OnForward = func(from command.ForwardOrigin, calls [][][]byte, reply func(command.ForwardReply)) error {
			for _, args := range calls {
				p.singleCalls.Add(1)
				reply(forwarder.Execute(from, args))
			}
			return nil
		}
		p.changeViews(func(*atollpb.ViewFrame) {}, p.primary, p.replica)
		test(p)
	})
}

func (p *pair) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

// noProbes is a gRPC connection on which every call fails.
type noProbes struct{ grpc.ClientConnInterface }

func (noProbes) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, errors.ErrUnsupported
}

func (p *pair) startNode(bench *commandtest.Bench, id string, role mtls.Role, limits resp.Limits) *pairNode {
	t, log := p.t, slog.New(slog.DiscardHandler)
	n := &pairNode{Bench: bench, id: id, process: p.network.NewComputer(id).NewProcess()}
	n.setLineage("a1-10")
	identity := p.newIdentity(n, role)
	clients, err := n.process.Listen(t.Context(), "tcp", "127.0.0.1:0")
	p.must(err)
	cluster, err := n.process.Listen(t.Context(), "tcp", "127.0.0.1:0")
	p.must(err)
	n.respAddr = clients.Addr().String()
	n.clusterAddr = cluster.Addr().String()
	mux := rpc.SplitBy(cluster, identity.AcceptFunc(func(net.Addr, error) {}))
	handoffs := handoff.New(handoff.Config{
		NodeID: id, Views: n.Node.Views, Identity: identity, Enrolled: n.checkEnrolled, Log: log,
		Gate: &gate.Gate{Own: n.claim.Load, Observe: func(*lineage.Claim, lineage.Relation) {}},
	})
	n.handoffs = handoffs
	n.client = NewClient(Config{
		NodeID: id, GroupID: func() uint32 { return 1 }, ClusterID: func() string { return "cluster" }, Views: n.Node.Views,
		Conn: func(string) (grpc.ClientConnInterface, error) { return noProbes{}, nil },
		OpenStream: func(ctx context.Context, v *tenant.View, nodeID string, session *atollpb.HandoffSession) (*multiplex.Stream, *handoff.Peer, error) {
			p.openings.Add(1)
			return handoffs.OpenWriteStream(ctx, v, nodeID, session)
		},
		Silent: func(string) bool {
			n.noteCaller()
			return p.silent.Load()
		},
	})
	n.Executor = command.NewExecutor(command.Config{
		Node: n.Node, Sessions: n.Registry, Specs: p.specs, Env: n.Env, View: n.Node.Views.Current, Log: log, Yield: runtime.Gosched,
		Limits: command.Limits{ForwardWrites: true, HoldTimeout: pairHoldTimeout}, OpenWriteStream: n.client.OpenWriteStream, NoteForwarding: n.noteBatch,
	})
	n.server = resp.NewServer(resp.Config{
		Listeners: []resp.Listener{{Listener: clients}, {Listener: mux.HandoffListener(), Handoffs: true}}, Limits: limits, Handoffs: handoffs,
		Executor: n.Executor, Sessions: n.Registry, Views: n.Node.Views, Log: log, Machine: n.process.Machine(),
	})
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { n.client.Run(ctx) })
	running.Go(func() { _ = n.server.Run(ctx) })
	n.stop = func() {
		cancel()
		running.Wait()
		_ = mux.Close()
	}
	t.Cleanup(n.stop)
	return n
}

func (p *pair) newIdentity(n *pairNode, role mtls.Role) *mtls.Identity {
	identity, err := mtls.OpenIdentityOn(n.process.Machine(), p.t.TempDir())
	p.must(err)
	public, _ := identity.PublicKey()
	credential, err := p.authority.Issue(public, mtls.Name{ClusterID: "cluster", NodeID: n.id, Roles: []mtls.Role{role}}, time.Now())
	p.must(err)
	p.must(identity.Install(credential))
	return identity
}

// setLineage sets the node's claim, in the notation of lineagetest. As in a real node, it applies from the next view on.
func (n *pairNode) setLineage(state string) {
	claim := lineagetest.Claim(state)
	claim.Node = n.id
	n.claim.Store(claim)
}

func (n *pairNode) checkEnrolled(context.Context, mtls.Peer) error {
	if n.peerRemoved.Load() {
		return errors.New("not enrolled")
	}
	return nil
}

func (n *pairNode) noteCaller() {
	n.inLoop.Store(strings.Contains(string(debug.Stack()), "(*Batcher).Offer"))
}

func (n *pairNode) noteBatch() {
	n.noteCaller()
	n.batches.Add(1)
	if f := n.onBatch.Swap(nil); f != nil {
		(*f)()
	}
}

// beforeNextBatch calls f once, when the node is about to execute the next batch of a write stream.
func (n *pairNode) beforeNextBatch(f func()) { n.onBatch.Store(&f) }

// changeViews gives each of the nodes its next view.
func (p *pair) changeViews(change func(*atollpb.ViewFrame), nodes ...*pairNode) {
	for _, n := range nodes {
		f := commandtest.FullView(n.Node.Views.Revision() + 1)
		f.Nodes = []*atollpb.Node{{Id: p.primary.id, ClusterAddr: p.primary.clusterAddr}, {Id: p.replica.id, ClusterAddr: p.replica.clusterAddr}}
		change(f)
		n.InstallView(p.t, f)
	}
}

// stored returns the primary's reply to a command in the namespace a.
func (p *pair) stored(words ...string) string {
	s := p.primary.Session(p.t, commandtest.AReadSecret)
	defer p.primary.Registry.Remove(s)
	return p.primary.Do(p.t, s, words...)
}

type pairClient struct {
	net.Conn
	pair  *pair
	input *bufio.Reader
}

// dial returns a client of the namespace a.
func (p *pair) dial(n *pairNode) *pairClient {
	nc, err := p.network.NewComputer("client").NewProcess().Dial(p.t.Context(), "tcp", n.respAddr)
	p.must(err)
	p.t.Cleanup(func() { _ = nc.Close() })
	c := &pairClient{Conn: nc, pair: p, input: bufio.NewReader(nc)}
	c.expect("AUTH "+commandtest.AWriteSecret, "+OK")
	return c
}

// send sends lines of inline commands, or RESP.
func (c *pairClient) send(text string) {
	c.pair.t.Helper()
	c.pair.must(c.SetDeadline(time.Now().Add(time.Minute)))
	_, err := io.WriteString(c, text+"\r\n")
	c.pair.must(err)
}

func (c *pairClient) next() string {
	c.pair.t.Helper()
	var reply []byte
	for len(reply) == 0 || respclient.Length(reply, math.MaxInt) == 0 {
		line, err := c.input.ReadBytes('\n')
		c.pair.must(err)
		reply = append(reply, line...)
	}
	return string(reply)
}

// expect sends text, and checks how its replies begin.
func (c *pairClient) expect(text string, replies ...string) {
	c.pair.t.Helper()
	c.send(text)
	for i, want := range replies {
		if got := c.next(); !strings.HasPrefix(got, want) {
			c.pair.t.Fatalf("reply %d to %.100q is %.200q, want %.200q", i, text, got, want)
		}
	}
}

// warmUp writes until event loops serve the client and its write stream.
func (c *pairClient) warmUp() {
	c.pair.t.Helper()
	for range 100 {
		c.expect("DEL warm", ":0")
		if c.pair.primary.inLoop.Load() && c.pair.replica.inLoop.Load() {
			return
		}
	}
	c.pair.t.Fatal("the event loops don't forward the writes")
}

// forEachStage runs test twice, with a client of the replica: before its first write, and when event loops forward its writes.
func forEachStage(t *testing.T, o pairOptions, test func(*pair, *pairClient)) {
	t.Helper()
	t.Run("first write", func(t *testing.T) {
		runPair(t, o, func(p *pair) { test(p, p.dial(p.replica)) })
	})
	t.Run("event loops", func(t *testing.T) {
		runPair(t, o, func(p *pair) {
			c := p.dial(p.replica)
			c.warmUp()
			test(p, c)
		})
	})
}
