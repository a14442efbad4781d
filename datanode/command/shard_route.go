package command

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/notify/tracking"
	"github.com/atolldb/atoll/datanode/command/internal/observe/info"
	"github.com/atolldb/atoll/datanode/command/internal/shard/route"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/tidwall/redcon"
)

// This file passes requests of a sharded namespace to the session's Router, and turns their results into replies.
// Package route explains the design, and shard_route_target.go has the other end of its links.

// routeState is a session's part in routing.
type routeState struct {
	client    *routeClient // Nil until the session first needs a Router.
	router    *route.Router
	written   map[uint32]uint64 // See route.Config.Written.
	broadcast *tracking.Mode    // The BCAST mode that all groups have been given.
	// rulesRevision is the view in which the session has got its token's current rules. Only a routed session checks the commands
	// that its scripts call, so it must not use an older view.
	rulesRevision uint64
}

// reset ends the routed sessions of a session that leaves its namespace.
func (r *routeState) reset() {
	r.router.Close()
	*r = routeState{}
}

// execute has the Router execute the planned requests, releases the handle, and returns the number of requests answered.
func (c *routeClient) execute(ctx context.Context, handle StoreHandle, cmds []redcon.Command, plan []planned) int {
	e := c.ex
	s := c.s
	first := &plan[0]
	settings := c.settings()
	if first.cmd.Kind == family.KindFlush {
		settings.Flush = *c.newFlush(handle.Store())
	}
	handle.Release()
	cmds = c.checkLimits(plan, nextRound(cmds))
	if len(cmds) == 0 {
		return 1
	}
	sources := newScriptSources(s)
	defer sources.release()
	var queued [][][]byte
	switch {
	case s.isExec(first):
		var err error
		queued, err = e.queuedForPrimary(s, &sources)
		if errors.Is(err, ErrSessionsUnsupported) {
			return c.refuse(first, "ERR AUTH and HELLO are not allowed in a transaction whose keys are in another group")
		} else if err != nil {
			return c.refuse(first, Error(ErrorText(err)))
		}
		if s.multi.switchesTracking() { // The routed session doesn't get the commands that say which reads are tracked.
			settings.Tracking = settings.Tracking.ForAllReads()
		}
	case first.mayBlock(cmds[0].Args):
		s.request.mayBlock = true
		settings.Blocked = s.request.blockedFor(e.env.Clock())
		if first.cmd.isWait() && s.writes.last.Index > 0 {
			s.route.written[e.groupID()] = 0 // WAIT also covers the writes that have bypassed the Router.
		}
	case first.flags&family.FlagExclusive != 0 && first.cmd.route != nil:
		// All shards must apply flushes and changes of functions in the same order.
		if !c.awaitExclusiveTurn(ctx) {
			return c.refuse(first, errClosingSoon)
		}
		defer s.ns.state.routedExclusive.Release()
	}
	c.addRequests(cmds, plan, queued)
	s.conn.awaitsShards.Store(!first.mayBlock(cmds[0].Args))
	c.run(ctx, settings)
	s.conn.awaitsShards.Store(false)
	return c.recordRound()
}

// nextRound returns the leading commands that fit into one round, and at least one.
func nextRound(cmds []redcon.Command) []redcon.Command {
	size := 0
	for i := range cmds {
		size += len(cmds[i].Raw)
		if i > 0 && size > route.RoundBytesMax {
			return cmds[:i]
		}
	}
	return cmds
}

// checkLimits returns the leading commands that the namespace's limits admit. If there are none, it has answered the first.
func (c *routeClient) checkLimits(plan []planned, cmds []redcon.Command) []redcon.Command {
	if c.s.ns.restrictions == nil || plan[0].cmd.reportsCounters() {
		return cmds
	}
	cmds, refusal := c.ex.checkLimitsBeforeForward(c.s, plan, cmds)
	if len(cmds) == 0 {
		c.refuse(&plan[0], refusal)
	}
	return cmds
}

func (c *routeClient) addRequests(cmds []redcon.Command, plan []planned, queued [][][]byte) {
	for i := range cmds {
		c.s.route.router.Add(c.request(&plan[i], &cmds[i], queued))
	}
	c.cmds = cmds
	c.plan = plan
	c.answered = 0
	c.replyBytes = 0
	c.began = c.ex.elapsed()
}

// finish finishes a round that an event loop has started, and returns the number of requests answered.
func (c *routeClient) finish(ctx context.Context) int {
	c.s.route.router.Finish(ctx)
	c.s.conn.awaitsShards.Store(false)
	return c.recordRound()
}

