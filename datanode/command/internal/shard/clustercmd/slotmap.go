package clustercmd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/failover/topology"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/redis/hashslot"
)

const (
	// configEpoch is the configuration epoch of every node.
	configEpoch = 1
	// Offset is the replication offset of every node of a shard. Lettuce doesn't read from a replica at offset 0.
	Offset = 1
)

// Shard is a group of nodes with the slots that it serves.
type Shard struct {
	*topology.Group
	GroupID uint32
	Slots   []hashslot.Range
}

// Map is a cluster as one node describes it to one client. Except for WriteInfo, the methods that write a reply require
// that every shard has a primary.
type Map struct {
	Shards []Shard
	// Outsider is this node if it belongs to no shard, and otherwise nil. Tools expect CLUSTER NODES to have a line for
	// the node that they have asked.
	Outsider *topology.Node
}

// NewMap returns the map of a namespace's active shards, which must be in the order of their slots. Adjacent shards of one group form one
// range.
func NewMap(shards []placement.Shard, describe func(group uint32) *topology.Group) *Map {
	m := new(Map)
	for _, s := range shards {
		i := slices.IndexFunc(m.Shards, func(other Shard) bool { return other.GroupID == s.Owner() })
		if i < 0 {
			m.Shards = append(m.Shards, Shard{describe(s.Owner()), s.Owner(), []hashslot.Range{s.Slots}})
		} else if slots := m.Shards[i].Slots; slots[len(slots)-1].Last+1 == s.Slots.First {
			slots[len(slots)-1].Last = s.Slots.Last
		} else {
			m.Shards[i].Slots = append(slots, s.Slots)
		}
	}
	return m
}

// OmitFailedShards removes the shards without a known primary, so that clients can still use the others. It returns false if none is
// left, or if that of this node's group is among them, since the node may then be cut off.
func (m *Map) OmitFailedShards(ownGroup uint32) bool {
	cutOff := slices.ContainsFunc(m.Shards, func(s Shard) bool { return s.Primary == nil && s.GroupID == ownGroup })
	m.Shards = slices.DeleteFunc(m.Shards, func(s Shard) bool { return s.Primary == nil })
	return !cutOff && len(m.Shards) > 0
}

// nodes returns the nodes that CLUSTER NODES lists.
func (m *Map) nodes() (list []*topology.Node) {
	for _, s := range m.Shards {
		list = append(list, s.Nodes()...)
	}
	if m.Outsider != nil {
		list = append(list, m.Outsider)
	}
	return list
}

func portNumber(n *topology.Node) int64 {
	port, _ := datatype.ParseInt([]byte(n.Port))
	return port
}

// WriteSlots writes the reply to CLUSTER SLOTS, which leaves out the replicas that have failed.
func (m *Map) WriteSlots(out *family.Reply) {
	type entry struct {
		hashslot.Range
		nodes []*topology.Node
	}
	var entries []entry
	for _, s := range m.Shards {
		nodes := slices.DeleteFunc(s.Nodes(), func(n *topology.Node) bool { return n.Failed })
		for _, r := range s.Slots {
			entries = append(entries, entry{r, nodes})
		}
	}
	slices.SortFunc(entries, func(a, b entry) int { return a.First - b.First })
	out.Array(len(entries))
	for _, e := range entries {
		out.Array(2 + len(e.nodes))
		out.Int(int64(e.First))
		out.Int(int64(e.Last))
		for _, n := range e.nodes {
			out.Array(4)
			out.BulkString(n.Host)
			out.Int(portNumber(n))
			out.BulkString(n.RunID())
			out.Map(0)
		}
	}
}

// WriteShards writes the reply to CLUSTER SHARDS.
func (m *Map) WriteShards(out *family.Reply) {
	out.Array(len(m.Shards))
	for _, s := range m.Shards {
		out.Map(2)
		out.BulkString("slots")
		out.Array(2 * len(s.Slots))
		for _, r := range s.Slots {
			out.Int(int64(r.First))
			out.Int(int64(r.Last))
		}
		out.BulkString("nodes")
		out.Array(1 + len(s.Replicas))
		for _, n := range s.Nodes() {
			s.writeNode(out, n)
		}
	}
}

