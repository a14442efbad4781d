package control

import (
	"slices"

	"github.com/atolldb/atoll/rpc/group"
)

// A switchover stops the primary first, and gives the successor catchUpTimeout to receive the rest of the log and fsync its promise. A
// member of the in-sync set can be too slow for that, as the set never shrinks below min-insync. Each attempt would then pause the clients
// for nothing, so the heartbeats must show that the successor is current.

// whyNotCurrent returns why a member could not take over within a switchover's pause, as a sentence without a subject, or "". The caller
// must hold mu.
func (fc *failoverController) whyNotCurrent(r group.Record, m group.Member) string {
	switch {
	case fc.liveHeartbeat(m).GetSlowFsync():
		return "has a disk that is too slow for a switchover"
	case slices.Contains(fc.liveHeartbeat(r.Primary).GetTrailing(), m.Node):
		return "is too far behind the primary for a switchover"
	}
	return ""
}

// switchoverCandidates returns the nodes that Atoll may choose for a switchover. A primary that is shutting down has no other chance to pass
// on its last writes, so it tries a node that isn't current rather than none. The caller must hold mu.
func (fc *failoverController) switchoverCandidates(r group.Record) []group.Node {
	var fit, current []group.Node
	for _, n := range r.Nodes {
		if n.Node == r.Primary.Node || !fc.isFitToLead(r, n) {
			continue
		}
		fit = append(fit, n)
		if fc.whyNotCurrent(r, n.Member) == "" {
			current = append(current, n)
		}
	}
	if len(current) == 0 && fc.liveHeartbeat(r.Primary).GetStopping() {
		return fit
	}
	return current
}

// hasSuccessorWithRoom reports whether a node whose disk isn't nearly full could take over. The caller must hold mu.
func (fc *failoverController) hasSuccessorWithRoom(r group.Record) bool {
	return slices.ContainsFunc(fc.switchoverCandidates(r), fc.hasRoom)
}

func (fc *failoverController) hasRoom(n group.Node) bool {
	return !fc.liveHeartbeat(n.Member).DiskNearlyFull
}

// bestSuccessor returns the candidate with the most up-to-date log, or "" if there is none. It prefers nodes with room on their disks, and
// then those that were not the target of the last failed switchover. The caller must hold mu.
func (fc *failoverController) bestSuccessor(r group.Record) string {
	candidates := preferNodes(fc.switchoverCandidates(r), fc.hasRoom)
	candidates = preferNodes(candidates, func(n group.Node) bool { return n.Node != fc.failedTarget })
	best, end := "", group.Position{}
	for _, n := range candidates {
		at := logEndOf(fc.liveHeartbeat(n.Member))
		if best == "" || isAhead(at, end) {
			best, end = n.Node, at
		}
	}
	return best
}

// preferNodes returns the nodes that are preferred, or all if none is.
func preferNodes(nodes []group.Node, preferred func(group.Node) bool) []group.Node {
	if !slices.ContainsFunc(nodes, preferred) {
		return nodes
	}
	return slices.DeleteFunc(nodes, func(n group.Node) bool { return !preferred(n) })
}
