// Package topology works out which nodes of a group are up, and where clients reach them. SENTINEL and CLUSTER both
// describe its result. It also describes the node's own state of replication, and answers ROLE and REPLICAOF from it.
//
// A node has two sources for which replicas are up. The primary sends its replicas the roster, a list of those that are
// connected. The metadata leader tells every node which nodes have stopped reporting.
//
// The roster is quick, and Sentinel uses it for the node's own group. But it is empty just after a switchover, and out
// of date when the primary has died. These are the moments at which cluster clients reload the slots, and they forget
// every node that CLUSTER SLOTS leaves out. So for CLUSTER a replica has only failed once the leader says so.
package topology

import (
	"net"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/internal/region/standby"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	// DownAfterSeconds is the silence after which a node is reported as down.
	DownAfterSeconds = 3
	// QuorumSilence is the age of the view after which the metadata service counts as unreachable. A working service
	// sends updates more often.
	QuorumSilence = 10 * time.Second
)

// Status is what this node knows about the cluster, besides its view.
type Status struct {
	NodeID     string
	ViewAge    time.Duration // How long ago the node last heard from the metadata service.
	SourceUp   bool          // A replica's log stream from the primary is connected.
	LagSeconds int64         // How long ago a replica last heard from its primary.
	CutOff     bool          // The node is a primary that has been without its lease for too long.
	// Roster lists the primary, followed by the replicas that are connected to it. It may come from an earlier primary.
	Roster []*atollpb.RosterEntry
	// Liveness lists the nodes that the metadata leader considers down. It is nil if the leader hasn't said so lately.
	Liveness *atollpb.Liveness
}

// isDown reports whether the metadata leader considers a node down. If its opinion is unknown, the result is guess.
func (s *Status) isDown(node string, guess bool) bool {
	if s.Liveness == nil {
		return guess
	}
	_, down := slices.BinarySearch(s.Liveness.GetDown(), node)
	return down
}

func (s *Status) hasReplicaListFrom(primary string) bool {
	return len(s.Roster) > 0 && s.Roster[0].GetNodeId() == primary
}

// LeaseExpired reports whether the given primary, which may be this node, has said in the roster that its lease has
// expired.
func (s *Status) LeaseExpired(primary string) bool {
	return s.hasReplicaListFrom(primary) && !s.Roster[0].GetServing()
}

// Group holds the nodes of a group that have an address for clients.
type Group struct {
	Primary   *Node // Nil if there is no primary, or if it may have been replaced.
	Replicas  []*Node
	HasRoster bool // The nodes' roster entries are known.
}

// Node describes one node to a client.
type Node struct {
	ID, Host, Port string
	Self           bool                 // It is the node that gives the description.
	SilentSeconds  int64                // Since the node was last heard from, or -1 if it is disconnected or not serving.
	Failed         bool                 // CLUSTER describes the replica as failed.
	Entry          *atollpb.RosterEntry // Nil if the node is not in the roster.
}

// NewNode returns a node's id and its address for a client with or without TLS. The result is nil if n is nil or has no
// such address.
func NewNode(n *atollpb.Node, tls bool) *Node {
	host, port := SplitAddress(ClientAddress(n, tls))
	if host == "" {
		return nil
	}
	return &Node{ID: n.GetId(), Host: host, Port: port}
}

// Address returns the node's host:port.
func (n *Node) Address() string { return net.JoinHostPort(n.Host, n.Port) }

// RunID returns the id by which clients know the node.
func (n *Node) RunID() string { return RunID(n.ID) }

// Down reports whether Sentinel describes the node as down.
func (n *Node) Down() bool { return n.SilentSeconds < 0 || n.SilentSeconds >= DownAfterSeconds }

// Nodes returns the primary, if there is one, and the replicas in a new slice.
func (g *Group) Nodes() []*Node {
	if g.Primary == nil {
		return slices.Clone(g.Replicas)
	}
	return append([]*Node{g.Primary}, g.Replicas...)
}

// HasMember reports whether the node is the group's primary or one of its replicas.
func HasMember(group *atollpb.Group, node string) bool {
	return group.GetPrimary() == node || slices.Contains(group.GetReplicas(), node)
}

// Describe returns the state of a group's nodes as this node knows it, with the addresses for a client with or without
// TLS. nodes looks up a node's record in the view that group comes from.
func (s *Status) Describe(group *atollpb.Group, nodes func(id string) *atollpb.Node, tls bool) *Group {
	member := HasMember(group, s.NodeID)
	g := &Group{Primary: NewNode(nodes(group.GetPrimary()), tls), HasRoster: member && len(s.Roster) > 0}
	for _, id := range group.GetReplicas() {
		if n := NewNode(nodes(id), tls); n != nil {
			g.Replicas = append(g.Replicas, n)
		}
	}
	if member {
		s.setOwnGroupHealth(g, group)
	} else {
		s.setOtherGroupHealth(g, group)
	}
	return g
}

// DescribeIn is Describe for a group of the view v, without the standbys of other regions.
func (s *Status) DescribeIn(v *tenant.View, group *atollpb.Group, tls bool) *Group {
	return s.Describe(group, standby.AdvertisedNodes(v, group, s.NodeID), tls)
}

// setOtherGroupHealth sets the health of the nodes of a group that this node doesn't belong to. The view is trusted however
// old it is, so that clients can connect while the metadata service is down.
func (s *Status) setOtherGroupHealth(g *Group, group *atollpb.Group) {
	for _, n := range g.Replicas {
		// The in-sync set is only a guess: it retains a dead node rather than fall below min_insync.
		if n.Failed = s.isDown(n.ID, !slices.Contains(group.GetInSync(), n.ID)); n.Failed {
			n.SilentSeconds = -1
		}
	}
}

// setOwnGroupHealth sets the health of the nodes of this node's group, from the roster.
func (s *Status) setOwnGroupHealth(g *Group, group *atollpb.Group) {
	for _, n := range g.Nodes() {
		n.Self = n.ID == s.NodeID
		for _, entry := range s.Roster { // A node that has just reconnected may be listed twice. Prefer the serving entry.
			if entry.GetNodeId() == n.ID && !n.Entry.GetServing() {
				n.Entry = entry
			}
		}
	}
	leads := group.GetPrimary() == s.NodeID
	linked := leads || s.SourceUp && s.LagSeconds < DownAfterSeconds
	current := s.hasReplicaListFrom(group.GetPrimary())
	// A node that is cut off from both its group and the metadata service wouldn't learn of a failover.
	isolated := s.ViewAge > QuorumSilence && (!linked || leads && !current)
	leaseless := linked && s.LeaseExpired(group.GetPrimary()) || leads && s.CutOff
	if isolated || leaseless {
		g.Primary = nil
	}
	if g.Primary != nil && !linked {
		g.Primary.SilentSeconds = s.LagSeconds
	}
	for _, n := range g.Replicas {
		serving := n.Entry.GetServing()
		if !current { // This primary has sent no roster. It is new, or runs an older release.
			serving = n.Self || slices.Contains(group.GetInSync(), n.ID)
		}
		if !linked || !serving {
			n.SilentSeconds = -1
		}
		n.Failed = !n.Self && !(linked && current && serving) && s.isDown(n.ID, !serving)
	}
}
