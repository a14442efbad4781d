package witness

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/atolldb/atoll/internal/cluster/lineage"
)

// serviceName names the running service's branch. A server's id can't always select it, because its data node may have another branch.
const serviceName = "service"

// chooseWinner chooses the branch to continue: that of the node with the id from, or the original one if from is empty.
func (p *plan) chooseWinner(from string) error {
	candidates := slices.Clone(p.heads)
	if from != "" {
		node := p.nodeNamed(from)
		if node == nil || node.claim == nil {
			return fmt.Errorf("node %q is unknown, doesn't answer, or has no metadata", from)
		}
		candidates = slices.DeleteFunc(candidates, func(head *holding) bool { return !lineage.Contains(head.claim, node.claim) })
	}
	for _, head := range candidates {
		unbeaten := func(other *holding) bool { return other != head && !p.prevails(head, other) }
		if !slices.ContainsFunc(candidates, unbeaten) {
			p.winner = head
		}
	}
	if p.winner == nil {
		return p.unknownOriginalError()
	}
	restoredElsewhere := lineage.RaftLogID(p.winner.view.Cluster) != lineage.RaftLogID(p.state.Cluster())
	if restoredElsewhere && from == "" {
		return fmt.Errorf("a restore has replaced this metadata service: stop its nodes, or give --from-node %s if the restored service is gone for good", p.winner.id)
	}
	p.losers = slices.DeleteFunc(slices.Clone(p.heads), func(head *holding) bool { return head == p.winner })
	return nil
}

// nodeNamed returns the node with an id, or nil. Of a server, that is the data node, unless only the metadata node has changes
// that the service lacks. serviceName is the leader, unless a node that answers has that id.
func (v *survey) nodeNamed(id string) *holding {
	data, metadata := v.nodes[nodeKey{id: id}], v.nodes[nodeKey{id, true}]
	if id == serviceName && data == nil && metadata == nil {
		return v.service
	}
	if v.differsFromService(metadata) && !v.differsFromService(data) {
		return metadata
	}
	return cmp.Or(data, metadata)
}

// nameOf returns the value of --from-node that selects a head.
func (v *survey) nameOf(head *holding) string {
	if v.isServiceBranch(head) {
		return serviceName
	}
	return head.id
}

// differsFromService reports whether a node, which may be nil, has changes that the service lacks.
func (v *survey) differsFromService(node *holding) bool {
	return node != nil && lineage.Compare(v.service.claim, node.claim).KnowsMore()
}

// isServiceBranch reports whether a head contains the service's state. A node may have answered with a later revision of it.
func (v *survey) isServiceBranch(head *holding) bool {
	return lineage.Contains(head.claim, v.service.claim)
}

func (v *survey) unknownOriginalError() error {
	var branches []string
	for _, head := range v.heads {
		holder := head.nodeKey.String()
		if v.isServiceBranch(head) {
			holder = "the running service"
		}
		branches = append(branches, fmt.Sprintf("%s has revision %d", holder, head.claim.Revision))
	}
	return fmt.Errorf("it is unknown which of %d branches of the metadata is the original (%s): compare them with --dry-run --from-node NODE or --from-node %s, and choose one",
		len(v.heads), strings.Join(branches, ", "), serviceName)
}

// prevails reports whether head a is known to be newer than head b.
//
// The claims favor the branch whose first change was proposed first. That change may have been committed last: a former leader
// keeps an entry that the next term has discarded, and commits it once a voter with an older disk follows it. The claims then look
// as if the original disks had been put back after a rollback. So the service's branch is known to be the original only if the
// other branch has recorded a witness.
func (v *survey) prevails(a, b *holding) bool {
	mayBeOriginal := a.claim.HistoryId == b.claim.HistoryId && len(lineage.Witnesses(b.view.Cluster)) == 0
	if v.isServiceBranch(a) && mayBeOriginal {
		return false
	}
	return lineage.Prevails(a.claim, b.claim)
}
