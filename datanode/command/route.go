package command

import (
	"cmp"

	"github.com/atolldb/atoll/datanode/command/family"
)

// Routing: where a request runs.
//
// The simple way is to act while checking: to switch the session to a command's shard as soon as that is known. But planning looks at
// one command more than fits into a batch, and an event loop plans commands that it then leaves to a goroutine. So routing only
// returns a destination. It reads the view, the session and the keys, and changes nothing but caches and working memory.
//
// candidate.route says where a request runs, and applyRoute (admission.go) has all its effects. A session that is on the wrong node
// leaves with all its requests, even with those that name no command. So routeSession is asked before they are looked up.

// target is where a request goes.
type target uint8

const (
	toThisNode       target = iota
	toPrimary               // This replica forwards the write (forward_writes.go).
	toPrimarySession        // The request needs the client's session on the primary (forward_session.go).
	toRouter                // The request needs another group's shard, or several shards (shard_route.go).
	toGoroutine             // The request runs on this node, but would make an event loop's other connections wait for the lease.

	// Only routeSession returns these.

	toOwner       // The session is handed off (placement_handoff.go).
	toNextOwner   // The session waits for the end of a move (placement.go).
	toNextPrimary // The session waits for a primary (placement_balancer.go).
)

// destination is the result of routing. The zero value means this node and the session's current shard.
type destination struct {
	refusal Error        // A redirection or another error reply. It overrides target.
	shard   *activeShard // The shard that must become the session's current one, or nil.
	slot    int16        // For toRouter, the request's slot, or noSlot if its command's rule divides it.
	target  target

	needsShard bool // The request can only run on shard, which belongs to this group.
	otherGroup bool // This group's state says nothing about whether the request can run.
	subscribes bool // The request makes the session a subscriber in cluster mode (cluster_pubsub.go).
	disconnect bool // The client must look for another primary.
}

// route returns the destination of a command that has passed the prechecks for its syntax and permissions. Clients see the order
// of the refusals.
func (c *candidate) route() (d destination) {
	s := c.session
	if s.ns.sharded || s.place.pinned != 0 {
		d = c.routeToShard()
		if d.refusal != noRefusal {
			return d
		}
	}
	if s.place.foreign || s.request.gaveUp != noRefusal {
		d.refusal = c.checkOwner(cmp.Or(d.shard, s.ns.shard))
		if d.refusal != noRefusal {
			return d
		}
	}
	if s.ns.clusterMode && c.handle != nil {
		d.refusal = c.checkClusterRouting(d)
		if d.refusal != noRefusal {
			return d
		}
		d.subscribes = c.cmd.subscribes() && s.subscribesInPlace()
		if !d.needsShard && s.onNonOwnerShard(c.handle) {
			return d
		}
	}
	var byRole target
	switch {
	case !c.primary:
		byRole, d.refusal = c.routeOnReplica(d.shard)
	case c.ex.disconnector.IsLeaseLost() && lacksLease(c.store):
		byRole, d.refusal = c.routeWithoutLease()
		d.disconnect = d.refusal != noRefusal
	default:
		return d
	}
	if d.target != toRouter {
		d.target = byRole
	}
	return d
}

// routeOnReplica chooses the primary for requests that write, watch or block.
func (c *candidate) routeOnReplica(shard *activeShard) (target, Error) {
	s, flags := c.session, c.cmd.Flags
	forwards := c.ex.limits.ForwardWrites && !s.ns.sharded
	blocks := c.cmd.MayBlock(c.args)
	switch {
	case flags&family.FlagNetwork != 0: // Unless WAIT can go to the primary, it replies with its own error.
		if !blocks || !forwards {
			return toThisNode, noRefusal
		}
	case !blocks && !c.needsPrimary(shard):
		return toThisNode, noRefusal
	case !forwards || s.multi.running:
		return toThisNode, errReadOnly
	}
	switch {
	case c.cmd.isExec():
		return toPrimarySession, noRefusal
	case s.multi.open: // The command is queued, and EXEC forwards it.
		return toThisNode, noRefusal
	case blocks || flags&family.FlagWatch != 0:
		return toPrimarySession, noRefusal
	}
	return toPrimary, noRefusal
}

