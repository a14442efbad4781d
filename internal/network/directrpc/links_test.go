package directrpc_test

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/internal/cluster/lineage/gate"
	"github.com/atolldb/atoll/internal/cluster/lineage/lineagetest"
	"github.com/atolldb/atoll/internal/host/machine/machinetest"
	"github.com/atolldb/atoll/internal/network/directrpc"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/atolldb/atoll/rpc/mtls"
)

// node is one end of a log stream, with the identity and the gate of a real node.
type node struct {
	id       string
	computer *machinetest.Computer
	process  *machinetest.Process
	identity *mtls.Identity
	gate     gate.Gate
	claim    atomic.Pointer[lineage.Claim]
}

func (n *node) setMetadata(state string) {
	claim := lineagetest.Claim(state)
	claim.Node = n.id
	n.claim.Store(claim)
}

// pair is a replica and its primary, whose cluster port serves both kinds of link.
type pair struct {
	atollpb.UnimplementedReplicationServer
	*testing.T
	direct           bool
	network          *machinetest.Network
	authority        *mtls.Authority
	replica, primary *node
	addr             string
	removed          atomic.Bool // The replica is no longer enrolled.

	served  chan atollpb.Replication_FollowServer // The primary's end of each stream that has been admitted.
	results chan error                            // What the stream's handler returns.
}

func (p *pair) must(err error) {
	p.Helper()
	if err != nil {
		p.Fatal(err)
	}
}

func (p *pair) newNode(id string, role mtls.Role) *node {
	n := &node{id: id, computer: p.network.NewComputer(id)}
	n.process = n.computer.NewProcess()
	p.Cleanup(n.process.Kill)
	var err error
	n.identity, err = mtls.OpenIdentityOn(n.process.Machine(), p.TempDir())
	p.must(err)
	public, _ := n.identity.PublicKey()
	credential, err := p.authority.Issue(public, mtls.Name{ClusterID: "c", NodeID: id, Roles: []mtls.Role{role}}, time.Now())
	p.must(err)
	p.must(n.identity.Install(credential))
	n.gate = gate.Gate{Own: n.claim.Load, Observe: func(*lineage.Claim, lineage.Relation) {}}
	n.setMetadata("a1-10")
	return n
}

func newPair(t *testing.T, direct bool) *pair {
	p := &pair{T: t, direct: direct, network: machinetest.NewNetwork(1), served: make(chan atollpb.Replication_FollowServer, 1), results: make(chan error, 1)}
	cert, key, err := mtls.NewAuthority("c", time.Now())
	p.must(err)
	p.authority, err = mtls.ReadAuthority(cert, key)
	p.must(err)
	p.replica = p.newNode("replica", mtls.Data)
	p.serve(p.newNode("primary", mtls.Data))
	return p
}

// serve makes n the primary.
func (p *pair) serve(n *node) {
	listener, err := n.process.Machine().Listen(p.Context(), "tcp", "127.0.0.1:0")
	p.must(err)
	p.primary = n
	p.addr = listener.Addr().String()
	mux := rpc.SplitBy(listener, n.identity.AcceptFunc(func(net.Addr, error) {}))
	access := mtls.Access{Refused: func(context.Context, mtls.Peer, string, error) {}, Enrolled: func(context.Context, mtls.Peer) error {
		if p.removed.Load() {
			return status.Error(codes.PermissionDenied, "the node has been removed")
		}
		return nil
	}}
	shared := grpc.NewServer(append(access.Options(), grpc.Creds(n.identity.ServerCredentials()))...)
	direct := &directrpc.Server{Methods: []string{atollpb.Replication_Follow_FullMethodName}, Interceptor: access.StreamInterceptor()}
	atollpb.RegisterReplicationServer(n.gate.Guard(shared), p)
	atollpb.RegisterReplicationServer(n.gate.Guard(direct), p)
	var serving sync.WaitGroup
	serving.Go(func() { _ = shared.Serve(mux.GRPCListener()) })
	serving.Go(func() { direct.Run(p.Context(), mux.DirectListener()) })
	p.Cleanup(func() {
		shared.Stop()
		_ = mux.Close()
		serving.Wait()
	})
}

func (p *pair) Follow(stream atollpb.Replication_FollowServer) error {
	if _, err := stream.Recv(); err != nil {
		return err
	}
	p.served <- stream
	select {
	case err := <-p.results:
		return err
	case <-stream.Context().Done():
		return nil
	}
}

func (p *pair) client() atollpb.ReplicationClient {
	n := p.replica
	if p.direct {
		return atollpb.NewReplicationClient(directrpc.Client{Addr: p.addr, Dial: n.identity.DialDirect, Interceptor: n.gate.StreamInterceptor()})
	}
	conn, err := rpc.Dial(p.addr, append(n.identity.DialOptions(), n.gate.DialOptions()...)...)
	p.must(err)
	p.Cleanup(func() { _ = conn.Close() })
	return atollpb.NewReplicationClient(conn)
}

