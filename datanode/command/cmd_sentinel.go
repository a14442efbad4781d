package command

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/tenant"
)

// Redis Sentinel is a separate process that knows which server is the primary and performs failovers. Many clients ask
// a Sentinel before they connect. In Atoll, every node answers these queries from its view, and treats any master name
// as the name of one group. For a client with a token, that is the group that owns its namespace. For other clients it
// is the node's own group, because looking up the name would reveal which namespaces exist. The commands configure
// nothing, because the metadata service chooses the primary.
//
// Most clients have a separate password for Sentinel, which is empty by default. So the commands need no token unless
// Limits.SentinelToken is set. They reveal only the addresses that clients use anyway. All other fields of the replies
// are placeholders, or are the same for all tenants.

// errNoMaster is Sentinel's error for an unknown master name. Here it means that this node knows of no primary that is
// certainly current.
const errNoMaster = Error("ERR No such master with that name")

// downAfter is the number of seconds of silence after which a node is reported as down.
const downAfter = 3

func sentinelSpecs() []family.Spec {
	asks := func(name string, arity int, since, summary string, run func(*Ctx)) family.Spec {
		return family.Spec{
			Name: name, Arity: arity, Flags: family.FlagAdmin | family.FlagLoading | family.FlagStale | family.FlagNoScript | family.FlagSession,
			Scope: family.ScopeConnection, Since: since, Summary: summary, Run: onSession(run),
		}
	}
	return []family.Spec{{
		Name: "sentinel", Arity: -2, Scope: family.ScopeConnection, Group: "sentinel", Since: "2.8.4",
		Summary: "Subcommands that Redis Sentinel clients use to find the primary.", Subs: []family.Spec{
			asks("ckquorum", 3, "2.8.4", "Checks whether this node is in contact with the metadata service, which performs failovers.", sentinelQuorum),
			asks("get-master-addr-by-name", 3, "2.8.4", "Returns the primary's address, for any name.", sentinelAddress),
			asks("master", 3, "2.8.4", "Describes the primary.", sentinelMaster),
			asks("masters", 2, "2.8.4", "Describes the primary, once for each name in sentinel-names and for the name of the connection's namespace.", sentinelMasters),
			asks("myid", 2, "6.2.0", "Returns the id by which the other nodes know this node.", func(c *Ctx) { c.Out.BulkString(runID(c.ex.node.Facts().NodeID)) }),
			asks("replicas", 3, "5.0.0", "Describes the replicas.", sentinelReplicas),
			asks("sentinels", 3, "2.8.4", "Describes the other nodes, which answer these commands too.", sentinelOthers),
			asks("slaves", 3, "2.8.0", "Old name of SENTINEL REPLICAS.", sentinelReplicas),
			family.Help("6.2.0"),
		},
	}}
}

// needsToken reports whether the command is a SENTINEL command on a node that requires a token for them.
func (c *candidate) needsToken() bool { return c.cmd.Group == "sentinel" && c.ex.limits.SentinelToken }

// masterNames returns the master names that SENTINEL MASTERS lists for the primary. Some clients, such as redis-py,
// search that list for their configured name.
func (c *Ctx) masterNames() []string {
	return c.ex.masterNames(c.handle.View(), c.Session.auth.grant.NamespaceID)
}

func (e *Executor) masterNames(v *tenant.View, namespace uint64) []string {
	names := slices.Clone(e.limits.SentinelNames)
	if ns := v.Namespace(namespace); ns != nil && ns != v.Default() && !slices.Contains(names, ns.Name) {
		names = append(names, ns.Name)
	}
	return names
}

// sentinelAddress implements SENTINEL GET-MASTER-ADDR-BY-NAME. If no primary is known it replies nil, as Sentinel does
// for an unknown name, and clients then ask their next Sentinel.
func sentinelAddress(c *Ctx) {
	c.noteMasterName(c.Args[2])
	primary := c.instances().primary
	if primary == nil {
		c.Out.NullArray()
		return
	}
	c.Out.Array(2)
	c.Out.BulkString(primary.host)
	c.Out.BulkString(primary.port)
}

// sentinelMasters implements SENTINEL MASTERS. On the data port it refuses StackExchange.Redis, which sends the command
// as a probe and treats any server that answers as a Sentinel without data.
func sentinelMasters(c *Ctx) {
	if !c.Session.Peer.Sentinel && c.Session.isStackExchange() {
		c.Out.Error(unknownCommand(c.Args))
		return
	}
	c.Session.askedSentinel.Store(true)
	g := c.instances()
	if g.primary == nil {
		c.Out.Array(0)
		return
	}
	names := c.masterNames()
	c.Out.Array(len(names))
	for _, name := range names {
		g.writeMaster(c.Out, name)
	}
}

