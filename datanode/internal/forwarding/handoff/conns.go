package handoff

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/atolldb/atoll/datanode/internal/peer/multiplex"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/mtls"
)

// heartbeat is the interval of the heartbeats on a connection. Config.TimeoutScale multiplies it.
const heartbeat = time.Second

// dialedConn is the connection to another node, or the attempt to open it.
type dialedConn struct {
	ready chan struct{} // Closed when the other fields are set.
	conn  *multiplex.Conn
	nc    net.Conn
	err   error
}

// openStream opens a stream to a node, and returns it with its connection. Sessions that arrive together share one attempt to connect.
func (s *Service) openStream(ctx context.Context, v *tenant.View, nodeID string) (*multiplex.Stream, net.Conn, error) {
	s.mu.Lock()
	d, found := s.dialed[nodeID]
	if !found {
		d = &dialedConn{ready: make(chan struct{})}
		s.dialed[nodeID] = d
	}
	s.mu.Unlock()
	if !found {
		forget := func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			delete(s.dialed, nodeID)
		}
		if d.nc, d.err = s.dial(ctx, v, nodeID); d.err == nil {
			d.conn, d.err = s.startConn(d.nc, nil, forget)
		}
		if d.err != nil {
			forget()
		}
		close(d.ready)
	}
	select {
	case <-d.ready:
	case <-ctx.Done():
		return nil, nil, ctx.Err()
	}
	if d.err != nil {
		return nil, nil, d.err
	}
	if err := s.checkPeer(ctx, d.nc); err != nil {
		d.conn.Shutdown()
		return nil, nil, err
	}
	stream, err := d.conn.Open()
	return stream, d.nc, err
}

func (s *Service) dial(ctx context.Context, v *tenant.View, nodeID string) (net.Conn, error) {
	if accept := s.acceptOwn.Load(); accept != nil && nodeID == s.cfg.NodeID {
		dialed, accepted := net.Pipe()
		s.Serve(accepted, *accept)
		return dialed, nil
	}
	node := v.Node(nodeID)
	if node == nil {
		return nil, errors.New("that node is not listed in the local copy of the cluster's metadata")
	}
	if s.cfg.Identity == nil {
		return rpc.DialHandoff(ctx, node.GetClusterAddr())
	}
	nc, err := s.cfg.Identity.DialHandoff(ctx, node.GetClusterAddr())
	if secured, ok := nc.(*mtls.HandoffConn); ok && secured.Peer.NodeID != nodeID {
		_ = nc.Close()
		return nil, fmt.Errorf("a different node, %s, answers at its address", secured.Peer.NodeID)
	}
	return nc, err
}

// checkPeer returns an error unless a connection's peer is still a node of the cluster. It is called for every session,
// because a connection outlasts the removal of a node.
func (s *Service) checkPeer(ctx context.Context, nc net.Conn) error {
	if secured, ok := nc.(*mtls.HandoffConn); ok {
		return s.cfg.Enrolled(ctx, secured.Peer)
	}
	return nil
}

// Serve takes a connection that another node has opened, and calls accept for each of its streams. Neither may block.
func (s *Service) Serve(nc net.Conn, accept func(Inbound)) {
	inbound := func(stream *multiplex.Stream) { accept(Inbound{stream, &Peer{service: s, conn: nc}}) }
	_, _ = s.startConn(nc, inbound, func() {}) // It only fails after Close.
}

// ServeOwn is like Serve, for the streams that this node opens to itself. They don't use the network.
func (s *Service) ServeOwn(accept func(Inbound)) { s.acceptOwn.Store(&accept) }

// startConn runs a connection in the background, and calls ended when that has ended.
func (s *Service) startConn(nc net.Conn, accept func(*multiplex.Stream), ended func()) (*multiplex.Conn, error) {
	conn := multiplex.New(nc, multiplex.Config{Heartbeat: s.cfg.TimeoutScale.Scale(heartbeat), Accept: accept, Held: &s.held})
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopped {
		_ = nc.Close()
		return nil, net.ErrClosed
	}
	s.conns[conn] = struct{}{}
	s.running.Go(func() {
		if err := conn.Run(); !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrClosedPipe) {
			s.cfg.Log.Warn("a connection for handoffs has failed, and its clients are disconnected", "peer_addr", nc.RemoteAddr().String(), "err", err)
		}
		ended()
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.conns, conn)
	})
	return conn, nil
}

// Close delivers what the streams have written, and closes all connections.
func (s *Service) Close() {
	s.mu.Lock()
	s.stopped = true
	for conn := range s.conns {
		conn.Shutdown()
	}
	s.mu.Unlock()
	s.running.Wait()
}
