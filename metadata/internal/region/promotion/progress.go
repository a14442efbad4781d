package promotion

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// A node whose disk hangs answers every question. So the survey also makes the nodes prove that they work: those of this region by a write
// to their disks, and the active region by a commit. A node of an earlier release answers at once, and so counts as working.

// commitTimeout is how long the active region may take for a commit, before the timeout scale is applied. That is enough to replace a
// leader whose disk has just begun to hang.
const commitTimeout = 12 * time.Second

// checkProgress sets node.writeErr and node.cannotCommit. It fails if this region's metadata nodes couldn't be fenced.
func (c *Coordinator) checkProgress(ctx context.Context, s *survey) error {
	var checks sync.WaitGroup
	checks.Go(func() { c.checkCommit(ctx, s) })
	for _, n := range s.dataNodes() {
		checks.Go(func() { n.writeErr = c.checkWrite(ctx, n, fenceTimeout) })
	}
	for _, n := range s.metadataNodes(s.region) {
		if n.answer != nil {
			checks.Go(func() { n.writeErr = c.checkWrite(ctx, n, inspectTimeout) })
		}
	}
	checks.Wait()
	return s.checkMetadataDisks(c.Node.NodeID())
}

func (c *Coordinator) checkWrite(ctx context.Context, n *node, timeout time.Duration) error {
	timeout = c.TimeoutScale.Scale(timeout)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_, err := c.inspect(ctx, n, &atollpb.InspectRequest{AwaitWrite: true})
	switch status.Code(err) {
	case codes.OK:
		return nil
	case codes.DeadlineExceeded, codes.Canceled:
		return fmt.Errorf("a write has not ended after %v", timeout)
	}
	return errors.New(status.Convert(err).Message())
}

// checkMetadataDisks refuses unless the coordinator, and a majority of the region's metadata nodes, can write.
func (s *survey) checkMetadataDisks(coordinator string) error {
	members := s.metadataNodes(s.region)
	var working []*node
	var faults []string
	ownFault := false
	for _, n := range members {
		switch {
		case n.writeErr != nil:
			faults = append(faults, describeWriteErr(n))
			ownFault = ownFault || n.id == coordinator
		case n.answer != nil:
			working = append(working, n)
		}
	}
	switch {
	case len(faults) == 0:
		return nil
	case 2*len(working) <= len(members):
		return refusef("a promotion needs a majority of the region's metadata nodes, but %s", strings.Join(faults, ", and "))
	case ownFault:
		return refusef("%s: repeat the command with --admin-addr %s", strings.Join(faults, ", and "), working[0].httpAddr)
	}
	return nil
}

func describeWriteErr(n *node) string {
	return fmt.Sprintf("%v can't write to its disk (%v)", n, n.writeErr)
}

// checkCommit finds out whether a region that answers can also commit. It returns at the first commit.
func (c *Coordinator) checkCommit(ctx context.Context, s *survey) {
	// During a switch, the fences of an interrupted attempt may be all that keeps the service from committing.
	mayBeOwnFault := s.attempt.Fenced && s.view.Cluster.GetRegions().GetSwitching() != nil
	if s.workingRegion() == "" || mayBeOwnFault {
		return
	}
	waiting, cancel := context.WithTimeout(ctx, c.TimeoutScale.Scale(commitTimeout))
	defer cancel()
	asked := slices.DeleteFunc(slices.Clone(s.nodes), func(n *node) bool { return !n.metadata || n.region == s.region || n.answer == nil })
	if len(asked) == 0 {
		c.awaitLossOfLeader(waiting, s)
		return
	}
	var calls sync.WaitGroup
	for _, n := range asked {
		calls.Go(func() {
			for waiting.Err() == nil { // A broken connection proves nothing.
				if _, err := c.inspect(waiting, n, &atollpb.InspectRequest{AwaitCommit: true}); err == nil {
					cancel()
				}
				retry.Sleep(waiting, pollEvery)
			}
		})
	}
	calls.Wait()
	committed := errors.Is(waiting.Err(), context.Canceled)
	for _, n := range asked {
		n.cannotCommit = !committed
	}
}

// awaitLossOfLeader waits until this region has forgotten a leader that has just died. A leader that is merely unreachable from here goes on
// sending heartbeats.
func (c *Coordinator) awaitLossOfLeader(ctx context.Context, s *survey) {
	var addrs []string
	for _, n := range s.metadataNodes(s.region) {
		if n.answer != nil {
			addrs = append(addrs, n.addr)
		}
	}
	for range retry.Ticks(ctx, pollEvery) {
		votes := slices.Collect(maps.Values(c.Succession.Describe(ctx, addrs)))
		if !slices.ContainsFunc(votes, func(v *atollpb.SuccessionVote) bool { return v.Leader != "" }) {
			return
		}
	}
}
