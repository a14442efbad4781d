package promotion

import (
	"context"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/metadata/internal/recovery/witness"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// The salvaged Raft log may end with entries that no node knows to be committed. Usually they are, so the promotion continues them.
//
// The exception is a tail that creates a namespace, whose id is the index of its entry. If a later leader has replaced that entry, the
// other region's data nodes may have another tenant's rows under the id, and an operator can still force one of them to be a primary. The
// promotion then continues the newest committed state, so that the id is never used. Package lostchange repeats the tail's revocations.
// The ids of other shards are safe, because their reservation is committed before any entry names them.

// sourceNode returns the node whose committed metadata is continued, or nil if the salvaged Raft log is continued.
func sourceNode(log *raftfsm.State, nodes []*node) *node {
	salvaged := log.Claim()
	newest := newestNode(salvaged.ClusterId, nodes)
	if newest == nil {
		return nil
	}
	claim := newest.answer.Claim
	replacesTail := claim.HistoryId == salvaged.HistoryId && lineage.Compare(salvaged, claim) == lineage.Forked
	if replacesTail || isNewer(claim, salvaged) {
		return newest
	}
	if len(namespacesAfter(log, claim.Revision)) > 0 {
		return newest
	}
	return nil
}

// newestNode returns the node with the newest committed metadata, or nil if no node has answered with any.
func newestNode(clusterID string, nodes []*node) (newest *node) {
	for _, n := range nodes {
		claim := n.answer.GetClaim()
		if claim.GetClusterId() != clusterID {
			continue
		}
		if newest == nil || isNewer(claim, newest.answer.Claim) {
			newest = n
		}
	}
	return newest
}

func isNewer(a, b *lineage.Claim) bool {
	return lineage.Prevails(a, b) || lineage.Compare(b, a) == lineage.FarAhead
}

// namespacesAfter returns the names of the namespaces that were created after a revision.
func namespacesAfter(state *raftfsm.State, revision uint64) (names []string) {
	for n := range state.AllNamespaces() {
		if n.Id > revision {
			names = append(names, n.Name)
		}
	}
	return names
}

// fetchNewest sets s.view.
func (c *Coordinator) fetchNewest(ctx context.Context, s *survey) (err error) {
	source := sourceNode(s.attempt.State, s.nodes)
	salvaged := s.attempt.State.Claim()
	wanted := salvaged
	if source != nil {
		wanted = source.answer.Claim
	}
	if wanted.HistoryId != salvaged.HistoryId && isNewer(salvaged, wanted) {
		return refusef("metadata node %s has a later history than all other nodes, but has stopped answering: repeat the command", s.attempt.From)
	}
	if s.committed && lineage.Contains(s.claim(), wanted) {
		return nil
	}
	s.committed = source != nil
	if source == nil {
		s.from = s.attempt.From
		s.view, err = witness.ViewOf(s.attempt.State)
		return err
	}
	answer, err := c.fetchView(ctx, source)
	if err != nil {
		return err
	}
	s.from = source.id
	s.view = answer.Frame
	return nil
}

// fetchView asks the node that has the newest metadata for its view.
func (c *Coordinator) fetchView(ctx context.Context, source *node) (*atollpb.InspectResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, c.TimeoutScale.Scale(fetchTimeout))
	defer cancel()
	answer, err := c.inspect(ctx, source, &atollpb.InspectRequest{View: true})
	if err != nil {
		return nil, refusef("%v has the newest metadata, but has not sent it (%v): repeat the command; to go on without that node, stop it first", source, err)
	}
	return answer, nil
}

// dropsTail reports whether the salvaged Raft log has all of the view's changes, and later ones.
func (s *survey) dropsTail() bool {
	return s.committed && lineage.Compare(s.attempt.State.Claim(), s.claim()) == lineage.Behind
}
