package command

import (
	"strconv"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/shard/slotspan"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// An import's position and an export's snapshot belong to one shard. So those tools list the shards, and pin a connection to
// each. Such a session follows the primary of its shard, also in cluster mode, and sees only that shard's keys. It can't have
// the state that other sessions keep at the namespace's home, such as subscriptions.

const (
	errPinUnknown = Error("ERR the namespace has no active shard with that id: if it was resharded meanwhile, start again")
	errPinState   = Error("ERR a connection with subscriptions, watched keys, CLIENT TRACKING or MONITOR can't be pinned: use a new connection")
	errNeedsPin   = Error("ERR the namespace has several shards, and this command covers only one: use atoll import or atoll export of this version, " +
		"with a token that may run NAMESPACE SHARDS and NAMESPACE PIN")
	errChangesNeedsPin = Error("ERR the namespace has several shards, and CHANGES covers only one: list them with NAMESPACE SHARDS, and choose one with NAMESPACE PIN")
)

// namespaceShards implements NAMESPACE SHARDS.
func namespaceShards(c *Ctx) {
	shards := c.Session.ns.shards.list
	c.Out.Array(len(shards))
	for _, shard := range shards {
		c.Out.Array(3)
		c.Out.Int(int64(shard.ID))
		c.Out.Int(int64(shard.Slots.First))
		c.Out.Int(int64(shard.Slots.Last))
	}
}

// namespacePin implements NAMESPACE PIN shard-id. The pin lasts until the session leaves the namespace. With a single
// shard, it serves to reach the primary through any node.
func namespacePin(c *Ctx) {
	s := c.Session
	id, err := strconv.ParseUint(c.Arg(2), 10, 64)
	switch {
	case err != nil || s.ns.shards.find(placement.ShardID(id)) == nil:
		c.Fail(errPinUnknown)
	case s.Subscribed() || s.boundToNode(false) || s.multi.watchedSpan.HasKeys:
		c.Fail(errPinState)
	default:
		s.place.pinned = placement.ShardID(id)
		c.ex.applyGrant(s, s.auth.view, s.auth.grant)
		c.Out.OK()
	}
}

// pinnedByClient reports whether the session has used NAMESPACE PIN.
func (s *Session) pinnedByClient() bool { return s.place.pinned != 0 && s.kind.has(servesClient) }

// groupToFollow returns the owner of the pinned shard if that is an active shard of the namespace, and otherwise the namespace's home.
func groupToFollow(v *tenant.View, namespace uint64, pinned placement.ShardID) *atollpb.Group {
	if shard, ns := v.Shard(pinned); ns != nil && ns.ID == namespace && shard.IsActive() {
		return v.Group(shard.Owner())
	}
	return v.GroupOf(namespace)
}

// Group returns the group whose primary takes the session.
func (h *Handoff) Group(v *tenant.View) *atollpb.Group {
	return groupToFollow(v, h.Grant.NamespaceID, placement.ShardID(h.Session.GetPinnedShard()))
}

// checkPin refuses a command of a sharded namespace that needs a pin and lacks it, or that a pinned client must not use.
func (c *candidate) checkPin() Error {
	if c.cmd.transfersShard() {
		switch {
		case c.session.place.pinned != 0:
			return noRefusal
		case c.cmd.Kind == family.KindChanges:
			return errChangesNeedsPin
		}
		return errNeedsPin
	}
	if c.session.pinnedByClient() && !c.cmd.allowedWhenPinned() {
		return Error("ERR " + c.cmd.slots.Name + " is not allowed on a connection that is pinned to a shard")
	}
	return noRefusal
}

// transfersShard reports whether the command imports or exports the keys of one shard.
func (c *command) transfersShard() bool {
	return c.slots.Kind == slotspan.AllKeys && (c.Flags&family.FlagStreams != 0 || c.has(family.TraitImport))
}

func (c *command) allowedWhenPinned() bool {
	const needsHome = family.FlagPubSub | family.FlagBlocking | family.FlagWatch | family.FlagScript
	if c.Flags&needsHome != 0 || c.has(family.TraitNoPin) {
		return false
	}
	return c.Flags&family.FlagWrite == 0 || c.Keys.MayHaveKeys()
}
