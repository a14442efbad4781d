package resp

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/atolldb/atoll/datanode/command"
)

const (
	// acceptBackoffMin and acceptBackoffMax bound the pause after a failed accept, e.g. without file
	// descriptors.
	acceptBackoffMin = 5 * time.Millisecond
	acceptBackoffMax = time.Second
)

// accept starts a goroutine for each connection until the listener is closed.
func (s *Server) accept(ctx context.Context, l Listener) error {
	backoff := time.Duration(0)
	for {
		nc, err := l.Accept()
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			if errors.Is(err, net.ErrClosed) {
				return fmt.Errorf("accept: %w", err)
			}
			backoff = min(max(2*backoff, acceptBackoffMin), acceptBackoffMax)
			s.Log.Warn("accept failed", "addr", l.Addr().String(), "err", err, "retry_in", backoff)
			select {
			case <-time.After(backoff):
			case <-ctx.Done():
			}
			continue
		}
		backoff = 0
		s.start(l, nc)
	}
}

// start serves nc, or turns it away when there are too many.
func (s *Server) start(l Listener, nc net.Conn) {
	c, displaced := s.admit(l, nc)
	if displaced != nil {
		s.Sessions.Reject()
		displaced.session.Close()
	}
	if c == nil {
		s.Sessions.Reject()
		if l.Certificates == nil { // else nothing can be said before a handshake
			_ = nc.SetWriteDeadline(time.Now().Add(time.Second))
			_, _ = nc.Write([]byte("-ERR max number of clients reached\r\n")) // as a courtesy
		}
		_ = nc.Close()
		return
	}
	s.wg.Add(1)
	if c.trusted {
		c.joinBarrier(s.openNamespace()) // under no lock that other tenants need: it may have to wait for a PUBLISH
	}
	go c.begin()
}

// admit makes a connection of nc. When there are MaxClients, the one in ousted has to end for it; where there is none
// that may, c is nil.
func (s *Server) admit(l Listener, nc net.Conn) (c, displaced *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if int64(len(s.conns)) >= s.Executor.Edge().MaxClients.Load() {
		if displaced = s.oldestAnonymous(); displaced == nil {
			return nil, nil
		}
		delete(s.conns, displaced)
	}
	peer := command.NewPeer(nc, l.Addr())
	peer.Loopback = peer.Loopback || s.OpenHere && l.Certificates == nil && peer.SameHost
	if peer.Sentinel = l.Sentinel; peer.Sentinel {
		peer.Loopback = false // the default namespace has nothing to do with it
	}
	c = &conn{server: s, raw: nc, nc: nc, trusted: peer.Loopback}
	if l.Certificates != nil {
		c.useTLS(l.Certificates)
	}
	c.out.progress = make(chan struct{}, 1)
	c.in.init(c.raw, &c.barrier)
	c.out.writer.init(c.raw)
	c.reader = NewReader(c, s.Limits.Reader)
	c.reader.grown, c.reader.yield = c.account, s.Yield
	c.newSession(peer)
	s.conns[c] = struct{}{}
	if !c.trusted {
		c.anonymousEntry = s.anonymous.PushBack(c)
	}
	return c, displaced
}

// oldestAnonymous returns the connection that has been open longest of those that have not authenticated, and
// needed to: outsiders who take every place must not keep tenants out. It is nil if there is none. One that has
// authenticated once is not looked at again, so that looking costs little even if every place is taken.
func (s *Server) oldestAnonymous() *conn {
	for e := s.anonymous.Front(); e != nil; e = s.anonymous.Front() {
		c := s.anonymous.Remove(e).(*conn)
		if _, anonymous := c.session.AnonymousSince(); anonymous {
			return c
		}
	}
	return nil
}