// needsPrimary reports whether the request writes or watches keys.
func (c *candidate) needsPrimary(shard *activeShard) bool {
	if c.cmd.isExec() {
		t := &c.session.multi
		return t.open && !t.aborted && c.multiNeedsPrimary(shard)
	}
	return c.cmd.Flags&family.FlagWatch != 0 || c.writes(shard)
}

// writes reports whether the command is a write, or a script that may write.
func (c *candidate) writes(shard *activeShard) bool {
	if c.cmd.Flags&family.FlagScript != 0 {
		return c.scriptWrites(shard)
	}
	return c.cmd.Flags&family.FlagWrite != 0
}

// routeWithoutLease refuses the data commands of this node's own clients on a primary that is cut off from its group. Forwarded
// commands pass, and are left to the replica that sent them.
func (c *candidate) routeWithoutLease() (target, Error) {
	switch s := c.session; {
	case s.batcher.planning:
		return toGoroutine, noRefusal
	case c.cmd.usesStore() && s.kind.has(servesClient):
		return toThisNode, errCutOff
	}
	return toThisNode, noRefusal
}

// routeSession returns where a session goes whose next command is args. AUTH and the like are executed here, because they may send
// the session elsewhere.
func (e *Executor) routeSession(s *Session, handle StoreHandle, args [][]byte) target {
	switch {
	case !s.mayBeOnWrongNode(handle):
		return toThisNode
	case s.kind.has(servesReplica):
		return toNextOwner
	case e.table.kindOf(args) == family.KindQuit, !s.multi.open && e.table.isAuthCommand(args):
		return toThisNode
	case e.belongsElsewhere(s, s.auth.view, &s.auth.grant):
		return toOwner
	case s.followsPrimary(&s.auth.grant):
		return toNextPrimary
	}
	return toThisNode
}

// multiNeedsPrimary reports whether the session's transaction must run on the primary: the session watches keys there, or a
// queued command writes or blocks.
func (c *candidate) multiNeedsPrimary(shard *activeShard) bool {
	s := c.session
	if s.primary.watches > 0 {
		return true
	}
	for i := range s.multi.cmds {
		q := candidate{ex: c.ex, session: s, args: s.multi.cmds[i].Args, store: c.store}
		q.cmd = c.ex.table.resolve(q.args)
		if q.cmd == nil {
			continue
		}
		if q.writes(shard) || q.cmd.MayBlock(q.args) {
			return true
		}
	}
	return false
}

// checkOwner refuses a command that needs the data or the channels of a namespace that this node doesn't serve.
func (c *candidate) checkOwner(shard *activeShard) Error {
	s := c.session
	needsOwner := c.cmd.usesStore() || c.cmd.Flags&(family.FlagBlocking|family.FlagStreams) != 0
	switch {
	case s.request.gaveUp != "" && (needsOwner || c.cmd.isExec()):
		return s.request.gaveUp
	case s.place.foreign && !s.staysOnNode() && (needsOwner || c.needsChannels()):
		return Error(otherGroupError(s.auth.view, shard.Shard, s.Peer.TLS))
	}
	return noRefusal
}

// needsChannels reports whether the command uses the namespace's channels. Every node announces Sentinel's events itself.
func (c *candidate) needsChannels() bool {
	switch c.cmd.Kind {
	case family.KindSubscribe, family.KindPatternSubscribe:
		return !areSentinelEvents(c.args[1:]) && !c.allowedWithoutToken()
	case family.KindUnsubscribe, family.KindShardUnsubscribe:
		return false
	}
	return c.cmd.Flags&family.FlagPubSub != 0
}
