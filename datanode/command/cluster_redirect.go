package command

import (
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/failover/topology"
	"github.com/atolldb/atoll/datanode/command/internal/shard/clustercmd"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/redis/hashslot"
)

// Cluster mode: redirecting commands.
//
// Normally any node executes any command: a replica forwards writes to its primary, and a node outside the namespace's
// owner hands the session off. A client that is configured for Redis Cluster finds the right node by itself, and
// expects MOVED from the others. So a namespace in cluster mode appears as a cluster in which each group that owns shards is
// one Redis shard. routeToShard redirects requests for other groups' slots. Beyond that, a node's role decides what it executes:
//
//   - The primary executes everything.
//   - A replica executes reads after READONLY, and without it those that address one node, such as SCAN. It forwards nothing.
//   - A node of a group without shards executes only commands about the connection, the topology, channels and cached scripts.
//     Redis Cluster has no such nodes, so its MOVED for a command without keys, which names slot 0, is an extension.
//
// One shard could serve keys of any slots together. CROSSSLOT is enforced anyway, so that an application that works
// here also works with several shards.
//
// The decision uses the batch's view. A command that a change of the primary or a move interrupts is planned again
// with the next view, and then gets MOVED.

const (
	noSlot = -1 // The slot of a command without keys.

	movedPrefix    = "MOVED "
	errCrossSlot   = Error("CROSSSLOT Keys in request don't hash to the same slot")
	errClusterDown = clustercmd.ErrDown
)

// staysOnNode reports whether the session's commands are answered on this node even if another group owns its
// namespace. Such a session is never handed off.
func (s *Session) staysOnNode() bool { return s.ns.clusterMode || s.Peer.Sentinel }

// usesClusterMode reports whether the session sees ns as a Redis Cluster. Admins work with individual nodes, and
// forwarded and internal sessions have no client that could follow a redirection.
func (s *Session) usesClusterMode(ns *tenant.Namespace) bool {
	return ns.ClusterMode && !s.auth.grant.IsAdmin() && !s.Peer.Sentinel && s.kind.has(servesClient) && s.place.pinned == 0
}

// onNonOwnerShard reports whether the session is in cluster mode, and the handle's group owns no shard of its namespace.
func (s *Session) onNonOwnerShard(handle StoreHandle) bool {
	return s.ns.clusterMode && handle.View().Group(s.ns.shards.first.Owner()) != handle.Group()
}

// checkClusterRouting is the part of route for a session in cluster mode. It refuses a command whose keys are in several slots, and
// redirects a command that this node must not execute.
func (c *candidate) checkClusterRouting(d destination) Error {
	s := c.session
	if s.multi.running || c.cmd.Flags&(family.FlagInMulti|family.FlagWatch) == family.FlagInMulti && !c.cmd.isExec() {
		return noRefusal // EXEC has been routed for the commands that it runs.
	}
	if d.needsShard && c.primary {
		return noRefusal // routeToShard has checked the slots.
	}
	if c.cmd.isExec() {
		return c.checkTransactionRouting(d.shard)
	}
	slot, ok := c.slot(noSlot)
	switch {
	case !ok:
		return errCrossSlot
	case c.mayRunOnThisNode(d.shard, slot):
		return noRefusal
	case c.cmd.has(family.TraitAddressesNode) && c.cmd.Flags&family.FlagWrite != 0 && !s.onNonOwnerShard(c.handle):
		return errReadOnly
	}
	return c.redirectError(slot)
}

// checkTransactionRouting routes EXEC by the keys of all queued commands.
func (c *candidate) checkTransactionRouting(shard *activeShard) Error {
	t := &c.session.multi
	if !t.open || t.aborted {
		return noRefusal
	}
	// Keys are watched on the primary, so a node that has lost that role can't tell whether they have changed.
	watches := t.watched.Len() > 0 || c.session.primary.watches > 0
	here := !watches || c.primary && !c.session.onNonOwnerShard(c.handle)
	slot := noSlot
	q := *c
	for i := range t.cmds {
		q.args = t.cmds[i].Args
		q.cmd = c.ex.table.resolve(q.args)
		if q.cmd == nil {
			continue
		}
		var ok bool
		slot, ok = q.slot(slot)
		if !ok {
			return errCrossSlot
		}
		here = here && q.mayRunOnThisNode(shard, slot)
	}
	if here {
		return noRefusal
	}
	return c.redirectError(slot)
}

// slot returns the slot of the command's keys or shard channels, or earlier if it has none. ok is false if they are in
// several slots, or in another slot than earlier, which may be noSlot.
func (c *candidate) slot(earlier int) (slot int, ok bool) {
	s := c.session
	s.keyPositions = c.cmd.Keys.Positions(c.args, s.keyPositions[:0])
	for _, at := range s.keyPositions {
		slot = hashslot.Of(c.args[at])
		if earlier != noSlot && slot != earlier {
			return 0, false
		}
		earlier = slot
	}
	return earlier, true
}

// mayRunOnThisNode reports whether this node may execute the command, whose keys are in slot.
func (c *candidate) mayRunOnThisNode(shard *activeShard, slot int) bool {
	flags := c.cmd.Flags
	switch {
	case c.session.onNonOwnerShard(c.handle):
		return c.cmd.runsOnNonOwnerShard() || c.cmd.usesNonShardChannels() && c.session.ns.channelsSpanGroups()
	case c.primary:
		return true
	case flags&(family.FlagWrite|family.FlagWatch) != 0, c.cmd.MayBlock(c.args), flags&family.FlagScript != 0 && c.scriptWrites(shard):
		return false
	}
	if c.session.replicaReads || !c.cmd.usesStore() {
		return true
	}
	return slot == noSlot && c.cmd.has(family.TraitAddressesNode)
}

// runsOnNonOwnerShard reports whether a node outside the namespace's owner can answer the command.
func (c *command) runsOnNonOwnerShard() bool {
	switch c.Group {
	case "connection", "cluster", "sentinel":
		return true
	}
	return c.has(family.TraitAnyGroup)
}

// redirectError returns the error that sends a client to the primary that serves a slot. For noSlot, that is this
// group's primary if the group has a shard.
func (c *candidate) redirectError(slot int) Error {
	v, shards := c.handle.View(), c.session.ns.shards
	if slot == noSlot {
		slot = shards.first.Slots.First
	}
	host, port := topology.SplitAddress(c.session.Peer.primaryAddress(v, v.Group(shards.ofSlot(slot).Owner())))
	if host == "" {
		return errClusterDown
	}
	// As in Redis, an IPv6 address has no brackets.
	return Error(movedPrefix + strconv.Itoa(slot) + " " + host + ":" + port)
}

// isRoutingError reports whether a refusal comes from route. As in Redis, EXEC replies with it unchanged.
func isRoutingError(refusal string) bool {
	return strings.HasPrefix(refusal, movedPrefix) || refusal == string(errCrossSlot) || refusal == string(errClusterDown)
}
