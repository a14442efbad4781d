package rpc

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"
)

// raftByte is the first byte of a plaintext Raft connection, and handoffByte that of a session handoff. A gRPC
// connection starts with the 'P' of the HTTP/2 preface instead.
const (
	raftByte    = 0x52
	handoffByte = 0x48
	grpcByte    = 'P'

	// firstByteWait limits how long a new connection may take to identify its protocol. muxPendingMax limits how many
	// connections may be in that state at once.
	firstByteWait = 5 * time.Second
	muxPendingMax = 1024
)

// Part is one of the services behind a cluster port.
type Part int

// The services behind a cluster port.
const (
	PartGRPC Part = iota + 1
	PartRaft
	PartHandoff
	PartBootstrap
	PartDirect
)

// Mux splits the connections of one listener, so that one port carries Raft, gRPC, direct streams, session handoffs
// and bootstrap requests. A connection that doesn't identify its protocol within five seconds is closed.
type Mux struct {
	which    func(context.Context, net.Conn) (net.Conn, Part, error)
	listener net.Listener
	parts    map[Part]*muxListener
	cancel   context.CancelFunc
	once     sync.Once
	wg       sync.WaitGroup
	pending  chan struct{}
}

// Split takes ownership of a plaintext listener and routes its connections by their first byte. It accepts connections
// until Close.
func Split(l net.Listener) *Mux { return SplitBy(l, byFirstByte) }

// SplitBy is like Split, but identifies the protocol of each new connection with the callback which, for example by a
// TLS handshake. The connection that the callback returns is passed on. If the callback fails, the original connection
// is closed. The callback's reads and writes time out after five seconds, and its context ends at Close. At most 1,024
// callbacks run at once.
func SplitBy(l net.Listener, which func(context.Context, net.Conn) (net.Conn, Part, error)) *Mux {
	ctx, cancel := context.WithCancel(context.Background())
	m := &Mux{which: which, listener: l, parts: map[Part]*muxListener{}, cancel: cancel, pending: make(chan struct{}, muxPendingMax)}
	for _, part := range []Part{PartGRPC, PartRaft, PartHandoff, PartBootstrap, PartDirect} {
		m.parts[part] = newMuxListener(l.Addr())
	}
	m.wg.Go(func() { m.accept(ctx) })
	return m
}

// GRPCListener returns the listener for gRPC connections. Closing it leaves the Raft listener open.
func (m *Mux) GRPCListener() net.Listener { return m.parts[PartGRPC] }

// RaftListener returns the listener for Raft connections. Closing it leaves the gRPC listener open.
func (m *Mux) RaftListener() net.Listener { return m.parts[PartRaft] }

// HandoffListener returns the listener for the sessions that other data nodes hand off. Closing it leaves the others open.
func (m *Mux) HandoffListener() net.Listener { return m.parts[PartHandoff] }

// DirectListener returns the listener for the gRPC streams that have a connection of their own. Closing it leaves the others open.
func (m *Mux) DirectListener() net.Listener { return m.parts[PartDirect] }

// BootstrapListener returns the listener for nodes that have authenticated with the cluster secret.
func (m *Mux) BootstrapListener() net.Listener { return m.parts[PartBootstrap] }

func (m *Mux) closeListeners() {
	for _, l := range m.parts {
		_ = l.Close() // This never fails.
	}
}

// Close closes the underlying listener and the listeners of its parts, and waits for the Mux's goroutines. Connections
// that were already accepted stay open.
func (m *Mux) Close() error {
	var err error
	m.once.Do(func() {
		m.cancel()
		err = m.listener.Close()
		m.closeListeners()
	})
	m.wg.Wait()
	return err
}

func (m *Mux) accept(ctx context.Context) {
	for {
		conn, err := m.listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			m.closeListeners()
			return
		}
		if err != nil { // For example, too many open files: wait for some to close.
			select {
			case <-ctx.Done():
				return
			case <-time.After(50 * time.Millisecond):
			}
			continue
		}
		select {
		case m.pending <- struct{}{}:
		default:
			_ = conn.Close()
			continue
		}
		m.wg.Go(func() {
			m.route(ctx, conn)
			<-m.pending
		})
	}
}

// route identifies the connection's protocol and passes the connection to the matching listener.
func (m *Mux) route(ctx context.Context, conn net.Conn) {
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	_ = conn.SetDeadline(time.Now().Add(firstByteWait))
	routed, part, err := m.which(ctx, conn)
	if err == nil {
		err = conn.SetDeadline(time.Time{})
	}
	if l := m.parts[part]; err == nil && l != nil {
		l.deliver(routed)
	} else {
		_ = conn.Close()
	}
}

// byFirstByte identifies the protocol of a plaintext connection by its first byte.
func byFirstByte(_ context.Context, conn net.Conn) (net.Conn, Part, error) {
	var first [1]byte
	if _, err := conn.Read(first[:]); err != nil {
		return nil, 0, err
	}
	switch first[0] {
	case raftByte:
		return conn, PartRaft, nil
	case handoffByte:
		return conn, PartHandoff, nil
	case grpcByte:
		return &prefixedConn{Conn: conn, prefix: first[:]}, PartGRPC, nil
	}
	return nil, 0, errors.New("the connection uses a protocol that the cluster port doesn't support")
}

// prefixedConn replays the byte that was read to route the connection.
type prefixedConn struct {
	net.Conn
	prefix []byte
}

func (c *prefixedConn) Read(b []byte) (int, error) {
	if len(c.prefix) > 0 && len(b) > 0 {
		n := copy(b, c.prefix)
		c.prefix = c.prefix[n:]
		return n, nil
	}
	return c.Conn.Read(b)
}

// muxListener is the listener of one part of a Mux.
type muxListener struct {
	addr  net.Addr
	conns chan net.Conn
	done  chan struct{}
	once  sync.Once
}

func newMuxListener(addr net.Addr) *muxListener {
	return &muxListener{addr: addr, conns: make(chan net.Conn), done: make(chan struct{})}
}

func (l *muxListener) deliver(conn net.Conn) {
	select {
	case l.conns <- conn:
	case <-l.done:
		_ = conn.Close()
	}
}

// Accept implements net.Listener.
func (l *muxListener) Accept() (net.Conn, error) {
	select {
	case <-l.done:
		return nil, net.ErrClosed
	default:
	}
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *muxListener) Close() error {
	l.once.Do(func() { close(l.done) })
	return nil
}

// Addr implements net.Listener.
func (l *muxListener) Addr() net.Addr { return l.addr }

// DialRaft connects to the Raft part of a metadata node's cluster port.
func DialRaft(ctx context.Context, addr string) (net.Conn, error) {
	return dialPart(ctx, addr, "raft", raftByte)
}

// DialHandoff connects to the handoff part of a data node's cluster port.
func DialHandoff(ctx context.Context, addr string) (net.Conn, error) {
	return dialPart(ctx, addr, "handoff", handoffByte)
}

func dialPart(ctx context.Context, addr, name string, first byte) (net.Conn, error) {
	var d net.Dialer
	conn, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w", name, err)
	}
	if deadline, ok := ctx.Deadline(); ok {
		_ = conn.SetWriteDeadline(deadline)
	}
	_, err = conn.Write([]byte{first})
	if err == nil {
		err = conn.SetWriteDeadline(time.Time{})
	}
	if err != nil {
		_ = conn.Close()
		return nil, fmt.Errorf("dial %s: %w", name, err)
	}
	return conn, nil
}
