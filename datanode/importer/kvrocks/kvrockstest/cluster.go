package kvrockstest

import (
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/internal/redis/hashslot"
)

// StartCluster calls Start for each primary of a new cluster, and divides the slots evenly among them.
func StartCluster(tb testing.TB, primaries int) (nodes []*Instance) {
	tb.Helper()
	var addrs []string
	for i := range primaries {
		nodes = append(nodes, Start(tb, Options{Config: map[string]string{"cluster-enabled": "yes"}}))
		addrs = append(addrs, nodes[i].Addr())
	}
	SetTopology(nodes, 1, addrs...)
	return nodes
}

// SetTopology gives a cluster's nodes the addresses that they announce. The version must be higher in each call.
func SetTopology(nodes []*Instance, version int, addrs ...string) {
	var layout strings.Builder
	for i, slots := range hashslot.All().Divide(len(nodes)) {
		host, port, _ := net.SplitHostPort(addrs[i])
		fmt.Fprintf(&layout, "%040d %s %s master - %v\n", i, host, port, slots)
	}
	for i, k := range nodes {
		k.Do("", []string{"CLUSTERX", "SETNODEID", fmt.Sprintf("%040d", i)}, []string{"CLUSTERX", "SETNODES", layout.String(), fmt.Sprint(version)})
	}
}

// topology is what CLUSTERX has told the stand-in. Unlike a real node of a cluster, the stand-in scans by name and not by slot.
type topology struct {
	self      string
	primaries []clusterNode
	migrated  map[int]string // By slot, the id of the node that has taken it over since the last SETNODES.
}

type clusterNode struct {
	id, host string
	port     int
	slots    hashslot.Range
}

// setTopology implements CLUSTERX SETNODEID, and CLUSTERX SETNODES for primaries with at most one range each. CLUSTERX MIGRATE
// only makes this node redirect the slot, and sends nothing to the other node.
func (s *Server) setTopology(c *client, args []string) {
	if c.simple("OK"); strings.EqualFold(args[1], "setnodeid") {
		s.topology.self = args[2]
		return
	}
	if strings.EqualFold(args[1], "migrate") {
		slot, _ := strconv.Atoi(args[2])
		s.topology.migrated[slot] = args[3]
		return
	}
	s.topology.primaries, s.topology.migrated = nil, map[int]string{}
	for line := range strings.Lines(args[2]) {
		n := clusterNode{slots: hashslot.Range{Last: -1}}
		_, _ = fmt.Sscanf(line, "%s %s %d master - %d-%d", &n.id, &n.host, &n.port, &n.slots.First, &n.slots.Last)
		s.topology.primaries = append(s.topology.primaries, n)
	}
}

// clusterNodes implements CLUSTER NODES.
func (s *Server) clusterNodes(c *client, _ []string) {
	var b strings.Builder
	for _, n := range s.topology.primaries {
		flags := "master"
		if n.id == s.topology.self {
			flags = "myself,master"
		}
		fmt.Fprintf(&b, "%s %s:%d@%d %s - 0 0 1 connected", n.id, n.host, n.port, n.port+10000, flags)
		if n.slots.Len() > 0 {
			fmt.Fprintf(&b, " %v", n.slots)
		}
		b.WriteByte('\n')
	}
	c.bulk(b.String())
}

// redirection returns MOVED if another node serves the command's key, and otherwise "". It knows the commands with which
// an import begins to read a key.
func (t *topology) redirection(name string, args []string) string {
	if slices.Contains([]string{"type", "exists", "get", "pexpiretime"}, name) {
		slot := hashslot.Of([]byte(args[1]))
		for _, n := range t.primaries {
			if to, migrated := t.migrated[slot]; to == n.id || !migrated && n.slots.Contains(slot) && n.id != t.self {
				return fmt.Sprintf("MOVED %d %s:%d", slot, n.host, n.port)
			}
		}
	}
	return ""
}
