package command

import (
	"crypto/sha256"
	"encoding/hex"
	"net"
	"slices"

	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// The nodes of a group, as SENTINEL and CLUSTER describe them.
//
// A node has two sources for which replicas are up. The primary sends its replicas the roster, a list of those that are
// connected. The metadata leader tells every node which nodes have stopped reporting.
//
// The roster is quick, and Sentinel uses it for the node's own group. But it is empty just after a switchover, and out
// of date when the primary has died. These are the moments at which cluster clients reload the slots, and they forget
// every node that CLUSTER SLOTS leaves out. So for CLUSTER a replica has only failed once the leader says so.

// instances holds the nodes of the group that have an address for clients.
type instances struct {
	primary  *instance // Nil if there is no primary, or if it may have been replaced.
	self     string    // This node's id.
	tls      bool      // The addresses are for a client with TLS.
	replicas []*instance
	roster   []*atollpb.RosterEntry
}

// instance describes one node in the terms of Redis Sentinel.
type instance struct {
	id, host, port string
	run            string
	silent         int64                // Seconds since the node was last heard from, or -1 if it is disconnected or not serving.
	failed         bool                 // CLUSTER describes the replica as failed.
	outside        bool                 // The node describes a group that it doesn't belong to.
	entry          *atollpb.RosterEntry // The node's entry in the primary's list of connected nodes, or nil.
}

// instances returns the nodes of the group that Sentinel describes to the session. It first publishes the events for
// any changes, from the same facts. So a client that was told that a replica is up always gets the +sdown event,
// however soon the replica fails.
func (c *Ctx) instances() *instances {
	v, group := c.handle.View(), c.handle.Group()
	if grant := c.Session.Grant(); grant.TokenID != "" {
		group = v.GroupOf(grant.NamespaceID)
	}
	f := c.ex.announceChanges(v)
	return c.ex.instancesIn(v, group, &f, c.Session.Peer.TLS)
}

// hasMember reports whether the node is the group's primary or one of its replicas.
func hasMember(group *atollpb.Group, node string) bool {
	return group.GetPrimary() == node || slices.Contains(group.GetReplicas(), node)
}

// instancesInView returns the state of the nodes of a group that this node doesn't belong to. The view is trusted however
// old it is, so that clients can connect while the metadata service is down.
func instancesInView(v *tenant.View, group *atollpb.Group, f *Facts, tls bool) *instances {
	g := &instances{self: f.NodeID, tls: tls}
	g.primary = g.instance(v.Node(group.GetPrimary()))
	for _, id := range group.GetReplicas() {
		if i := g.instance(v.Node(id)); i != nil {
			// The in-sync set is only a guess: it retains a dead node rather than fall below min_insync.
			if i.failed = f.isDown(id, !slices.Contains(group.GetInSync(), id)); i.failed {
				i.silent = -1
			}
			g.replicas = append(g.replicas, i)
		}
	}
	return g
}

// instancesIn returns the state of a group's nodes as this node knows it. It uses the roster, a list of the serving
// nodes that the primary maintains and sends to its replicas.
func (e *Executor) instancesIn(v *tenant.View, group *atollpb.Group, f *Facts, tls bool) *instances {
	if !hasMember(group, f.NodeID) {
		return instancesInView(v, group, f, tls)
	}
	g := &instances{self: f.NodeID, tls: tls, roster: f.Roster}
	leads := group.GetPrimary() == f.NodeID
	linked := leads || f.SourceUp && f.LagSeconds < downAfter
	current := f.hasRosterOf(group.GetPrimary())
	// A node that is cut off from both its group and the metadata service wouldn't learn of a failover.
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
		if !current { // This primary has sent no list of connected nodes. It is new, or runs an older release.
			serving = id == f.NodeID || slices.Contains(group.GetInSync(), id)
		}
		if !linked || !serving {
			i.silent = -1
		}
		i.failed = id != f.NodeID && !(linked && current && serving) && f.isDown(id, !serving)
		g.replicas = append(g.replicas, i)
	}
	return g
}

// isDown reports whether the metadata leader considers a node down. If its opinion is unknown, the result is guess.
func (f *Facts) isDown(node string, guess bool) bool {
	if f.Liveness == nil {
		return guess
	}
	_, down := slices.BinarySearch(f.Liveness.GetDown(), node)
	return down
}

func (f *Facts) hasRosterOf(primary string) bool {
	return len(f.Roster) > 0 && f.Roster[0].GetNodeId() == primary
}

// leaseExpired reports whether the given primary, which may be this node, has reported that its lease has expired. A
// primary reports this in the roster, the list of connected nodes that it sends to its replicas.
func (f *Facts) leaseExpired(primary string) bool {
	return f.hasRosterOf(primary) && !f.Roster[0].GetServing()
}

// instance returns the description of a node, or nil if the node has no address for clients.
func (g *instances) instance(n *atollpb.Node) *instance {
	host, port := splitAddress(clientAddress(n, g.tls))
	if host == "" {
		return nil
	}
	i := &instance{id: n.GetId(), host: host, port: port, run: runID(n.GetId())}
	for _, entry := range g.roster { // A node that has just reconnected may be listed twice. Prefer the serving entry.
		if entry.GetNodeId() == i.id && !i.entry.GetServing() {
			i.entry = entry
		}
	}
	return i
}

// clientAddress returns the address at which a client with or without TLS reaches a node. A node that has one port for
// clients has one address for both kinds. The result is empty if n is nil.
func clientAddress(n *atollpb.Node, tls bool) string {
	if address := n.GetRespTlsAddr(); tls && address != "" {
		return address
	}
	return n.GetRespAddr()
}

// hasClientAddress reports whether address is one of a node's addresses for clients.
func hasClientAddress(n *atollpb.Node, address string) bool {
	return address == clientAddress(n, false) || address == clientAddress(n, true)
}

// primaryAddress returns the address at which the session's client reaches a group's primary, or "" if there is none.
func (s *Session) primaryAddress(v *tenant.View, group *atollpb.Group) string {
	return clientAddress(v.Node(group.GetPrimary()), s.Peer.TLS)
}

// runID returns a hash of the node's id in the form of a Redis run id, 40 hex digits, which some clients expect.
func runID(node string) string {
	sum := sha256.Sum256([]byte(node))
	return hex.EncodeToString(sum[:20])
}

func (i *instance) address() string { return net.JoinHostPort(i.host, i.port) }

func (i *instance) down() bool { return i.silent < 0 || i.silent >= downAfter }

// others returns all nodes except this one.
func (g *instances) others() []*instance {
	return slices.DeleteFunc(append([]*instance{g.primary}, g.replicas...), func(i *instance) bool { return i.id == g.self })
}
