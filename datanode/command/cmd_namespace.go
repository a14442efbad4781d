package command

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/failover/topology"
	"github.com/atolldb/atoll/datanode/command/internal/handler/namespacecmd"
	"github.com/atolldb/atoll/datanode/command/internal/shard/slotspan"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	errMetadataUnreachable = Error("ERR the metadata service can't be reached, nothing was changed")
	errMetadataMaybe       = Error("MAYBE the metadata service did not answer: the change may or may not have been made")
)

func clusterSpecs() []family.Spec {
	const conn = family.FlagNoScript | family.FlagLoading | family.FlagStale | family.FlagSession
	const remote = family.FlagAdmin | family.FlagNoScript | family.FlagLoading | family.FlagStale | family.FlagNetwork | family.FlagNoMulti
	const replicates = family.FlagAdmin | family.FlagNoScript | family.FlagStale | family.FlagSession
	return []family.Spec{
		{Name: "namespace", Arity: -2, Traits: family.TraitAnyGroup, Scope: family.ScopeTenant, Group: "server", Since: "1.0.0",
			Summary: "Subcommands for namespaces.", Subs: []family.Spec{
				{Name: "add", Arity: 4, Flags: remote, Scope: family.ScopeAdmin, Since: "1.0.0",
					Summary: "Creates a namespace with a read-write token.", Run: onSession(changeNamespace(NamespaceAdd))},
				{Name: "set", Arity: 4, Flags: remote, Scope: family.ScopeAdmin, Since: "1.0.0",
					Summary: "Replaces all tokens of a namespace with a single token.", Run: onSession(changeNamespace(NamespaceSet))},
				{Name: "del", Arity: 3, Flags: remote, Scope: family.ScopeAdmin, Since: "1.0.0",
					Summary: "Deletes a namespace with its data.", Run: onSession(changeNamespace(NamespaceDel))},
				{Name: "get", Arity: 3, Flags: family.FlagAdmin | conn, Scope: family.ScopeAdmin, Since: "1.0.0",
					Summary: "Returns the token ids of a namespace, or of all with *.", Run: onSession(namespaceGet)},
				{Name: "current", Arity: 2, Traits: family.TraitAPI, Flags: conn, Scope: family.ScopeTenant, Since: "1.0.0",
					Summary: "Returns the name of the session's namespace.", Run: onSession(namespaceCurrent)},
				{Name: "shards", Arity: 2, Flags: conn, Scope: family.ScopeTenant, Since: "none",
					Summary: "Returns the id, the first slot and the last slot of each shard of the session's namespace.", Run: onSession(namespaceShards)},
				{Name: "pin", Arity: 3, Flags: conn | family.FlagNoMulti, Scope: family.ScopeTenant, Since: "none",
					Summary: "Restricts the connection to one shard, for an import or an export.", Run: onSession(namespacePin)},
				family.Help("1.0.0"),
			}},
		{Name: "replicaof", Arity: 3, Flags: replicates, Scope: family.ScopeAdmin, Group: "server", Since: "5.0.0",
			Summary: "Confirms that this node is a replica of a registered primary.", Run: onSession(replicaOf)},
		{Name: "slaveof", Arity: 3, Flags: replicates, Scope: family.ScopeAdmin, Group: "server", Since: "1.0.0",
			Summary: "Old name of REPLICAOF.", Run: onSession(replicaOf)},
	}
}

// changeNamespace returns a handler that asks the metadata leader to create, change or delete a namespace.
func changeNamespace(op NamespaceOp) func(*Ctx) {
	return func(c *Ctx) {
		call, refusal := namespacecmd.Parse(op, c.Args, c.Session.auth.view, c.ex.limits.SecretBytesMin)
		if refusal != "" {
			c.Fail(refusal)
			return
		}
		call.TokenID = c.Session.auth.grant.TokenID
		call.Client = c.Session.Peer.Remote
		result, failure := c.sendNamespaceRequest(call)
		failure = cmp.Or(failure, namespacecmd.Refusal(op, result))
		if failure == "" && op != NamespaceAdd && len(result.Lagging) > 0 {
			failure = Error("MAYBE the change is committed, but " + strings.Join(result.Lagging, ", ") +
				" may accept the old tokens until they receive it: repeat the command if their region is promoted before then")
		}
		if failure != "" {
			c.Fail(failure)
			return
		}
		c.Out.OK()
	}
}

// sendNamespaceRequest sends the request to the metadata leader. If there is no result, failure is the error reply, which
// says whether the change may have been made.
func (c *Ctx) sendNamespaceRequest(call NamespaceCall) (r NamespaceResult, failure Error) {
	ctx, cancel := context.WithTimeout(c.ctx, c.ex.limits.NamespaceTimeout)
	defer cancel()
	r, err := c.ex.node.Namespaces(ctx, call)
	switch {
	case errors.Is(err, ErrNotForwarded):
		failure = errMetadataUnreachable
	case errors.Is(err, ErrRevoked):
		failure = errRevoked
	case err != nil:
		failure = errMetadataMaybe
	}
	if err != nil {
		c.ex.log.Warn("namespace change failed", "err", err)
	}
	if len(r.Lagging) > 0 {
		c.ex.log.Warn("nodes have not applied a namespace change in time", "nodes", r.Lagging)
	}
	return r, failure
}

func namespaceGet(c *Ctx) { namespacecmd.Get(&c.Ctx, c.handle.View()) }

func namespaceCurrent(c *Ctx) {
	c.Out.BulkString(c.handle.View().Namespace(c.Session.auth.grant.NamespaceID).Name)
}

func replicaOf(c *Ctx) {
	topology.ReplicaOf(&c.Ctx, c.handle.View(), c.handle.Group(), c.ex.node.Facts().NodeID)
}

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
