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
	// shedAfter is how long a connection keeps the buffers that it doesn't use, beyond shedBytes.
	shedAfter = 2 * time.Second
	shedBytes = 4 << 10
)

// errCut ends a connection that was cut to make room for others.
var errCut = errors.New("the clients' buffers hold too much")

// memory is the account of what the connections' buffers hold: queries being read, batches, and replies
// waiting. The first startBytes of each are nobody's, since MaxClients bounds them.
type memory struct {
	mu        sync.Mutex
	total     int // bytes; of connections that were not cut
	anonymous int // of these, by peers that have not authenticated
	// debts are the replies that wait for their peers, by namespace.
	debts map[uint64]*debt
	// dying is what those hold that were cut while they executed: a command that waits for a lock ends when it has it.
	dying int
	// dyingIn is the same by namespace, without those that have none.
	dyingIn map[uint64]int
}

// debt is what waits for the peers of one namespace.
type debt struct{ conns, bytes int }

// eviction is a connection that was cut to make room for others.
type eviction struct {
	conn  *conn
	freed int // bytes
}

// errMemory is what a connection reads that is cut while no command of it is executed.
const errMemory = string(command.ErrClientMemory)

// account tells the server what the connection's buffers hold, if that has changed since it was told last. It
// returns errCut once the connection was cut.
func (c *conn) account() error {
	if c.cut.Load() {
		return errCut
	}
	size := c.reader.held() - startBytes + c.session.Held()
	anonymous := !c.trusted && !c.session.Authenticated()
	if size == c.told && anonymous == c.toldAnonymous {
		return nil
	}
	c.told, c.toldAnonymous = size, anonymous
	return c.server.hold(c, size, anonymous)
}

// hold notes what c holds. Where that is more than there is room for, connections are cut.
func (s *Server) hold(c *conn, size int, anonymous bool) error {
	cut, err := s.note(c, size, anonymous)
	s.end(cut, c)
	return err
}

// relieve cuts connections if what others send them has grown beyond what there is room for.
func (s *Server) relieve() {
	var cut []eviction
	s.memory.mu.Lock()
	if bound := int(s.Executor.Edge().MemoryBytes.Load()); s.memory.total+s.Sessions.Aside() > bound || s.memory.anonymous > bound/anonymousShare {
		cut = s.reclaim()
	}
	s.memory.mu.Unlock()
	s.end(cut, nil)
}

// end ends connections that were cut, but for the caller's own, which ends by itself. It is called under no lock: the log may block.
func (s *Server) end(cut []eviction, own *conn) {
	for _, e := range cut {
		if e.conn != own {
			e.conn.tell(errMemory)
			e.conn.session.Close()
		}
		if suppressed, ok := s.evictionLog.allow(time.Now()); ok {
			s.Log.Warn("connection cut: the clients' buffers hold too much", "session", e.conn.session.ID, "remote_addr", e.conn.session.Peer.Remote,
				"bytes", e.freed, "limit", s.Executor.Edge().MemoryBytes.Load(), "suppressed", suppressed)
		}
	}
}

// note is hold but for the log; it returns which connections it cut.
func (s *Server) note(c *conn, size int, anonymous bool) (cut []eviction, err error) {
	m := &s.memory
	m.mu.Lock()
	defer m.mu.Unlock()
	if c.cut.Load() {
		return nil, errCut
	}
	before := c.held
	grown := size > c.held || anonymous != c.anonymous
	m.put(c, size, c.owes, anonymous)
	bound := int(s.Executor.Edge().MemoryBytes.Load())
	switch namespace, spared := c.session.Owner(); {
	case !grown:
	case m.dying > 0 && m.total+m.dying > bound && size > shedBytes && !spared && (m.dyingIn[namespace] > 0 || size > bound/bystanderShare):
		// Cutting others may free nothing while they execute, and would go on until nobody is left. Those that
		// hold no more than an idle connection may are still served, and so are the ordinary commands of other namespaces.
		cut = append(cut, s.cut(c))
	case m.total+s.Sessions.Aside() > bound || m.anonymous > bound/anonymousShare:
		cut = s.reclaim()
	}
	if c.cut.Load() {
		if refused := c.dying - before; refused > 0 { // it has asked before allocating them
			m.addDying(c.dyingIn, -refused)
			c.dying = before
		}
		return cut, errCut
	}
	return cut, nil
}

// put replaces what is on the account of c: the size of its buffers, and of the replies that wait for its peer.
func (m *memory) put(c *conn, held, owes int, anonymous bool) {
	m.total += held + owes - c.held - c.owes
	if c.anonymous {
		m.anonymous -= c.held + c.owes
	}
	if anonymous {
		m.anonymous += held + owes
	}
	c.held, c.owes, c.anonymous = held, owes, anonymous
}

// drop takes what c holds off the account.
func (m *memory) drop(c *conn) {
	m.owe(c, -c.owes)
	m.put(c, 0, 0, false)
}

// owe notes that so many bytes more wait for the peer of c. Until none do, they count for the namespace that it was in at first.
func (m *memory) owe(c *conn, more int) {
	if more == 0 {
		return
	}
	if c.owes == 0 {
		c.debtor, _ = c.session.Owner()
		if m.debts[c.debtor] == nil {
			if m.debts == nil {
				m.debts = make(map[uint64]*debt)
			}
			m.debts[c.debtor] = new(debt)
		}
		m.debts[c.debtor].conns++
	}
	d := m.debts[c.debtor]
	d.bytes += more
	m.put(c, c.held, c.owes+more, c.anonymous)
	c.session.Owe(c.owes)
	if c.owes > 0 {
		return
	}
	if d.conns--; d.conns == 0 {
		delete(m.debts, c.debtor)
	}
}

