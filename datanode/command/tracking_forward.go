package command

import (
	"context"
	"hash/maphash"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/tidwall/redcon"
)

// Tracking of forwarded commands.
//
// A client of a replica is tracked by the replica, which sends invalidations as it applies entries. But a script, a transaction or XREAD BLOCK reads
// on the primary, and only the primary knows which keys it has read. It reports them with the reply, together with the index of the entry at which they
// were read (tracking_key_report.go).
//
// Adding these keys to the table is not enough, because the reply and the log travel separately:
//
//   - The replica may have applied a later change of a key before the reply arrives. So it notes the index of the last change of each key, by hash
//     (recentChanges). A key that has changed after the reported index is invalidated right behind the reply. A hash collision costs the client one read.
//   - The replica may not have reached the reported index yet. It waits for that, as the session's next read would. Invalidations of the changes that the
//     reply shows then stand before the reply, and a read that a failover has undone is noticed.
//   - With NOLOOP, the client's own write may be applied before the reply tells that it was the client's. So its invalidations are deferred while the
//     call is under way, for ApplyTimeout at most, and those of its own writes are dropped then (tracking_noloop.go).
//
// In every doubt the client is told to drop more: the keys that it has read if the replica can't catch up, and its whole cache if the keys are
// unknown, because there were too many or the primary runs an earlier release.

const (
	recentSlots = 1024
	// trackedCallBytesMax bounds the reported keys that a replica holds for one batch.
	trackedCallBytesMax = 4 * keyReportBytesMax
)

// recentChanges has, for each hash of a key, the index of the last entry that has changed such a key on this replica. A namespace gets a new one when
// all its keys are invalidated.
type recentChanges struct {
	seed  maphash.Seed
	slots [recentSlots]atomic.Uint64
}

func (r *recentChanges) of(key []byte) *atomic.Uint64 {
	return &r.slots[maphash.Bytes(r.seed, key)%recentSlots]
}

// recentChanges returns the namespace's, which the first forwarded command of a tracking client allocates.
func (tr *tracking) recentChanges() *recentChanges {
	for {
		if r := tr.recent.Load(); r != nil {
			return r
		}
		tr.recent.CompareAndSwap(nil, &recentChanges{seed: maphash.MakeSeed()})
	}
}

// trackedCall is a call to the primary whose keys matter for the session's tracking. Its methods do nothing on nil.
type trackedCall struct {
	ex       *Executor
	session  *Session
	plan     []planned
	recent   *recentChanges
	deferral *deferral // nil without NOLOOP
	caching  bool      // CLIENT CACHING was called for the first command
	switches bool      // the call is a transaction that contains CLIENT TRACKING or CLIENT CACHING
	reads    bool      // the primary is asked for the keys that are read

	reports []commandReport
	bytes   int  // of reports
	unknown bool // the client has read keys that were not reported
}

// commandReport is the report of one command.
type commandReport struct {
	*atollpb.KeyReport
	epoch     uint64
	remembers bool
}

// trackCall returns nil if the planned commands need no report. Otherwise the caller calls beforeReply and afterReply.
func (e *Executor) trackCall(s *Session, plan []planned, cmds []redcon.Command) *trackedCall {
	mode, switches := s.tracking.mode(), s.isExec(&plan[0]) && e.switchesTracking(s)
	if mode == nil && !switches {
		return nil
	}
	c := &trackedCall{ex: e, session: s, plan: plan, caching: s.tracking.caching, switches: switches}
	for i := range plan {
		c.reads = c.reads || c.remembers(i)
	}
	if mode != nil && mode.noLoop {
		c.deferral = &deferral{ex: e, tracker: s.tracking.tracker.Load()}
		if args := cmds[0].Args; plan[0].cmd.Blocks(args) {
			c.deferral.only = args[1:]
		}
		c.deferral.tracker.deferral.Store(c.deferral)
	}
	if !c.reads && c.deferral == nil {
		return nil
	}
	if mode != nil && c.reads {
		c.recent = s.ns.state.tracking.recentChanges()
	}
	return c
}

// switchesTracking reports whether the session's transaction may change what is tracked of its own reads.
func (e *Executor) switchesTracking(s *Session) bool {
	for i := range s.multi.cmds {
		if args := s.multi.cmds[i].Args; len(args) > 1 && is(args[0], "client") && (is(args[1], "tracking") || is(args[1], "caching")) {
			return true
		}
	}
	return false
}

