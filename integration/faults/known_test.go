package faults

import "slices"

// knownFailure says that some checks fail in the episodes that have one of some cells.
type knownFailure struct {
	cells  pattern
	checks []check
	reason string

	// alongside is a second fault that the episode must have, unless it is empty.
	alongside pattern

	// rare is set if the failure needs a second fault or a certain order of events, so that a run of all cells may not show it.
	rare bool
}

func (k knownFailure) explains(f finding, e episode) bool {
	if f.check == stall && len(e.faults) > 1 { // This stall has outlasted all faults.
		return false
	}
	if k.alongside != "" && !e.has(k.alongside) {
		return false
	}
	return e.has(k.cells) && slices.Contains(k.checks, f.check)
}

// knownFailures are the faults that Atoll doesn't survive yet. Keep each row as narrow as its cause, and remove it with the fix.
var knownFailures = []knownFailure{
	{
		cells: "*,*primary,disk-write|fsync|disk-read,hangs,lasting", checks: []check{stall, unanswered, honesty},
		reason: "a primary with a stalled disk keeps its lease, and forwarded commands wait for it without a limit",
	},
	{
		cells: "*,*primary,disk-write,slow,lasting", checks: []check{unanswered}, rare: true,
		reason: "commands queue up behind a slow log without a limit",
	},
	{
		cells: "*,leader|leading-primary,disk-write|fsync|disk-read,hangs,lasting", checks: []check{stall},
		reason: "a metadata leader with a stalled disk keeps sending heartbeats",
	},
	{
		cells: "*,*primary|replica,to-*primary|to-all|from-all|*-links,slow,lasting", checks: []check{stall, honesty},
		reason: "a replica that falls ever further behind stays in the in-sync set",
	},
	{
		cells: "*,replica|leader,disk-write,slow,lasting", checks: []check{stall, honesty},
		reason: "a replica with a slow disk stays in the in-sync set",
	},
	{
		cells: "nodes,replica,fsync,hangs,lasting", checks: []check{stall, honesty},
		reason: "a replica whose fsyncs hang stays in the in-sync set",
	},
	{
		cells: "servers,leader|leading-primary,disk-read,fails|refuses,lasting", checks: []check{stall, unanswered}, rare: true,
		reason: "a metadata node that can't read its log keeps being elected, and blocking commands wait for a switchover that it has begun",
	},
	{
		cells: "nodes,primary,to-metadata|to-all,fails|refuses|hangs,lasting", checks: []check{stall, unanswered},
		reason: "a primary that can't call the metadata service is chosen again and again, and each epoch restarts the wait of a blocking command",
	},
	{
		cells: "*,*primary,group-links|from-all,fails|refuses|hangs,lasting", checks: []check{stall},
		reason: "a primary that no replica can reach is not replaced",
	},
	{
		cells: "*,*primary,all-links|metadata-links|from-all,refuses", checks: []check{order},
		reason: "a refused connection counts as the primary's death, so its successor doesn't wait for its lease",
	},
	{
		cells: "*,leader,to-primary,refuses", checks: []check{order}, rare: true,
		reason: "a refused connection counts as the primary's death, even if only the metadata leader's is refused",
	},
	{
		cells: "servers,*,files,cloned", checks: []check{recovery},
		reason: "the clone of a server takes the original's place in Raft",
	},
	{
		cells: "nodes,leader|follower,files,cloned", checks: []check{recovery},
		reason: "the clone of a metadata node takes the original's place in Raft",
	},
	{
		cells: "*,*primary,files,older", checks: []check{loss, order, integrity}, rare: true,
		reason: "a primary that returns before the failover resumes its epoch with an older log",
	},
	{
		cells: "*,replica,files,older", alongside: "*,*primary|group|all,process", checks: []check{loss, order, integrity}, rare: true,
		reason: "a replica that takes over from a stopped primary leads with an older log",
	},
	{
		cells: "*,*,files,older*", alongside: "*,*,process|to-*|*-links", checks: []check{access}, rare: true,
		reason: "a node with an older disk serves its older view until it gets a newer one, although it had confirmed later changes",
	},
}
