package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/atolldb/atoll/metadata/internal/usage/balance"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	// pinAfterMove is how long a balance leaves a shard alone after its move has ended in any way. The time of that is
	// in the shard's record, so every leader knows it.
	pinAfterMove = 24 * time.Hour
	// balanceAttempts bounds how often one request plans.
	balanceAttempts = 3
)

// unknownSizesError refuses a balance, which would take the group for emptier than it is.
type unknownSizesError struct {
	group *atollpb.Group
	why   string
	live  bool // The primary's next reports may have the sizes.
}

func (e *unknownSizesError) Error() string {
	advice := "see atoll status"
	if e.live {
		advice = "try again in a moment"
	}
	return fmt.Sprintf("no moves were planned, because the sizes of the namespaces in group %d are unknown: its primary, node %q, %s; %s", e.group.Id, e.group.Primary, e.why, advice)
}

// balanceCluster plans again if a concurrent request has queued moves, or if the next reports may bring missing sizes.
func (a *api) balanceCluster(ctx context.Context, in *PlanInput) (*reply[adminapi.MovePlan], error) {
	for attempt := 1; ; attempt++ {
		out, err := a.balanceOnce(ctx, in)
		if unknown, ok := errors.AsType[*unknownSizesError](err); ok {
			if !unknown.live || attempt == balanceAttempts {
				return nil, newProblem(adminapi.CodePrecondition, "%v", unknown)
			}
			if _, err := a.Control.ReportsNow(ctx); err != nil {
				return nil, a.toProblem(err)
			}
		} else if !isConflict(err) || attempt == balanceAttempts {
			return out, err
		}
		caller := callerOf(ctx)
		caller.state, err = a.Consensus.Read(ctx)
		if err != nil {
			return nil, a.toProblem(err)
		}
		ctx = context.WithValue(ctx, callerKey{}, caller)
	}
}

func isConflict(err error) bool {
	p, ok := errors.AsType[*problem](err)
	return ok && p.Code() == adminapi.CodeConflict
}

func (a *api) balanceOnce(ctx context.Context, in *PlanInput) (*reply[adminapi.MovePlan], error) {
	plan, err := a.newMovePlan(ctx, 0, in)
	if err != nil {
		return nil, err
	}
	if len(plan.groups) > 1 && !a.isRetry(ctx, in.ChangeParams) {
		if err := plan.addBalance(); err != nil {
			return nil, err
		}
	}
	return a.queueMoves(ctx, plan, in)
}

// addBalance adds the moves that even out the plan's groups. It fails with an unknownSizesError.
func (p *movePlan) addBalance() error {
	included := map[uint32]bool{}
	for _, g := range p.groups {
		included[g.Id] = true
		if why := p.whySizesUnknown(g); why != "" {
			return &unknownSizesError{group: g, why: why, live: p.primaryReport(g).Live}
		}
	}
	if !p.hasLoad {
		p.notes = append(p.notes, "the plan uses sizes alone, because less than ten minutes of load are known")
	}
	shards := slices.Clone(p.shards)
	var moving, pinned int
	for i, s := range shards {
		changed := time.UnixMilli(p.records[i].Placement.GetRequest().GetChangedMs())
		switch {
		case !included[s.Group]:
		case s.Arriving:
			moving++
		case p.now.Sub(changed).Abs() < pinAfterMove: // A clock that was once years ahead must not pin it for years.
			shards[i].Pinned = true
			pinned++
		}
	}
	if moving > 0 {
		p.notes = append(p.notes, fmt.Sprintf("earlier moves that are still queued or running, and count towards the maximum of %d: %d", p.movesMax, moving))
	}
	if pinned > 0 {
		p.notes = append(p.notes, fmt.Sprintf("namespaces or shards that stay, because their last move ended less than a day ago: %d", pinned))
	}
	p.command.PlannedAt = p.state.PlannedAtForCommand()
	p.addMoves(balance.Balance(p.servingGroups(), shards, p.movesMax-moving))
	return nil
}
