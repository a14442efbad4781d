package resp

import (
	"errors"
	"maps"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/internal/base/fairshare"
)

const (
	// Unauthenticated connections may together hold 1/anonymousShare of the memory limit.
	anonymousShare = 8
	// Evicted connections keep their memory until their running command ends. While such connections fill the memory, a
	// connection of another namespace may still grow to an equal share of the limit, and always to 1/bystanderShare of it.
	bystanderShare = 16
	// A connection that holds more than shrinkBytes frees its unused buffers after being idle for shrinkAfter.
	shrinkAfter = 2 * time.Second
	shrinkBytes = 4 << 10
	// Memory is scarce once scarceConns connections hold 1/scarceShare of the limit. They then neither read ahead nor keep
	// buffers for their next pipeline, so the input of thousands of writers waits in their sockets.
	scarceShare = 4
	scarceConns = 256
	// evictedRoutingWait is how long an evicted connection may go on waiting for the replies of shards.
	evictedRoutingWait = 5 * time.Second
)

// errEvicted ends a connection that was evicted to free client memory. The sender also returns it after a failed write.
var errEvicted = errors.New("client memory limit exceeded")

// memoryAccount tracks the memory of all connections' buffers, which is limited by Limits.MemoryBytes: partly read
// requests, parsed commands and unsent replies. The first startBytes of each connection aren't counted, because
// MaxClients bounds them. All sizes are in bytes.
type memoryAccount struct {
	scarce atomic.Bool // It may be read without the lock.

	mu         sync.Mutex
	total      int // Held by all connections that haven't been evicted.
	anonymous  int // The part of total that unauthenticated connections hold.
	grownConns int // The connections that hold more than shrinkBytes.
	// backlogs sums up the unsent replies by namespace.
	backlogs map[uint64]*backlog
	// lingering is the memory of connections that were evicted while executing a command. That memory is freed only
	// when the command ends, which may take a while if the command waits for a lock.
	lingering int
	// lingeringIn breaks the field lingering down by namespace. It has no zero entries.
	lingeringIn map[uint64]int
}

// connMemory is a connection's entry in the memoryAccount. All sizes are in bytes.
type connMemory struct {
	// The values that conn.reportMemory reported last. Only the goroutine that serves the connection uses them.
	reported          int
	reportedAnonymous bool

	// The account's lock guards the other fields, but evicted may be read without it.
	evicted     atomic.Bool
	anonymous   bool
	held        int       // Size of the connection's buffers.
	unsent      int       // Size of the replies that are queued in the sender.
	unsentIn    uint64    // The namespace that unsent counts for.
	lingering   int       // The value of held at the eviction, if a command was executing then.
	lingeringIn uint64    // The namespace that lingering counts for.
	shrunkAt    time.Time // Start of the idle period in which shrinkIdle last woke the connection.
}

// backlog counts the connections of one namespace that have unsent replies, and the bytes of those replies.
type backlog struct{ conns, bytes int }

// eviction is a connection that was evicted, and still has to be closed.
type eviction struct {
	conn  *conn
	freed int // In bytes.
}

// errMemory is the error reply to a connection that is evicted while none of its commands is executing.
const errMemory = string(command.ErrClientMemory)

// reportMemory reports the size of the connection's buffers to the server, if it has changed since the last call. It returns
// errEvicted once the connection has been evicted.
func (c *conn) reportMemory() error {
	if c.mem.evicted.Load() {
		return errEvicted
	}
	c.reader.frugal = c.server.memory.scarce.Load()
	size := max(0, c.reader.bufferBytes()-startBytes) + c.session.MemoryBytes()
	anonymous := !c.trusted && !c.session.Authenticated()
	if size == c.mem.reported && anonymous == c.mem.reportedAnonymous {
		return nil
	}
	c.mem.reported, c.mem.reportedAnonymous = size, anonymous
	return c.server.chargeConn(c, size, anonymous)
}