func (s *Shard) writeNode(out *family.Reply, n *topology.Node) {
	role, health, offset := "replica", "online", int64(Offset)
	if n == s.Primary { // The primary counts as online until the metadata service has replaced it.
		role = "master"
	} else if n.Failed {
		health, offset = "fail", 0
	}
	text := func(name, value string) { out.BulkString(name); out.BulkString(value) }
	number := func(name string, value int64) { out.BulkString(name); out.Int(value) }
	out.Map(7)
	text("id", n.RunID())
	number("port", portNumber(n))
	text("ip", n.Host)
	text("endpoint", n.Host)
	text("role", role)
	number("replication-offset", offset)
	text("health", health)
}

// nodeLine returns the line of one of the shard's nodes in CLUSTER NODES, without the line break.
func (s *Shard) nodeLine(n *topology.Node) string {
	flags, primary, link := "slave", s.Primary.RunID(), "connected"
	var slots []hashslot.Range
	if n == s.Primary {
		flags, primary, slots = "master", "-", s.Slots
	}
	switch {
	case n.Self:
		flags = "myself," + flags
	case n.Down() && n == s.Primary:
		flags, link = flags+",fail?", "disconnected"
	case n.Failed:
		flags, link = flags+",fail", "disconnected"
	}
	return formatNode(n, flags, primary, link, slots)
}

func formatNode(n *topology.Node, flags, primary, link string, slots []hashslot.Range) string {
	line := fmt.Appendf(nil, "%s %s:%s@0 %s %s 0 0 %d %s", n.RunID(), n.Host, n.Port, flags, primary, configEpoch, link)
	for _, r := range slots {
		if line = fmt.Appendf(line, " %d", r.First); r.Last != r.First {
			line = fmt.Appendf(line, "-%d", r.Last)
		}
	}
	return string(line)
}

// WriteNodes writes the reply to CLUSTER NODES.
func (m *Map) WriteNodes(out *family.Reply) {
	var text strings.Builder
	for _, s := range m.Shards {
		for _, n := range s.Nodes() {
			text.WriteString(s.nodeLine(n) + "\n")
		}
	}
	if m.Outsider != nil {
		// Lettuce prefers the answer with the most healthy nodes, and Redisson reads from every replica of the primary. A
		// failed replica of no primary attracts neither. Clients would send their commands for all primaries to a primary
		// without slots.
		text.WriteString(formatNode(m.Outsider, "myself,slave,fail", "-", "connected", nil) + "\n")
	}
	out.Verbatim("txt", text.String())
}

// WriteReplicas writes the reply to CLUSTER REPLICAS for the node with that run id.
func (m *Map) WriteReplicas(out *family.Reply, runID string) {
	for _, s := range m.Shards {
		if s.Primary.RunID() == runID {
			out.Array(len(s.Replicas))
			for _, n := range s.Replicas {
				out.BulkString(s.nodeLine(n))
			}
			return
		}
	}
	if slices.ContainsFunc(m.nodes(), func(n *topology.Node) bool { return n.RunID() == runID }) {
		out.Error("ERR The specified node is not a master")
		return
	}
	out.Error("ERR Unknown node " + runID[:min(len(runID), 128)])
}

// WriteInfo writes the reply to CLUSTER INFO.
func (m *Map) WriteInfo(out *family.Reply) {
	state, assigned, failed := "ok", 0, 0
	for _, s := range m.Shards {
		for _, r := range s.Slots {
			slots := r.Last - r.First + 1
			if assigned += slots; s.Primary == nil {
				state, failed = "fail", failed+slots
			}
		}
	}
	text := []byte("cluster_state:" + state + "\r\n")
	line := func(name string, value int) { text = fmt.Appendf(text, "%s:%d\r\n", name, value) }
	line("cluster_slots_assigned", assigned)
	line("cluster_slots_ok", assigned-failed)
	line("cluster_slots_pfail", 0)
	line("cluster_slots_fail", failed)
	line("cluster_known_nodes", len(m.nodes()))
	line("cluster_size", len(m.Shards))
	line("cluster_current_epoch", configEpoch)
	line("cluster_my_epoch", configEpoch)
	line("cluster_stats_messages_sent", 0)
	line("cluster_stats_messages_received", 0)
	line("total_cluster_links_buffer_limit_exceeded", 0)
	out.Verbatim("txt", string(text))
}
