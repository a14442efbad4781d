package command

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/datatype"
)

// CLUSTER describes the group that owns the session's namespace as a Redis Cluster with one shard. Epochs and offsets
// are constants, because the real ones would reveal other tenants' activity. There is no cluster bus, so its port is 0.
// cmd_cluster_routing.go has the redirections.

const (
	// configEpoch is the configuration epoch of every node.
	configEpoch = 1
	// shardOffset is the replication offset of every node of the shard. Lettuce doesn't read from a replica at offset 0.
	shardOffset = 1
)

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
			Summary: "In cluster mode, describes the namespace's group as a Redis Cluster with one shard.", Run: onSession(clusterCommand)},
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
		{"info", "", "Returns the state of the cluster.", clusterInfo},
		{"keyslot", "key", "Returns the hash slot of a key.", func(c *Ctx) { c.Out.Int(int64(keySlot(c.Args[2]))) }},
		{"myid", "", "Returns this node's id.", func(c *Ctx) { c.Out.BulkString(runID(c.ex.node.Facts().NodeID)) }},
		{"myshardid", "", "Returns the shard's id.", clusterShardID},
		{"nodes", "", "Describes the nodes, one on each line.", clusterNodes},
		{"replicas", "node-id", "Describes the primary's replicas.", clusterReplicas},
		{"shards", "", "Describes the shard and its nodes.", clusterShards},
		{"slaves", "node-id", "Old name of CLUSTER REPLICAS.", clusterReplicas},
		{"slots", "", "Returns the range of slots, its primary and the replicas that are up.", clusterSlots},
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
	c.Out.Simple("CLUSTER <subcommand> [<arg> [value] [opt] ...]. Subcommands are:")
	for _, s := range all {
		c.Out.Simple(strings.TrimSpace(strings.ToUpper(s.name) + " " + s.argument))
		c.Out.Simple("    " + s.summary)
	}
}

// clusterShardID implements CLUSTER MYSHARDID. The id belongs to the namespace, so a move doesn't change it.
func clusterShardID(c *Ctx) {
	c.Out.BulkString(runID(c.handle.View().Cluster().GetClusterId() + "/" + strconv.FormatUint(c.Session.auth.grant.NamespaceID, 10)))
}

// shard returns the nodes of the group that owns the session's namespace.
func (c *Ctx) shard() *instances {
	v, f := c.handle.View(), c.ex.node.Facts()
	return c.ex.instancesIn(v, v.GroupOf(c.Session.auth.grant.NamespaceID), &f, c.Session.Peer.TLS)
}

// servedShard is like shard. If no primary is known, it replies with an error, which makes a client ask another node,
// and returns nil.
func (c *Ctx) servedShard() *instances {
	g := c.shard()
	if g.primary == nil {
		c.Fail(errClusterDown)
		return nil
	}
	return g
}

func (i *instance) portNumber() int64 {
	n, _ := datatype.ParseInt([]byte(i.port))
	return n
}

func clusterSlots(c *Ctx) {
	g := c.servedShard()
	if g == nil {
		return
	}
	nodes := append([]*instance{g.primary}, slices.DeleteFunc(g.replicas, func(i *instance) bool { return i.failed })...)
	c.Out.Array(1)
	c.Out.Array(2 + len(nodes))
	c.Out.Int(0)
	c.Out.Int(slotCount - 1)
	for _, i := range nodes {
		c.Out.Array(4)
		c.Out.BulkString(i.host)
		c.Out.Int(i.portNumber())
		c.Out.BulkString(i.run)
		c.Out.Map(0)
	}
}

func clusterShards(c *Ctx) {
	g := c.servedShard()
	if g == nil {
		return
	}
	c.Out.Array(1)
	c.Out.Map(2)
	c.Out.BulkString("slots")
	c.Out.Array(2)
	c.Out.Int(0)
	c.Out.Int(slotCount - 1)
	c.Out.BulkString("nodes")
	c.Out.Array(1 + len(g.replicas))
	for _, i := range append([]*instance{g.primary}, g.replicas...) {
		role, health, offset := "replica", "online", int64(shardOffset)
		if i == g.primary { // The primary counts as online until the metadata service has replaced it.
			role = "master"
		} else if i.failed {
			health, offset = "fail", 0
		}
		c.Out.Map(7)
		textField(c.Out, "id", i.run)
		intField(c.Out, "port", i.portNumber())
		textField(c.Out, "ip", i.host)
		textField(c.Out, "endpoint", i.host)
		textField(c.Out, "role", role)
		intField(c.Out, "replication-offset", offset)
		textField(c.Out, "health", health)
	}
}

