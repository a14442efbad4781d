// Package promotion makes a standby region active, when the active region is gone.
//
// Restoring one metadata node and forcing a primary in each group isn't enough. That node may lag behind the data nodes, and so bring back
// a token whose revocation was confirmed. And the other region may only be cut off, and return while the plan is being made. So the
// coordinator, which is the metadata node that the operator has called, takes these steps:
//
//  1. It asks all nodes what they have and whether they work, and makes a trial plan. Dry runs end here, and so does every foreseeable refusal.
//  2. It fences a majority of the region's metadata nodes (package succession).
//  3. It fences the region's data nodes that answer. They confirm no more metadata, and their logs stop growing.
//  4. It asks the nodes again, and plans from the newest metadata and from each group's most current log.
//  5. The metadata nodes agree on the planned state, which begins a new lineage. That lineage ends the data nodes' fences.
//  6. It waits until the groups take writes.
//
// A failure before step 5 lifts the fences. After a crash they stay until the command is repeated. If step 5 had begun, the repetition
// finishes that plan, which still holds because of the fences. Otherwise it starts over, or lifts the fences if the other region is back.
//
// No transaction is torn, because it takes effect with one log entry, and a group continues with one node's whole log, as in a failover.
// No entry needs a view that nobody has, because a replica stores the view before it appends the entry.
//
// The same steps recover an active region whose older disks keep it from electing a leader (see rollback.go).
package promotion

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/control"
	"github.com/atolldb/atoll/metadata/internal/region/succession"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// promoteTimeout is below the admin API's timeout for a response.
const promoteTimeout = 80 * time.Second

// Coordinator runs the promotions that a metadata node is asked for.
type Coordinator struct {
	Node         *consensus.Node
	Control      *control.Controller
	Succession   *succession.Service
	Region       string // As the node is configured.
	TimeoutScale rpc.TimeoutScale
	Log          *slog.Logger

	promoting sync.Mutex
	rollback  atomic.Pointer[rollback] // Nil unless Run has found one.
}

// Request is an operator's request.
type Request struct {
	adminapi.PromoteRegion
	Actor, Source string // For the audit log.
	// Authorize returns an error unless the caller's credential is still valid in the promoted state.
	Authorize func(promoted *raftfsm.State) error

	recovery bool // The operator has asked to recover the active region.
}

func refusef(format string, args ...any) error {
	return &raftfsm.Error{Code: raftfsm.CodePrecondition, Message: fmt.Sprintf(format, args...)}
}

// LocalState returns the newest state that this node has, without asking any other.
func (c *Coordinator) LocalState() (*raftfsm.State, error) {
	if _, _, hasLeader := c.Node.Leader(); hasLeader { // Unauthenticated requests must not make the node replay a growing log.
		return c.Node.Committed(), nil
	}
	salvaged, err := c.Node.Salvaged()
	return salvaged.State, err
}

// Promote makes this node's region active. If the error wraps consensus.ErrIndeterminate, the request must be repeated.
func (c *Coordinator) Promote(ctx context.Context, r Request) (adminapi.RegionPromotion, error) {
	ctx, cancel := context.WithTimeout(ctx, promoteTimeout)
	defer cancel()
	var none adminapi.RegionPromotion
	local, err := c.LocalState()
	if err != nil {
		return none, err
	}
	own := region.Of(local.Cluster(), c.Region)
	if err := checkRequest(local, own, r.PromoteRegion); err != nil {
		return none, err
	}
	r.Region = own
	out, _, err := c.run(ctx, r, func(*survey) error { return nil })
	if errors.Is(err, errActive) {
		return c.reportEarlier(ctx, own)
	}
	return out, err
}