// chargeConn records the size of c's buffers. If that exceeds a limit, it evicts and closes connections, possibly c.
func (s *Server) chargeConn(c *conn, size int, anonymous bool) error {
	evicted, err := s.chargeAndEvict(c, size, anonymous)
	s.closeEvicted(evicted, c)
	return err
}

// enforceMemoryLimit evicts connections if a limit is exceeded. It must be called periodically, because push messages
// and the keys of CLIENT TRACKING grow without triggering a check.
func (s *Server) enforceMemoryLimit() {
	var evicted []eviction
	s.memory.mu.Lock()
	if bound := int(s.Executor.ConnLimits().MemoryBytes.Load()); s.memory.total+s.unchargedBytes() > bound || s.memory.anonymous > bound/anonymousShare {
		evicted = s.evictUntilBelowLimit()
	}
	s.memory.mu.Unlock()
	s.closeEvicted(evicted, nil)
}

// closeEvicted closes evicted connections, except own, which the caller closes. No lock may be held, because logging
// can block.
func (s *Server) closeEvicted(evicted []eviction, own *conn) {
	for _, e := range evicted {
		switch {
		case e.conn == own:
		case e.conn.writeStream:
			// An error would make the replica send its unanswered writes again (P8). Only the stream's goroutine knows whether it may.
			e.conn.session.Close()
		case e.conn.busy.Load() && e.conn.session.AwaitsShards():
			// Its own routed session may have caused the eviction. It can allocate nothing more, and gets the time to say so.
			time.AfterFunc(evictedRoutingWait, e.conn.session.Close)
		default:
			e.conn.trySendError(errMemory)
			e.conn.session.Close()
		}
		if suppressed, ok := s.evictionLog.allow(time.Now()); ok {
			s.Log.Warn("connection cut: the clients' buffers exceed the memory limit", "session", e.conn.session.ID, "remote_addr", e.conn.session.Peer.Remote,
				"bytes", e.freed, "limit", s.Executor.ConnLimits().MemoryBytes.Load(), "suppressed", suppressed)
		}
	}
}

// chargeAndEvict is the part of chargeConn that runs under the lock. It returns the connections that it has evicted.
func (s *Server) chargeAndEvict(c *conn, size int, anonymous bool) (evicted []eviction, err error) {
	m := &s.memory
	m.mu.Lock()
	defer m.mu.Unlock()
	if c.mem.evicted.Load() {
		return nil, errEvicted
	}
	before := c.mem.held
	grown := size > c.mem.held || anonymous != c.mem.anonymous
	m.set(c, size, c.mem.unsent, anonymous)
	bound := int(s.Executor.ConnLimits().MemoryBytes.Load())
	m.updateScarce(bound)
	switch namespace, spared := c.session.NamespaceID(); {
	case !grown:
	case !spared && m.refusesGrowth(namespace, size, bound):
		evicted = append(evicted, s.evict(c))
	case m.total+s.unchargedBytes() > bound || m.anonymous > bound/anonymousShare:
		evicted = s.evictUntilBelowLimit()
	}
	if c.mem.evicted.Load() {
		// Buffers are counted before they are allocated. The refused growth never happens, so don't count it as memory
		// that the evicted connection still holds.
		if refused := c.mem.lingering - before; refused > 0 {
			m.addEvictedBytes(c.mem.lingeringIn, -refused)
			c.mem.lingering = before
		}
		return evicted, errEvicted
	}
	return evicted, nil
}

// refusesGrowth reports whether a namespace's connection that grows to size must be evicted, because evicted connections still
// hold the memory. Evicting a connection that is executing frees nothing at once, so evicting others instead could go on until
// none is left.
func (m *memoryAccount) refusesGrowth(namespace uint64, size, limit int) bool {
	if m.lingering == 0 || m.total+m.lingering <= limit || size <= shrinkBytes {
		return false
	}
	if m.lingeringIn[namespace] > 0 {
		return true
	}
	shares := min(len(m.lingeringIn)+1, bystanderShare)
	return size > limit/shares
}

