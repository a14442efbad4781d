package succession

import (
	"context"
	"slices"
	"sync"

	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/metadata/internal/voting/fence"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// repeatReleases sends the release of the last void attempt to the region's data nodes, until each has confirmed it. A node that has
// missed the coordinator's release would otherwise stay fenced. It returns when ctx ends.
func (s *Service) repeatReleases(ctx context.Context) {
	var release *atollpb.DataFence
	var unconfirmed []string
	for retry.Sleep(ctx, retryEvery) {
		state := s.node.Committed()
		cluster := state.Cluster()
		if !feature.Regions.EnabledAt(cluster.GetFormatVersion()) {
			continue
		}
		vote := s.node.Vote()
		void := vote.Fence.GetVoid()
		if void == nil || vote.LogId != lineage.RaftLogID(cluster) {
			continue
		}
		if release.GetLogId() != vote.LogId || lineage.CompareBallots(release.GetBallot(), void) != 0 {
			// As in Abandon, only a majority can confirm that no plan which relies on the fences can still be chosen.
			attempt := &Attempt{Ballot: void, service: s, logID: vote.LogId, members: s.membersIn(state)}
			if !fence.Agrees(vote.Fence, fence.Void, void) || attempt.poll(ctx, fence.Void, nil) != nil {
				continue
			}
			release = &atollpb.DataFence{LogId: vote.LogId, BeganRevision: cluster.Lineage.GetBeganRevision(), Ballot: void, Released: true}
			unconfirmed = nil
			for node := range state.Nodes() {
				if region.Of(cluster, node.Region) == region.Of(cluster, s.node.Joiner().Region) {
					unconfirmed = append(unconfirmed, node.Id)
				}
			}
		}
		var calls sync.WaitGroup
		for i, id := range unconfirmed {
			calls.Go(func() {
				node := state.Node(id)
				if node == nil || s.sendRelease(ctx, node.ClusterAddr, release) == nil {
					unconfirmed[i] = ""
				}
			})
		}
		calls.Wait()
		unconfirmed = slices.DeleteFunc(unconfirmed, func(id string) bool { return id == "" })
	}
}

func (s *Service) sendRelease(ctx context.Context, addr string, release *atollpb.DataFence) error {
	conn, err := s.node.Peers().Conn(addr)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, s.scale.Scale(stepTimeout))
	defer cancel()
	_, err = atollpb.NewDataHistoryClient(conn).Fence(ctx, release)
	return err
}
