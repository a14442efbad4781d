package promotion

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

var errNoRollback = errors.New("there is nothing to recover without a leader: see atoll status")

// Recover continues from the newest metadata and data after CheckNoRollback has failed. The active region stays the same. authorize is as in
// Request. If the error wraps consensus.ErrIndeterminate, the request must be repeated.
func (c *Coordinator) Recover(ctx context.Context, r *atollpb.RecoverRequest, authorize func(*raftfsm.State) error) (*atollpb.RecoverResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, promoteTimeout)
	defer cancel()
	if r.From != "" {
		return nil, refusef("the metadata has only one branch to continue: omit --from-node")
	}
	found := c.findRollback(ctx, new(newestCluster))
	if found == nil {
		return nil, refusef("%v", errNoRollback)
	}
	local, err := c.LocalState()
	if err != nil {
		return nil, err
	}
	if region.Of(local.Cluster(), c.Region) != found.region {
		return c.forwardRecovery(ctx, found, r, authorize)
	}
	request := Request{Actor: r.Actor, Source: r.Source, Authorize: authorize, recovery: true}
	request.Region = found.region
	request.DryRun = r.DryRun
	out, surveyed, err := c.run(ctx, request, func(s *survey) error { return s.checkRecovery(r.AcceptLoss) })
	switch {
	case errors.Is(err, errActive):
		return nil, refusef("%v", errNoRollback)
	case err != nil:
		return nil, err
	case out.Refusal != "":
		return nil, refusef("%s", out.Refusal)
	}
	return surveyed.describeRecovery(out, r.DryRun), nil
}

// checkRecovery refuses a recovery that isn't needed, or that may miss the newest state.
func (s *survey) checkRecovery(acceptLoss bool) error {
	if !s.rolledBack {
		return refusef("%v", errNoRollback)
	}
	if absent := s.absentNodes(); len(absent) > 0 && !acceptLoss {
		return refusef("these nodes don't answer, and may have the newest metadata or data: %s; start them, or give --accept-loss", strings.Join(absent, ", "))
	}
	return nil
}

func (s *survey) absentNodes() (names []string) {
	for _, n := range s.nodes {
		if n.answer == nil {
			names = append(names, n.String())
		}
	}
	return names
}

// describeRecovery turns the result of the promotion into that of a recovery. Its caller has not accepted any loss.
func (s *survey) describeRecovery(out adminapi.RegionPromotion, dryRun bool) *atollpb.RecoverResponse {
	response := &atollpb.RecoverResponse{
		From: out.From, FromRevision: out.FromRevision, Revision: out.Revision, Notes: out.Notes, Losses: slices.Clone(out.Losses), Absent: s.absentNodes(),
	}
	for _, g := range out.Groups {
		if !s.hasInSyncLog(g.ID) {
			end := "its last write"
			if g.ReachedAt != nil {
				end = g.ReachedAt.Format(time.RFC3339Nano)
			}
			response.Losses = append(response.Losses, fmt.Sprintf("group %d continues with a standby's data, and lacks any writes after %s that only the replaced disks had", g.ID, end))
		}
		if g.Problem != "" && !dryRun {
			response.Losses = append(response.Losses, fmt.Sprintf("group %d %s", g.ID, g.Problem))
		}
	}
	return response
}

// hasInSyncLog reports whether no node has more of a group's log than its in-sync set.
func (s *survey) hasInSyncLog(id uint32) bool {
	i := slices.IndexFunc(s.view.Groups, func(g *atollpb.Group) bool { return g.Id == id })
	if i < 0 { // The group was added after the recovery.
		return true
	}
	g := s.view.Groups[i]
	members := membersOf(g, s.dataNodes())
	return slices.ContainsFunc(members, func(n *node) bool {
		isLonger := func(other *node) bool { return other.hasLongerLog(n) }
		return slices.Contains(g.InSync, n.id) && !slices.ContainsFunc(members, isLonger)
	})
}

// forwardRecovery passes a recovery to a voter. That node's older metadata may lack the caller's token, so this one checks it.
func (c *Coordinator) forwardRecovery(ctx context.Context, found *rollback, r *atollpb.RecoverRequest, authorize func(*raftfsm.State) error) (*atollpb.RecoverResponse, error) {
	if r.WithoutLeader {
		return nil, refusef("the metadata nodes disagree on the active region: repeat the command")
	}
	answer, err := c.fetchView(ctx, found.newest)
	if err != nil {
		return nil, err
	}
	newest, err := raftfsm.FromView(slices.Values([]*atollpb.ViewFrame{answer.Frame}))
	if err != nil {
		return nil, err
	}
	if err := authorize(newest.State()); err != nil {
		return nil, err
	}
	conn, err := c.Node.Peers().Conn(found.older[0].addr)
	if err != nil {
		return nil, err
	}
	forwarded := &atollpb.RecoverRequest{AcceptLoss: r.AcceptLoss, DryRun: r.DryRun, Actor: r.Actor, Source: r.Source, WithoutLeader: true}
	response, err := atollpb.NewMetadataHistoryClient(conn).Recover(ctx, forwarded)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", consensus.ErrIndeterminate, err)
	}
	return response, nil
}

// RecoverForwarded carries out a recovery that another metadata node has authorized.
func (c *Coordinator) RecoverForwarded(ctx context.Context, r *atollpb.RecoverRequest) (*atollpb.RecoverResponse, error) {
	response, err := c.Recover(ctx, r, func(*raftfsm.State) error { return nil })
	if err != nil && !errors.Is(err, consensus.ErrIndeterminate) {
		return &atollpb.RecoverResponse{Refused: refusalText(err)}, nil
	}
	return response, err
}

func refusalText(err error) string {
	if refusal, ok := errors.AsType[*raftfsm.Error](err); ok {
		return refusal.Message
	}
	return err.Error()
}
