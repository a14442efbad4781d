package command

import (
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/handler/changefeed"
	"github.com/atolldb/atoll/datanode/command/internal/observe/info"
	"github.com/atolldb/atoll/datanode/command/internal/shard/slotspan"
	"github.com/atolldb/atoll/internal/redis/hashslot"
)

// Choosing a request's shard.
//
// The store keeps each shard as a namespace of its own, so a store transaction covers one shard. A session has a current
// shard, from which its batch takes the data, the placement, the share of the limits and the blocked clients. In a namespace with
// one shard that never changes. Otherwise routeToShard chooses it for each request.
//
// What must hold:
//
//   - No command touches a key outside its shard's slots. Routing covers the keys among the arguments, the patterns of SORT, and
//     for EXEC the queued commands and the watched keys. A script's commands are checked when it calls them.
//   - A request needs one slot, and not merely one shard, so that what works today still works after the next split. The exceptions
//     are the commands that a plain client may spread over shards anyway, and sessions that are pinned to a shard.
//   - A command that covers all keys runs only in a pinned session, whose caller knows that it gets a part.
//   - The shard comes from the batch's view. If that view is out of date, the store finds the shard sealed, and the request is
//     held and admitted again (placement.go).

const (
	// errPinnedShard refuses the request of a session whose pinned shard has been split, or belongs to another group.
	errPinnedShard = Error("TRYAGAIN the shard has been split or moved to another group, nothing was executed")
	errScriptSlot  = Error("CROSSSLOT a script in a sharded namespace may only access keys in the slot of its declared keys; nothing was written. " +
		"Declare a key with the hash tag of the keys or patterns that the script uses")
)

// addToSpan adds a call to the slots of one of the session's requests.
func (s *Session) addToSpan(span *slotspan.Span, cmd *command, args [][]byte) {
	o := slotspan.Options{Channels: s.ns.clusterMode, Exact: s.place.pinned != 0 || s.needsOnlyOneShard(cmd)}
	o.Patterns = (s.multi.open || s.multi.running) && s.place.pinned == 0 // By themselves, KEYS and SCAN go to the Router.
	span.Add(&cmd.slots, args, o, &s.keyPositions)
}

// needsOnlyOneShard reports whether the command's keys may be in several slots of a shard.
func (s *Session) needsOnlyOneShard(cmd *command) bool {
	return cmd.slots.Kind == slotspan.Divisible && !s.ns.clusterMode && !s.multi.open && !s.multi.running
}

// span returns the slots that the command's request uses.
func (c *candidate) span() (span slotspan.Span) {
	switch t := &c.session.multi; {
	case c.cmd.Flags&family.FlagInMulti == 0:
	case c.cmd.isExec() && t.open && !t.aborted:
		return t.span()
	case t.open: // WATCH inside MULTI has its own error.
		return span
	case c.cmd.Flags&family.FlagWatch != 0:
		span = t.watchedSpan
	}
	c.session.addToSpan(&span, c.cmd, c.args)
	return span
}

// chooseShard returns the shard for the command's request, which may belong to another group, and one of the request's slots.
func (c *candidate) chooseShard() (shard *activeShard, slot int, refusal Error) {
	s := c.session
	if c.cmd.slots.Kind == slotspan.OneKey && s.place.pinned == 0 { // A shortcut for most commands.
		slot = hashslot.Of(c.args[c.cmd.Keys.First])
		return s.ns.shards.ofSlot(slot), slot, noRefusal
	}
	span := c.span()
	shard = s.ns.shards.first
	switch {
	case s.place.pinned != 0:
		shard = s.ns.shards.find(s.place.pinned)
		if shard == nil && c.cmd.Kind == family.KindChanges {
			return nil, noSlot, changefeed.ErrSplit
		}
		if shard == nil || !shard.local {
			return nil, noSlot, errPinnedShard
		}
	case span.HasKeys:
		shard = s.ns.shards.ofSlot(span.Slots.First)
	case s.onNonOwnerShard(c.handle): // The client is redirected, whatever the command covers.
		return shard, noSlot, noRefusal
	}
	slot = noSlot
	if span.HasKeys {
		slot = span.Slots.First
	}
	return shard, slot, s.checkSpan(&span, shard, c.cmd)
}

// checkSpan returns the error for a request of the session that can't run on one shard.
func (s *Session) checkSpan(span *slotspan.Span, shard *activeShard, cmd *command) Error {
	switch whole, pinned := span.Whole, s.place.pinned != 0; {
	case !s.ns.sharded:
	case whole != nil && whole.Spec.Kind == family.KindSwapDB:
		return "ERR SWAPDB is not allowed in a sharded namespace"
	case whole != nil && !pinned && whole.Spec.Group == "search":
		return errSearchSharded
	case whole != nil && !pinned && whole.Spec.Kind == family.KindUnflush:
		return "ERR UNFLUSH is not allowed in a sharded namespace: use atoll ns unflush"
	case whole != nil && !pinned && (s.multi.open || s.multi.running):
		return Error("ERR " + whole.Name + " is not allowed in a transaction or script of a sharded namespace, because it covers all shards")
	case whole != nil && !pinned:
		return Error("ERR " + whole.Name + " covers all shards of the namespace, and this connection can only run it on a single shard")
	case !span.Within(shard.Slots), span.Slots.Len() > 1 && !pinned && !s.needsOnlyOneShard(cmd):
		return errCrossSlot
	}
	return noRefusal
}

