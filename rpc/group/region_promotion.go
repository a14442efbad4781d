package group

import "slices"

// MostCurrent returns the first of the promises with the most up-to-date log. The list must not be empty.
func MostCurrent(promises []Promise) Promise { return slices.MaxFunc(promises, compareLogs) }

// PromoteStandby makes a member the primary of a new epoch, when its region continues without the in-sync set. The member's log must
// have the group's history id, and must have stopped growing. revision must be above every epoch that the other region may still begin.
//
// Unlike ForcePrimary, it keeps the history id. Nodes with a prefix of the member's log therefore continue without a full sync, and Fork
// finds where the others have diverged.
func (r Record) PromoteStandby(p Promise, revision uint64) Record {
	node := Node{Member: p.Member}
	node.Follows = slices.ContainsFunc(r.Nodes, func(n Node) bool { return n.Node == node.Node && n.Follows })
	r = r.Register(node, revision).Orphan(revision)
	r.Primary = p.Member
	r.InSync = []Member{p.Member}
	r.Epochs = r.withEarlierEpochs(p.Log).withEpoch(revision)
	return r
}

// Orphan ends the epoch without a successor, when the group has no data in a promoted region. No node can lead or be elected until
// ForcePrimary is called. The former primary's id stays in the record, so that no new node takes the group for an empty one.
func (r Record) Orphan(revision uint64) Record {
	r.Revision = revision
	r.Epoch = revision
	r.Primary.Boot = ""
	r.InSync = nil
	// The other region can renew its leases for ever, so waiting for them would gain nothing.
	r.Before = Term{}
	// The operator has accepted the loss of committed entries, so a node that has some must not halt the group.
	r.UnverifiedEpoch = 0
	r.RebootEpoch = 0
	r.Witness = ""
	return r
}

// IsOrphan reports whether the group has had no primary since Orphan.
func (r Record) IsOrphan() bool {
	return r.Primary.Node != "" && r.Primary.Boot == "" && len(r.InSync) == 0
}