// recordRound counts the requests that a round has answered, and returns their number.
func (c *routeClient) recordRound() int {
	e, s := c.ex, c.s
	if n := c.answered; n > 0 {
		took := e.elapsed() - c.began
		if s.Blocked() {
			took = 0
		}
		e.stats.countCommands(s, c.plan[:n], took/time.Duration(n))
		e.stats.countTraffic(s, c.cmds[:n], c.replyBytes, 0)
		s.resetClientCaching(nil)
	}
	c.cmds = nil
	c.plan = nil
	return c.answered
}

func (c *routeClient) settings() route.Settings {
	s := c.s
	return route.Settings{
		DB: s.DB, Proto: s.Out.Proto(), Name: s.Name(), NoTouch: s.noTouch.Load(), MinRevision: s.route.rulesRevision,
		Tracking: s.tracking.Mode(), Caching: s.tracking.Caching,
	}
}

// run executes the requests that were added to the Router.
func (c *routeClient) run(ctx context.Context, settings route.Settings) {
	s, v := c.s, c.s.auth.view
	s.route.router.Run(ctx, v, settings, s.ns.clusterMode)
	if settings.Tracking == nil || s.ns.clusterMode {
		return
	}
	// The invalidation for a new shard map may have overtaken replies that were read under the old one.
	if now, _ := c.View(); now != v && route.MapVersion(now, s.ns.state.id) != route.MapVersion(v, s.ns.state.id) {
		c.InvalidationsLost()
	}
}

// newFlush numbers a flush of the shards that the session's commands cover.
func (c *routeClient) newFlush(data *store.Store) *store.SharedFlush {
	shards, slots := c.s.ns.shards, 0
	for _, shard := range shards.list {
		if shard.local || !c.s.ns.clusterMode {
			slots += shard.Slots.Len()
		}
	}
	return data.Shard(shards.first.ID).NewSharedFlush(shards.group, slots)
}

