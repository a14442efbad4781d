package resp

import (
	"errors"
	"os"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/command"
)

const (
	// anonymousShare of the memory is what connections that have not authenticated may hold together.
	anonymousShare = 8
	// bystanderShare of the memory is what a connection may hold while cut connections of other namespaces still fill it.
	bystanderShare = 16
	// shrinkAfter is how long a connection keeps the buffers that it doesn't use, beyond shrinkBytes.
	shrinkAfter = 2 * time.Second
	shrinkBytes = 4 << 10
)

// errEvicted ends a connection that was cut to make room for others.
var errEvicted = errors.New("the clients' buffers hold too much")

// memoryAccount is the account of what the connections' buffers hold: queries being read, batches, and replies
// waiting. The first startBytes of each are nobody's, since MaxClients bounds them.
type memoryAccount struct {
	mu        sync.Mutex
	total     int // bytes; of connections that were not cut
	anonymous int // of these, by peers that have not authenticated
	// backlogs are the replies that wait for their peers, by namespace.
	backlogs map[uint64]*backlog
	// lingering is what those hold that were cut while they executed: a command that waits for a lock ends when it has it.
	lingering int
	// lingeringIn is the same by namespace, without those that have none.
	lingeringIn map[uint64]int
}

// backlog is what waits for the peers of one namespace.
type backlog struct{ conns, bytes int }

// eviction is a connection that was cut to make room for others.
type eviction struct {
	conn  *conn
	freed int // bytes
}

// errMemory is what a connection reads that is cut while no command of it is executed.
const errMemory = string(command.ErrClientMemory)

// account tells the server what the connection's buffers hold, if that has changed since it was told last. It
// returns errEvicted once the connection was cut.
func (c *conn) account() error {
	if c.evicted.Load() {
		return errEvicted
	}
	size := c.reader.held() - startBytes + c.session.Held()
	anonymous := !c.trusted && !c.session.Authenticated()
	if size == c.reported && anonymous == c.reportedAnonymous {
		return nil
	}
	c.reported, c.reportedAnonymous = size, anonymous
	return c.server.charge(c, size, anonymous)
}

// charge notes what c holds. Where that is more than there is room for, connections are cut.
func (s *Server) charge(c *conn, size int, anonymous bool) error {
	evicted, err := s.chargeAndEvict(c, size, anonymous)
	s.closeEvicted(evicted, c)
	return err
}

// enforceMemoryLimit cuts connections if what others send them has grown beyond what there is room for.
func (s *Server) enforceMemoryLimit() {
	var evicted []eviction
	s.memory.mu.Lock()
	if bound := int(s.Executor.Edge().MemoryBytes.Load()); s.memory.total+s.Sessions.Aside() > bound || s.memory.anonymous > bound/anonymousShare {
		evicted = s.reclaim()
	}
	s.memory.mu.Unlock()
	s.closeEvicted(evicted, nil)
}

// closeEvicted ends connections that were cut, but for the caller's own, which ends by itself. It is called under no lock: the log may block.
func (s *Server) closeEvicted(evicted []eviction, own *conn) {
	for _, e := range evicted {
		if e.conn != own {
			e.conn.trySendError(errMemory)
			e.conn.session.Close()
		}
		if suppressed, ok := s.evictionLog.allow(time.Now()); ok {
			s.Log.Warn("connection cut: the clients' buffers hold too much", "session", e.conn.session.ID, "remote_addr", e.conn.session.Peer.Remote,
				"bytes", e.freed, "limit", s.Executor.Edge().MemoryBytes.Load(), "suppressed", suppressed)
		}
	}
}

// chargeAndEvict is hold but for the log; it returns which connections it cut.
func (s *Server) chargeAndEvict(c *conn, size int, anonymous bool) (evicted []eviction, err error) {
	m := &s.memory
	m.mu.Lock()
	defer m.mu.Unlock()
	if c.evicted.Load() {
		return nil, errEvicted
	}
	before := c.held
	grown := size > c.held || anonymous != c.anonymous
	m.set(c, size, c.unsent, anonymous)
	bound := int(s.Executor.Edge().MemoryBytes.Load())
	switch namespace, spared := c.session.Owner(); {
	case !grown:
	case m.lingering > 0 && m.total+m.lingering > bound && size > shrinkBytes && !spared && (m.lingeringIn[namespace] > 0 || size > bound/bystanderShare):
		// Cutting others may free nothing while they execute, and would go on until nobody is left. Those that
		// hold no more than an idle connection may are still served, and so are the ordinary commands of other namespaces.
		evicted = append(evicted, s.evict(c))
	case m.total+s.Sessions.Aside() > bound || m.anonymous > bound/anonymousShare:
		evicted = s.reclaim()
	}
	if c.evicted.Load() {
		if refused := c.lingering - before; refused > 0 { // it has asked before allocating them
			m.addLingering(c.lingeringIn, -refused)
			c.lingering = before
		}
		return evicted, errEvicted
	}
	return evicted, nil
}

