package command

import (
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/slotmap"
	"github.com/atolldb/atoll/datanode/command/internal/topology"
	"github.com/atolldb/atoll/internal/hashslot"
)

// CLUSTER describes each group that owns shards of the session's namespace as one shard of a Redis Cluster. Package slotmap
// writes the replies, and cmd_cluster_routing.go has the redirections.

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

// clusterSubcommand is a subcommand of CLUSTER that works in cluster mode.
type clusterSubcommand struct {
	name, argument, summary string // argument is empty if the subcommand takes none.
	run                     func(*Ctx)
}

func clusterSubcommands() []clusterSubcommand {
	return []clusterSubcommand{
		{"info", "", "Returns the state of the cluster.", func(c *Ctx) { c.slotMap().WriteInfo(c.Out) }},
		{"keyslot", "key", "Returns the hash slot of a key.", func(c *Ctx) { c.Out.Int(int64(hashslot.Of(c.Args[2]))) }},
		{"myid", "", "Returns this node's id.", func(c *Ctx) { c.Out.BulkString(topology.RunID(c.ex.node.Facts().NodeID)) }},
		{"myshardid", "", "Returns the shard's id.", clusterShardID},
		{"nodes", "", "Describes the nodes, one on each line.", describeCluster((*slotmap.Map).WriteNodes)},
		{"replicas", "node-id", "Describes the primary's replicas.", clusterReplicas},
		{"shards", "", "Describes the shard and its nodes.", describeCluster((*slotmap.Map).WriteShards)},
		{"slaves", "node-id", "Old name of CLUSTER REPLICAS.", clusterReplicas},
		{"slots", "", "Returns the range of slots, its primary and the replicas that are up.", describeCluster((*slotmap.Map).WriteSlots)},
		{"help", "", "Lists the subcommands.", clusterHelp},
	}
}

// clusterCommand implements CLUSTER. Without cluster mode it answers like a Redis server with cluster support disabled,
// which has one error for known subcommands and another for unknown subcommands.
func clusterCommand(c *Ctx) {
	name, all := strings.ToLower(printable(c.Args[1], nameBytesMax)), clusterSubcommands()
	i := slices.IndexFunc(all, func(s clusterSubcommand) bool { return s.name == name })
	switch on := c.Session.ns.clusterMode; {
	case on && i >= 0 && len(c.Args) != 2+int(bit(all[i].argument != "")):
		c.Out.Error("ERR wrong number of arguments for 'cluster|" + name + "' command")
	case on && i >= 0:
		all[i].run(c)
	case !isRedisClusterSubcommand(name):
		c.Out.Error(unknownSubcommand(c.Args[1], "CLUSTER"))
	case on && c.Session.ns.sharded:
		c.Out.Error("ERR CLUSTER " + strings.ToUpper(name) + " is not supported: Atoll manages the nodes and the slots")
	case on:
		c.Out.Error("ERR CLUSTER " + strings.ToUpper(name) + " is not supported: Atoll manages the nodes, and all slots are in one shard")
	default:
		c.Fail(errNoCluster)
	}
}

// isRedisClusterSubcommand reports whether CLUSTER has the subcommand in Redis 7.0.
func isRedisClusterSubcommand(name string) bool {
	switch name {
	case "addslots", "addslotsrange", "bumpepoch", "count-failure-reports", "countkeysinslot", "delslots", "delslotsrange", "failover",
		"flushslots", "forget", "getkeysinslot", "help", "info", "keyslot", "links", "meet", "myid", "nodes", "replicate", "replicas",
		"reset", "saveconfig", "set-config-epoch", "setslot", "shards", "slaves", "slots":
		return true
	}
	return false
}

func clusterHelp(c *Ctx) {
	all := clusterSubcommands()
	c.Out.Array(1 + 2*len(all))
	c.Out.SimpleString("CLUSTER <subcommand> [<arg> [value] [opt] ...]. Subcommands are:")
	for _, s := range all {
		c.Out.SimpleString(strings.TrimSpace(strings.ToUpper(s.name) + " " + s.argument))
		c.Out.SimpleString("    " + s.summary)
	}
}

// clusterShardID implements CLUSTER MYSHARDID. With one shard the id belongs to the namespace, so a move doesn't change it.
func clusterShardID(c *Ctx) {
	name := c.handle.View().Cluster().GetClusterId() + "/" + strconv.FormatUint(c.Session.auth.grant.NamespaceID, 10)
	if c.Session.ns.sharded {
		name += "/" + strconv.Itoa(int(c.ex.groupID()))
	}
	c.Out.BulkString(topology.RunID(name))
}

// slotMap returns the shards of the session's namespace.
func (c *Ctx) slotMap() *slotmap.Map {
	s, v, status := c.Session, c.handle.View(), topologyStatus(c.ex.node.Facts(), c.ex.disconnector.IsLeaseLost())
	m := slotmap.New(s.ns.shards.of.ActiveShards(), func(group uint32) *topology.Group { return status.Describe(v.Group(group), v.Node, s.Peer.TLS) })
	if s.onNonOwnerShard(c.handle) {
		m.Outsider = topology.NewNode(v.Node(status.NodeID), s.Peer.TLS)
	}
	return m
}

// describeCluster returns a subcommand that replies with write. If the primary of this node's group or of all groups is unknown, it replies with an error
// instead, which makes a client ask another node.
func describeCluster(write func(*slotmap.Map, *Reply)) func(*Ctx) {
	return func(c *Ctx) {
		if m := c.slotMap(); !m.OmitFailedShards(c.ex.groupID()) {
			c.Fail(errClusterDown)
		} else {
			write(m, c.Out)
		}
	}
}

func clusterReplicas(c *Ctx) {
	describeCluster(func(m *slotmap.Map, out *Reply) { m.WriteReplicas(out, c.Arg(2)) })(c)
}

// redisMode returns the mode that INFO and HELLO report on a data port.
func (b *boundNamespace) redisMode() string {
	if b.clusterMode {
		return "cluster"
	}
	return "standalone"
}
