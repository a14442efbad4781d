package succession

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/internal/cluster/region"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/internal/voting/fence"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

var (
	// ErrNoMajority means that too few of the region's metadata nodes answer, or can write to their disks.
	ErrNoMajority = errors.New("a promotion needs a majority of the region's metadata nodes")
	// ErrOutbid means that another attempt has a higher ballot.
	ErrOutbid = errors.New("another promotion is under way")
	// ErrReplaced means that a promotion has taken effect. This node follows it by itself.
	ErrReplaced = errors.New("a promotion has already taken effect, and this node is joining it")
)

const leaderPollEvery = 50 * time.Millisecond

// Attempt is one attempt to promote this node's region.
type Attempt struct {
	Ballot  *atollpb.PromotionBallot // Nil after Survey.
	State   *raftfsm.State           // The result of the newest Raft log, which may end with uncommitted entries.
	From    string                   // The node that has that log.
	Pending *raftfsm.State           // The state of an earlier attempt that may have won. If it is set, Commit takes no other.
	Absent  []string                 // The region's metadata nodes that take no part.
	Leader  string                   // A leader that one of the others still had at the survey.
	Fenced  bool                     // One of them was fenced at the survey.
	Highest uint64                   // The highest index or revision that any of them has heard of.

	service  *Service
	logID    string
	members  []*atollpb.MetadataNode
	donated  *atollpb.SuccessionVote   // Describes the newest log among the donors; nil if there are none.
	votes    []*atollpb.SuccessionVote // Of the members that have agreed to the last step.
	voidable bool                      // A majority has promised without an accepted state, and this attempt has sent none.
}

// Survey describes what an attempt would start from. It changes nothing.
//
// donors are the addresses of metadata nodes in other regions, whose logs count too although they take no part. They are needed if the
// members have older disks.
func (s *Service) Survey(ctx context.Context, donors ...string) (*Attempt, error) {
	own, err := s.node.Salvaged()
	if err != nil {
		return nil, err
	}
	a := &Attempt{service: s, logID: lineage.RaftLogID(own.State.Cluster()), members: s.membersIn(own.State)}
	if err := a.fetchDonated(ctx, donors); err != nil {
		return nil, err
	}
	if err := a.collect(ctx, fence.Describe); err != nil {
		return nil, err
	}
	for _, vote := range a.votes {
		a.Leader = cmp.Or(a.Leader, vote.Leader)
		a.Fenced = a.Fenced || fence.Holds(vote.Fence)
	}
	return a, nil
}

// Prepare fences a majority of the region's metadata nodes for a new attempt. The caller must then call Commit or Abandon.
func (s *Service) Prepare(ctx context.Context, donors ...string) (*Attempt, error) {
	if !s.preparing.TryLock() {
		return nil, ErrOutbid
	}
	defer s.preparing.Unlock()
	a, err := s.Survey(ctx, donors...)
	if err != nil {
		return nil, err
	}
	a.Ballot = fence.NextBallot(append(a.votes, s.node.Vote()), s.node.NodeID())
	// This node promises first, so that it can't use the ballot again after a crash.
	if err := s.node.TakeStep(a.request(fence.Promise), nil); err != nil {
		return nil, err
	}
	if err := a.collect(ctx, fence.Promise); err != nil {
		_ = a.Abandon(ctx) // Without a majority's promises, it always reports that another attempt may have won.
		return nil, err
	}
	a.voidable = fence.Pending(a.votes) == nil
	return a, nil
}

// membersIn returns the metadata nodes of this node's region.
func (s *Service) membersIn(state *raftfsm.State) []*atollpb.MetadataNode {
	cluster := state.Cluster()
	own := region.Of(cluster, s.node.Joiner().Region)
	return slices.DeleteFunc(slices.Clone(cluster.MetadataNodes), func(m *atollpb.MetadataNode) bool { return region.Of(cluster, m.Region) != own })
}

func (a *Attempt) request(step atollpb.SuccessionStep) *atollpb.SuccessionRequest {
	return &atollpb.SuccessionRequest{Step: step, LogId: a.logID, Ballot: a.Ballot}
}