// set replaces c's entry in the account: the size of its buffers and of its unsent replies.
func (m *memoryAccount) set(c *conn, held, unsent int, anonymous bool) {
	m.total += held + unsent - c.mem.held - c.mem.unsent
	if c.mem.held > shrinkBytes {
		m.grownConns--
	}
	if held > shrinkBytes {
		m.grownConns++
	}
	if c.mem.anonymous {
		m.anonymous -= c.mem.held + c.mem.unsent
	}
	if anonymous {
		m.anonymous += held + unsent
	}
	c.mem.held, c.mem.unsent, c.mem.anonymous = held, unsent, anonymous
}

func (m *memoryAccount) updateScarce(limit int) {
	m.scarce.Store(m.total > limit/scarceShare && m.grownConns >= scarceConns)
}

// drop removes c's memory from the account.
func (m *memoryAccount) drop(c *conn) {
	m.addUnsent(c, -c.mem.unsent)
	m.set(c, 0, 0, false)
}

// addUnsent adjusts the size of c's unsent replies by more, which may be negative. Until all of the replies are sent,
// they count for the namespace that c was in when the first reply was queued.
func (m *memoryAccount) addUnsent(c *conn, more int) {
	if more == 0 {
		return
	}
	if c.mem.unsent == 0 {
		c.mem.unsentIn, _ = c.session.NamespaceID()
		if m.backlogs[c.mem.unsentIn] == nil {
			if m.backlogs == nil {
				m.backlogs = make(map[uint64]*backlog)
			}
			m.backlogs[c.mem.unsentIn] = new(backlog)
		}
		m.backlogs[c.mem.unsentIn].conns++
	}
	d := m.backlogs[c.mem.unsentIn]
	d.bytes += more
	m.set(c, c.mem.held, c.mem.unsent+more, c.mem.anonymous)
	c.session.SetUnsentBytes(c.mem.unsent)
	if c.mem.unsent > 0 {
		return
	}
	if d.conns--; d.conns == 0 {
		delete(m.backlogs, c.mem.unsentIn)
	}
}

// addUnsent adjusts the size of c's unsent replies by more, which may be negative.
func (s *Server) addUnsent(c *conn, more int) {
	s.memory.mu.Lock()
	defer s.memory.mu.Unlock()
	if !c.mem.evicted.Load() { // An evicted connection is no longer in the account.
		s.memory.addUnsent(c, more)
	}
}

// moveToUnsent counts a reply buffer of the given size as unsent replies. It takes one step, because another connection that saw the
// buffer counted twice might evict c.
func (c *conn) moveToUnsent(size int) {
	m := &c.server.memory
	m.mu.Lock()
	defer m.mu.Unlock()
	if c.mem.evicted.Load() {
		return
	}
	m.set(c, max(c.mem.held-size, 0), c.mem.unsent, c.mem.anonymous)
	c.mem.reported = c.mem.held
	m.addUnsent(c, size)
}

// unsentBytes returns the size of c's unsent replies, and whether c may queue more.
//
// Queuing is throttled once three quarters of the memory are in use, which leaves the rest for requests and large
// replies before evictions start. From then on, c may not queue more if its namespace exceeds an equal share of the
// three quarters and c exceeds an equal share within that namespace.
func (s *Server) unsentBytes(c *conn) (bytes int, room bool) {
	m := &s.memory
	m.mu.Lock()
	defer m.mu.Unlock()
	most := int(s.Executor.ConnLimits().MemoryBytes.Load()) / 4 * 3
	switch {
	case c.mem.unsent == 0:
		return 0, true
	case c.mem.anonymous || c.mem.unsent >= s.Limits.OutputBytes:
		return c.mem.unsent, false
	case m.total+s.unchargedBytes() <= most:
		return c.mem.unsent, true
	}
	d := m.backlogs[c.mem.unsentIn]
	part := most / len(m.backlogs)
	return c.mem.unsent, d.bytes <= part || c.mem.unsent <= part/d.conns
}

