package relay

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/internal/peer/recipient"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// bytesMax bounds the queue for one node. A larger message is accepted if the queue is empty.
	bytesMax = 16 << 20
	// ageMax bounds how long a message is queued, so that a node that comes back doesn't receive stale messages.
	ageMax = 5 * time.Second
	// batchBytes and batchMax bound the size and the number of messages of a batch.
	batchBytes = 1 << 20
	batchMax   = 4096
	backoffMax = time.Second
	warnEvery  = time.Minute
)

// Message is a published message or a keyspace notification.
type Message struct {
	Namespace uint64
	Channel   []byte
	Payload   []byte
	Shard     bool // The message was sent with SPUBLISH.
	// Index is the log index of the write that caused a keyspace notification, or 0. Delivery waits until that write is
	// applied.
	Index       uint64
	Relayed     bool // The message was published on another node.
	FromPrimary bool // The node on which it was published is the primary.
	// If Revision is not 0, the message is only for node To, which is the primary of the namespace's slot 0 in the view of that revision.
	To       string
	Revision uint64
	Event    bool // The message is a keyspace event of this node. Clients may publish on the same channels.
}

// size returns the bytes that a message counts for in a queue.
func (m *Message) size() int { return len(m.Channel) + len(m.Payload) + 64 }

// Config holds a Relay's dependencies. Every field except one of GroupID and JoinedGroup must be set.
type Config struct {
	GroupID     uint32        // The id of this node's group, if JoinedGroup is nil.
	JoinedGroup func() uint32 // Returns the id of this node's group, which is known once the node has joined.
	NodeID      string
	ClusterID   func() string // empty before the node has joined
	Views       *tenant.Views
	// Conn returns a shared connection to a cluster address. The relay must not close the connection.
	Conn func(address string) (grpc.ClientConnInterface, error)
	// Deliver passes a message from another node to this node's subscribers.
	Deliver func(m *Message)
	// Shows reports whether this node has applied the entry with that index, or has no data that clients could read.
	// WaitApplied blocks until it has applied the entry.
	Shows       func(index uint64) bool
	WaitApplied func(ctx context.Context, index uint64) error
	Log         *slog.Logger
}

// Relay forwards the messages that are published on this node to every other node of the group, in order and on one
// stream per node. In cluster mode they go to other groups too (other_groups.go). It forwards all messages, because only
// the receiver knows its subscribers. Messages from other nodes are never forwarded again, so there are no loops.
type Relay struct {
	cfg   Config
	peers atomic.Pointer[[]*peer] // Nil if the group has no other nodes.
	// outsiders are the nodes of the other groups. It is nil if there are none, or if they may run an earlier release.
	outsiders atomic.Pointer[[]*peer]

	sent, received, dropped atomic.Uint64 // Numbers of messages.
	nextWarning             atomic.Int64  // The earliest time of the next warning about drops, in Unix nanoseconds.
}

// New returns a Relay; Run starts it.
func New(c Config) *Relay { return &Relay{cfg: c} }

// Publish queues a copy of m for the other nodes that may have subscribers. It never blocks.
func (r *Relay) Publish(m *Message) {
	if m.Revision != 0 {
		r.publishToHome(m)
		return
	}
	r.publishToOtherGroups(m)
	peers := r.peers.Load()
	if peers == nil {
		return
	}
	sent := published{at: time.Now(), size: m.size(), m: &atollpb.PublishedMessage{
		NamespaceId: m.Namespace, Channel: bytes.Clone(m.Channel), Payload: bytes.Clone(m.Payload), Shard: m.Shard,
		AfterIndex: m.Index, FromPrimary: m.FromPrimary,
	}}
	for _, p := range *peers {
		if !p.add(sent) {
			r.countDropped(p.id, 1, nil)
		}
	}
}

// countDropped counts messages that were not sent to a node, and logs a rate-limited warning.
func (r *Relay) countDropped(peer string, n int, err error) {
	r.dropped.Add(uint64(n))
	now, next := time.Now(), r.nextWarning.Load()
	if now.UnixNano() >= next && r.nextWarning.CompareAndSwap(next, now.Add(warnEvery).UnixNano()) {
		r.cfg.Log.Warn("dropped published messages for another node", "node_id", peer, "dropped", r.dropped.Load(), "err", err)
	}
}

