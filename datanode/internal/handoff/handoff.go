// Package handoff passes a client's session to a node of the group that owns the client's namespace.
//
// The sending node opens one connection per client to the cluster port of the owner's primary, and sends a
// HandoffRequest with the session's state. The receiver answers with a HandoffResponse. No byte of the client is sent
// before an accepting response, so a failed attempt has had no effect and can be repeated on any node. From then on the
// connection carries RESP in both directions: the sender is a proxy, and the receiver serves the connection like a
// client's. Package command decides when a session leaves, and package resp copies the bytes.
//
// A gRPC stream would save the handshake. But it buffers megabytes outside the limit on client memory, and has no
// socket on which the receiver could see that the client of a blocked command has gone.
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
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/internal/recipient"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/retry"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/mtls"
	"google.golang.org/protobuf/proto"
)

const (
	// messageBytesMax limits a request or a response. The client's names are the only fields whose size it chooses.
	messageBytesMax = 64 << 10
	// attemptTimeout limits one attempt, from the dial to the response. Config.TimeoutScale multiplies it.
	attemptTimeout = 2 * time.Second
	// The bounds of the backoff between attempts. A new view ends the backoff at once.
	backoffMin = 10 * time.Millisecond
	backoffMax = 500 * time.Millisecond
)

// Config configures a Service.
type Config struct {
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
	cfg   Config
	mu    sync.Mutex
	links map[*Link]struct{}
}

// New returns a Service. Run must be running while its links are in use.
func New(c Config) *Service { return &Service{cfg: c, links: make(map[*Link]struct{})} }

// Send passes a session to the primary of its namespace's owner, and returns the connection that the caller must copy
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
		group := v.GroupOf(h.Grant.NamespaceID)
		conn, err := s.call(ctx, v, group.GetPrimary(), h.Session)
		if err == nil {
			return s.newLink(conn, group.GetPrimary(), h.Grant), nil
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

// call makes one attempt to hand a session to a node. With a nil session it only checks that the node answers.
func (s *Service) call(ctx context.Context, v *tenant.View, nodeID string, session *atollpb.HandoffSession) (net.Conn, error) {
	node := v.Node(nodeID)
	if node == nil {
		return nil, fmt.Errorf("the view has no node %q", nodeID)
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.TimeoutScale.Of(attemptTimeout))
	defer cancel()
	dial := rpc.DialHandoff
	if s.cfg.Identity != nil {
		dial = s.cfg.Identity.DialHandoff
	}
	conn, err := dial(ctx, node.GetClusterAddr())
	if err != nil {
		return nil, err
	}
	request := &atollpb.HandoffRequest{WireVersion: rpc.WireVersion, ClusterId: v.Cluster().GetClusterId(), ToNodeId: nodeID, Session: session}
	if session != nil {
		request.MinRevision = v.Revision()
	}
	if err := within(ctx, conn, func() error { return s.exchange(ctx, conn, request) }); err != nil {
		abort(conn)
		return nil, fmt.Errorf("hand off to node %s: %w", nodeID, err)
	}
	return conn, nil
}

// exchange sends a request, and returns nil if the receiver accepts it.
func (s *Service) exchange(ctx context.Context, conn net.Conn, request *atollpb.HandoffRequest) error {
	if secured, ok := conn.(*mtls.HandoffConn); ok {
		if secured.Peer.NodeID != request.GetToNodeId() {
			return fmt.Errorf("node %s answers at its address", secured.Peer.NodeID)
		}
		if err := s.cfg.Enrolled(ctx, secured.Peer); err != nil {
			return err
		}
	}
	if err := writeMessage(conn, request); err != nil {
		return err
	}
	var response atollpb.HandoffResponse
	switch err := readMessage(conn, &response); {
	case err != nil:
		return err
	case response.GetClientError() != "":
		return command.Error(response.GetClientError())
	case response.GetRefused() != "":
		return errors.New(response.GetRefused())
	}
	return nil
}

// Receive reads the request on a connection that another node has opened, and passes the session to take, together with
// a view that is at least as new as the sender's. If take fails with a command.Error, the client gets that reply. After
// other errors the sender tries again. taken reports whether take has succeeded, which may be the case with an error.
func (s *Service) Receive(ctx context.Context, conn net.Conn, take func(*tenant.View, *atollpb.HandoffSession) error) (taken bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.TimeoutScale.Of(attemptTimeout))
	defer cancel()
	err = within(ctx, conn, func() error {
		if secured, ok := conn.(*mtls.HandoffConn); ok {
			if err := s.cfg.Enrolled(ctx, secured.Peer); err != nil {
				return err
			}
		}
		var request atollpb.HandoffRequest
		if err := readMessage(conn, &request); err != nil {
			return err
		}
		v, err := s.cfg.Views.Wait(ctx, request.GetMinRevision())
		if err == nil {
			err = recipient.Of(&request).Check(v.Cluster().GetClusterId(), s.cfg.NodeID)
		}
		if err == nil && request.GetSession() != nil {
			err = take(v, request.GetSession())
			taken = err == nil
		}
		var response atollpb.HandoffResponse
		if err != nil {
			final, _ := errors.AsType[command.Error](err)
			response.Refused, response.ClientError = err.Error(), string(final)
		}
		return errors.Join(err, writeMessage(conn, &response))
	})
	return taken, err
}

// within calls f, and closes the connection if ctx ends before f returns.
func within(ctx context.Context, conn net.Conn, f func() error) error {
	socket := Socket(conn)
	stop := context.AfterFunc(ctx, func() { _ = socket.Close() })
	err := f()
	if !stop() {
		return errors.Join(ctx.Err(), err)
	}
	return err
}

// Socket returns the TCP connection below a handoff connection.
func Socket(conn net.Conn) net.Conn {
	if secured, ok := conn.(*mtls.HandoffConn); ok {
		return secured.Socket()
	}
	return conn
}

// abort closes a handoff connection without blocking.
func abort(conn net.Conn) {
	_ = Socket(conn).Close()
	_ = conn.Close()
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
		return fmt.Errorf("a handoff message of %d bytes exceeds the limit of %d", size, messageBytesMax)
	}
	b := make([]byte, size)
	if _, err := io.ReadFull(r, b); err != nil {
		return fmt.Errorf("read handoff message: %w", err)
	}
	return proto.Unmarshal(b, m)
}
