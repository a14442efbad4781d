package command

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Redis' Sentinel is a process beside the servers that knows which of them is the primary, and moves it. Many clients ask one before they connect. Here
// every node answers as a Sentinel would, from its view, and the group is the primary's whatever name a client has for it. Nobody configures anything by
// these commands: who leads is the metadata service's business.
//
// Most clients have a password of its own for the Sentinel, and none by default. So who asks needs no token, unless Limits.SentinelToken is set, and is
// told the addresses that clients use anyway. Everything else in the replies is made up, or the same for all.

// errNoMaster is Sentinel's for a name that it doesn't know. Here it says that the group has no primary that this node can vouch for.
const errNoMaster = Error("ERR No such master with that name")

// downAfter is after how long a silent node is called down, in seconds.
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
		Summary: "Subcommands by which clients of Redis Sentinel find the primary.", Subs: []family.Spec{
			asks("ckquorum", 3, "2.8.4", "Tells whether the node hears of the metadata service, which moves the primary.", sentinelQuorum),
			asks("get-master-addr-by-name", 3, "2.8.4", "Tells the primary's address, whatever the name.", sentinelAddress),
			asks("master", 3, "2.8.4", "Describes the primary.", sentinelMaster),
			asks("masters", 2, "2.8.4", "Describes the primary, once for each name in sentinel-names and for the own namespace's.", sentinelMasters),
			asks("myid", 2, "6.2.0", "Tells the id by which the others know this node.", func(c *Ctx) { c.Out.BulkString(runID(c.ex.node.Facts().NodeID)) }),
			asks("replicas", 3, "5.0.0", "Describes the replicas.", sentinelReplicas),
			asks("sentinels", 3, "2.8.4", "Describes the other nodes, which answer these commands too.", sentinelOthers),
			asks("slaves", 3, "2.8.0", "The old name of SENTINEL REPLICAS.", sentinelReplicas),
			family.Help("6.2.0"),
		},
	}}
}

// needsToken reports whether a command is one of these where they aren't for everybody.
func (c *candidate) needsToken() bool { return c.cmd.Group == "sentinel" && c.ex.limits.SentinelToken }

// masterNames are those by which a client finds the primary that looks for its name in a list, as redis-py does.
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

// sentinelAddress answers nil where no primary is known, as Sentinel does for a name that it doesn't know. Clients then ask their next Sentinel.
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

// sentinelMasters is refused to StackExchange.Redis where it looks for a server: it takes whoever has an answer for a Sentinel, which has no data.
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

// isStackExchange goes by what that client says of itself: newer versions their library's name, and older ones a connection's.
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

// sentinelOthers names the other nodes by the kind of port that this one was asked on. A node without a Sentinel port answers on its port for data.
func sentinelOthers(c *Ctx) {
	g := c.namedGroup()
	if g == nil {
		return
	}
	others := g.others()
	if c.Session.isStackExchange() { // which would find databases there
		others = nil
	}
	if c.Session.Peer.Sentinel && len(g.roster) > 0 {
		others = slices.DeleteFunc(others, func(i *instance) bool { return i.entry == nil }) // it is down, and its port unknown
		for _, i := range others {
			if address := i.entry.GetSentinelAddr(); address != "" {
				i.host, i.port = splitAddress(address)
			}
		}
	}
	c.Out.Array(len(others))
	for _, i := range others {
		i.silent = 0 // whether it follows isn't asked of a Sentinel
		i.describe("sentinel", i.run).and("last-hello-message", 0, "voted-leader", "?", "voted-leader-epoch", 0).write(c.Out)
	}
}

// sentinelQuorum goes by the metadata nodes, of which a majority moves the primary.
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

// quorumSilence is longer than the metadata service is ever silent.
const quorumSilence = 10 * time.Second

// namedGroup returns the group for a subcommand that names it, or nil and writes the refusal.
func (c *Ctx) namedGroup() *instances {
	c.noteMasterName(c.Args[2])
	g := c.instances()
	if g.primary == nil {
		c.Fail(errNoMaster)
		return nil
	}
	return g
}

