package command

import (
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/slotspan"
	"github.com/atolldb/atoll/internal/hashslot"
)

// Choosing a request's shard.
//
// The store keeps each shard as a namespace of its own, so a store transaction covers one shard. A session has a current
// shard, from which its batch takes the data, the placement, the share of the limits and the blocked clients. In a namespace with
// one shard that never changes. Otherwise the precheck checkShard chooses it for each request.
//
// What must hold:
//
//   - No command touches a key outside its shard's slots. The precheck covers the keys among the arguments, the patterns of SORT, and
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

// span returns the slots of the queued commands and the watched keys.
func (t *transaction) span() slotspan.Span {
	span := t.queuedSpan
	span.Merge(&t.watchedSpan)
	return span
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
	switch shard = s.ns.shards.first; {
	case s.place.pinned != 0:
		if shard = s.ns.shards.find(s.place.pinned); shard == nil || !shard.local {
			return nil, noSlot, errPinnedShard
		}
	case span.HasKeys:
		shard = s.ns.shards.ofSlot(span.Slots.First)
	case s.onNonOwnerShard(c.handle): // The client is redirected, whatever the command covers.
		return shard, noSlot, noRefusal
	}
	if slot = noSlot; span.HasKeys {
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

// checkShard is the precheck that makes the request's shard the session's current shard. The commands that EXEC runs stay on the
// shard that was chosen for it.
func (c *candidate) checkShard() string {
	s := c.session
	if s.multi.running || c.handle == nil || s.ns.shards == nil {
		return ""
	}
	if refusal := c.checkPin(); refusal != noRefusal {
		return string(refusal)
	}
	if c.routed, c.routedSlot = c.routesWithoutKeys(), noSlot; c.routed || !c.cmd.needsShard() {
		s.bindShard(s.ns.shards.first)
		return ""
	}
	shard, slot, refusal := c.chooseShard()
	c.otherGroup = shard != nil && !shard.local
	switch {
	case refusal == noRefusal && s.place.watchLost && c.cmd.isExec() && !s.ns.clusterMode: // EXEC executes nothing.
	case c.routesByKeys(shard, refusal):
		if c.routed = true; !s.needsOnlyOneShard(c.cmd) || len(c.args) == 2 {
			c.routedSlot = slot
		}
		s.bindShard(s.ns.shards.first)
	case refusal != noRefusal:
		return string(refusal)
	case shard.local:
		c.shard = shard
		s.bindShard(shard)
	case slot == noSlot, c.cmd.Kind == family.KindShardUnsubscribe: // Later checks deal with a group that has no shard.
	case s.ns.clusterMode:
		return c.redirectError(slot)
	case !s.multi.open || c.cmd.isExec(): // A transaction is routed as a whole, so its commands are queued.
		return otherGroupError(c.handle.View(), shard.Shard, s.Peer.TLS)
	}
	return ""
}

// checkSlots returns the error that aborts a script whose next command leaves the slot of the script's request. In a namespace with
// one shard it only notes that.
func (h *scriptCall) checkSlots(args [][]byte) Error {
	s, span := h.ctx.Session, h.declared
	if h.outer.planned.unshardable {
		return noRefusal
	}
	s.addToSpan(&span, h.call.cmd, args)
	undeclared := span.HasKeys && !h.declared.HasKeys
	if !s.ns.sharded {
		h.outer.planned.unshardable = undeclared || !span.OneSlot()
		return noRefusal
	}
	refusal := s.checkSpan(&span, s.ns.shard, h.call.cmd)
	if refusal == errCrossSlot || undeclared && s.place.pinned == 0 {
		return errScriptSlot
	}
	return refusal
}