// collect takes a step on a majority, and fetches their newest states. It starts again if the newest log lists other members.
func (a *Attempt) collect(ctx context.Context, step atollpb.SuccessionStep) error {
	newest := a.donated
	for {
		if err := a.poll(ctx, step, nil); err != nil {
			return err
		}
		best := slices.MaxFunc(a.votes, compareLogs)
		if newest == nil || compareLogs(best, newest) > 0 {
			state, err := a.fetchFrom(ctx, best, atollpb.StateKind_STATE_KIND_SALVAGED, a.logID)
			if err != nil {
				return err
			}
			newest = best
			a.State = state
			a.From = best.Node
		}
		members := a.service.membersIn(a.State)
		if slices.EqualFunc(members, a.members, sameMember) {
			return a.fetchPending(ctx)
		}
		a.members = members
	}
}

// fetchDonated makes the attempt start from the newest log among the donors.
func (a *Attempt) fetchDonated(ctx context.Context, donors []string) error {
	var from string
	for addr, vote := range a.service.Describe(ctx, donors) {
		if vote.LogId == a.logID && (a.donated == nil || compareLogs(vote, a.donated) > 0) {
			a.donated = vote
			from = addr
		}
	}
	if a.donated == nil {
		return nil
	}
	_, state, err := a.service.fetch(ctx, from, &atollpb.FetchStateRequest{Kind: atollpb.StateKind_STATE_KIND_SALVAGED, LogId: a.logID})
	if err != nil {
		return fmt.Errorf("fetch the metadata of node %s: %w", a.donated.Node, err)
	}
	a.State = state
	a.From = a.donated.Node
	a.Highest = a.donated.LastIndex
	a.members = a.service.membersIn(state)
	return nil
}

// compareLogs orders logs as a Raft election does. A longer log of an earlier term may lack committed entries. Terms don't count
// if one node has missed a recovery, because the abandoned branch can have higher ones.
func compareLogs(a, b *atollpb.SuccessionVote) int {
	switch lineage.Compare(a.Claim, b.Claim) {
	case lineage.Superseded:
		return 1
	case lineage.Superseding:
		return -1
	}
	return cmp.Or(cmp.Compare(a.LastTerm, b.LastTerm), cmp.Compare(a.LastIndex, b.LastIndex))
}

func sameMember(a, b *atollpb.MetadataNode) bool {
	return a.Id == b.Id && a.Incarnation == b.Incarnation && a.ClusterAddr == b.ClusterAddr
}

func (a *Attempt) fetchPending(ctx context.Context) error {
	a.Pending = nil
	holder := fence.Pending(a.votes)
	if holder == nil {
		return nil
	}
	state, err := a.fetchFrom(ctx, holder, atollpb.StateKind_STATE_KIND_ACCEPTED, holder.Fence.AcceptedLogId)
	if err != nil {
		return err
	}
	// No node could begin a lineage that another region's promotion has superseded.
	if !lineage.Promoted(a.service.node.Successor(), state.Claim()) {
		a.Pending = state
	}
	return nil
}

func (a *Attempt) fetchFrom(ctx context.Context, vote *atollpb.SuccessionVote, kind atollpb.StateKind, logID string) (*raftfsm.State, error) {
	member := a.members[slices.IndexFunc(a.members, func(m *atollpb.MetadataNode) bool { return m.Id == vote.Node })]
	_, state, err := a.service.fetch(ctx, member.ClusterAddr, &atollpb.FetchStateRequest{Kind: kind, LogId: logID})
	if err != nil {
		return nil, fmt.Errorf("fetch the metadata of node %s: %w", vote.Node, err)
	}
	return state, nil
}

// ask sends a step to the members, and returns their answers by address. An attempt doesn't wait twice for an absent member.
func (a *Attempt) ask(ctx context.Context, step atollpb.SuccessionStep, state *raftfsm.State) map[string]answer {
	var addrs []string
	answers := map[string]answer{}
	for _, member := range a.members {
		if a.Ballot != nil && slices.Contains(a.Absent, member.Id) {
			answers[member.ClusterAddr] = answer{err: errors.New("it has missed an earlier step")}
			continue
		}
		addrs = append(addrs, member.ClusterAddr)
	}
	for answer := range a.service.askAll(ctx, addrs, a.request(step), state) {
		answers[answer.addr] = answer
	}
	return answers
}

