package promotion

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/atolldb/atoll/internal/cluster/region"
)

// refusal returns why the promotion can't begin, or "".
func (s *survey) refusal() string {
	if working := s.workingRegion(); working != "" {
		return fmt.Sprintf("%s: use atoll region switch %s, which loses nothing; if that region is beyond repair, stop its metadata nodes first", working, s.region)
	}
	if !slices.ContainsFunc(s.dataNodes(), func(n *node) bool { return n.answer.Data != nil }) {
		return fmt.Sprintf("no data node of region %s answers and has data: start them first", s.region)
	}
	for _, n := range s.dataNodes() {
		if n.writeErr != nil { // It may have the newest data, so only the operator may leave it out.
			return describeWriteErr(n) + ": repair it, or stop it to go on without it"
		}
	}
	return ""
}

// workingRegion returns why the other region doesn't count as gone, or "".
//
// A region works if this one follows its leader, or if a majority of its metadata nodes can be reached, since they may be about to elect
// one. But nodes that have failed to commit don't count, and neither do fewer survivors, because they can't carry out a switch. During a
// switch, both of its regions count. Voters with older disks can't elect a leader.
func (s *survey) workingRegion() string {
	for _, n := range s.nodes {
		if n.metadata && n.id == s.attempt.Leader && n.region != s.region && !n.cannotCommit {
			return fmt.Sprintf("region %s still answers (node %s is the metadata leader)", n.region, n.id)
		}
	}
	cluster := s.view.Cluster
	for _, other := range []string{region.Active(cluster), cluster.GetRegions().GetSwitching().GetTarget()} {
		if working := s.workingMajority(other); other != s.region && working != nil && !s.rolledBack {
			return fmt.Sprintf("region %s still answers (metadata nodes: %s)", other, strings.Join(working, ", "))
		}
	}
	return ""
}

// workingMajority returns a region's metadata nodes that have some metadata and may be able to commit, or nil if they are no majority.
func (s *survey) workingMajority(name string) (answering []string) {
	count := 0
	for _, n := range s.metadataNodes(name) {
		count++
		if n.answer.GetClaim() != nil && !n.cannotCommit {
			answering = append(answering, n.id)
		}
	}
	if 2*len(answering) <= count {
		return nil
	}
	return answering
}

// checkAuthorities refuses a view that names a certificate authority whose key the region lacks. Views don't carry keys, so the region
// would lock out the nodes that have moved to that authority.
func (s *survey) checkAuthorities() error {
	if s.dropsTail() { // The log has had all of the view's authorities.
		return nil
	}
	state := s.attempt.State
	known := append([][]byte{state.Authority().GetCert()}, state.Cluster().Authorities...)
	for _, authority := range s.view.Cluster.Authorities {
		if !slices.ContainsFunc(known, func(cert []byte) bool { return bytes.Equal(cert, authority) }) {
			return refusef("the metadata of node %s names a certificate authority that this region's metadata nodes have not received: "+
				"start all of them, or restore a metadata backup that has it (atoll meta restore)", s.from)
		}
	}
	return nil
}
