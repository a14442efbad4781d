package promotion

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// fenceTimeout is how long a data node may take to stop and to fsync its log, before the timeout scale is applied.
const fenceTimeout = 5 * time.Second

// fenceDataNodes fences the data nodes that take part. It fails if any of them fails, because the promotion
// would then lose more than a dry run has shown.
func (c *Coordinator) fenceDataNodes(ctx context.Context, found *survey) error {
	if err := c.sendFence(ctx, found.dataNodes(), found.fence()); err != nil {
		return refusef("%v: repeat the command; to go on without a node, stop it first", err)
	}
	return nil
}

// giveUp lifts the attempt's fences, and returns the error for the operator.
func (c *Coordinator) giveUp(ctx context.Context, found *survey, reason error) error {
	ctx = context.WithoutCancel(ctx)
	defer c.Log.Warn("region promotion: given up", "reason", reason)
	release := found.fence()
	release.Released = true
	// The data nodes must stay fenced for as long as an earlier attempt's plan can still be chosen.
	if err := found.attempt.Abandon(ctx); err != nil {
		return fmt.Errorf("%w: %w; undo the attempt: %w", consensus.ErrIndeterminate, reason, err)
	}
	if err := c.sendFence(ctx, found.dataNodes(), release); err != nil {
		return refusef("%v; a node may stay fenced until its region's metadata nodes reach it: %v", reason, err)
	}
	return reason
}

func (s *survey) fence() *atollpb.DataFence {
	return &atollpb.DataFence{
		BeganRevision: s.view.Cluster.Lineage.GetBeganRevision(), LogId: lineage.RaftLogID(s.attempt.State.Cluster()), Ballot: s.attempt.Ballot,
	}
}

func (c *Coordinator) sendFence(ctx context.Context, nodes []*node, fence *atollpb.DataFence) error {
	ctx, cancel := context.WithTimeout(ctx, c.TimeoutScale.Scale(fenceTimeout))
	defer cancel()
	errs := make([]error, len(nodes))
	var calls sync.WaitGroup
	for i, n := range nodes {
		calls.Go(func() {
			conn, err := c.Node.Peers().Conn(n.addr)
			if err == nil {
				_, err = atollpb.NewDataHistoryClient(conn).Fence(ctx, fence, grpc.WaitForReady(true))
			}
			if err != nil {
				errs[i] = fmt.Errorf("%v has not confirmed the change of its fence (%s)", n, status.Convert(err).Message())
			}
		})
	}
	calls.Wait()
	return errors.Join(errs...)
}