// knownNodes returns the nodes that CLUSTER NODES lists. Tools expect a line for the node that they have asked, so a
// node outside the shard lists itself too.
func (c *Ctx) knownNodes(g *instances) []*instance {
	nodes := slices.Clone(g.replicas)
	if g.primary != nil {
		nodes = slices.Insert(nodes, 0, g.primary)
	}
	if self := g.instance(c.handle.View().Node(g.self)); self != nil && c.Session.outsideShard(c.handle) {
		self.outside = true
		nodes = append(nodes, self)
	}
	return nodes
}

// nodeLine returns a node's line in CLUSTER NODES, without the line break.
func (g *instances) nodeLine(i *instance) string {
	flags, primary, link, slots := "slave", g.primary.run, "connected", ""
	if i == g.primary {
		flags, primary, slots = "master", "-", " 0-"+strconv.Itoa(slotCount-1)
	}
	switch {
	// Lettuce prefers the answer with the most healthy nodes, and Redisson reads from every replica of the primary. A
	// failed replica of no primary attracts neither. Clients would send their commands for all primaries to a primary
	// without slots.
	case i.outside:
		flags, primary = "myself,slave,fail", "-"
	case i.id == g.self:
		flags = "myself," + flags
	case i.down() && i == g.primary:
		flags, link = flags+",fail?", "disconnected"
	case i.failed:
		flags, link = flags+",fail", "disconnected"
	}
	return fmt.Sprintf("%s %s:%s@0 %s %s 0 0 %d %s%s", i.run, i.host, i.port, flags, primary, configEpoch, link, slots)
}

func clusterNodes(c *Ctx) {
	g := c.servedShard()
	if g == nil {
		return
	}
	var text strings.Builder
	for _, i := range c.knownNodes(g) {
		text.WriteString(g.nodeLine(i) + "\n")
	}
	c.Out.Verbatim("txt", text.String())
}

func clusterReplicas(c *Ctx) {
	g := c.servedShard()
	switch {
	case g == nil:
	case c.Arg(2) == g.primary.run:
		c.Out.Array(len(g.replicas))
		for _, i := range g.replicas {
			c.Out.BulkString(g.nodeLine(i))
		}
	case slices.ContainsFunc(c.knownNodes(g), func(i *instance) bool { return i.run == c.Arg(2) }):
		c.Out.Error("ERR The specified node is not a master")
	default:
		c.Out.Error("ERR Unknown node " + printable(c.Args[2], 128))
	}
}

func clusterInfo(c *Ctx) {
	g, w := c.shard(), &infoWriter{Ctx: c}
	state, served := "ok", slotCount
	if g.primary == nil {
		state, served = "fail", 0
	}
	w.line("cluster_state", state)
	w.line("cluster_slots_assigned", slotCount)
	w.line("cluster_slots_ok", served)
	w.line("cluster_slots_pfail", 0)
	w.line("cluster_slots_fail", slotCount-served)
	w.line("cluster_known_nodes", len(c.knownNodes(g)))
	w.line("cluster_size", 1)
	w.line("cluster_current_epoch", configEpoch)
	w.line("cluster_my_epoch", configEpoch)
	w.line("cluster_stats_messages_sent", 0)
	w.line("cluster_stats_messages_received", 0)
	w.line("total_cluster_links_buffer_limit_exceeded", 0)
	c.Out.Verbatim("txt", w.String())
}

// redisMode returns the mode that INFO and HELLO report on a data port.
func (s *Session) redisMode() string {
	if s.ns.clusterMode {
		return "cluster"
	}
	return "standalone"
}

// infoOutsideShard implements INFO on a node outside the shard. It leaves out the sections that would describe this
// node's group, or a namespace without data.
func infoOutsideShard(w *infoWriter) {
	w.reply(slices.DeleteFunc(infoSections(), func(s infoSection) bool {
		return !slices.Contains([]string{"server", "clients", "stats", "replication", "cluster"}, s.name)
	}))
}