// Run keeps a stream to each other node that the newest view names, until ctx ends.
func (r *Relay) Run(ctx context.Context) error {
	var all sync.WaitGroup
	defer all.Wait()
	for v := range r.cfg.Views.Updates(ctx) {
		r.updatePeers(ctx, v, &all)
	}
	return nil
}

// updatePeers starts and stops peers to match the nodes in v. A node that isn't in its group has no peers.
func (r *Relay) updatePeers(ctx context.Context, v *tenant.View, all *sync.WaitGroup) {
	unused := make(map[destination]*peer)
	for _, list := range []*[]*peer{r.peers.Load(), r.outsiders.Load()} {
		if list != nil {
			for _, p := range *list {
				unused[p.destination] = p
			}
		}
	}
	var members, outsiders []*peer
	for _, to := range r.destinations(v) {
		p := unused[to]
		if delete(unused, to); p == nil {
			ctx, stop := context.WithCancel(ctx)
			p = &peer{relay: r, destination: to, stop: stop, ready: make(chan struct{}, 1)}
			all.Go(func() { p.run(ctx) })
		}
		if to.group == r.groupID() {
			members = append(members, p)
		} else {
			outsiders = append(outsiders, p)
		}
	}
	r.peers.Store(nilIfEmpty(members))
	r.outsiders.Store(nilIfEmpty(outsiders))
	for _, p := range unused {
		p.stop()
	}
}

func nilIfEmpty(list []*peer) *[]*peer {
	if len(list) == 0 {
		return nil
	}
	return &list
}

// destinations returns the nodes that this node may send messages to.
func (r *Relay) destinations(v *tenant.View) (list []destination) {
	if !slices.Contains(r.membersOf(v), r.cfg.NodeID) {
		return nil
	}
	for g := range v.Groups() {
		if g.GetId() != r.groupID() && !relaysOutside(v) {
			continue
		}
		for _, id := range nodesOf(g) {
			if address := v.Node(id).GetClusterAddr(); id != r.cfg.NodeID && address != "" {
				list = append(list, destination{id, address, g.GetId()})
			}
		}
	}
	return list
}

func (r *Relay) groupID() uint32 {
	if r.cfg.JoinedGroup != nil {
		return r.cfg.JoinedGroup()
	}
	return r.cfg.GroupID
}

func nodesOf(g *atollpb.Group) []string { return append(slices.Clone(g.GetReplicas()), g.GetPrimary()) }

// membersOf returns the IDs of the group's nodes, or nil if v is nil.
func (r *Relay) membersOf(v *tenant.View) []string {
	if v == nil {
		return nil
	}
	return nodesOf(v.Group(r.groupID()))
}

// Receive implements Publish of atollpb.ReplicationServer. It delivers another node's messages to this node's
// subscribers.
func (r *Relay) Receive(stream grpc.ClientStreamingServer[atollpb.PublishRequest, atollpb.PublishResponse]) error {
	late := newDelayQueue(r)
	var deliverer sync.WaitGroup
	deliverer.Go(func() { late.run(stream.Context()) })
	defer deliverer.Wait()
	defer late.end()
	for {
		req, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return stream.SendAndClose(&atollpb.PublishResponse{})
		}
		if err != nil {
			return err
		}
		if err := recipient.Of(req).Check(r.cfg.ClusterID(), r.cfg.NodeID); err != nil {
			return err
		}
		v := r.cfg.Views.Current()
		member := slices.Contains(r.membersOf(v), req.GetNodeId())
		if !member && (!relaysOutside(v) || v.Node(req.GetNodeId()) == nil) {
			return status.Errorf(codes.PermissionDenied, "node_id: node %s is not a member of this node's group", req.GetNodeId())
		}
		for _, m := range req.GetMessages() {
			if member || acceptsFromOutside(v, m) {
				late.deliverOrEnqueue(m)
			}
		}
		r.received.Add(uint64(len(req.GetMessages())))
	}
}