// stream has both ends of a log stream.
type stream struct {
	replica atollpb.Replication_FollowClient
	primary atollpb.Replication_FollowServer
}

// open opens a stream whose hello message names the given node.
func (p *pair) open(nodeID string) (s stream, err error) {
	s.replica, err = p.client().Follow(p.Context())
	if err != nil {
		return s, err
	}
	_ = s.replica.Send(&atollpb.SinkMessage{Kind: &atollpb.SinkMessage_Hello{Hello: &atollpb.SinkHello{NodeId: nodeID}}}) // Recv returns the error.
	select {
	case s.primary = <-p.served:
		p.must(s.primary.Send(chunk(0, 0)))
	case <-time.After(time.Second / 2):
	}
	_, err = s.replica.Recv()
	return s, err
}

func (p *pair) mustOpen() stream {
	s, err := p.open(p.replica.id)
	p.must(err)
	return s
}

func chunk(index uint64, size int) *atollpb.SourceMessage {
	return &atollpb.SourceMessage{Kind: &atollpb.SourceMessage_Log{Log: &atollpb.LogChunk{LastIndex: index, Data: make([]byte, size)}}}
}

func (s stream) trySend(m *atollpb.SourceMessage) bool {
	return directrpc.TrySend(s.primary.(*grpc.GenericServerStream[atollpb.SinkMessage, atollpb.SourceMessage]).ServerStream, m)
}

// sendChunk sends a chunk as a primary does: without waiting, or else with Send. It returns the first error of either end.
func (s stream) sendChunk() error {
	if m := chunk(1, 10); !s.trySend(m) {
		if err := s.primary.Send(m); err != nil {
			return err
		}
	}
	_, err := s.replica.Recv()
	return err
}

func (s stream) sendAck() error {
	_ = s.replica.Send(&atollpb.SinkMessage{Kind: &atollpb.SinkMessage_Ack{}}) // Recv returns the error.
	_, err := s.primary.Recv()
	return err
}

// onOpenStream returns a case in which something changes while a stream is open, before the next message.
func onOpenStream(change func(*pair), next func(stream) error) func(*pair) error {
	return func(p *pair) error {
		s := p.mustOpen()
		p.must(s.sendChunk())
		change(p)
		return next(s)
	}
}

// onNewStream returns a case in which something has changed before a stream is opened.
func onNewStream(change func(*pair)) func(*pair) error {
	return func(p *pair) error {
		change(p)
		_, err := p.open(p.replica.id)
		return err
	}
}

func removeReplica(p *pair) {
	p.removed.Store(true)
	time.Sleep(time.Second)
}

// closeRemoved has a node apply the removal of its peer.
func closeRemoved(n, peer *node) {
	list := mtls.NodeList{Identity: n.identity}
	list.Update(slices.Values([]*atollpb.Node{{Id: peer.id}}))
	list.Update(slices.Values([]*atollpb.Node{}))
	time.Sleep(time.Second / 10)
}