// isStackExchange reports whether the client is StackExchange.Redis. Its newer versions set the library name, and older
// versions only the connection name.
func (s *Session) isStackExchange() bool {
	s.info.mu.Lock()
	defer s.info.mu.Unlock()
	return s.info.libName == "SE.Redis" || strings.Contains(s.info.name, "(SE.Redis-v")
}

func sentinelMaster(c *Ctx) {
	if g := c.namedGroup(); g != nil {
		g.writeMaster(c.Out, c.Arg(2))
	}
}

func sentinelReplicas(c *Ctx) {
	g := c.namedGroup()
	if g == nil {
		return
	}
	c.Out.Array(len(g.replicas))
	for _, i := range g.replicas {
		link := "ok"
		if i.down() {
			link = "err"
		}
		i.describe("slave", i.address()).and(
			"master-link-down-time", 0, "master-link-status", link, "master-host", g.primary.host, "master-port", g.primary.port,
			"slave-priority", 100, "slave-repl-offset", 0, "replica-announced", 1,
		).write(c.Out)
	}
}

// sentinelOthers implements SENTINEL SENTINELS. It lists the other nodes' Sentinel ports if the request arrived on a
// Sentinel port, and otherwise their data ports. A node without a Sentinel port is listed with its data port.
func sentinelOthers(c *Ctx) {
	g := c.namedGroup()
	if g == nil {
		return
	}
	others := g.others()
	// StackExchange.Redis would connect to the listed nodes and expect Sentinels, not data servers.
	if c.Session.isStackExchange() {
		others = nil
	}
	if c.Session.Peer.Sentinel && len(g.roster) > 0 {
		// A node that isn't connected to the primary is down, and its Sentinel port is unknown.
		others = slices.DeleteFunc(others, func(i *instance) bool { return i.entry == nil })
		for _, i := range others {
			if address := i.entry.GetSentinelAddr(); address != "" {
				i.host, i.port = splitAddress(address)
			}
		}
	}
	c.Out.Array(len(others))
	for _, i := range others {
		i.silent = 0 // A node can answer as a Sentinel even if it isn't replicating.
		i.describe("sentinel", i.run).and("last-hello-message", 0, "voted-leader", "?", "voted-leader-epoch", 0).write(c.Out)
	}
}

// sentinelQuorum implements SENTINEL CKQUORUM. It reports the metadata nodes as the Sentinels, because a majority of
// them decides a failover.
func sentinelQuorum(c *Ctx) {
	if c.ex.node.Facts().ViewAge > quorumSilence {
		c.Out.Error("NOQUORUM 0 usable Sentinels. Not enough available Sentinels to reach the specified quorum for this master. " +
			"Not enough available Sentinels to reach the majority and authorize a failover")
		return
	}
	if c.namedGroup() == nil {
		return
	}
	c.Out.Simple(fmt.Sprintf("OK %d usable Sentinels. Quorum and failover authorization can be reached", len(c.handle.View().Cluster().GetMetadataNodes())))
}

// quorumSilence is the age of the view after which the metadata service counts as unreachable. A working service sends
// updates more often.
const quorumSilence = 10 * time.Second

// namedGroup returns the group's nodes for a subcommand that takes a master name. If no primary is known, it replies
// with an error and returns nil.
func (c *Ctx) namedGroup() *instances {
	c.noteMasterName(c.Args[2])
	g := c.instances()
	if g.primary == nil {
		c.Fail(errNoMaster)
		return nil
	}
	return g
}

func (g *instances) writeMaster(out *Reply, name string) {
	others := len(g.others())
	g.primary.describe("master", name).and(
		"config-epoch", 0, "num-slaves", len(g.replicas), "num-other-sentinels", others, "quorum", (others+1)/2+1,
		"failover-timeout", 180_000, "parallel-syncs", max(1, len(g.replicas)),
	).write(out)
}

// instanceFields is a list of alternating field names and values.
type instanceFields []string

// describe returns the fields that Sentinel reports for every kind of instance, in Sentinel's order.
func (i *instance) describe(kind, name string) instanceFields {
	flags := kind
	if i.down() {
		flags = "s_down," + kind
	}
	if i.silent < 0 {
		flags += ",disconnected"
	}
	ms := max(i.silent, 0) * 1000
	d := instanceFields{}.and("name", name, "ip", i.host, "port", i.port, "runid", i.run, "flags", flags, "link-pending-commands", 0, "link-refcount", 1,
		"last-ping-sent", 0, "last-ok-ping-reply", ms, "last-ping-reply", ms)
	if i.down() {
		d = d.and("s-down-time", ms)
	}
	d = d.and("down-after-milliseconds", downAfter*1000)
	if kind != "sentinel" {
		d = d.and("info-refresh", ms, "role-reported", kind, "role-reported-time", ms)
	}
	return d
}

func (d instanceFields) and(more ...any) instanceFields {
	for _, v := range more {
		d = append(d, fmt.Sprint(v))
	}
	return d
}

func (d instanceFields) write(out *Reply) {
	out.Map(len(d) / 2)
	writeElements(out, d)
}
