// Package handoff passes a client's session to the primary of the group that owns the client's namespace.
//
// The node that the client has connected to is the proxy. It opens a stream to the owner's primary, and sends a
// HandoffRequest with the session's state. The receiver answers with a HandoffResponse. No byte of the client is sent
// before an accepting response, so a failed attempt has had no effect and can be repeated on any node. From then on the
// stream carries RESP in both directions, and the receiver serves it like a client's connection.
//
// A receiver never hands a session on, because every move would add another proxy. It returns the session to the proxy,
// which serves it or hands it off again. Package command decides when a session leaves, and package resp copies the
// bytes.
//
// All streams from one node to another share a connection (package multiplex). A gRPC stream would buffer megabytes
// outside the limit on client memory, and can't be served by an event loop.
package handoff

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/internal/peer/multiplex"
	"github.com/atolldb/atoll/datanode/internal/peer/recipient"
	"github.com/atolldb/atoll/datanode/internal/peer/writestream"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/cluster/lineage/gate"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/mtls"
	"google.golang.org/protobuf/proto"
)

const (
	// messageBytesMax limits a request or a response. It has room for a session's names and subscriptions.
	messageBytesMax = 512 << 10
	// attemptTimeout limits one attempt, from the dial to the response. Config.TimeoutScale multiplies it.
	attemptTimeout = 2 * time.Second
	// The bounds of the backoff between attempts. A new view ends the backoff at once.
	backoffMin = 10 * time.Millisecond
	backoffMax = 500 * time.Millisecond
)

var (
	// ErrHere means that a session needs no handoff any more, because this node has become the primary that it follows.
	ErrHere = errors.New("no handoff is needed: this node has become the primary")
	// ErrViewBehind means that the receiver has waited in vain for a view that is as new as the sender's.
	ErrViewBehind = errors.New("the receiver's copy of the metadata is older than the sender's")
)

// Config configures a Service.
type Config struct {
	Gate *gate.Gate // Compares the sender's metadata with the receiver's. Nil in tests.

	NodeID   string
	Views    *tenant.Views
	Identity *mtls.Identity // Nil if the cluster port doesn't use TLS.
	// Enrolled returns an error unless the peer's key is the one that the cluster has registered for it.
	Enrolled     func(context.Context, mtls.Peer) error
	HoldTimeout  time.Duration // How long Send tries to reach the owner.
	TimeoutScale rpc.TimeoutScale
	Log          *slog.Logger
}

// Service sends and receives one node's handoffs. It is safe for concurrent use.
type Service struct {
	cfg       Config
	held      atomic.Int64
	acceptOwn atomic.Pointer[func(Inbound)]
	running   sync.WaitGroup // Counts the connections.
	// firstChange is closed when the certificate that the node had at New changes. It is nil without TLS.
	firstChange <-chan struct{}

	mu       sync.Mutex
	links    map[*Link]struct{}
	dialed   map[string]*dialedConn // By node ID.
	conns    map[*multiplex.Conn]struct{}
	failures map[string]failureSpan // By node ID.
	stopped  bool
}

// New returns a Service. Run must be running while its links are in use, and the caller must call Close.
func New(c Config) *Service {
	s := &Service{
		cfg:      c,
		links:    make(map[*Link]struct{}),
		dialed:   make(map[string]*dialedConn),
		conns:    make(map[*multiplex.Conn]struct{}),
		failures: make(map[string]failureSpan),
	}
	if c.Identity != nil {
		s.firstChange = c.Identity.CertificateChanged()
	}
	return s
}

// BufferedBytes returns the size of the buffers for all streams' unread input, in bytes. s may be nil.
func (s *Service) BufferedBytes() int {
	if s == nil {
		return 0
	}
	return int(s.held.Load())
}

