package command

import (
	"fmt"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/failover/sentinel"
	"github.com/atolldb/atoll/datanode/command/internal/failover/topology"
)

// Redis Sentinel is a separate process that knows which server is the primary and performs failovers. Many clients ask
// a Sentinel before they connect. In Atoll, every node answers these queries from its view, and treats any master name
// as the name of one group. For a client with a token, that is the group that owns its namespace. For other clients it
// is the node's own group, because looking up the name would reveal which namespaces exist. The commands configure
// nothing, because the metadata service chooses the primary.
//
// Most clients have a separate password for Sentinel, which is empty by default. So the commands need no token unless
// Limits.SentinelToken is set. They reveal only the addresses that clients use anyway.

// errNoMaster is Sentinel's error for an unknown master name. Here it means that this node knows of no primary that is
// certainly current.
const errNoMaster = Error("ERR No such master with that name")

func sentinelSpecs() []family.Spec {
	asks := func(name string, arity int, since, summary string, run func(*Ctx)) family.Spec {
		return family.Spec{
			Name: name, Arity: arity, Flags: family.FlagAdmin | family.FlagLoading | family.FlagStale | family.FlagNoScript | family.FlagSession,
			Scope: family.ScopeConnection, Since: since, Summary: summary, Run: onSession(run),
		}
	}
	return []family.Spec{{
		Name: "sentinel", Arity: -2, Traits: family.TraitSentinelPort,
		Scope: family.ScopeConnection, Group: "sentinel", Since: "2.8.4",
		Summary: "Subcommands that Redis Sentinel clients use to find the primary.", Subs: []family.Spec{
			asks("ckquorum", 3, "2.8.4", "Checks whether this node is in contact with the metadata service, which performs failovers.", sentinelQuorum),
			asks("get-master-addr-by-name", 3, "2.8.4", "Returns the primary's address, for any name.", sentinelAddress),
			asks("master", 3, "2.8.4", "Describes the primary.", sentinelMaster),
			asks("masters", 2, "2.8.4", "Describes the primary, once for each name in sentinel-names and for the name of the connection's namespace.", sentinelMasters),
			asks("myid", 2, "6.2.0", "Returns the id by which the other nodes know this node.", func(c *Ctx) { c.Out.BulkString(topology.RunID(c.ex.node.Facts().NodeID)) }),
			asks("replicas", 3, "5.0.0", "Describes the replicas.", sentinelReplicas),
			asks("sentinels", 3, "2.8.4", "Describes the other nodes, which answer these commands too.", sentinelOthers),
			asks("slaves", 3, "2.8.0", "Old name of SENTINEL REPLICAS.", sentinelReplicas),
			family.Help("6.2.0"),
		},
	}}
}

// sentinelNeedsToken reports whether the command is a SENTINEL command on a node that requires a token for them.
func (c *candidate) sentinelNeedsToken() bool {
	return c.cmd.Group == "sentinel" && c.ex.limits.SentinelToken
}

// masterNames returns the master names that SENTINEL MASTERS lists for the primary.
func (c *Ctx) masterNames() []string {
	v := c.handle.View()
	return c.ex.announcer.MasterNames(v, v.Namespace(c.Session.auth.grant.NamespaceID))
}

// sentinelGroup returns the nodes of the group that Sentinel describes to the session. It first publishes the events
// for any changes.
func (c *Ctx) sentinelGroup() *topology.Group {
	v, group := c.handle.View(), c.handle.Group()
	if grant := c.Session.Grant(); grant.TokenID != "" {
		group = v.GroupOf(grant.NamespaceID)
	}
	return c.ex.announcer.Announce(v).DescribeIn(v, group, c.Session.Peer.TLS)
}

// noteMasterName records the name under which a client has asked for the primary.
func (c *Ctx) noteMasterName(name []byte) {
	c.Session.askedSentinel.Store(true)
	c.sentinelAudience().Names.Add(name)
}

// sentinelAddress implements SENTINEL GET-MASTER-ADDR-BY-NAME. If no primary is known it replies nil, as Sentinel does
// for an unknown name, and clients then ask their next Sentinel.
func sentinelAddress(c *Ctx) {
	c.noteMasterName(c.Args[2])
	primary := c.sentinelGroup().Primary
	if primary == nil {
		c.Out.NullArray()
		return
	}
	c.Out.Array(2)
	c.Out.BulkString(primary.Host)
	c.Out.BulkString(primary.Port)
}

// sentinelMasters implements SENTINEL MASTERS. On the data port it refuses StackExchange.Redis, which sends the command
// as a probe and treats any server that answers as a Sentinel without data.
func sentinelMasters(c *Ctx) {
	if !c.Session.Peer.Sentinel && c.Session.info.isStackExchange() {
		c.Out.Error(unknownCommand(c.Args))
		return
	}
	c.Session.askedSentinel.Store(true)
	g := c.sentinelGroup()
	if g.Primary == nil {
		c.Out.Array(0)
		return
	}
	names := c.masterNames()
	c.Out.Array(len(names))
	for _, name := range names {
		sentinel.WriteMaster(c.Out, g, name)
	}
}

// isStackExchange reports whether the client is StackExchange.Redis. Its newer versions set the library name, and older
// versions only the connection name.
func (i *clientInfoState) isStackExchange() bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.libName == "SE.Redis" || strings.Contains(i.name, "(SE.Redis-v")
}

func sentinelMaster(c *Ctx) {
	if g := c.groupForMasterName(); g != nil {
		sentinel.WriteMaster(c.Out, g, c.Arg(2))
	}
}

func sentinelReplicas(c *Ctx) {
	if g := c.groupForMasterName(); g != nil {
		sentinel.WriteReplicas(c.Out, g)
	}
}

// sentinelOthers implements SENTINEL SENTINELS.
func sentinelOthers(c *Ctx) {
	switch g := c.groupForMasterName(); {
	case g == nil:
	case c.Session.info.isStackExchange(): // It would connect to the listed nodes and expect Sentinels, not data servers.
		c.Out.Array(0)
	default:
		sentinel.WriteSentinels(c.Out, g, c.Session.Peer.Sentinel)
	}
}

// sentinelQuorum implements SENTINEL CKQUORUM. It reports the metadata nodes as the Sentinels, because a majority of
// them decides a failover.
func sentinelQuorum(c *Ctx) {
	if c.ex.node.Facts().ViewAge > topology.QuorumSilence {
		c.Out.Error("NOQUORUM 0 usable Sentinels. Not enough available Sentinels to reach the specified quorum for this master. " +
			"Not enough available Sentinels to reach the majority and authorize a failover")
		return
	}
	if c.groupForMasterName() == nil {
		return
	}
	c.Out.SimpleString(fmt.Sprintf("OK %d usable Sentinels. Quorum and failover authorization can be reached", len(c.handle.View().Cluster().GetMetadataNodes())))
}

// groupForMasterName returns the group's nodes for a subcommand that takes a master name. If no primary is known, it replies
// with an error and returns nil.
func (c *Ctx) groupForMasterName() *topology.Group {
	c.noteMasterName(c.Args[2])
	g := c.sentinelGroup()
	if g.Primary == nil {
		c.Fail(errNoMaster)
		return nil
	}
	return g
}
