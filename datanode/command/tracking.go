package command

import (
	"errors"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/notify/tracking"
)

// This file connects batches to client-side caching. Package tracking explains what clients rely on, and what must hold.

// setTracking sets the session's tracking options. A nil mode turns tracking off.
func (s *Session) setTracking(mode *tracking.Mode) {
	if s.ns.state != nil {
		s.tracking.SetMode(&s.ns.state.tracking, mode)
	}
}

// trackCommand does the client-side caching work after a command of a batch that listens for changes.
func (sc *scratch) trackCommand(c *Ctx, cmd *command) {
	s := c.Session
	ended := tracking.Command{Args: c.Args, Writes: c.Flags&family.FlagWrite != 0, Scripted: s.script.running, Served: c.waiter != nil}
	ended.MayHold = !ended.Served && !s.mayReceiveInvalidations()
	if cmd.readsCacheableKeys() && c.changes.WantsReads(&s.tracking) {
		sc.positions = cmd.Keys.Positions(c.Args, sc.positions[:0])
		ended.Read = sc.positions
	}
	if c.changes.Report != nil {
		ended.Applied = c.handle.Store().Applied().Index
	}
	c.changes.EndCommand(&s.tracking, &ended)
}

// mayReceiveInvalidations reports whether invalidations must keep their order with the session's commands.
func (s *Session) mayReceiveInvalidations() bool {
	return s.tracking.Mode() != nil || s.PushQueue() != nil || s.multi.switchesTracking()
}

// scripting is the group of the commands that run scripts. Their key arguments are only declarations; the reads of the
// commands that a script calls are tracked instead.
const scripting = "scripting"

// readsCacheableKeys reports whether clients may cache what the command reads of its keys.
func (c *command) readsCacheableKeys() bool {
	return c.Flags&family.FlagReadOnly != 0 && c.Group != scripting
}

// resetClientCaching clears the effect of CLIENT CACHING after the command or transaction that it applied to.
func (s *Session) resetClientCaching(cmd *command) {
	if s.tracking.Caching && !s.multi.open && !s.attemptStopped() && !cmd.has(family.TraitKeepsCaching) {
		s.tracking.Caching = false
	}
}

// IsSubscriberOrMonitor reports whether the session is a subscriber or a monitor. Any goroutine may call it.
func (s *Session) IsSubscriberOrMonitor() bool { return s.Subscribed() || s.monitoring.Load() }

// keepInvalidations reports whether the clients of a batch that ended with err may keep their caches. A batch that is
// about to be restarted discards its replies, so keepInvalidations moves the invalidations between them to the front.
func keepInvalidations(parts []batchPart, err error) bool {
	switch {
	case err == nil || errors.Is(err, errChanged):
		return true
	case !errors.Is(err, errRestartBatch) && !errors.Is(err, errSplit):
		return false
	}
	for i := range parts {
		if part := &parts[i]; part.done > 0 {
			var ok bool
			if part.replyStart, ok = part.session.tracking.KeepInvalidationsOnRestart(part.session.Out, part.replyStart); !ok {
				return false
			}
		}
	}
	return true
}

// invalidateSessions tells all clients of a batch to drop their caches. This is needed in two cases. If the batch
// failed, invalidations may have been discarded with its replies. If a full sync replaced the store during the batch,
// the replies may show old values that a client would cache after it has dropped its cache.
func invalidateSessions(parts []batchPart) {
	for i := range parts {
		parts[i].session.tracking.InvalidateAll()
	}
}

// invalidateIfStoreReplaced tells all clients with CLIENT TRACKING to drop their caches if a full sync has replaced the
// node's store. It must be called before any read from the new store.
func (r *Registry) invalidateIfStoreReplaced(handle StoreHandle) {
	if r.tracked.Active() {
		r.tracked.InvalidateIfStoreReplaced(handle.Store())
	}
}

// InvalidateAfterFullSync tells clients with CLIENT TRACKING to drop their caches if a full sync has replaced the
// node's store. Every batch makes the same check, so InvalidateAfterFullSync only matters while no commands arrive.
func (e *Executor) InvalidateAfterFullSync() {
	if !e.sessions.tracked.Active() {
		return
	}
	if handle, err := e.node.Acquire(0); err == nil {
		e.sessions.invalidateIfStoreReplaced(handle)
		handle.Release()
	}
}

// BeginClose must be called as soon as a connection is certain to close, before its last reply is sent, because the
// session stays registered for a while. Clients that redirect their invalidations to the session are told that the
// redirection is broken: at once if messages are still undelivered, and otherwise at their next invalidation.
//
// BeginClose also ends a blocked command. It waits if a batch is serving that command.
func (e *Executor) BeginClose(s *Session) {
	e.removeWaiter(s)
	if s.push.BeginClose() && s.ns.state != nil {
		s.ns.state.tracking.BreakRedirects(&s.tracking, s.ID)
	}
}

// The commands below control client-side caching. They check for errors in the same order as Redis.

func clientTracking(c *Ctx) {
	if c.Session.ns.state == nil { // The connection is to the Sentinel port, which has no keys to track.
		c.Out.OK()
		return
	}
	mode, refusal := tracking.ParseMode(c.Args[3:], func(id int64) bool {
		g, known := c.canSee(c.ex.sessions.find(id))
		return known && g.NamespaceID == c.Session.auth.grant.NamespaceID
	})
	if refusal != "" {
		c.Fail(refusal)
		return
	}
	s := c.Session
	switch {
	case is(c.Args[2], "off"):
		s.setTracking(nil)
		s.tracking.Caching = false
		c.Out.OK()
		return
	case !is(c.Args[2], "on"):
		c.Fail(family.ErrSyntax)
		return
	}
	if refusal := mode.ValidateAndMerge(s.tracking.Mode()); refusal != "" {
		c.Fail(refusal)
		return
	}
	c.openPushQueue()
	c.ex.sessions.tracked.InvalidateIfStoreReplaced(c.handle.Store()) // Note the current store first. Doing so later would invalidate the newly tracked keys.
	s.setTracking(mode)
	c.Out.OK()
}

func clientGetRedir(c *Ctx) { c.Out.Int(c.Session.tracking.Mode().RedirectID()) }

func clientTrackingInfo(c *Ctx) { c.Session.tracking.WriteInfo(c.Out) }

func clientCaching(c *Ctx) { c.Session.tracking.SetCaching(&c.Ctx) }