// set replaces what is on the account of c: the size of its buffers, and of the replies that wait for its peer.
func (m *memoryAccount) set(c *conn, held, unsent int, anonymous bool) {
	m.total += held + unsent - c.held - c.unsent
	if c.anonymous {
		m.anonymous -= c.held + c.unsent
	}
	if anonymous {
		m.anonymous += held + unsent
	}
	c.held, c.unsent, c.anonymous = held, unsent, anonymous
}

// drop takes what c holds off the account.
func (m *memoryAccount) drop(c *conn) {
	m.addUnsent(c, -c.unsent)
	m.set(c, 0, 0, false)
}

// addUnsent notes that so many bytes more wait for the peer of c. Until none do, they count for the namespace that it was in at first.
func (m *memoryAccount) addUnsent(c *conn, more int) {
	if more == 0 {
		return
	}
	if c.unsent == 0 {
		c.unsentIn, _ = c.session.Owner()
		if m.backlogs[c.unsentIn] == nil {
			if m.backlogs == nil {
				m.backlogs = make(map[uint64]*backlog)
			}
			m.backlogs[c.unsentIn] = new(backlog)
		}
		m.backlogs[c.unsentIn].conns++
	}
	d := m.backlogs[c.unsentIn]
	d.bytes += more
	m.set(c, c.held, c.unsent+more, c.anonymous)
	c.session.Owe(c.unsent)
	if c.unsent > 0 {
		return
	}
	if d.conns--; d.conns == 0 {
		delete(m.backlogs, c.unsentIn)
	}
}

// addUnsent notes that so many bytes more wait for the peer of c.
func (s *Server) addUnsent(c *conn, more int) {
	s.memory.mu.Lock()
	defer s.memory.mu.Unlock()
	if !c.evicted.Load() { // else nothing of it is on the account
		s.memory.addUnsent(c, more)
	}
}

// unsent returns how many bytes wait for the peer of c, and whether there is room for more. A quarter of the memory is kept for queries and
// large replies, since beyond the whole of it connections are cut. Where less is left, a connection has no room that holds more than its
// part of its namespace's, if that holds more than its own part.
func (s *Server) unsent(c *conn) (bytes int, room bool) {
	m := &s.memory
	m.mu.Lock()
	defer m.mu.Unlock()
	most := int(s.Executor.Edge().MemoryBytes.Load()) / 4 * 3
	switch {
	case c.unsent == 0:
		return 0, true
	case c.anonymous || c.unsent >= s.Limits.OutputBytes:
		return c.unsent, false
	case m.total+s.Sessions.Aside() <= most:
		return c.unsent, true
	}
	d := m.backlogs[c.unsentIn]
	part := most / len(m.backlogs)
	return c.unsent, d.bytes <= part || c.unsent <= part/d.conns
}

// addLingering notes that cut connections of a namespace hold so many bytes more.
func (m *memoryAccount) addLingering(namespace uint64, more int) {
	if m.lingeringIn == nil {
		m.lingeringIn = make(map[uint64]int)
	}
	m.lingering += more
	if m.lingeringIn[namespace] += more; m.lingeringIn[namespace] == 0 {
		delete(m.lingeringIn, namespace)
	}
}

// release takes a connection that has ended off the account.
func (s *Server) release(c *conn) {
	m := &s.memory
	m.mu.Lock()
	defer m.mu.Unlock()
	m.drop(c)
	m.addLingering(c.lingeringIn, -c.lingering)
	c.lingering = 0
	c.evicted.Store(true)
}

