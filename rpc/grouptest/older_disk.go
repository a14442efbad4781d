package grouptest

import "slices"

// copyDisk takes the copy that rollBack puts in place.
func (w *World) copyDisk(n *node) bool {
	if !w.OlderDisk || w.copied != nil {
		return false
	}
	w.copied = new(*n)
	return true
}

// rollBack kills the node whose disk was copied, and gives it the copy. That happens at most once.
func (w *World) rollBack() bool {
	if w.copied == nil || w.rolledBack {
		return false
	}
	w.rolledBack = true
	n := &w.nodes[slices.Index(ids[:], w.copied.Node)]
	n.kill()
	n.log = w.copied.log
	n.synced = w.copied.synced
	n.rows = w.copied.rows
	n.vote = w.copied.vote
	n.note = w.copied.note
	n.view = w.copied.view
	return true
}

// hasOlderDisk reports whether n's disk was rolled back at some time.
func (w *World) hasOlderDisk(n *node) bool { return w.rolledBack && w.copied.Node == n.Node }

// mayLead reports whether a node's process may lead the epoch of its stored record.
func (w *World) mayLead(n *node) bool {
	if w.EarlierRelease {
		return true
	}
	r := *n.view
	begun := n.vote.Followed == r.Epoch
	if !n.process.MayTakeEpoch(r, begun) {
		return false
	}
	// The promise that the choice was based on may be from before the rollback.
	return begun || !w.hasOlderDisk(n) || r.BeginsAfter(n.logSummary())
}