func TestBothLinksRefuseTheSame(t *testing.T) {
	const forked, superseding = "a1-10 b12-30", "a1-10 R50-60"
	fork := func(p *pair) {
		p.replica.setMetadata(forked)
		p.primary.setMetadata("a1-20")
	}
	restoreOnPrimary := func(p *pair) { p.primary.setMetadata(superseding) }
	cases := map[string]struct {
		run  func(*pair) error
		code codes.Code
		says string
	}{
		"nothing is wrong": {onOpenStream(func(*pair) { time.Sleep(2 * time.Second) }, stream.sendChunk), codes.OK, ""},
		"a newer view":     {onOpenStream(func(p *pair) { p.primary.setMetadata("a1-20") }, stream.sendChunk), codes.OK, ""},

		"removed node":                  {onNewStream(removeReplica), codes.PermissionDenied, "removed"},
		"removed node, next chunk":      {onOpenStream(removeReplica, stream.sendChunk), codes.PermissionDenied, "removed"},
		"removed node, next ack":        {onOpenStream(removeReplica, stream.sendAck), codes.PermissionDenied, "removed"},
		"the primary applies a removal": {onOpenStream(func(p *pair) { closeRemoved(p.primary, p.replica) }, nextFromPrimary), codes.Unavailable, ""},
		"the replica applies a removal": {onOpenStream(func(p *pair) { closeRemoved(p.replica, p.primary) }, nextFromPrimary), codes.Unavailable, ""},

		"a metadata node follows": {onNewStream(func(p *pair) { p.replica = p.newNode("meta", mtls.Meta) }), codes.PermissionDenied, "may not call"},
		"a metadata node leads":   {onNewStream(func(p *pair) { p.serve(p.newNode("meta", mtls.Meta)) }), codes.Unimplemented, "doesn't have the role"},
		"another node's id": {func(p *pair) error {
			_, err := p.open("other")
			return err
		}, codes.PermissionDenied, "claims to be"},

		"fork":                           {onNewStream(fork), codes.Unavailable, "different branches"},
		"fork, next chunk":               {onOpenStream(fork, stream.sendChunk), codes.Unavailable, "different branches"},
		"superseded replica":             {onNewStream(restoreOnPrimary), codes.Unavailable, "before a restore"},
		"superseded replica, next chunk": {onOpenStream(restoreOnPrimary, stream.sendChunk), codes.Unavailable, "before a restore"},
		"superseded replica, next ack":   {onOpenStream(restoreOnPrimary, stream.sendAck), codes.Unavailable, "before a restore"},
		"superseded primary, next chunk": {onOpenStream(func(p *pair) { p.replica.setMetadata(superseding) }, stream.sendChunk), codes.Unavailable, "before a restore"},
	}
	for name, c := range cases {
		for link, direct := range map[string]bool{"shared": false, "direct": true} {
			t.Run(name+"/"+link, func(t *testing.T) {
				bubbletest.Run(t, func(t *testing.T) {
					err := c.run(newPair(t, direct))
					if status.Code(err) != c.code || err != nil && !strings.Contains(err.Error(), c.says) {
						t.Errorf("got %v (%s), want %s with %q", err, status.Code(err), c.code, c.says)
					}
				})
			})
		}
	}
}

// nextFromPrimary returns what the replica gets after the primary has tried to send a chunk.
func nextFromPrimary(s stream) error {
	_ = s.primary.Send(chunk(1, 10))
	_, err := s.replica.Recv()
	return err
}

func TestDirectStreamNeedsACertificate(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		p := newPair(t, true)
		config := &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"atoll-direct"}}
		conn, err := p.replica.process.Machine().DialTLS(t.Context(), "tcp", p.addr, config)
		p.must(err)
		defer conn.Close()
		p.must(conn.SetReadDeadline(time.Now().Add(time.Second)))
		if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Errorf("the connection is not closed: %v", err)
		}
	})
}

// The replica reads nothing until the socket is full, and has left acknowledgements unread when the handler returns.
func TestTrySendNeverWaitsAndLosesNothing(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		p := newPair(t, true)
		s := p.mustOpen()
		const size = 50_001
		var sent uint64
		for s.trySend(chunk(sent+1, size)) {
			sent++
			if sent*size > 64<<20 {
				t.Fatal("TrySend keeps the messages that the socket refuses")
			}
		}
		if sent == 0 {
			t.Fatal("TrySend declines on an empty socket")
		}
		expect := func(index uint64, size int) {
			m, err := s.replica.Recv()
			if err != nil || m.GetLog().GetLastIndex() != index || len(m.GetLog().GetData()) != size {
				t.Fatalf("chunk %d: got %d, %v", index, m.GetLog().GetLastIndex(), err)
			}
		}
		for index := range sent {
			expect(index+1, size)
		}

		p.must(s.replica.Send(&atollpb.SinkMessage{}))
		go func() {
			p.results <- errors.Join(s.primary.Send(chunk(0, 3<<20)), status.Error(codes.FailedPrecondition, "demoted"))
		}()
		expect(0, 3<<20)
		time.Sleep(time.Second)
		p.must(s.replica.Send(&atollpb.SinkMessage{}))
		if _, err := s.replica.Recv(); status.Code(err) != codes.FailedPrecondition {
			t.Errorf("the stream has ended with %v", err)
		}
	})
}

func TestSilentPeerEndsTheStream(t *testing.T) {
	for name, wait := range map[string]func(stream) error{
		"the replica receives": func(s stream) error {
			_, err := s.replica.Recv()
			return err
		},
		"the primary receives": stream.sendAck,
		"the primary sends":    func(s stream) error { return s.primary.Send(chunk(1, 32<<20)) },
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				p := newPair(t, true)
				s := p.mustOpen()
				for range 10 { // Traffic keeps the stream open.
					time.Sleep(3 * time.Second)
					p.must(errors.Join(s.sendChunk(), s.sendAck()))
				}
				p.network.Link(p.replica.computer, p.primary.computer).Set(machinetest.Hangs)
				p.network.Link(p.primary.computer, p.replica.computer).Set(machinetest.Hangs)
				began := time.Now()
				err := wait(s)
				if took := time.Since(began); status.Code(err) != codes.Unavailable || took < 15*time.Second || took > 20*time.Second {
					t.Errorf("after %v: %v", took, err)
				}
			})
		})
	}
}