// reclaim cuts connections once the others are beyond a bound, until they are an eighth below it: looking at
// every connection must not be what each growth of one costs. Redis cuts the one that holds most; here it is
// that one of the namespace that holds most, so that a tenant with many connections can't have another's only
// one cut. The account's lock is held.
func (s *Server) reclaim() (evicted []eviction) {
	m := &s.memory
	by := make(map[uint64][]*conn)
	sums := make(map[uint64]int)
	s.mu.Lock()
	for c := range s.conns {
		namespace, spared := c.session.Owner()
		if c.evicted.Load() || c.memoryBytes() <= 0 || spared {
			continue
		}
		by[namespace] = append(by[namespace], c)
		sums[namespace] += c.memoryBytes()
	}
	s.mu.Unlock()
	bound := int(s.Executor.Edge().MemoryBytes.Load())
	if share := bound / anonymousShare; m.anonymous > share {
		for m.anonymous > share-share/8 {
			c := largest(by[0], func(c *conn) bool { return c.anonymous })
			if c == nil {
				break
			}
			sums[0] -= c.memoryBytes()
			evicted = append(evicted, s.evict(c))
		}
	}
	pushed := s.Sessions.Aside() // what is cut lets go of its part later
	if m.total+pushed <= bound {
		return evicted
	}
	for m.total+pushed > bound-bound/8 && len(sums) > 0 { // else what is left is spared
		most, sum := uint64(0), -1
		for namespace, n := range sums {
			if n > sum {
				most, sum = namespace, n
			}
		}
		c := largest(by[most], func(*conn) bool { return true })
		if c == nil {
			delete(sums, most)
			continue
		}
		sums[most] -= c.memoryBytes()
		pushed -= c.pushBytes()
		evicted = append(evicted, s.evict(c))
	}
	return evicted
}

// largest returns the connection that holds most of those that may be cut, nil if there is none.
func largest(list []*conn, may func(*conn) bool) *conn {
	var most *conn
	for _, c := range list {
		if !c.evicted.Load() && may(c) && (most == nil || c.memoryBytes() > most.memoryBytes()) {
			most = c
		}
	}
	return most
}

// pushBytes is how many bytes wait to be sent to c out of turn. Those that others wait for too count in full.
func (c *conn) pushBytes() int {
	if p := c.session.Pushes(); p != nil {
		return p.Held()
	}
	return 0
}

// memoryBytes is what c is cut for. The account's lock is held.
func (c *conn) memoryBytes() int { return c.held + c.unsent + c.pushBytes() }

// evict takes c off the account, but for what it goes on holding. The caller ends it once the account's lock is free, which is held.
func (s *Server) evict(c *conn) eviction {
	e := eviction{c, c.memoryBytes()}
	lingering := c.held
	s.memory.drop(c)
	c.evicted.Store(true) // before it looks whether c executes: serve does these in the other order
	if c.busy.Load() {
		c.lingering = lingering
		c.lingeringIn, _ = c.session.Owner()
		s.memory.addLingering(c.lingeringIn, lingering)
	}
	s.Sessions.Evict()
	return e
}

// shrinkIdle wakes connections that idle with large buffers, so that they let go of them.
func (s *Server) shrinkIdle(list []*conn, now time.Time) {
	s.memory.mu.Lock()
	defer s.memory.mu.Unlock()
	for _, c := range list {
		last := c.session.LastActive()
		if c.held > shrinkBytes && !c.busy.Load() && now.Sub(last) > shrinkAfter && !last.Equal(c.wokenAt) {
			c.wokenAt = last // once, if the rest of a command doesn't come
			c.shrinkRequested.Store(true)
			c.wake()
		}
	}
}

// resumeAfterWake lets go of unused buffers if err says that the server has woken the connection for that.
func (c *conn) resumeAfterWake(err error) bool {
	if !errors.Is(err, os.ErrDeadlineExceeded) || c.server.draining.Load() {
		return false
	}
	c.shrinkRequested.Store(false)
	// The caller looks whether the server is draining: its deadline may be gone by this.
	return c.raw.SetReadDeadline(time.Time{}) == nil && c.shrink() == nil
}

// shrink lets go of unused buffers.
func (c *conn) shrink() error {
	c.reader.shrink()
	c.session.Slim()
	return c.account()
}

// abandon lets go of everything that a connection holds if it was cut. It is off the account then, and may stay open for a while, so that
// the peer can read the error. Its replies must have been sent.
func (c *conn) abandon() {
	if c.evicted.Load() {
		c.reader.discard()
		c.session.Abandon()
		c.server.release(c)
	}
}

// newSession registers c's session, with replies that are on the account.
func (c *conn) newSession(peer command.Peer) {
	c.session = c.server.Sessions.Open(peer, c.server.Limits.OutputBytes, time.Now(), c.end)
	c.session.OnWait(c.watchPeer)
	c.session.OnPublish(c.publishBarrier)
	c.session.OnEnter(c.joinBarrier)
	c.session.OnPushes(c.wake)
	c.session.Out.OnGrow(func() bool { return c.account() == nil })
}
