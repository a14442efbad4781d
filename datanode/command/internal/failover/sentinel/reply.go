package sentinel

import (
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/failover/topology"
)

// The replies reveal only the addresses that clients use anyway. All other fields are placeholders, or are the same for
// all tenants. The group must have a primary, except in a call of WriteInfo without master names.

// WriteMaster writes the reply to SENTINEL MASTER, which is also an element of the reply to SENTINEL MASTERS.
func WriteMaster(out *family.Reply, g *topology.Group, name string) {
	others := len(otherNodes(g))
	writeInstance(out, g.Primary, "master", name,
		"config-epoch", "0", "num-slaves", strconv.Itoa(len(g.Replicas)), "num-other-sentinels", strconv.Itoa(others),
		"quorum", strconv.Itoa((others+1)/2+1), "failover-timeout", "180000", "parallel-syncs", strconv.Itoa(max(1, len(g.Replicas))))
}

// WriteReplicas writes the reply to SENTINEL REPLICAS.
func WriteReplicas(out *family.Reply, g *topology.Group) {
	out.Array(len(g.Replicas))
	for _, n := range g.Replicas {
		link := "ok"
		if n.Down() {
			link = "err"
		}
		writeInstance(out, n, "slave", n.Address(),
			"master-link-down-time", "0", "master-link-status", link, "master-host", g.Primary.Host, "master-port", g.Primary.Port,
			"slave-priority", "100", "slave-repl-offset", "0", "replica-announced", "1")
	}
}

// WriteSentinels writes the reply to SENTINEL SENTINELS. It lists the other nodes' Sentinel ports if the request has
// arrived on a Sentinel port, and otherwise their data ports. A node without a Sentinel port is listed with its data port.
func WriteSentinels(out *family.Reply, g *topology.Group, onSentinelPort bool) {
	others := otherNodes(g)
	ownPorts := onSentinelPort && g.HasRoster
	if ownPorts { // A node that isn't connected to the primary is down, and its Sentinel port is unknown.
		others = slices.DeleteFunc(others, func(n *topology.Node) bool { return n.Entry == nil })
	}
	out.Array(len(others))
	for _, other := range others {
		n := *other
		n.SilentSeconds = 0 // A node can answer as a Sentinel even if it isn't replicating.
		if address := n.Entry.GetSentinelAddr(); ownPorts && address != "" {
			n.Host, n.Port = topology.SplitAddress(address)
		}
		writeInstance(out, &n, "sentinel", n.RunID(), "last-hello-message", "0", "voted-leader", "?", "voted-leader-epoch", "0")
	}
}

// WriteInfo writes the lines of the Sentinel section of INFO, with the primary under each of the names.
func WriteInfo(w io.Writer, g *topology.Group, names []string) {
	fmt.Fprintf(w, "sentinel_masters:%d\r\n", len(names))
	fmt.Fprint(w, "sentinel_tilt:0\r\nsentinel_running_scripts:0\r\nsentinel_scripts_queue_length:0\r\nsentinel_simulate_failure_flags:0\r\n")
	for i, name := range names {
		status := "ok"
		if g.Primary.Down() {
			status = "sdown"
		}
		fmt.Fprintf(w, "master%d:name=%s,status=%s,address=%s,slaves=%d,sentinels=%d\r\n",
			i, name, status, g.Primary.Address(), len(g.Replicas), len(otherNodes(g))+1)
	}
}

// otherNodes returns all nodes of the group except this one.
func otherNodes(g *topology.Group) []*topology.Node {
	return slices.DeleteFunc(g.Nodes(), func(n *topology.Node) bool { return n.Self })
}

// writeInstance writes the fields that Sentinel reports for every kind of instance, in Sentinel's order, and then more,
// which has alternating names and values.
func writeInstance(out *family.Reply, n *topology.Node, kind, name string, more ...string) {
	flags := kind
	if n.Down() {
		flags = "s_down," + kind
	}
	if n.SilentSeconds < 0 {
		flags += ",disconnected"
	}
	ms := strconv.FormatInt(max(n.SilentSeconds, 0)*1000, 10)
	fields := []string{
		"name", name, "ip", n.Host, "port", n.Port, "runid", n.RunID(), "flags", flags, "link-pending-commands", "0", "link-refcount", "1",
		"last-ping-sent", "0", "last-ok-ping-reply", ms, "last-ping-reply", ms,
	}
	if n.Down() {
		fields = append(fields, "s-down-time", ms)
	}
	fields = append(fields, "down-after-milliseconds", strconv.Itoa(topology.DownAfterSeconds*1000))
	if kind != "sentinel" {
		fields = append(fields, "info-refresh", ms, "role-reported", kind, "role-reported-time", ms)
	}
	fields = append(fields, more...)
	out.Map(len(fields) / 2)
	for _, f := range fields {
		out.BulkString(f)
	}
}
