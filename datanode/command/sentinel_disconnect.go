package command

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/store"
)

// Sending clients away.
//
// A Sentinel client asks for the primary only when it connects. Some also listen for +switch-master or react to READONLY, but a closed connection is
// the only signal that all of them follow. So a node closes its clients' connections when they would get nowhere by staying:
//
//   - It is the primary in its view, and has had no lease for a while. It is cut off from the metadata service and from its group, so it won't hear of
//     its successor. Until it has a lease again, a command on data is answered with READONLY and its connection is closed too. A short lapse closes
//     nothing: commands wait for the lease, or for the view that names the next primary.
//   - Another node has become the primary, and this one doesn't forward writes.

const (
	// cutOffAfter is how long a primary may be without its lease before it sends its clients away.
	cutOffAfter = 3 * time.Second
	// closeAfter gives commands that are running, and messages about the change, time to reach the clients whose connections are closed.
	closeAfter = 500 * time.Millisecond
)

// roleState is what a node remembers of its role, and of the connections that it is about to close.
type roleState struct {
	cutOff atomic.Bool

	// Of the goroutine that calls TellPlaces.
	primary   bool
	leaseless time.Time // when the primary was first seen without a lease; zero: it has one

	mu      sync.Mutex
	closing map[*Session]time.Time // and from when on
}

// closeSoon has a session stop waiting, and ends it after closeAfter.
func (s *roleState) closeSoon(session *Session, now time.Time) {
	session.Hurry()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing == nil {
		s.closing = make(map[*Session]time.Time)
	}
	if _, known := s.closing[session]; !known {
		s.closing[session] = now.Add(closeAfter)
	}
}

// due removes and returns the sessions whose time is over.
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

// lacksLease reports whether a store leads its group and may not answer.
func lacksLease(st *store.Store) bool {
	return st.Role() == store.Primary && !st.IsSettled(0, store.Async)
}

// checkCutOff takes the place of checkPrimary on a primary that is cut off. It refuses a client's commands on data. A forwarded command is left to its
// own node.
func (c *candidate) checkCutOff() string {
	switch s := c.session; {
	case s.batcher.planning: // every reply of a cross-connection batch would wait for the lease, and such a batch takes no forwarded command
		c.forward = true
	case c.cmd.usesStore() && s.registry != nil:
		c.ex.sentinel.announcer.role.closeSoon(s, c.ex.env.Clock())
		return string(errCutOff)
	}
	return ""
}

// disconnectClients closes the connections that should look for another node.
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
		// A demoted node is still a good Sentinel.
		if _, anonymous := session.AnonymousSince(); cutOff || !anonymous && !session.Peer.Sentinel {
			s.closeSoon(session, now)
		}
	}
	if cutOff {
		e.log.Warn("this primary has no lease, and closes its clients' connections so that they look for another")
	} else {
		e.log.Info("this node is no longer the primary and refuses writes, so it closes its clients' connections")
	}
}

// observeRole reports whether the node has been cut off since the last call, or has become a replica that refuses writes.
func (e *Executor) observeRole(now time.Time) (cutOff, demoted bool) {
	s := &e.sentinel.announcer.role
	handle, err := e.node.Acquire(0)
	if err != nil { // every command is answered with LOADING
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
	if s.leaseless.IsZero() {
		s.leaseless = now
	}
	wait := cutOffAfter
	if f := e.node.Facts(); !f.leaseExpired(f.NodeID) { // a new primary waits for its predecessor's lease to end
		wait += time.Duration(handle.Group().GetRecord().GetFailoverAfterMs()) * time.Millisecond
	}
	return now.Sub(s.leaseless) >= wait && !s.cutOff.Swap(true), false
}