// run takes all steps, or only the first in a dry run. check may refuse the result of the survey.
func (c *Coordinator) run(ctx context.Context, r Request, check func(*survey) error) (adminapi.RegionPromotion, *survey, error) {
	var none adminapi.RegionPromotion
	if !r.DryRun {
		if !c.promoting.TryLock() {
			return none, nil, refusef("another promotion of region %s is in progress on this node", r.Region)
		}
		defer c.promoting.Unlock()
	}
	found, err := c.survey(ctx, r.Region)
	if err != nil {
		return none, nil, err
	}
	trial, err := found.promotedState(r)
	if err == nil {
		err = check(found)
	}
	if err != nil {
		return none, nil, err
	}
	if r.DryRun {
		return reportDryRun(trial, found), found, nil
	}
	c.Log.Info("region promotion: surveyed the nodes", "region", r.Region, "actor", r.Actor)
	if err := c.beginLineage(ctx, r, found); err != nil {
		return none, nil, err
	}
	out := c.awaitGroups(ctx, found.dataNodes())
	c.Log.Info("region promotion: finished", "region", r.Region)
	return out, found, nil
}

func checkRequest(local *raftfsm.State, own string, r adminapi.PromoteRegion) error {
	switch {
	case !feature.Regions.EnabledAt(local.Format()):
		return &raftfsm.Error{Code: raftfsm.CodeUpgradePending, Message: fmt.Sprintf(
			"regions need format version %d, and the cluster has version %d: finish its upgrade first", feature.Regions.Format(), local.Format())}
	case r.Region != "" && r.Region != own:
		return refusef("this metadata node is in region %s: to promote region %q, send the request to one of its metadata nodes (--admin-addr)", own, r.Region)
	case !r.AcceptLoss && !r.DryRun:
		return refusef("a promotion loses the writes that have not reached this region: see --dry-run, and then give --accept-loss")
	}
	return nil
}

// beginLineage takes steps 2 to 5.
func (c *Coordinator) beginLineage(ctx context.Context, r Request, found *survey) error {
	refusal := found.refusal()
	if refusal != "" && !found.hasFences() {
		return refusef("%s", refusal)
	}
	attempt, err := c.Succession.Prepare(ctx, found.donors()...)
	if err != nil {
		return explain(err)
	}
	c.Log.Info("region promotion: fenced the metadata nodes", "round", attempt.Ballot.GetRound())
	if lineage.RaftLogID(attempt.State.Cluster()) != lineage.RaftLogID(found.attempt.State.Cluster()) {
		return explain(errors.Join(succession.ErrReplaced, attempt.Abandon(ctx)))
	}
	found.attempt = attempt
	promoted := attempt.Pending
	if promoted == nil {
		if refusal != "" {
			return c.giveUp(ctx, found, refusef("%s; an interrupted promotion was undone", refusal))
		}
		promoted, err = c.fenceAndPlan(ctx, r, found)
		if err != nil {
			return c.giveUp(ctx, found, err)
		}
	}
	c.Log.Info("region promotion: made the plan", "revision", promoted.Revision(), "resumed", attempt.Pending != nil)
	if err := attempt.Commit(ctx, promoted); err != nil {
		return explain(err)
	}
	c.Log.Warn("region promotion: began the new history", "region", r.Region, "revision", promoted.Revision())
	return nil
}

func (c *Coordinator) fenceAndPlan(ctx context.Context, r Request, found *survey) (*raftfsm.State, error) {
	if err := c.fenceDataNodes(ctx, found); err != nil {
		return nil, err
	}
	c.Log.Info("region promotion: fenced the data nodes", "nodes", len(found.dataNodes()))
	if err := c.surveyFenced(ctx, found); err != nil {
		return nil, err
	}
	p, err := newPlan(found, time.Now())
	if err != nil {
		return nil, err
	}
	for _, line := range p.lines() {
		c.Log.Warn("promoting the region", "detail", line)
	}
	promoted := p.state(r)
	return promoted, r.Authorize(promoted)
}

// explain turns an error of package succession into a refusal, unless the attempt may have won.
func explain(err error) error {
	if errors.Is(err, consensus.ErrIndeterminate) {
		return err
	}
	return refusef("%v", err)
}
