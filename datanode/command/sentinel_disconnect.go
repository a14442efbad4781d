package command

import (
	"time"

	"github.com/atolldb/atoll/datanode/command/internal/failover/sentinel"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
)

// This file chooses the sessions that are closed so that their clients find the new primary. sentinel.Disconnector
// explains when and why.

// lacksLease reports whether the store is the primary but has no valid lease, and so may not answer clients.
func lacksLease(st *store.Store) bool {
	return st.Role() == store.Primary && !st.IsDurable(0, store.Async)
}

// HandleTopologyChanges publishes Sentinel events for changes of the primary and the replicas, and closes the
// connections of clients that should move to another node. A single goroutine must call it, for each new view and about
// once a second.
func (e *Executor) HandleTopologyChanges(v *tenant.View) {
	if v == nil {
		return
	}
	e.announcer.Announce(v)
	now := e.env.Clock()
	e.disconnector.CloseDue(now)
	cutOff, demoted := e.disconnector.DetectRoleLoss(now, currentRole(e.node))
	if !cutOff && (!demoted || e.limits.ForwardWrites) {
		return
	}
	for _, session := range e.sessions.All() {
		// A demoted node can still answer Sentinel queries, so Sentinel clients stay connected. Sessions that follow
		// the primary are handed off. The grant is read first, because that orders the check after the session's setup.
		if g := session.info.sharedGrant(); cutOff || g.Valid() && !session.Peer.Sentinel && !session.followsPrimary(&g) {
			e.disconnector.CloseSoon(session, now)
		}
	}
	if cutOff {
		e.log.Warn("this primary has no lease: closing client connections so that the clients look for another primary")
	} else {
		e.log.Info("this node is no longer the primary and refuses writes, so it closes its clients' connections")
	}
}

// currentRole returns the node's role and the state of its lease.
func currentRole(node Node) sentinel.Role {
	handle, err := node.Acquire(0)
	if err != nil {
		return sentinel.Role{Loading: true}
	}
	defer handle.Release()
	r := sentinel.Role{Primary: handle.Primary(), Leaseless: handle.Primary() && lacksLease(handle.Store())}
	if r.Leaseless && !reportsExpiredLease(node) {
		r.Grace = time.Duration(handle.Group().GetRecord().GetFailoverAfterMs()) * time.Millisecond
	}
	return r
}

// reportsExpiredLease reports whether the node has told its replicas that its lease as the primary has expired.
func reportsExpiredLease(node Node) bool {
	status := topologyStatus(node.Facts(), false)
	return status.LeaseExpired(status.NodeID)
}