// addEvictedBytes adjusts the memory that a namespace's evicted connections still hold by more, which may be negative.
func (m *memoryAccount) addEvictedBytes(namespace uint64, more int) {
	if m.lingeringIn == nil {
		m.lingeringIn = make(map[uint64]int)
	}
	m.lingering += more
	if m.lingeringIn[namespace] += more; m.lingeringIn[namespace] == 0 {
		delete(m.lingeringIn, namespace)
	}
}

// releaseConnMemory stops counting a connection's memory for good, including any memory that it still held after an eviction.
func (s *Server) releaseConnMemory(c *conn) {
	m := &s.memory
	m.mu.Lock()
	defer m.mu.Unlock()
	m.drop(c)
	m.addEvictedBytes(c.mem.lingeringIn, -c.mem.lingering)
	c.mem.lingering = 0
	m.updateScarce(int(s.Executor.ConnLimits().MemoryBytes.Load()))
	c.mem.evicted.Store(true)
}

// evictUntilBelowLimit evicts connections until usage is an eighth below the limit that was exceeded. The margin keeps every small
// growth from causing another scan of all connections. s.memory.mu must be held.
//
// Redis evicts the largest connection. Atoll evicts the largest connection of the namespace that uses the most memory,
// so that a tenant with many small connections can't get another tenant's only connection evicted.
func (s *Server) evictUntilBelowLimit() (evicted []eviction) {
	m := &s.memory
	by := make(map[uint64][]*conn)
	sums := make(map[uint64]int)
	s.mu.Lock()
	for c := range s.conns {
		namespace, spared := c.session.NamespaceID()
		if c.mem.evicted.Load() || c.memoryBytes() <= 0 || spared {
			continue
		}
		by[namespace] = append(by[namespace], c)
		sums[namespace] += c.memoryBytes()
	}
	s.mu.Unlock()
	bound := int(s.Executor.ConnLimits().MemoryBytes.Load())
	if share := bound / anonymousShare; m.anonymous > share {
		for m.anonymous > share-share/8 {
			c := largest(by[0], func(c *conn) bool { return c.mem.anonymous })
			if c == nil {
				break
			}
			sums[0] -= c.memoryBytes()
			evicted = append(evicted, s.evict(c))
		}
	}
	// This is kept in a variable, because an eviction frees that memory only later.
	uncharged := s.unchargedBytes()
	if m.total+uncharged <= bound {
		return evicted
	}
	for m.total+uncharged > bound-bound/8 {
		most, ok := fairshare.Largest(maps.Keys(sums), func(namespace uint64) int { return sums[namespace] })
		if !ok { // Only CLIENT NO-EVICT connections remain.
			break
		}
		c := largest(by[most], func(*conn) bool { return true })
		if c == nil {
			delete(sums, most)
			continue
		}
		sums[most] -= c.memoryBytes()
		uncharged -= c.unchargedBytes()
		evicted = append(evicted, s.evict(c))
	}
	return evicted
}

// largest returns the connection with the most memory among those that satisfy may and aren't evicted yet, or nil.
func largest(list []*conn, may func(*conn) bool) *conn {
	var most *conn
	for _, c := range list {
		if !c.mem.evicted.Load() && may(c) && (most == nil || c.memoryBytes() > most.memoryBytes()) {
			most = c
		}
	}
	return most
}

// unchargedBytes returns the clients' memory that grows without a call of chargeConn: push messages, tracked keys, the unread
// input of handoffs' streams, and input that was read during a wait.
func (s *Server) unchargedBytes() int {
	return s.Sessions.PushAndTrackingBytes() + s.Handoffs.BufferedBytes() + int(s.readAhead.Load())
}

// unchargedBytes returns c's part of Server.unchargedBytes, without tracked keys. A message with several recipients counts in full
// for each recipient.
func (c *conn) unchargedBytes() (bytes int) {
	if p := c.session.PushQueue(); p != nil {
		bytes = p.Bytes()
	}
	if link := c.link.Load(); link != nil {
		bytes += link.BufferBytes()
	}
	if c.stream != nil {
		bytes += c.stream.BufferBytes()
	}
	return bytes + int(c.ahead.held.Load())
}

