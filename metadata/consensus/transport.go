package consensus

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/atolldb/atoll/rpc"
)

// handshakeWait is the timeout for the handshake of a new Raft connection.
const handshakeWait = 5 * time.Second

// connectWait bounds connecting to a peer, before TimeoutScale. An address that a node has left may not answer at all,
// and the node's name is only resolved again by the next attempt.
const connectWait = 2 * time.Second

// stream implements raft.StreamLayer. Each connection starts with a handshake. The dialer sends its wire version, a
// length byte, and its cluster id, followed by a slash and its lineage id if it knows one. The acceptor
// answers with a status byte and its own wire version. This keeps out nodes of another cluster or wire version, and
// nodes from before a restore, which would bring back their old log.
type stream struct {
	listener  net.Listener
	addr      string // advertised
	clusterID func() string
	lineageID func() string // Returns the id of the Raft log's lineage, which a restore changes, or "" if unknown.
	scale     rpc.TimeoutScale
	connect   func(ctx context.Context, addr string) (net.Conn, error)

	// For the answers to process queries.
	nodeID  string
	process string // A random id of this process.
	voters  func() map[string]string

	// dialGate is locked while Raft's calls must wait, because this process may be a clone.
	dialGate sync.RWMutex

	mu           sync.Mutex
	conns        map[net.Conn]struct{}
	closed       bool
	disconnected bool // Only process queries are made and answered.
}

const (
	handshakeAccept = 1
	handshakeRefuse = 2
	handshakeOther  = 3 // another version

	handshakeRestored = 4 // One of the two nodes predates a restore from a backup.
	handshakeAnswer   = 5 // The answer to a process query follows.
)

// errRestored rejects a connection between a node from before a restore and a node from after it.
var errRestored = fmt.Errorf("%w: its metadata history differs, so one of the two nodes has metadata from before a restore: start the node that has the old metadata with an empty directory", ErrForeign)

func newStream(l net.Listener, addr string, clusterID func() string) *stream {
	return &stream{
		listener: l, addr: addr, clusterID: clusterID, connect: rpc.DialRaft, process: newID(), conns: map[net.Conn]struct{}{},
		lineageID: func() string { return "" },
		voters:    func() map[string]string { return nil },
	}
}

// errDisconnected fails Raft's calls while the stream is disconnected.
var errDisconnected = errors.New("this node has closed its Raft connections")

// setDisconnected closes all connections and refuses new ones, or allows them again.
func (s *stream) setDisconnected(disconnected bool) {
	s.mu.Lock()
	s.disconnected = disconnected
	conns := slices.Collect(maps.Keys(s.conns))
	s.mu.Unlock()
	if !disconnected {
		return
	}
	for _, conn := range conns {
		_ = conn.Close()
	}
}

func (s *stream) isDisconnected() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.disconnected
}

// isOtherLineage reports whether a peer's lineage id is known to differ from this node's.
func (s *stream) isOtherLineage(lineageID string) bool {
	own := s.lineageID()
	return own != "" && lineageID != "" && own != lineageID
}

// Accept implements net.Listener.
func (s *stream) Accept() (net.Conn, error) {
	conn, err := s.listener.Accept()
	if err != nil {
		return nil, err
	}
	return s.track(&acceptedConn{streamConn: streamConn{Conn: conn, stream: s}})
}

// track remembers a connection until it is closed, so that stream.Close can close the connections that Raft leaves
// open.
func (s *stream) track(conn net.Conn) (net.Conn, error) {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock() // The connection's Close takes mu.
		_ = conn.Close()
		return nil, net.ErrClosed
	}
	defer s.mu.Unlock()
	var key net.Conn
	switch c := conn.(type) {
	case *acceptedConn:
		key = &c.streamConn
	case *streamConn:
		key = c
	}
	s.conns[key] = struct{}{}
	return conn, nil
}

// Close implements net.Listener; it closes the open connections too.
func (s *stream) Close() error {
	s.mu.Lock()
	s.closed = true
	conns := s.conns
	s.conns = nil
	s.mu.Unlock()
	err := s.listener.Close()
	for conn := range conns {
		_ = conn.Close()
	}
	return err
}

// Addr implements net.Listener with the address that others dial.
func (s *stream) Addr() net.Addr { return advertised(s.addr) }

type advertised string

func (advertised) Network() string  { return "tcp" }
func (a advertised) String() string { return string(a) }