// instances are the group's nodes that clients can reach.
type instances struct {
	primary  *instance // nil: there is none, or it may have been replaced
	self     string    // id of this node
	replicas []*instance
	roster   []*atollpb.RosterEntry
}

// instance is a node as a Sentinel sees it.
type instance struct {
	id, host, port string
	run            string
	silent         int64                // seconds since it was last heard; -1: it isn't connected, or doesn't serve
	entry          *atollpb.RosterEntry // nil: it isn't in the roster
}

func (c *Ctx) instances() *instances { return c.ex.observeGroup(c.handle.View()) }

// instancesIn looks at a group. The primary knows which nodes serve, and tells its replicas.
func (e *Executor) instancesIn(v *tenant.View, group *atollpb.Group) *instances {
	f := e.node.Facts()
	g := &instances{self: f.NodeID, roster: f.Roster}
	leads := group.GetPrimary() == f.NodeID
	linked := leads || f.SourceUp && f.LagSeconds < downAfter
	current := f.hasRosterOf(group.GetPrimary())
	// A node that hears neither of a primary nor of the metadata service wouldn't learn of a failover.
	isolated := f.ViewAge > quorumSilence && (!linked || leads && !current)
	leaseless := linked && f.leaseExpired(group.GetPrimary()) || leads && e.sentinel.announcer.role.cutOff.Load()
	if !isolated && !leaseless {
		g.primary = g.instance(v.Node(group.GetPrimary()))
	}
	if g.primary != nil && !linked {
		g.primary.silent = f.LagSeconds
	}
	for _, id := range group.GetReplicas() {
		i := g.instance(v.Node(id))
		if i == nil {
			continue
		}
		serving := i.entry.GetServing()
		if !current { // the primary is new, or of an earlier release
			serving = id == f.NodeID || slices.Contains(group.GetInSync(), id)
		}
		if !linked || !serving {
			i.silent = -1
		}
		g.replicas = append(g.replicas, i)
	}
	return g
}

func (f *Facts) hasRosterOf(primary string) bool {
	return len(f.Roster) > 0 && f.Roster[0].GetNodeId() == primary
}

// leaseExpired reports whether the last word of a primary, which may be this node, is that its lease has expired.
func (f *Facts) leaseExpired(primary string) bool {
	return f.hasRosterOf(primary) && !f.Roster[0].GetServing()
}

// instance returns nil for a node without an address for clients.
func (g *instances) instance(n *atollpb.Node) *instance {
	host, port := splitAddress(n.GetRespAddr())
	if host == "" {
		return nil
	}
	i := &instance{id: n.GetId(), host: host, port: port, run: runID(n.GetId())}
	for _, entry := range g.roster { // a node that has just reconnected may be there twice
		if entry.GetNodeId() == i.id && !i.entry.GetServing() {
			i.entry = entry
		}
	}
	return i
}

// runID has the form of Redis' ids, which some clients expect, and tells nothing else.
func runID(node string) string {
	sum := sha256.Sum256([]byte(node))
	return hex.EncodeToString(sum[:20])
}

func (i *instance) address() string { return net.JoinHostPort(i.host, i.port) }

func (i *instance) down() bool { return i.silent < 0 || i.silent >= downAfter }

// others are all but this node.
func (g *instances) others() []*instance {
	return slices.DeleteFunc(append([]*instance{g.primary}, g.replicas...), func(i *instance) bool { return i.id == g.self })
}

func (g *instances) writeMaster(out *Reply, name string) {
	others := len(g.others())
	g.primary.describe("master", name).and(
		"config-epoch", 0, "num-slaves", len(g.replicas), "num-other-sentinels", others, "quorum", (others+1)/2+1,
		"failover-timeout", 180_000, "parallel-syncs", max(1, len(g.replicas)),
	).write(out)
}

// instanceFields is the fields of an instance and their values by turns.
type instanceFields []string

// describe returns the fields that Sentinel has of every instance, in its order.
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
	for _, word := range d {
		out.BulkString(word)
	}
}