// memoryBytes returns the total by which c is ranked for eviction. The account's lock must be held.
func (c *conn) memoryBytes() int { return c.mem.held + c.mem.unsent + c.unchargedBytes() }

// evict marks c as evicted and removes it from the account. If c is executing a command, its buffers can't be freed
// yet, and are counted in memoryAccount.lingering. s.memory.mu must be held, and the caller must close c after
// unlocking.
func (s *Server) evict(c *conn) eviction {
	e := eviction{c, c.memoryBytes()}
	lingering := c.mem.held
	s.memory.drop(c)
	// Set evicted before reading busy. serve sets busy before it reads evicted, so at least one of the two sees the
	// other.
	c.mem.evicted.Store(true)
	if c.busy.Load() {
		c.mem.lingering = lingering
		c.mem.lingeringIn, _ = c.session.NamespaceID()
		s.memory.addEvictedBytes(c.mem.lingeringIn, lingering)
	}
	s.Sessions.CountEvicted()
	return e
}

// shrinkIdle wakes the idle connections that have large buffers, so that they free them.
func (s *Server) shrinkIdle(list []*conn, now time.Time) {
	s.memory.mu.Lock()
	defer s.memory.mu.Unlock()
	for _, c := range list {
		last := c.session.LastActive()
		if c.mem.held > shrinkBytes && !c.busy.Load() && now.Sub(last) > shrinkAfter && !last.Equal(c.mem.shrunkAt) {
			c.mem.shrunkAt = last // Wake it once per idle period: a partly read command may keep the buffer large.
			c.shrinkRequested.Store(true)
			c.wake()
		}
	}
}

// resumeAfterWake checks whether a read error only means that conn.wake interrupted the read. If so, it frees unused
// buffers and reports whether the connection can continue.
func (c *conn) resumeAfterWake(err error) bool {
	if !errors.Is(err, os.ErrDeadlineExceeded) || c.server.draining.Load() {
		return false
	}
	c.shrinkRequested.Store(false)
	// Clearing the deadline may cancel the wakeup for a server shutdown, so the caller must check Server.draining
	// again.
	return c.raw.SetReadDeadline(time.Time{}) == nil && c.shrink() == nil
}

// shrink frees the connection's unused buffers.
func (c *conn) shrink() error {
	c.reader.shrink()
	c.session.FreeBuffers()
	return c.reportMemory()
}

// shrinkIfScarce frees the buffers of an answered pipeline while memory is scarce, unless more input is waiting.
func (c *conn) shrinkIfScarce() {
	if c.reader.frugal && c.mem.reported > shrinkBytes && !c.reader.mayHaveMore() {
		_ = c.shrink() // Usage can only shrink, so this evicts nothing.
	}
}

// freeIfEvicted frees all memory of c if c was evicted. An evicted connection's memory is no longer counted, but the socket
// may stay open for a while so that the client can read the error. The session's replies must already be queued for
// sending.
func (c *conn) freeIfEvicted() {
	if c.mem.evicted.Load() {
		c.reader.freeBuffers()
		c.session.Abandon()
		c.server.releaseConnMemory(c)
	}
}

// newSession creates and registers c's session, and connects the session's callbacks to c.
func (c *conn) newSession(id int64, peer command.Peer) {
	c.session = c.server.Sessions.OpenWithID(id, peer, c.server.Limits.OutputBytes, time.Now(), c.requestClose)
	if c.server.Handoffs != nil {
		c.session.AllowHandoff()
	}
	if c.balanced {
		c.session.SetFollowsPrimary()
	}
	c.session.OnBlockingWait(c.watchForDisconnect)
	c.session.OnServerDelay(c.readAheadWhileDelayed)
	c.session.SetSubscribeBarrier(c.publishBarrierWaitFunc)
	c.session.OnNamespaceEnter(c.joinBarrier)
	c.session.OnPushes(c.wake)
	if hasLoops {
		c.session.Suspension.Wake = c.wakeInLoop
	}
	c.session.Out.OnGrow(func() bool { return c.reportMemory() == nil })
}
