package sentinel

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// cutOffAfter is how long a primary may be without its lease before it disconnects its clients.
	cutOffAfter = 3 * time.Second
	// frozenAfter is the gap between two observations, which come every second, that shows that the process was frozen.
	frozenAfter = 2 * time.Second
	// closeAfter is the delay before a connection is closed. It lets the replies of running commands, and messages
	// about the change, reach the client.
	closeAfter = 500 * time.Millisecond
)

// Client is a client's connection.
type Client interface {
	InterruptWaits()
	Close()
}

// Role is the node's role at one moment.
type Role struct {
	Loading   bool // The node has no view or no data, so the other fields mean nothing.
	Primary   bool // In the node's own view.
	Leaseless bool // The node is the primary, but has no valid lease.
	// Grace is how much longer than usual the lease may be missing, because a new primary first waits for its
	// predecessor's lease to expire.
	Grace time.Duration
}

// Disconnector closes connections so that their clients find the new primary. The zero value is ready for use.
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
type Disconnector struct {
	cutOff atomic.Bool

	// Only DetectRoleLoss uses these three fields.
	primary   bool
	leaseless time.Time // When the primary was first seen without a lease; zero if it has one.
	observed  time.Time

	mu      sync.Mutex
	closing map[Client]time.Time // When to close each client.
}

// IsLeaseLost reports whether the node is a primary that has been without its lease for too long.
func (d *Disconnector) IsLeaseLost() bool { return d.cutOff.Load() }

// DetectRoleLoss reports whether, since the last call, the node has become cut off, or has become a replica. A single goroutine
// must call it, about once a second.
func (d *Disconnector) DetectRoleLoss(now time.Time, r Role) (cutOff, demoted bool) {
	frozen := now.Sub(d.observed) > frozenAfter
	d.observed = now
	if r.Loading { // The node answers every command with LOADING.
		d.leaseless = time.Time{}
		return false, false
	}
	demoted = d.primary && !r.Primary
	if d.primary = r.Primary; !r.Leaseless {
		d.leaseless = time.Time{}
		d.cutOff.Store(false)
		return false, demoted
	}
	// A process that was frozen has had no chance to renew its lease, or to hear of its successor.
	if d.leaseless.IsZero() || frozen {
		d.leaseless = now
	}
	return now.Sub(d.leaseless) >= cutOffAfter+r.Grace && !d.cutOff.Swap(true), false
}

// CloseSoon ends a client's waits, and schedules its connection to be closed by CloseDue after a short delay.
func (d *Disconnector) CloseSoon(c Client, now time.Time) {
	c.InterruptWaits()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closing == nil {
		d.closing = make(map[Client]time.Time)
	}
	if _, known := d.closing[c]; !known {
		d.closing[c] = now.Add(closeAfter)
	}
}

// CloseDue closes the connections whose delay has passed.
func (d *Disconnector) CloseDue(now time.Time) {
	var due []Client
	d.mu.Lock()
	for c, at := range d.closing {
		if !now.Before(at) {
			due = append(due, c)
			delete(d.closing, c)
		}
	}
	d.mu.Unlock()
	for _, c := range due {
		c.Close()
	}
}
