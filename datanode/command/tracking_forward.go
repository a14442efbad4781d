package command

import (
	"context"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/notify/tracking"
	"github.com/tidwall/redcon"
)

// trackedCall connects commands that a replica forwards to their tracking.Call. The methods recordReply, beforeReply and
// afterReply do nothing on a nil trackedCall.
type trackedCall struct {
	*tracking.Call
	ex       *Executor
	session  *Session
	plan     []planned
	caching  bool // CLIENT CACHING was called for the first command.
	switches bool // The call is a transaction that contains CLIENT TRACKING or CLIENT CACHING.
}

// beginTrackedCall prepares client-side caching for commands that are about to be forwarded. It returns nil if the client
// doesn't track keys. Otherwise the caller must call beforeReply and afterReply.
func (e *Executor) beginTrackedCall(s *Session, plan []planned, cmds []redcon.Command) *trackedCall {
	mode, switches := s.tracking.Mode(), s.isExec(&plan[0]) && s.multi.switchesTracking()
	if mode == nil && !switches {
		return nil
	}
	c := &trackedCall{ex: e, session: s, plan: plan, caching: s.tracking.Caching, switches: switches}
	o := tracking.CallOptions{Applied: c.hasApplied}
	for i := range plan {
		o.Reads = o.Reads || c.mayReadTrackedKeys(i)
	}
	if args := cmds[0].Args; plan[0].cmd.MayBlock(args) {
		o.BlockingArgs = args[1:]
	}
	c.Call = s.tracking.BeginForwardedCall(o)
	return c
}

// mayReadTrackedKeys reports whether command i may read keys that the client caches.
func (c *trackedCall) mayReadTrackedKeys(i int) bool {
	s, flags := c.session, c.plan[i].cmd.Flags
	if s.isExec(&c.plan[i]) {
		flags = s.multi.flags
	}
	return flags&(family.FlagScript|family.FlagReadOnly) != 0 && (c.switches || s.tracking.Mode().TracksRead(c.caching && i == 0))
}

// recordReply stores the key report from the primary's reply to command i.
func (c *trackedCall) recordReply(i int, r *ForwardReply) {
	if c == nil {
		return
	}
	var written uint64
	if p := &c.plan[i]; c.session.countsAsWrite(p) || p.flags&family.FlagScript != 0 {
		written = r.Index
	}
	c.RecordReply(r.Outcome, r.Epoch, written, c.mayReadTrackedKeys(i))
}

// beforeReply waits until this replica has applied what the commands read and wrote. It then inserts the invalidations
// queued so far before the commands' replies, which begin at offset start.
func (c *trackedCall) beforeReply(ctx context.Context, start int) {
	if c == nil {
		return
	}
	e, s := c.ex, c.session
	behind := c.RequiredLogIndex() > 0 && e.awaitApplied(ctx, s, c.RequiredLogIndex()) != nil
	c.BeforeReply(s.Out, start, s.RepliesSuppressed(), behind)
}

// afterReply adds the keys that were read to the tracking table.
func (c *trackedCall) afterReply() {
	if c != nil {
		c.AfterReply()
	}
}

// hasApplied implements tracking.CallOptions.Applied.
func (c *trackedCall) hasApplied(epoch, index uint64) bool {
	handle, err := c.ex.node.Acquire(c.session.auth.grant.NamespaceID)
	if err != nil {
		return false
	}
	defer handle.Release()
	at := handle.Store().Applied()
	return !handle.Primary() && at.Epoch == epoch && at.Index >= index
}
