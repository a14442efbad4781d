// Package outage measures for how long a group has been refusing writes, so that all held commands share one timeout.
package outage

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// Term identifies a group's primary and its epoch in a view.
type Term struct {
	primary           string
	epoch, switchover uint64
}

// TermOf returns the current term of g, which may be nil.
func TermOf(g *atollpb.Group) Term {
	return Term{g.GetPrimary(), g.GetEpoch(), g.GetPromotion().GetRevision()}
}

// Tracker tracks for how long the group has been refusing writes.
type Tracker struct {
	active      atomic.Bool // Writes are being refused. Successful writes only read this flag.
	probing     atomic.Bool
	mu          sync.Mutex
	at          Term
	since, last time.Time
}

// RecordRefusal records a refused write, and returns when the outage began. A new outage begins if the primary has changed, or
// if no write was attempted for longer than limit.
func (t *Tracker) RecordRefusal(at Term, now time.Time, limit time.Duration) time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.at != at || !t.active.Load() || now.Sub(t.last) > limit {
		t.at, t.since = at, now
		t.active.Store(true)
	}
	t.last = now
	return t.since
}

// BeginProbe reports whether the caller should try the group. Once an outage has lasted for limit, only one caller at a time does.
// If ok is true, the caller must call end after its attempt.
func (t *Tracker) BeginProbe(at Term, now time.Time, limit time.Duration) (end func(), ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.at != at || !t.active.Load() || now.Sub(t.last) > limit || t.last.Sub(t.since) < limit {
		return func() {}, true
	}
	return func() { t.probing.Store(false) }, t.probing.CompareAndSwap(false, true)
}

// End records that a write was accepted.
func (t *Tracker) End() {
	if t.active.Load() {
		t.active.Store(false)
	}
}