// poll takes a step on the members, and fails unless a majority agrees.
func (a *Attempt) poll(ctx context.Context, step atollpb.SuccessionStep, state *raftfsm.State) error {
	answers := a.ask(ctx, step, state)
	a.votes = nil
	a.Absent = nil
	cause := ErrNoMajority
	var reasons []string
	for _, member := range a.members {
		answer := answers[member.ClusterAddr]
		err := a.checkAnswer(member, answer, step)
		if err == nil {
			a.votes = append(a.votes, answer.vote)
			a.Highest = max(a.Highest, answer.vote.LastIndex, answer.vote.Fence.GetSuccessor().GetRevision())
			continue
		}
		if errors.Is(err, ErrReplaced) {
			return err
		}
		if errors.Is(err, ErrOutbid) {
			cause = ErrOutbid
		} else {
			a.Absent = append(a.Absent, member.Id)
		}
		reasons = append(reasons, fmt.Sprintf("%s: %v", member.Id, err))
	}
	if len(a.votes) <= len(a.members)/2 {
		return fmt.Errorf("%w: %d of %d take part (%s)", cause, len(a.votes), len(a.members), strings.Join(reasons, "; "))
	}
	return nil
}

// checkAnswer returns nil if a member has agreed to a step.
func (a *Attempt) checkAnswer(member *atollpb.MetadataNode, answer answer, step atollpb.SuccessionStep) error {
	vote := answer.vote
	node := a.service.node
	switch {
	case answer.err != nil:
		return answer.err
	case vote.Node != member.Id || vote.Incarnation != member.Incarnation:
		return errors.New("another node or data directory answers at its address")
	case vote.LogId == "":
		return errors.New("it has no metadata yet")
	case vote.LogId == node.Successor().GetPromotionId(), node.LogID() != a.logID:
		return ErrReplaced
	case vote.LogId != a.logID:
		return errors.New("it has another history of the metadata")
	case !fence.Agrees(vote.Fence, step, a.Ballot):
		return ErrOutbid
	}
	return nil
}

// Commit begins the new Raft log with a state, and returns once that log has a leader. After consensus.ErrIndeterminate, another attempt
// on any node of the region finishes the promotion.
func (a *Attempt) Commit(ctx context.Context, state *raftfsm.State) error {
	claim := state.Claim()
	switch {
	case a.Ballot == nil:
		return errors.New("the attempt has not been prepared")
	case a.Pending != nil && a.Pending.Claim().PromotionId != claim.PromotionId:
		return errors.New("an earlier attempt must be finished")
	case !lineage.Promoted(claim, a.State.Claim()):
		return errors.New("the metadata doesn't begin a promoted history")
	}
	a.voidable = false
	a.Pending = state
	err := a.poll(ctx, fence.Accept, state)
	if err == nil {
		a.service.Observe(claim)
		// This call carries the new claim to the other nodes, which would otherwise meet it at the next probe.
		a.ask(ctx, fence.Describe, nil)
	}
	if err == nil || errors.Is(err, ErrReplaced) {
		err = a.awaitLeader(ctx, claim.PromotionId)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", consensus.ErrIndeterminate, err)
	}
	return nil
}

func (a *Attempt) awaitLeader(ctx context.Context, logID string) error {
	for {
		state, err := a.service.node.Read(ctx)
		if err == nil && lineage.RaftLogID(state.Cluster()) != logID {
			return ErrReplaced
		}
		if err == nil || errors.Is(err, consensus.ErrStopped) {
			return err
		}
		if !retry.Sleep(ctx, leaderPollEvery) {
			return err
		}
	}
}

// Abandon lifts the attempt's fences, except where a state has been accepted that may have won. It works even if ctx has ended. A node that
// misses it learns of it from the others. The result is nil only if no state of this attempt or of an earlier one can take effect any more.
func (a *Attempt) Abandon(ctx context.Context) error {
	step := fence.Release
	if a.voidable {
		step = fence.Void
	}
	err := a.service.node.TakeStep(a.request(step), nil) // This node may be no member, or have a new address.
	err = errors.Join(err, a.poll(context.WithoutCancel(ctx), step, nil))
	a.Ballot = nil
	if err == nil && !a.voidable {
		return errors.New("an attempt may already have won")
	}
	return err
}