// remembers reports whether the i-th command may read keys of which the client keeps copies.
func (c *trackedCall) remembers(i int) bool {
	s, flags := c.session, c.plan[i].cmd.Flags
	if s.isExec(&c.plan[i]) {
		flags = s.multi.flags
	}
	return flags&(family.FlagScript|family.FlagReadOnly) != 0 && (c.switches || s.tracking.mode().remembers(c.caching && i == 0))
}

// answered takes the primary's reply to the i-th command.
func (c *trackedCall) answered(i int, r *ForwardReply) {
	if c == nil {
		return
	}
	keys, remembers := r.Outcome.GetKeys(), c.remembers(i)
	c.bytes += argumentMemory(keys.GetRead(), queuedArgOverhead) + argumentMemory(keys.GetOverwritten(), queuedArgOverhead) + argumentMemory(keys.GetWritten(), queuedArgOverhead)
	switch {
	case r.Outcome == nil || keys.GetIncomplete() || c.bytes > trackedCallBytesMax:
		c.unknown = c.unknown || remembers
	case len(keys.GetWritten()) > 0 || remembers && len(keys.GetRead())+len(keys.GetOverwritten()) > 0:
		c.reports = append(c.reports, commandReport{keys, r.Epoch, remembers})
	}
}

// beforeReply waits until this replica shows what the commands have read and written, and puts the invalidations up to then in front of their replies,
// which begin at start.
func (c *trackedCall) beforeReply(ctx context.Context, start int) {
	if c == nil {
		return
	}
	e, s := c.ex, c.session
	if len(c.reports) > 0 {
		index := uint64(0)
		for _, r := range c.reports {
			index = max(index, r.GetIndex())
		}
		ctx, done := s.conn.withTimeout(ctx, e.limits.ApplyTimeout)
		_ = e.node.WaitApplied(ctx, index) // shows tells what has come of it
		done()
	}
	if c.deferral != nil {
		c.deferral.close(c.ownWrites)
	}
	if (len(c.reports) > 0 || c.unknown) && s.output.mode == replyOn {
		end := s.Out.Len()
		s.takeInvalidations(true)
		s.Out.PutBefore(start, end)
	}
}

// afterReply adds the keys that were read to the table, or invalidates them behind the replies.
func (c *trackedCall) afterReply() {
	if c == nil {
		return
	}
	e, s := c.ex, c.session
	t, mode := s.tracking.tracker.Load(), s.tracking.mode()
	if mode == nil || mode.bcast {
		return
	}
	if c.unknown {
		e.invalidateSession(s)
		return
	}
	for _, r := range c.reports {
		if !r.remembers {
			continue
		}
		// A key enters the table before the checks, and the applier notes a change before it looks at the table: one of the two sees the other.
		for _, key := range r.GetRead() {
			e.trackKey(t, key, false)
		}
		stale := r.GetOverwritten()
		current := c.recent != nil && c.recent == t.of.tracking.recent.Load() && c.hasApplied(r)
		for _, key := range r.GetRead() {
			if !current || c.recent.of(key).Load() > r.GetIndex() {
				stale = append(stale, key)
			}
		}
		for _, key := range stale {
			e.invalidate([]*tracker{t}, &invalidation{of: &t.of.hub.account, keys: [][]byte{key}})
		}
	}
}

// hasApplied reports whether this node is a replica that has applied the entry of a report, and nothing of another epoch since.
func (c *trackedCall) hasApplied(r commandReport) bool {
	handle, err := c.ex.node.Acquire(c.session.auth.grant.NamespaceID)
	if err != nil {
		return false
	}
	defer handle.Release()
	at := handle.Store().Applied()
	return !handle.Primary() && at.Epoch == r.epoch && at.Index >= r.GetIndex()
}

// ownWrites returns the changes that the session's own commands have made.
func (c *trackedCall) ownWrites() map[ownWrite]bool {
	own := make(map[ownWrite]bool)
	for _, r := range c.reports {
		if len(r.GetWritten()) > 0 && c.hasApplied(r) {
			for _, key := range r.GetWritten() {
				own[ownWrite{r.GetIndex(), string(key)}] = true
			}
		}
	}
	return own
}