// owe notes that so many bytes more wait for the peer of c.
func (s *Server) owe(c *conn, more int) {
	s.memory.mu.Lock()
	defer s.memory.mu.Unlock()
	if !c.cut.Load() { // else nothing of it is on the account
		s.memory.owe(c, more)
	}
}

// owed returns how many bytes wait for the peer of c, and whether there is room for more. A quarter of the memory is kept for queries and
// large replies, since beyond the whole of it connections are cut. Where less is left, a connection has no room that holds more than its
// part of its namespace's, if that holds more than its own part.
func (s *Server) owed(c *conn) (bytes int, room bool) {
	m := &s.memory
	m.mu.Lock()
	defer m.mu.Unlock()
	most := int(s.Executor.Edge().MemoryBytes.Load()) / 4 * 3
	switch {
	case c.owes == 0:
		return 0, true
	case c.anonymous || c.owes >= s.Limits.OutputBytes:
		return c.owes, false
	case m.total+s.Sessions.Aside() <= most:
		return c.owes, true
	}
	d := m.debts[c.debtor]
	part := most / len(m.debts)
	return c.owes, d.bytes <= part || c.owes <= part/d.conns
}

// addDying notes that cut connections of a namespace hold so many bytes more.
func (m *memory) addDying(namespace uint64, more int) {
	if m.dyingIn == nil {
		m.dyingIn = make(map[uint64]int)
	}
	m.dying += more
	if m.dyingIn[namespace] += more; m.dyingIn[namespace] == 0 {
		delete(m.dyingIn, namespace)
	}
}

// release takes a connection that has ended off the account.
func (s *Server) release(c *conn) {
	m := &s.memory
	m.mu.Lock()
	defer m.mu.Unlock()
	m.drop(c)
	m.addDying(c.dyingIn, -c.dying)
	c.dying = 0
	c.cut.Store(true)
}

// reclaim cuts connections once the others are beyond a bound, until they are an eighth below it: looking at
// every connection must not be what each growth of one costs. Redis cuts the one that holds most; here it is
// that one of the namespace that holds most, so that a tenant with many connections can't have another's only
// one cut. The account's lock is held.
func (s *Server) reclaim() (cut []eviction) {
	m := &s.memory
	by := make(map[uint64][]*conn)
	sums := make(map[uint64]int)
	s.mu.Lock()
	for c := range s.conns {
		namespace, spared := c.session.Owner()
		if c.cut.Load() || c.holds() <= 0 || spared {
			continue
		}
		by[namespace] = append(by[namespace], c)
		sums[namespace] += c.holds()
	}
	s.mu.Unlock()
	bound := int(s.Executor.Edge().MemoryBytes.Load())
	if share := bound / anonymousShare; m.anonymous > share {
		for m.anonymous > share-share/8 {
			c := largest(by[0], func(c *conn) bool { return c.anonymous })
			if c == nil {
				break
			}
			sums[0] -= c.holds()
			cut = append(cut, s.cut(c))
		}
	}
	pushed := s.Sessions.Aside() // what is cut lets go of its part later
	if m.total+pushed <= bound {
		return cut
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
		sums[most] -= c.holds()
		pushed -= c.waits()
		cut = append(cut, s.cut(c))
	}
	return cut
}

// largest returns the connection that holds most of those that may be cut, nil if there is none.
func largest(list []*conn, may func(*conn) bool) *conn {
	var most *conn
	for _, c := range list {
		if !c.cut.Load() && may(c) && (most == nil || c.holds() > most.holds()) {
			most = c
		}
	}
	return most
}

// waits is how many bytes wait to be sent to c out of turn. Those that others wait for too count in full.
func (c *conn) waits() int {
	if p := c.session.Pushes(); p != nil {
		return p.Held()
	}
	return 0
}

// holds is what c is cut for. The account's lock is held.
func (c *conn) holds() int { return c.held + c.owes + c.waits() }

// cut takes c off the account, but for what it goes on holding. The caller ends it once the account's lock is free, which is held.
func (s *Server) cut(c *conn) eviction {
	e := eviction{c, c.holds()}
	dying := c.held
	s.memory.drop(c)
	c.cut.Store(true) // before it looks whether c executes: serve does these in the other order
	if c.busy.Load() {
		c.dying = dying
		c.dyingIn, _ = c.session.Owner()
		s.memory.addDying(c.dyingIn, dying)
	}
	s.Sessions.Evict()
	return e
}

// shed wakes connections that idle with large buffers, so that they let go of them.
func (s *Server) shed(list []*conn, now time.Time) {
	s.memory.mu.Lock()
	defer s.memory.mu.Unlock()
	for _, c := range list {
		last := c.session.LastActive()
		if c.held > shedBytes && !c.busy.Load() && now.Sub(last) > shedAfter && !last.Equal(c.wokenAt) {
			c.wokenAt = last // once, if the rest of a command doesn't come
			c.woken.Store(true)
			c.wake()
		}
	}
}

// slim lets go of unused buffers if err says that the server has woken the connection for that.
func (c *conn) slim(err error) bool {
	if !errors.Is(err, os.ErrDeadlineExceeded) || c.server.draining.Load() {
		return false
	}
	c.woken.Store(false)
	// The caller looks whether the server is draining: its deadline may be gone by this.
	return c.raw.SetReadDeadline(time.Time{}) == nil && c.letGo() == nil
}

// letGo lets go of unused buffers.
func (c *conn) letGo() error {
	c.reader.slim()
	c.session.Slim()
	return c.account()
}

// abandon lets go of everything that a connection holds if it was cut. It is off the account then, and may stay open for a while, so that
// the peer can read the error. Its replies must have been sent.
func (c *conn) abandon() {
	if c.cut.Load() {
		c.reader.rest()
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
