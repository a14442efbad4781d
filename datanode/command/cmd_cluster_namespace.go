package command

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/failover/topology"
	"github.com/atolldb/atoll/datanode/command/internal/handler/namespacecmd"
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