func (c *routeClient) awaitExclusiveTurn(ctx context.Context) bool {
	return c.Wait(ctx, false, func(ctx context.Context) error {
		select {
		case c.s.ns.state.routedExclusive.Slot() <- struct{}{}:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}) == nil
}

// refuse answers a request without routing it.
func (c *routeClient) refuse(p *planned, refusal Error) (answered int) {
	start := c.s.Out.Len()
	c.s.replyRefusal(&planned{cmd: p.cmd, refusal: string(refusal)})
	c.s.finishReplies(start, p.flags)
	c.ex.stats.countRejected(c.s, p.cmd, 1)
	c.s.countIfShardRefusal(p, string(refusal))
	return 1
}

func (c *routeClient) request(p *planned, cmd *redcon.Command, queued [][][]byte) route.Request {
	q := route.Request{
		Args: cmd.Args, Queued: queued, Slot: int(p.slot),
		Writes: c.ex.riskOfRepeating(c.s, p, cmd.Args) == mayHaveWritten,
		Blocks: p.mayBlock(cmd.Args), Watches: p.flags&family.FlagWatch != 0,
	}
	if p.slot == noSlot {
		q.Rule = p.cmd.route
	}
	if !q.Blocks && !c.s.Blocked() && len(cmd.Raw) > 0 && cmd.Raw[0] == '*' { // The arguments of a blocked command may have been replaced.
		q.Encoded = cmd.Raw
	}
	if p.script != nil && p.cmd.isEvalSHA() {
		q.Script = p.script
	}
	return q
}

// Answer implements route.Client.
func (c *routeClient) Answer(i int, reply []byte, err error) {
	e, s := c.ex, c.s
	if c.plan == nil { // The request is that of syncBroadcast.
		s.conn.drop = s.conn.drop || err != nil
		return
	}
	p, args := &c.plan[i], c.cmds[i].Args
	switch {
	case p.cmd.route != nil && p.cmd.reportsCounters(): // The next attempt writes the reply.
		s.request.counters = info.ParseCounters(route.Integers(reply))
		return
	case s.Blocked() && errors.Is(err, errShutdown): // The command continues on the next primary, if there is one.
		v, _ := c.View()
		s.request.args = s.route.router.BlockedArgs()
		s.conn.drop = v.GroupOf(s.ns.state.id).GetPrimary() == e.nodeID()
		return
	}
	if s.tracking.Mode() != nil || !s.Subscribed() { // Invalidations precede the reply, but the messages that the round publishes follow it.
		s.push.DrainAndPause(s.Out)
	} else {
		s.push.PauseDelivery() // A wait may have resumed it.
	}
	start := s.Out.Len()
	s.Out.TakeErrorFlag()
	if err != nil {
		c.writeError(p, err)
	} else {
		c.writeReply(p, args, reply)
		s.conn.closing = s.conn.closing || endsConnection(reply)
	}
	p.failed = s.Out.TakeErrorFlag()
	if p.cmd.isWait() {
		c.failWaitAfterFailover(p, start)
	}
	if e.sessions.monitors.Active() {
		e.feedMonitors(s, p.cmd, args)
	}
	c.answered = i + 1
	c.replyBytes += s.Out.Len() - start
	s.finishReplies(start, p.flags)
}

// FlushIfLarge implements route.Client.
func (c *routeClient) FlushIfLarge() {
	if c.s.Out.Len() > c.ex.limits.RunBytes/16 && !c.s.conn.closing { // The flush of an evicted connection would drop its last error.
		c.s.flushBeforeWait()
	}
}

// endsConnection reports whether a routed session's reply tells the client that its connection ends.
func endsConnection(reply []byte) bool {
	return reply[0] == '-' && bytes.HasSuffix(reply, []byte(", the connection ends\r\n"))
}

func (c *routeClient) writeReply(p *planned, args [][]byte, reply []byte) {
	switch s := c.s; {
	case s.isExec(p):
		c.ex.finishForwardedExec(s, p, reply)
	case p.flags&family.FlagWatch != 0 && reply[0] != '-':
		s.noteRemoteWatch(args)
		s.noteWatchedSlots(p.cmd, args)
		fallthrough
	default:
		s.Out.RawReply(reply)
	}
}

func (c *routeClient) writeError(p *planned, err error) {
	s := c.s
	if s.isExec(p) {
		defer s.discardMulti()
	}
	refusal, _ := errors.AsType[Error](err)
	if errors.Is(err, route.ErrUnknown) || strings.HasPrefix(string(refusal), "MAYBE ") {
		c.ex.stats.recordFlushes(s, p.cmd, 1) // The audit must show a flush that may have emptied some shards.
	}
	switch by, isUnblocked := errors.AsType[*unblocked](err); {
	case errors.Is(err, route.ErrUnknown):
		// Job workers handle a closed connection better than an unknown error, and it also means that the outcome is unknown.
		s.conn.drop = s.conn.drop || s.Blocked()
		s.Out.Error(string(errMaybe))
	case errors.Is(err, route.ErrWatchLost), isUnblocked && by.refusal == noRefusal:
		s.Out.NullArray()
	case isUnblocked:
		s.Out.Error(string(by.refusal))
	case errors.Is(err, route.ErrMemory):
		s.Out.Error(ErrorText(s.dropOversizedReply(s.Out.Len())))
	default:
		s.replyRefusal(&planned{cmd: p.cmd, refusal: string(cmp.Or(refusal, errRequestEnded))})
	}
}

// failWaitAfterFailover replaces the reply to WAIT, which begins at offset start, if a group has changed its primary since the
// session wrote to it. The positions of those writes have ended with the routed session.
func (c *routeClient) failWaitAfterFailover(p *planned, start int) {
	s, lost := c.s, false
	c.ex.failWaitIfWritesLost(s, p, start)
	if p.failed {
		return
	}
	v, _ := c.View()
	for id, epoch := range s.route.written {
		if g := v.Group(id); g != nil && epoch != 0 && epoch != g.GetEpoch() {
			s.route.written[id] = 0
			lost = s.ns.durability < store.Replicated
		}
	}
	p.failed = lost
	if lost {
		s.Out.Truncate(start)
		s.Out.Error(string(errWriteLost))
	}
}

// syncBroadcast makes every group send the invalidations of a plain client that is in BCAST mode, and stops that when the client
// leaves the mode. It runs before the reply to CLIENT TRACKING or AUTH is sent. If a group can't be reached, the connection is closed.
func (e *Executor) syncBroadcast(ctx context.Context, s *Session) {
	mode := s.tracking.Mode()
	if mode == nil || !mode.Broadcast {
		if s.route.broadcast != nil && s.route.router.EndBroadcasts() {
			s.route.broadcast = nil
		}
		return
	}
	if mode == s.route.broadcast || !s.handoff.atHome.Load() || e.routes.open == nil {
		return
	}
	c, flushed := e.routeClientOf(s), s.output.flushed
	s.route.broadcast, s.output.flushed = mode, s.Out.Len() // This keeps a wait from sending the reply.
	s.route.router.Add(route.Connect())
	c.run(ctx, c.settings())
	s.output.flushed = flushed
}
