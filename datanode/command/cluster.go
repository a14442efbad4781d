package command

import (
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/failover/topology"
	"github.com/atolldb/atoll/datanode/command/internal/shard/clustercmd"
)

// CLUSTER describes each group that owns shards of the session's namespace as one shard of a Redis Cluster. Package clustercmd
// has the subcommands, and cluster_redirect.go has the redirections.

func clusterModeSpecs() []family.Spec {
	connection := func(name, summary string, more family.Flags, run func(*Session)) family.Spec {
		return family.Spec{Name: name, Arity: 1, Flags: family.FlagFast | family.FlagSession | more, Scope: family.ScopeTenant, Group: "cluster",
			Since: "3.0.0", Summary: summary, Run: onSession(func(c *Ctx) {
				if !c.Session.ns.clusterMode {
					c.Fail(errNoCluster)
					return
				}
				run(c.Session)
				c.Out.OK()
			})}
	}
	const anyState = family.FlagLoading | family.FlagStale
	return []family.Spec{
		// The subcommands have no specs of their own, because clients would find them in COMMAND without cluster mode too.
		{Name: "cluster", Arity: -2, Flags: family.FlagSession, Scope: family.ScopeTenant, Group: "cluster", Since: "3.0.0",
			Summary: "In cluster mode, describes the namespace's groups as a Redis Cluster.", Run: onSession(clusterCommand)},
		connection("readonly", "In cluster mode, lets the connection read keys on a replica.", anyState, func(s *Session) { s.replicaReads = true }),
		connection("readwrite", "In cluster mode, undoes READONLY.", anyState, func(s *Session) { s.replicaReads = false }),
		connection("asking", "In cluster mode, does nothing, because slots never migrate one by one.", 0, func(*Session) {}),
	}
}

// clusterCommand implements CLUSTER. Without cluster mode it answers like a Redis server with cluster support disabled,
// which has one error for known subcommands and another for unknown subcommands.
func clusterCommand(c *Ctx) {
	name, ns := strings.ToLower(printable(c.Args[1], nameBytesMax)), &c.Session.ns
	switch {
	case ns.clusterMode && (clustercmd.InRedis(name) || slices.Contains(clustercmd.Names(), name)):
		clustercmd.Run(name, &clustercmd.Request{
			Ctx: &c.Ctx, NodeID: c.ex.node.Facts().NodeID, GroupID: c.ex.groupID(), SlotMap: c.slotMap,
			ClusterID: c.handle.View().Cluster().GetClusterId(), NamespaceID: c.Session.auth.grant.NamespaceID, Sharded: ns.sharded,
		})
	case clustercmd.InRedis(name):
		c.Fail(errNoCluster)
	default:
		c.Out.Error(unknownSubcommand(c.Args[1], "CLUSTER"))
	}
}

// slotMap returns the shards of the session's namespace.
func (c *Ctx) slotMap() *clustercmd.Map {
	s, v, status := c.Session, c.handle.View(), topologyStatus(c.ex.node.Facts(), c.ex.disconnector.IsLeaseLost())
	m := clustercmd.NewMap(s.ns.shards.of.ActiveShards(), func(group uint32) *topology.Group { return status.DescribeIn(v, v.Group(group), s.Peer.TLS) })
	if s.onNonOwnerShard(c.handle) {
		m.Outsider = topology.NewNode(v.Node(status.NodeID), s.Peer.TLS)
	}
	return m
}

// redisMode returns the mode that INFO and HELLO report on a data port.
func (b *boundNamespace) redisMode() string {
	if b.clusterMode {
		return "cluster"
	}
	return "standalone"
}