// needsShard reports whether the command's result depends on the session's current shard.
func (c *command) needsShard() bool {
	return c.usesStore() || c.slots.Kind != slotspan.Keyless || c.Flags&family.FlagCounts != 0 || c.isExec() || c.Kind == family.KindInfo
}

// routeToShard is the part of route that chooses the request's shard. The commands that EXEC runs stay on the shard that was chosen
// for it.
func (c *candidate) routeToShard() destination {
	s := c.session
	if s.multi.running || c.handle == nil || s.ns.shards == nil {
		return destination{}
	}
	if refusal := c.checkPin(); refusal != noRefusal {
		return destination{refusal: refusal}
	}
	if c.routesWithoutKeys() {
		return destination{target: toRouter, slot: noSlot, shard: s.ns.shards.first}
	}
	if !c.cmd.needsShard() {
		return destination{shard: s.ns.shards.first}
	}
	shard, slot, refusal := c.chooseShard()
	otherGroup := shard != nil && !shard.local
	switch {
	case refusal == noRefusal && c.hasLostWatch(): // EXEC executes nothing.
	case c.routesByKeys(shard, refusal):
		if s.needsOnlyOneShard(c.cmd) && len(c.args) != 2 {
			slot = noSlot
		}
		return destination{target: toRouter, slot: int16(slot), shard: s.ns.shards.first, otherGroup: otherGroup}
	case refusal != noRefusal:
		return destination{refusal: refusal}
	case shard.local:
		return destination{shard: shard, needsShard: true}
	case slot == noSlot, c.cmd.Kind == family.KindShardUnsubscribe: // Later checks deal with a group that has no shard.
	case s.ns.clusterMode:
		return destination{refusal: c.redirectError(slot)}
	case !s.multi.open || c.cmd.isExec(): // A transaction is routed as a whole, so its commands are queued.
		return destination{refusal: Error(otherGroupError(c.handle.View(), shard.Shard, s.Peer.TLS))}
	}
	return destination{otherGroup: otherGroup}
}

// hasLostWatch reports whether the command is a plain client's EXEC whose keys were watched on another node.
func (c *candidate) hasLostWatch() bool {
	return c.cmd.isExec() && c.session.place.watchLost && !c.session.ns.clusterMode
}

// mayRoute reports whether the command's request can go to a Router now. A transaction is routed as a whole, at its EXEC.
func (c *candidate) mayRoute() bool {
	s := c.session
	if c.ex.routes.open == nil || !s.kind.has(usesRouter) {
		return false
	}
	if s.place.pinned != 0 || s.place.foreign || s.Peer.Sentinel {
		return false
	}
	return !s.multi.open || c.cmd.isExec()
}

// routesWithoutKeys reports whether the command has no keys, and needs other shards or groups than the session's current one.
func (c *candidate) routesWithoutKeys() bool {
	switch s, rule := c.session, c.cmd.route; {
	case rule == nil || rule.DividesKeys() || !c.mayRoute():
		return false
	case c.cmd.reportsCounters():
		return s.request.counters == nil && (c.cmd.Kind != family.KindInfo || info.NeedsCounters(c.args[1:]))
	case c.cmd.isWait():
		return len(s.route.written) > 0
	default:
		return !rule.AsksGroups() || !s.ns.clusterMode
	}
}

// routesByKeys reports whether a request with keys needs the Router, given the result of chooseShard. In a routed session
// that means that the request must be refused.
func (c *candidate) routesByKeys(shard *activeShard, refusal Error) bool {
	s := c.session
	spansShards := refusal == errCrossSlot && s.needsOnlyOneShard(c.cmd)
	switch {
	case s.kind.has(servesRouter):
		return spansShards || refusal == errPinnedShard || refusal == noRefusal && !shard.local
	case s.ns.clusterMode || !c.mayRoute():
		return false
	case refusal != noRefusal:
		return spansShards
	case c.cmd.isExec() && (!s.multi.open || s.multi.aborted):
		return false
	case c.cmd.Flags&family.FlagInMulti != 0: // EXEC and WATCH go where the keys are watched.
		return !shard.local || s.primary.watches > 0
	}
	// Ending a round for each local command would cost a pipeline a round trip each time.
	return !shard.local || c.followsRouted && c.cmd.Keys.MayHaveKeys()
}
