package stats

import (
	"iter"
	"sync"
	"sync/atomic"
	"time"
)

// Node counts the calls of each command on the whole node, and sums up the counters of its namespaces.
type Node struct {
	commands    []Command // Indexed by CommandID.Index.
	owners      owners
	namespaces  iter.Seq[*Namespace]
	connections func() (accepted, rejected, evicted uint64)
	base        atomic.Pointer[Counts] // The counts at the last Reset.
	rateMeter

	mu      sync.Mutex
	deleted Counts // The sum of the counts of deleted namespaces.
	packed  Totals // The sum of the packed namespaces.
	scratch Totals // A buffer for Pack and Unpack, which may be called for all namespaces within seconds.
}

// NewNode returns the counters of a node whose command table has that many commands. namespaces yields the counters of
// its namespaces, and connections returns its numbers of connections, which include those without a namespace.
func NewNode(commands int, namespaces iter.Seq[*Namespace], connections func() (accepted, rejected, evicted uint64)) *Node {
	return &Node{commands: make([]Command, commands), namespaces: namespaces, connections: connections}
}

// CountCalls counts calls of a command, of which failed replied with an error. took is their total time. If ns is nil,
// they count only for the node.
func (n *Node) CountCalls(ns *Namespace, cmd CommandID, calls, failed int, took time.Duration) {
	n.commands[cmd.Index].add(calls, failed, took)
	if ns == nil {
		return
	}
	ns.recordFamilyLatency(cmd.Family, calls, took)
	if c := n.commandCounters(ns, cmd.Index); c != nil {
		c.add(calls, failed, took)
	}
}

// CountFailed counts the failure of a call that CountCalls has already counted. ns may be nil.
func (n *Node) CountFailed(ns *Namespace, cmd CommandID) {
	n.commands[cmd.Index].Failed.Add(1)
	if ns == nil {
		return
	}
	if c := n.commandCounters(ns, cmd.Index); c != nil {
		c.Failed.Add(1)
	}
}

// CountRejected counts calls of a command that were refused before execution. If ns is nil, they count only for the
// node.
func (n *Node) CountRejected(ns *Namespace, cmd CommandID, calls int) {
	n.commands[cmd.Index].Rejected.Add(uint64(calls))
	if ns == nil {
		return
	}
	if c := n.commandCounters(ns, cmd.Index); c != nil {
		c.Rejected.Add(uint64(calls))
	}
}

// commandCounters returns a namespace's counters for a command, or nil if the namespace gets no per-command counters.
func (n *Node) commandCounters(ns *Namespace, index int) *Command {
	b := ns.byCommand.Load()
	if b == nil {
		if b = n.owners.allocateCommandCounters(ns, len(n.commands)); b == nil {
			return nil
		}
	}
	return b.counters(index)
}

// RetireNamespace keeps the counts of a deleted namespace in the node's totals. remove must take ns out of the sequence that was
// given to NewNode, and report whether it was there. RetireNamespace calls it under a lock, so that a concurrent sum includes the
// namespace exactly once, and returns its result.
func (n *Node) RetireNamespace(ns *Namespace, remove func() bool) bool {
	n.owners.remove(ns)
	n.mu.Lock()
	defer n.mu.Unlock()
	if !remove() {
		return false
	}
	c := ns.snapshot()
	n.deleted.add(&c, plus)
	return true
}

// snapshot returns the node's totals. Its commands and connections include those of sessions without a namespace.
func (n *Node) snapshot() Counts {
	n.mu.Lock()
	all := n.deleted
	all.add(&n.packed.Counts, plus)
	for ns := range n.namespaces {
		c := ns.snapshot()
		all.add(&c, plus)
	}
	n.mu.Unlock()
	all.Of[Connections], all.Of[RejectedConnections], all.Of[EvictedConnections] = n.connections()
	all.Of[Commands] = 0
	for i := range n.commands {
		all.Of[Commands] += n.commands[i].Times.Calls()
	}
	return all
}

// Counts implements View.
func (n *Node) Counts() Counts { return n.snapshot().since(n.base.Load()) }

// Command implements View.
func (n *Node) Command(index int) *Command { return &n.commands[index] }

// Reset implements View.
func (n *Node) Reset() {
	for i := range n.commands {
		n.commands[i].reset()
	}
	now := n.snapshot()
	now.Of[Commands] = 0 // The command counters were reset above, so they need no baseline.
	n.base.Store(&now)
}
