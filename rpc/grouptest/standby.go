package grouptest

import (
	"slices"

	"github.com/atolldb/atoll/rpc/group"
)

func (w *World) isStandby(id string) bool { return w.standbys&(1<<slices.Index(ids[:], id)) != 0 }

// setStandbys changes which nodes are in a standby region. Unlike a real switch, it may choose any nodes at any time.
func (w *World) setStandbys(nodes uint16) bool {
	if nodes == w.standbys {
		return false
	}
	w.standbys = nodes
	w.commitRecord(w.record.MarkStandbys(w.isStandby, w.revision+1))
	return true
}

// awaitDistant makes a primary wait for a replica, however far that is behind. As on a real node, the Note is written at the next decision.
func (n *node) awaitDistant(m group.Member) bool {
	before := len(n.lead.Asked)
	for _, peer := range n.lead.Peers {
		if peer.Member == m {
			n.lead = new(n.lead.AwaitDistant(peer))
		}
	}
	return len(n.lead.Asked) > before
}

// checkStandbys checks that no standby joins the in-sync set in the next record, or stays in a set that has enough other members.
func (w *World) checkStandbys(next group.Record) {
	if w.standbys == 0 {
		return
	}
	active := 0
	for _, m := range next.InSync {
		if !w.isStandby(m.Node) && !next.IsStale(m) {
			active++
		}
	}
	for _, m := range next.InSync {
		switch {
		case !w.isStandby(m.Node):
		case w.inSyncMember(m.Node).Node == "":
			w.recordViolation("the standby %s has joined the in-sync set", m.Node)
		case m.Node != next.Primary.Node && active >= next.MinInSync:
			w.recordViolation("the standby %s stays in a set that can spare it", m.Node)
		}
	}
}

// activateStandbysIfNeeded makes all nodes active if too few are for min_insync. gone is a node that stays down, or -1.
func (w *World) activateStandbysIfNeeded(gone int) {
	active := 0
	for i := range w.nodes {
		if i != gone && !w.isStandby(ids[i]) {
			active++
		}
	}
	if active < w.record.MinInSync {
		w.setStandbys(0)
	}
}