// Dial implements raft.StreamLayer.
func (s *stream) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	s.dialGate.RLock()
	disconnected := s.isDisconnected()
	s.dialGate.RUnlock()
	if disconnected {
		return nil, errDisconnected
	}
	conn, err := s.dial(ctx, address)
	if err == nil && s.isDisconnected() { // setDisconnected may have missed this connection.
		_ = conn.Close()
		return nil, errDisconnected
	}
	return conn, err
}

// dial connects to an address, which may be pinned to a node id.
func (s *stream) dial(ctx context.Context, pinned raft.ServerAddress) (net.Conn, error) {
	id, address := unpin(string(pinned))
	connecting, cancel := context.WithTimeout(ctx, s.scale.Scale(connectWait))
	conn, err := s.connect(connecting, address)
	cancel()
	if err != nil {
		return nil, err
	}
	if err = checkPin(conn, id); err == nil {
		err = s.clientHandshake(ctx, conn)
	}
	if err != nil {
		_ = conn.Close()
		return nil, fmt.Errorf("dial metadata node %s: %w", address, err)
	}
	return s.track(&streamConn{Conn: conn, stream: s})
}

// sendHandshake sends the dialer's side of the handshake, and returns the acceptor's status. It leaves a deadline on the connection.
func sendHandshake(ctx context.Context, conn net.Conn, id string) (status byte, err error) {
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(handshakeWait)
	}
	if err := conn.SetDeadline(deadline); err != nil {
		return 0, err
	}
	if _, err := conn.Write(append([]byte{rpc.WireVersion, byte(len(id))}, id...)); err != nil {
		return 0, err
	}
	var answer [2]byte
	if _, err := io.ReadFull(conn, answer[:]); err != nil {
		return 0, err
	}
	if answer[0] == handshakeOther {
		return answer[0], rpc.CheckWire(uint32(answer[1]))
	}
	return answer[0], nil
}

// clientHandshake performs the handshake of a connection for Raft.
func (s *stream) clientHandshake(ctx context.Context, conn net.Conn) error {
	id := s.clusterID()
	if lineageID := s.lineageID(); lineageID != "" {
		id += "/" + lineageID
	}
	status, err := sendHandshake(ctx, conn, id)
	if err != nil {
		return err
	}
	switch status {
	case handshakeAccept:
	case handshakeRestored:
		return errRestored
	default:
		return ErrForeign
	}
	return conn.SetDeadline(time.Time{})
}

// streamConn is a connection that its stream tracks until it is closed.
type streamConn struct {
	net.Conn
	stream *stream
}

// Close implements net.Conn.
func (c *streamConn) Close() error {
	c.stream.mu.Lock()
	delete(c.stream.conns, c)
	c.stream.mu.Unlock()
	return c.Conn.Close()
}

// acceptedConn performs the acceptor's side of the handshake on the first Read.
type acceptedConn struct {
	streamConn
	once sync.Once
	err  error
}

// Read implements net.Conn.
func (c *acceptedConn) Read(b []byte) (int, error) {
	c.once.Do(func() { c.err = c.handshake() })
	if c.err != nil {
		return 0, c.err
	}
	return c.Conn.Read(b)
}

func (c *acceptedConn) handshake() error {
	if err := c.SetDeadline(time.Now().Add(handshakeWait)); err != nil {
		return err
	}
	var n [2]byte
	if _, err := io.ReadFull(c.Conn, n[:]); err != nil {
		return err
	}
	if other := rpc.CheckWire(uint32(n[0])); other != nil {
		_, err := c.Write([]byte{handshakeOther, rpc.WireVersion})
		return errors.Join(fmt.Errorf("raft connection of %s: %w", c.RemoteAddr(), other), err)
	}
	id := make([]byte, n[1])
	if _, err := io.ReadFull(c.Conn, id); err != nil {
		return err
	}
	if string(id) == processQuery {
		return c.stream.answerProcessQuery(c.Conn)
	}
	if c.stream.isDisconnected() {
		return io.EOF // Raft would log any other error.
	}
	cluster, lineageID, _ := strings.Cut(string(id), "/")
	if own := c.stream.clusterID(); own == "" || own != cluster {
		_, err := c.Write([]byte{handshakeRefuse, rpc.WireVersion})
		return errors.Join(ErrForeign, err)
	}
	if c.stream.isOtherLineage(lineageID) {
		_, err := c.Write([]byte{handshakeRestored, rpc.WireVersion})
		return errors.Join(fmt.Errorf("raft connection of %s: %w", c.RemoteAddr(), errRestored), err)
	}
	if _, err := c.Write([]byte{handshakeAccept, rpc.WireVersion}); err != nil {
		return err
	}
	return c.SetDeadline(time.Time{})
}
