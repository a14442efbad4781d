package command

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/store"
)

// Disconnecting clients so that they find the new primary.
//
// A Sentinel client asks for the primary only when it connects. Some clients also listen for +switch-master or react to
// READONLY, but a closed connection is the only signal that all of them follow. So a node closes its clients'
// connections in two cases:
//
//   - It is the primary in its own view, but has had no lease for a while. It is then cut off from the metadata service
//     and from its group, and won't learn of its successor. Until it has a lease again, a data command gets READONLY
//     and its connection is closed too. A short gap in the lease closes nothing: commands wait for the lease, or for a
//     view that names the next primary.
//   - Another node has become the primary, and this node doesn't forward writes.

const (
	// cutOffAfter is how long a primary may be without its lease before it disconnects its clients.
	cutOffAfter = 3 * time.Second
	// frozenAfter is the gap between two checks of the role, which come every second, that shows that the process was frozen.
	frozenAfter = 2 * time.Second
	// closeAfter is the delay before a connection is closed. It lets the replies of running commands, and messages
	// about the change, reach the client.
	closeAfter = 500 * time.Millisecond
)

// roleState holds the node's last observed role, and the connections that it is about to close.
type roleState struct {
	cutOff atomic.Bool

	// Only the goroutine that calls Executor.AnnounceTopologyChanges to announce role changes uses these three fields.
	primary   bool
	leaseless time.Time // When the primary was first seen without a lease; zero if it has one.
	observed  time.Time // When the role was last checked.

	mu      sync.Mutex
	closing map[*Session]time.Time // When to close each session.
}

// closeSoon interrupts a session's waits, and schedules it to be closed after closeAfter.
func (s *roleState) closeSoon(session *Session, now time.Time) {
	session.InterruptWaits()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing == nil {
		s.closing = make(map[*Session]time.Time)
	}
	if _, known := s.closing[session]; !known {
		s.closing[session] = now.Add(closeAfter)
	}
}

// due removes and returns the sessions that are due to be closed.
func (s *roleState) due(now time.Time) (list []*Session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for session, at := range s.closing {
		if !now.Before(at) {
			list = append(list, session)
			delete(s.closing, session)
		}
	}
	return list
}

// lacksLease reports whether the store is the primary but has no valid lease, and so may not answer clients.
func lacksLease(st *store.Store) bool {
	return st.Role() == store.Primary && !st.IsDurable(0, store.Async)
}

// checkCutOff replaces checkPrimary on a primary that is cut off from its group. It refuses the data commands of this
// node's own clients, and schedules their connections to be closed. Forwarded commands pass, and are left to the
// replica that sent them.
func (c *candidate) checkCutOff() string {
	switch s := c.session; {
	// In a batch shared by several connections, this command would make all replies wait for the lease. Marking the
	// command for forwarding keeps it out of that batch.
	case s.batcher.planning:
		c.forward = true
	case c.cmd.usesStore() && s.kind == sessionClient:
		c.ex.sentinel.announcer.role.closeSoon(s, c.ex.env.Clock())
		return string(errCutOff)
	}
	return ""
}

// disconnectClients closes the connections of clients that should look for another node.
func (e *Executor) disconnectClients() {
	s, now := &e.sentinel.announcer.role, e.env.Clock()
	for _, session := range s.due(now) {
		session.Close()
	}
	cutOff, demoted := e.observeRole(now)
	if !cutOff && !demoted {
		return
	}
	for _, session := range e.sessions.All() {
		// A demoted node can still answer Sentinel queries, so Sentinel clients stay connected. Sessions that follow
		// the primary are handed off. The grant is read first, because that orders the check after the session's setup.
		if g := session.sharedGrant(); cutOff || g.Valid() && !session.Peer.Sentinel && !session.followsPrimary(&g) {
			s.closeSoon(session, now)
		}
	}
	if cutOff {
		e.log.Warn("this primary has no lease: closing client connections so that the clients look for another primary")
	} else {
		e.log.Info("this node is no longer the primary and refuses writes, so it closes its clients' connections")
	}
}

// observeRole reports whether, since the last call, the node has become cut off or has become a replica that refuses
// writes.
func (e *Executor) observeRole(now time.Time) (cutOff, demoted bool) {
	s := &e.sentinel.announcer.role
	frozen := now.Sub(s.observed) > frozenAfter
	s.observed = now
	handle, err := e.node.Acquire(0)
	if err != nil { // The node is loading, and answers every command with LOADING.
		s.leaseless = time.Time{}
		return false, false
	}
	defer handle.Release()
	demoted = s.primary && !handle.Primary() && !e.limits.ForwardWrites
	if s.primary = handle.Primary(); !s.primary || !lacksLease(handle.Store()) {
		s.leaseless = time.Time{}
		s.cutOff.Store(false)
		return false, demoted
	}
	// A process that was frozen has had no chance to renew its lease, or to hear of its successor.
	if s.leaseless.IsZero() || frozen {
		s.leaseless = now
	}
	wait := cutOffAfter
	if f := e.node.Facts(); !f.leaseExpired(f.NodeID) { // A new primary first waits for its predecessor's lease to expire.
		wait += time.Duration(handle.Group().GetRecord().GetFailoverAfterMs()) * time.Millisecond
	}
	return now.Sub(s.leaseless) >= wait && !s.cutOff.Swap(true), false
}
