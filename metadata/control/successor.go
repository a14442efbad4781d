package control

import (
	"slices"
	"time"

	"github.com/atolldb/atoll/rpc/group"
)

// A switchover stops the primary first, and gives the successor catchUpTimeout to receive the rest of the log and fsync its promise. A
// member of the in-sync set can be too slow for that, as the set never shrinks below min-insync. Each attempt would then pause the clients
// for nothing, so the heartbeats must show that the successor is current.

// probationTime is how long a node must stay current after it has missed a switchover's deadline. A slow replica catches up whenever the
// writes pause, so one good heartbeat says little.
const probationTime = 5 * time.Second

// beginProbation begins a node's probation, or restarts it. The caller must hold mu.
func (fc *failoverController) beginProbation(id string) {
	if live := fc.nodes[id]; live != nil {
		live.probationEnd = time.Now().Add(fc.scale.Scale(probationTime))
	}
}

// isOnProbation reports whether a node has missed a switchover's deadline, and has not been current for probationTime since. The caller
// must hold mu.
func (fc *failoverController) isOnProbation(id string) bool {
	live := fc.nodes[id]
	return live != nil && time.Now().Before(live.probationEnd)
}

// whyNotCurrent returns why a member could not take over within a switchover's pause, as a sentence without a subject, or "". The caller
// must hold mu.
func (fc *failoverController) whyNotCurrent(r group.Record, m group.Member) string {
	primary := fc.liveHeartbeat(r.Primary)
	switch {
	case fc.liveHeartbeat(m).GetSlowFsync():
		return "has a disk that is too slow for a switchover"
	case primary.GetUnfit() != "" && !primary.GetDiskFull(): // A primary that can't read its log leaves every replica behind.
		return ""
	case slices.Contains(primary.GetTrailing(), m.Node):
		return "is too far behind the primary for a switchover"
	case fc.isOnProbation(m.Node):
		return "has failed to catch up in a switchover, and has not yet stayed current for long enough"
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
	candidates = preferNodes(candidates, func(n group.Node) bool { return n.Node != fc.switchovers.failedTarget })
	var best string
	var bestEnd group.Position
	for _, n := range candidates {
		end := logEndOf(fc.liveHeartbeat(n.Member))
		if best == "" || isAhead(end, bestEnd) {
			best = n.Node
			bestEnd = end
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
