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
// A replica tracks its own clients, and sends invalidations as it applies log entries. But a script, a transaction or
// XREAD BLOCK may read on the primary, and only the primary knows which keys it has read. The primary reports these
// keys with the reply, together with the log index at which they were read (tracking_key_report.go).
//
// Adding the keys to the tracking table is not enough, because the reply and the log travel separately:
//
//   - The replica may apply a later change of a key before the reply arrives. So it records the index of each key's
//     last change, by hash (recentChanges). A key that changed after the reported index is invalidated right after the
//     reply. A hash collision only costs the client one read.
//   - The replica may not have reached the reported index yet. It waits for that index, as the session's next read
//     would. Invalidations for the changes that the reply shows then precede the reply, and a read that a failover has
//     undone is detected.
//   - With NOLOOP, the replica may apply the client's own write before the reply identifies it as the client's. So the
//     client's invalidations are deferred during the call, for at most ApplyTimeout, and those of its own writes are
//     then dropped (tracking_noloop.go).
//
// The reply to any write of a tracking client waits for the write's entry too. If it didn't, the client would read the
// old value from its cache until the invalidation arrives.
//
// When in doubt, the replica invalidates more. It invalidates the client's whole cache if it can't catch up, or if the
// keys are unknown, because there were too many or the primary runs an earlier release.

const (
	recentSlots = 1024
	// trackedCallBytesMax limits the size of the reported keys that a replica holds for one forwarded batch.
	trackedCallBytesMax = 4 * keyReportBytesMax
)

// recentChanges maps the hash of a key to the index of the last log entry that changed a key with that hash on this
// replica. It is replaced whenever all keys of the namespace are invalidated.
type recentChanges struct {
	seed  maphash.Seed
	slots [recentSlots]atomic.Uint64
}

func (r *recentChanges) of(key []byte) *atomic.Uint64 {
	return &r.slots[maphash.Bytes(r.seed, key)%recentSlots]
}

// recentChanges returns the namespace's recentChanges, and allocates it on first use.
func (tr *tracking) recentChanges() *recentChanges {
	for {
		if r := tr.recent.Load(); r != nil {
			return r
		}
		tr.recent.CompareAndSwap(nil, &recentChanges{seed: maphash.MakeSeed()})
	}
}

// trackedCall holds the client-side caching state of commands that a replica forwards to the primary. The methods
// answered, beforeReply and afterReply do nothing on a nil trackedCall.
type trackedCall struct {
	ex       *Executor
	session  *Session
	plan     []planned
	recent   *recentChanges
	deferral *deferral // Nil without NOLOOP.
	caching  bool      // CLIENT CACHING was called for the first command.
	switches bool      // The call is a transaction that contains CLIENT TRACKING or CLIENT CACHING.
	reads    bool      // The primary is asked to report the keys that the call reads.

	reports []commandReport
	index   uint64 // The last log entry that the commands have written, or that a report names.
	bytes   int    // The size of the reported keys.
	unknown bool   // The client has read keys that were not reported.
}

// commandReport holds the keys that the primary has reported for one command.
type commandReport struct {
	*atollpb.KeyReport
	epoch     uint64
	remembers bool
}

// trackCall prepares client-side caching for commands that are about to be forwarded. It returns nil if the client
// doesn't track keys. Otherwise the caller must call beforeReply and afterReply.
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
	if mode != nil && c.reads {
		c.recent = s.ns.state.tracking.recentChanges()
	}
	return c
}

// switchesTracking reports whether the session's transaction contains CLIENT TRACKING or CLIENT CACHING, which may
// change which of its reads are tracked.
func (e *Executor) switchesTracking(s *Session) bool {
	for i := range s.multi.cmds {
		if args := s.multi.cmds[i].Args; len(args) > 1 && is(args[0], "client") && (is(args[1], "tracking") || is(args[1], "caching")) {
			return true
		}
	}
	return false
}

// remembers reports whether command i may read keys that the client caches.
func (c *trackedCall) remembers(i int) bool {
	s, flags := c.session, c.plan[i].cmd.Flags
	if s.isExec(&c.plan[i]) {
		flags = s.multi.flags
	}
	return flags&(family.FlagScript|family.FlagReadOnly) != 0 && (c.switches || s.tracking.mode().remembers(c.caching && i == 0))
}

// answered stores the key report from the primary's reply to command i.
func (c *trackedCall) answered(i int, r *ForwardReply) {
	if c == nil {
		return
	}
	if p := &c.plan[i]; c.session.mayWrite(p) || p.flags&family.FlagScript != 0 {
		c.index = max(c.index, r.Index)
	}
	keys, remembers := r.Outcome.GetKeys(), c.remembers(i)
	c.bytes += argumentsSize(keys.GetRead(), queuedArgOverhead) + argumentsSize(keys.GetOverwritten(), queuedArgOverhead) + argumentsSize(keys.GetWritten(), queuedArgOverhead)
	switch {
	case r.Outcome == nil || keys.GetIncomplete() || c.bytes > trackedCallBytesMax:
		c.unknown = c.unknown || remembers
	case len(keys.GetWritten()) > 0 || remembers && len(keys.GetRead())+len(keys.GetOverwritten()) > 0:
		c.reports = append(c.reports, commandReport{keys, r.Epoch, remembers})
		c.index = max(c.index, keys.GetIndex())
	}
}

// beforeReply waits until this replica has applied what the commands read and wrote. It then inserts the invalidations
// queued so far before the commands' replies, which begin at offset start.
func (c *trackedCall) beforeReply(ctx context.Context, start int) {
	if c == nil {
		return
	}
	e, s := c.ex, c.session
	behind := c.index > 0 && e.awaitApplied(ctx, s, c.index) != nil
	if c.deferral != nil {
		c.deferral.close(c.ownWrites)
	}
	if behind {
		e.invalidateSession(s)
	}
	if (c.index > 0 || c.unknown) && s.output.mode == replyOn {
		end := s.Out.Len()
		s.takeInvalidations(true)
		s.Out.MoveTailBefore(start, end)
	}
}

// afterReply adds the keys that were read to the tracking table. Keys that may have changed since the read are
// invalidated after the replies.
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
		// Add the keys to the tracking table before checking for recent changes. The goroutine that applies log entries
		// does the reverse: it records a change, and then looks at the table. So a concurrent change is noticed by at
		// least one of the two goroutines.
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
			e.invalidate([]*tracker{t}, &invalidation{of: t.of.hub.Account(), keys: [][]byte{key}})
		}
	}
}

// hasApplied reports whether this node is a replica that has applied the report's log entry, and is still in the
// report's epoch.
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
