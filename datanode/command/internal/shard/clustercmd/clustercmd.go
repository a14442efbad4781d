// Package clustercmd implements the subcommands of CLUSTER for a namespace in cluster mode. It describes the namespace as a Redis
// Cluster, from a list of shards, each with its slots and its nodes.
//
// Epochs and offsets are constants, because the real ones would reveal other tenants' activity. There is no cluster
// bus, so its port is 0.
package clustercmd

import (
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/failover/topology"
	"github.com/atolldb/atoll/internal/redis/hashslot"
)

// ErrDown is the reply of a node that knows no primary to name.
const ErrDown = family.Error("CLUSTERDOWN The cluster is down")

// Request is a call of CLUSTER, with what the subcommands need to know of the node and the namespace.
type Request struct {
	*family.Ctx
	ClusterID   string
	NodeID      string
	GroupID     uint32
	NamespaceID uint64
	Sharded     bool
	SlotMap     func() *Map
}

// subcommand is a subcommand of CLUSTER that works in cluster mode.
type subcommand struct {
	name, argument, summary string // argument is empty if the subcommand takes none.
	run                     func(*Request)
}

func subcommands() []subcommand {
	return []subcommand{
		{"info", "", "Returns the state of the cluster.", func(c *Request) { c.SlotMap().WriteInfo(c.Out) }},
		{"keyslot", "key", "Returns the hash slot of a key.", func(c *Request) { c.Out.Int(int64(hashslot.Of(c.Args[2]))) }},
		{"myid", "", "Returns this node's id.", func(c *Request) { c.Out.BulkString(topology.RunID(c.NodeID)) }},
		{"myshardid", "", "Returns the shard's id.", shardID},
		{"nodes", "", "Describes the nodes, one on each line.", describe((*Map).WriteNodes)},
		{"replicas", "node-id", "Describes the primary's replicas.", replicas},
		{"shards", "", "Describes the shard and its nodes.", describe((*Map).WriteShards)},
		{"slaves", "node-id", "Old name of CLUSTER REPLICAS.", replicas},
		{"slots", "", "Returns the range of slots, its primary and the replicas that are up.", describe((*Map).WriteSlots)},
		{"help", "", "Lists the subcommands.", help},
	}
}

func find(name string) (sub subcommand, ok bool) {
	for _, sub := range subcommands() {
		if sub.name == name {
			return sub, true
		}
	}
	return subcommand{}, false
}

// Names returns the subcommands that Atoll supports, in lower case.
func Names() (names []string) {
	for _, sub := range subcommands() {
		names = append(names, sub.name)
	}
	return names
}

// Run executes a subcommand, or replies that Atoll doesn't support it.
func Run(name string, c *Request) {
	sub, ok := find(name)
	switch {
	case ok && len(c.Args) != 2+len(strings.Fields(sub.argument)):
		c.Out.Error("ERR wrong number of arguments for 'cluster|" + name + "' command")
	case ok:
		sub.run(c)
	case c.Sharded:
		c.Out.Error("ERR CLUSTER " + strings.ToUpper(name) + " is not supported: Atoll manages the nodes and the slots")
	default:
		c.Out.Error("ERR CLUSTER " + strings.ToUpper(name) + " is not supported: Atoll manages the nodes, and all slots are in one shard")
	}
}

// InRedis reports whether CLUSTER has the subcommand in Redis 7.0.
func InRedis(name string) bool {
	switch name {
	case "addslots", "addslotsrange", "bumpepoch", "count-failure-reports", "countkeysinslot", "delslots", "delslotsrange", "failover",
		"flushslots", "forget", "getkeysinslot", "help", "info", "keyslot", "links", "meet", "myid", "nodes", "replicate", "replicas",
		"reset", "saveconfig", "set-config-epoch", "setslot", "shards", "slaves", "slots":
		return true
	}
	return false
}

func help(c *Request) {
	all := subcommands()
	c.Out.Array(1 + 2*len(all))
	c.Out.SimpleString("CLUSTER <subcommand> [<arg> [value] [opt] ...]. Subcommands are:")
	for _, s := range all {
		c.Out.SimpleString(strings.TrimSpace(strings.ToUpper(s.name) + " " + s.argument))
		c.Out.SimpleString("    " + s.summary)
	}
}

// shardID implements CLUSTER MYSHARDID. With one shard the id belongs to the namespace, so a move doesn't change it.
func shardID(c *Request) {
	name := c.ClusterID + "/" + strconv.FormatUint(c.NamespaceID, 10)
	if c.Sharded {
		name += "/" + strconv.Itoa(int(c.GroupID))
	}
	c.Out.BulkString(topology.RunID(name))
}

// describe returns a subcommand that replies with write. If the primary of this node's group or of all groups is unknown, it replies with an error
// instead, which makes a client ask another node.
func describe(write func(*Map, *family.Reply)) func(*Request) {
	return func(c *Request) {
		if m := c.SlotMap(); !m.OmitFailedShards(c.GroupID) {
			c.Fail(ErrDown)
		} else {
			write(m, c.Out)
		}
	}
}

func replicas(c *Request) {
	describe(func(m *Map, out *family.Reply) { m.WriteReplicas(out, string(c.Args[2])) })(c)
}