// Send passes a session to the primary of its namespace's owner, and returns the link that the caller must copy
// the client's bytes to. It retries until HoldTimeout has passed, or until abandoned reports that the session no longer
// waits. After an error nothing has been executed, and command.ErrorText gives the client's reply.
func (s *Service) Send(ctx context.Context, h *command.Handoff, abandoned func() bool) (*Link, error) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.HoldTimeout)
	defer cancel()
	began, blocked := time.Now(), h.Session.GetBlockedNs()
	for backoff := (retry.Backoff{Min: backoffMin, Max: backoffMax}); ; {
		changed := s.cfg.Views.Changed()
		v := s.cfg.Views.Current()
		if blocked > 0 {
			h.Session.BlockedNs = blocked + int64(time.Since(began))
		}
		group := h.Group(v)
		if ns := v.Namespace(h.Grant.NamespaceID); (h.Session.GetBalanced() || ns != nil && ns.Sharded()) && group.GetPrimary() == s.cfg.NodeID {
			return nil, ErrHere
		}
		var response atollpb.HandoffResponse
		stream, err := s.trySend(ctx, v, group.GetPrimary(), h.Session, &response)
		if err == nil {
			link := &Link{Stream: stream, service: s, grant: h.Grant}
			if h.Session.GetBalanced() && !response.GetFollowsPrimary() {
				link.pinned = group
			}
			return s.addLink(link), nil
		}
		if _, final := errors.AsType[command.Error](err); final {
			return nil, err
		}
		select {
		case <-changed:
		case <-time.After(backoff.Next()):
		case <-ctx.Done():
		}
		if ctx.Err() != nil || abandoned() {
			return nil, fmt.Errorf("%w: %w", unreachable(group), err)
		}
	}
}

func unreachable(g *atollpb.Group) command.Error {
	return command.Error(fmt.Sprintf("TRYAGAIN the namespace is in group %d, whose primary can't be reached, nothing was executed", tenant.GroupID(g)))
}

// OpenRoute implements command.OpenRoute.
func (s *Service) OpenRoute(ctx context.Context, v *tenant.View, nodeID string, session *atollpb.HandoffSession) (*multiplex.Stream, error) {
	return s.trySend(ctx, v, nodeID, session, new(atollpb.HandoffResponse))
}

// OpenWriteStream makes one attempt to start a write stream to a node. The caller must check the peer before it acts on a reply.
// A failure doesn't count towards Unreachable, because replication reports on the links within a group.
func (s *Service) OpenWriteStream(ctx context.Context, v *tenant.View, nodeID string, session *atollpb.HandoffSession) (*multiplex.Stream, *Peer, error) {
	var response atollpb.HandoffResponse
	stream, conn, err := s.request(ctx, v, nodeID, session, &response)
	if err != nil {
		return nil, nil, err
	}
	peer := &Peer{service: s, conn: conn, claim: response.GetClaim(), dialed: true}
	if err := errors.Join(checkClaimant(conn, peer.claim), peer.Check()); err != nil {
		_ = stream.Close()
		return nil, nil, fmt.Errorf("forward to node %s: %w", nodeID, err)
	}
	return stream, peer, nil
}

// trySend makes one attempt to hand a session to a node.
func (s *Service) trySend(ctx context.Context, v *tenant.View, nodeID string, session *atollpb.HandoffSession, response *atollpb.HandoffResponse) (*multiplex.Stream, error) {
	stream, _, err := s.request(ctx, v, nodeID, session, response)
	if response.GetRefused() != "" { // The link works.
		s.recordAttempt(nodeID, nil)
	} else {
		s.recordAttempt(nodeID, err)
	}
	return stream, err
}

// request opens a stream for a session, and returns it with its connection if the node accepts the session.
func (s *Service) request(
	ctx context.Context, v *tenant.View, nodeID string, session *atollpb.HandoffSession, response *atollpb.HandoffResponse,
) (*multiplex.Stream, net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.TimeoutScale.Scale(attemptTimeout))
	defer cancel()
	stream, conn, err := s.openStream(ctx, v, nodeID)
	if err != nil {
		return nil, nil, fmt.Errorf("connect to node %s: %w", nodeID, err)
	}
	request := &atollpb.HandoffRequest{
		WireVersion: rpc.WireVersion, ClusterId: v.Cluster().GetClusterId(), ToNodeId: nodeID, MinRevision: v.Revision(), Session: session,
		Claim: s.ownClaim(),
	}
	err = within(ctx, stream, func() error { return exchange(stream, request, response) })
	if err != nil {
		_ = stream.Close()
		return nil, nil, fmt.Errorf("hand off to node %s: %w", nodeID, err)
	}
	return stream, conn, nil
}

// exchange sends a request, and returns nil if the receiver accepts it.
func exchange(stream io.ReadWriter, request *atollpb.HandoffRequest, response *atollpb.HandoffResponse) error {
	if err := writeMessage(stream, request); err != nil {
		return err
	}
	switch err := readMessage(stream, response); {
	case err != nil:
		return err
	case response.GetClientError() != "":
		return command.Error(response.GetClientError())
	case response.GetRefused() == ErrViewBehind.Error():
		return ErrViewBehind
	case response.GetRefused() == writestream.ErrNoSlot.Error():
		return writestream.ErrNoSlot
	case response.GetRefused() != "":
		return errors.New(response.GetRefused())
	}
	return nil
}

// Inbound is a stream on which another node hands off a session.
type Inbound struct {
	*multiplex.Stream
	Peer *Peer // The sender. It may be checked once Receive has called take.
}

// awaitView waits for a view of the given revision. It gives up early enough for the refusal to reach the sender, which would
// otherwise report the link as broken.
func (s *Service) awaitView(ctx context.Context, revision uint64) (*tenant.View, error) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.TimeoutScale.Scale(attemptTimeout)/2)
	defer cancel()
	v, err := s.cfg.Views.Wait(ctx, revision)
	if err != nil {
		return nil, ErrViewBehind
	}
	return v, nil
}

// Receive reads the request on a stream that another node has opened, and passes the session to take, together with
// a view that is at least as new as the sender's. If take fails with a command.Error, the client gets that reply. After
// other errors the sender tries again. take may have succeeded although Receive fails.
func (s *Service) Receive(ctx context.Context, in Inbound, take func(*tenant.View, *atollpb.HandoffSession) error) error {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.TimeoutScale.Scale(attemptTimeout))
	defer cancel()
	return within(ctx, in, func() error {
		if err := s.checkPeer(ctx, in.Peer.conn); err != nil {
			return err
		}
		var request atollpb.HandoffRequest
		if err := readMessage(in, &request); err != nil {
			return err
		}
		in.Peer.claim = request.GetClaim()
		if err := checkClaimant(in.Peer.conn, in.Peer.claim); err != nil {
			return err
		}
		v, err := s.awaitView(ctx, request.GetMinRevision())
		if s.cfg.Gate != nil {
			err = errors.Join(err, s.cfg.Gate.Admit(ctx, request.GetClaim()))
		}
		if err == nil {
			err = recipient.Of(&request).Check(v.Cluster().GetClusterId(), s.cfg.NodeID)
		}
		session := request.GetSession()
		if err == nil && session.GetProxyTokenId() == "" && session.GetRouted() == nil && session.GetForwarded() == nil {
			err = errors.New("the request has no proxy_token_id")
		}
		if err == nil {
			err = take(v, session)
		}
		response := atollpb.HandoffResponse{FollowsPrimary: true}
		if session.GetForwarded() != nil {
			response.Claim = s.ownClaim()
		}
		if err != nil {
			final, _ := errors.AsType[command.Error](err)
			response.Refused, response.ClientError = err.Error(), string(final)
		}
		return errors.Join(err, writeMessage(in, &response))
	})
}

// ReturnSession tells the proxy to take a session back. The replies must be complete, and no other goroutine may write. The proxy then ends its input,
// and the caller must write everything that it has not executed, and call CloseWrite.
func (s *Service) ReturnSession(stream *multiplex.Stream, session *atollpb.HandoffSession) error {
	if err := stream.WriteMark(); err != nil {
		return err
	}
	return writeMessage(stream, &atollpb.HandoffRequest{MinRevision: s.cfg.Views.Revision(), Session: session})
}

// within calls f, and closes the stream if ctx ends before f returns.
func within(ctx context.Context, stream io.Closer, f func() error) error {
	stop := context.AfterFunc(ctx, func() { _ = stream.Close() })
	err := f()
	if !stop() {
		return errors.Join(ctx.Err(), err)
	}
	return err
}

func writeMessage(w io.Writer, m proto.Message) error {
	b, err := proto.MarshalOptions{}.MarshalAppend(make([]byte, 4), m)
	if err != nil {
		return fmt.Errorf("encode handoff message: %w", err)
	}
	binary.BigEndian.PutUint32(b, uint32(len(b)-4))
	_, err = w.Write(b)
	return err
}

// readMessage reads one message, and nothing beyond it.
func readMessage(r io.Reader, m proto.Message) error {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return fmt.Errorf("read handoff message: %w", err)
	}
	size := binary.BigEndian.Uint32(head[:])
	if size > messageBytesMax {
		return fmt.Errorf("read a session handoff message from another node: it has %d bytes, and the limit is %d", size, messageBytesMax)
	}
	b := make([]byte, size)
	if _, err := io.ReadFull(r, b); err != nil {
		return fmt.Errorf("read handoff message: %w", err)
	}
	return proto.Unmarshal(b, m)
}
