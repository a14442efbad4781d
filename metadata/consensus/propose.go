package consensus

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/mtls"
)

// ProposeOptions are the optional details of a proposal.
type ProposeOptions struct {
	RequestID string         // makes retries idempotent; generated if empty, unless Again is set
	Again     bool           // the command is idempotent by itself and needs no request id
	Digest    raftfsm.Digest // digest of the caller's request; a retry must repeat it
	Actor     string         // the requester: a token id, a node id or "control"
	Source    string         // the client's network address; empty if there is no client
	TokenID   string         // the token that must still be valid when the command is applied; empty for none
}

// errNotHere means that this node could not take the proposal and that nothing has happened.
var errNotHere = errors.New("not the metadata leader")

// Propose appends a command to the Raft log, forwarding it to the leader if necessary. It returns once the command is
// committed and the leader has applied it. Until the context ends (or for ten seconds if it has no deadline) it retries
// failed attempts, always with the same request id, so the command takes effect once. It returns this package's errors
// or a *raftfsm.Error.
func (n *Node) Propose(ctx context.Context, c raftfsm.Command, o ProposeOptions) (raftfsm.Result, error) {
	ctx, cancel := withCallWait(ctx)
	defer cancel()
	if o.RequestID == "" && !o.Again {
		o.RequestID = newID()
	}
	data, err := n.fsm.Encode(raftfsm.Proposal{
		Command: c, RequestID: o.RequestID, Digest: o.Digest, Actor: o.Actor, Source: o.Source, TokenID: o.TokenID, TimeMs: time.Now().UnixMilli(),
	})
	if err != nil {
		return raftfsm.Result{}, err
	}
	select {
	case n.proposals <- struct{}{}:
		defer func() { <-n.proposals }()
	default:
		return raftfsm.Result{}, ErrTooMuch
	}
	mayHave := false
	for {
		changed := n.LeaderChanged()
		outcome, err := n.proposeOnce(ctx, c, data)
		switch {
		case err == nil:
			return outcome.Result, outcome.Err()
		case errors.Is(err, ErrIndeterminate):
			mayHave = true
		case !errors.Is(err, errNotHere):
			if mayHave {
				err = fmt.Errorf("%w: %w", ErrIndeterminate, err)
			}
			return raftfsm.Result{}, err
		}
		if e := n.waitBeforeRetry(ctx, changed); e != nil {
			if mayHave {
				return raftfsm.Result{}, fmt.Errorf("%w: %w", ErrIndeterminate, err)
			}
			return raftfsm.Result{}, fmt.Errorf("%w: %w", ErrNoLeader, e)
		}
	}
}

func withCallWait(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, callWait)
}

// waitBeforeRetry waits for a change of leader or for retryWait, whichever comes first.
func (n *Node) waitBeforeRetry(ctx context.Context, changed <-chan struct{}) error {
	select {
	case <-changed:
	case <-time.After(retryWait):
	case <-n.failed:
		return n.stopError()
	case <-n.closing:
		return ErrStopped
	case <-ctx.Done():
	}
	return ctx.Err()
}

// proposeOnce makes one attempt to commit a command. A follower forwards the command to the leader.
func (n *Node) proposeOnce(ctx context.Context, c raftfsm.Command, data []byte) (raftfsm.Outcome, error) {
	if err := n.stopError(); err != nil {
		return raftfsm.Outcome{}, err
	}
	if err := n.checkNotWithdrawn(); err != nil {
		return raftfsm.Outcome{}, err
	}
	if n.raft.State() == raft.Leader {
		if n.store.reserve.full.Load() && deferrable(c) {
			return raftfsm.Outcome{}, ErrNoRoom
		}
		return n.proposeLocally(ctx, c, data)
	}
	leader, err := n.leaderClient()
	if err != nil {
		return raftfsm.Outcome{}, errNotHere
	}
	response, err := leader.Propose(ctx, &atollpb.ProposeRequest{ClusterId: n.ClusterID(), Command: data})
	switch status.Code(err) {
	case codes.OK:
		outcome, err := raftfsm.DecodeOutcome(response.Result)
		if err != nil {
			return raftfsm.Outcome{}, fmt.Errorf("%w: %w", ErrIndeterminate, err)
		}
		return outcome, nil
	case codes.FailedPrecondition, codes.Unimplemented:
		return raftfsm.Outcome{}, decodeNotAppended(err)
	case codes.InvalidArgument:
		return raftfsm.Outcome{}, fmt.Errorf("propose at the leader: %w", err)
	}
	return raftfsm.Outcome{}, fmt.Errorf("%w: %w", ErrIndeterminate, err)
}

// proposeLocally commits a command, whose encoding is data. It fails if this node is not the leader.
//
// The first release can't decode RaiseFormat. Even a refused command stays in the Raft log, where it would stop such a node if it
// joined later. So no voter can be added while the version is raised, and that command is appended only if a dry run accepts it.
func (n *Node) proposeLocally(ctx context.Context, c raftfsm.Command, data []byte) (raftfsm.Outcome, error) {
	raise, ok := c.(*raftfsm.RaiseFormat)
	if !ok {
		return n.appendToRaft(ctx, data)
	}
	n.voterMu.Lock()
	defer n.voterMu.Unlock()
	state := n.fsm.State()
	if state.Format() < raise.Version { // Otherwise this may be a retry, which must get the first attempt's outcome.
		if _, _, refusal := state.DryRun(c, time.Now().UnixMilli()); refusal != nil {
			return raftfsm.Outcome{Refusal: refusal}, nil
		}
	}
	return n.appendToRaft(ctx, data)
}

// appendToRaft submits an encoded command to the local Raft instance.
func (n *Node) appendToRaft(ctx context.Context, data []byte) (raftfsm.Outcome, error) {
	if err := n.store.logFile.checkPresent(); err != nil {
		return raftfsm.Outcome{}, err
	}
	wait := enqueueWait
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline))
	}
	if wait <= 0 {
		return raftfsm.Outcome{}, errNotHere
	}
	type answer struct {
		outcome raftfsm.Outcome
		err     error
	}
	answered := make(chan answer, 1)
	taken := n.startRaftCall(func() {
		outcome, err := outcomeOf(n.raft.Apply(data, wait))
		answered <- answer{outcome, err}
	})
	if !taken {
		return raftfsm.Outcome{}, ErrStopped
	}
	select {
	case a := <-answered:
		return a.outcome, a.err
	case <-ctx.Done():
		return raftfsm.Outcome{}, fmt.Errorf("%w: %w", ErrIndeterminate, ctx.Err())
	}
}

// outcomeOf waits until Raft has applied or rejected a command.
func outcomeOf(future raft.ApplyFuture) (raftfsm.Outcome, error) {
	err := future.Error()
	switch {
	case err == nil:
		switch response := future.Response().(type) {
		case raftfsm.Outcome:
			return response, nil
		case error: // The command is committed, but this node can't apply it.
			return raftfsm.Outcome{}, fmt.Errorf("%w: %w", ErrIndeterminate, response)
		}
		return raftfsm.Outcome{}, ErrIndeterminate
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrEnqueueTimeout),
		errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return raftfsm.Outcome{}, errNotHere
	}
	// After a loss of leadership, a shutdown or a disk error, the entry may still have reached other nodes' logs.
	return raftfsm.Outcome{}, fmt.Errorf("%w: %w", ErrIndeterminate, err)
}

// encodeNotAppended returns the gRPC status for a forwarded command that was not appended to the log.
func encodeNotAppended(cause error) error {
	return status.Error(codes.FailedPrecondition, cause.Error())
}

// decodeNotAppended returns ErrNoRoom if that was the cause in encodeNotAppended, and otherwise errNotHere. Released nodes send nothing
// but the text to tell the two apart, so the text of ErrNoRoom must not change.
func decodeNotAppended(err error) error {
	if status.Convert(err).Message() == ErrNoRoom.Error() {
		return ErrNoRoom
	}
	return errNotHere
}

// HandlePropose implements the Consensus.Propose RPC. FailedPrecondition means that the command was not appended, and
// Aborted that its outcome is unknown.
func (n *Node) HandlePropose(ctx context.Context, r *atollpb.ProposeRequest) (*atollpb.ProposeResponse, error) {
	if r.ClusterId != n.ClusterID() {
		return nil, status.Error(codes.InvalidArgument, ErrForeign.Error())
	}
	p, err := n.fsm.Decode(r.Command)
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	if n.raft.State() != raft.Leader || n.stopError() != nil || n.isWithdrawn() {
		return nil, encodeNotAppended(errNotHere)
	}
	if n.store.reserve.full.Load() && deferrable(p.Command) {
		return nil, encodeNotAppended(ErrNoRoom)
	}
	if refusal := checkGrace(p); refusal != nil {
		return &atollpb.ProposeResponse{Result: raftfsm.EncodeOutcome(raftfsm.Outcome{Refusal: refusal})}, nil
	}
	outcome, err := n.proposeLocally(ctx, p.Command, r.Command)
	switch {
	case errors.Is(err, errNotHere), errors.Is(err, ErrLost), errors.Is(err, ErrStopped) && !errors.Is(err, ErrIndeterminate):
		return nil, encodeNotAppended(err)
	case err != nil:
		return nil, status.Error(codes.Aborted, err.Error())
	}
	return &atollpb.ProposeResponse{Revision: outcome.Result.Revision, Result: raftfsm.EncodeOutcome(outcome)}, nil
}

// checkGrace refuses a namespace deletion if the proposer's clock differs too much from this node's. The grace period,
// in which the namespace can be undeleted, might otherwise expire at once.
func checkGrace(p raftfsm.Proposal) *raftfsm.Error {
	if c, ok := p.Command.(*raftfsm.DeleteNamespace); !ok || c.PurgeAtMs == 0 {
		return nil
	}
	err := mtls.CheckClock(p.TimeMs, time.Now())
	if err == nil {
		return nil
	}
	return &raftfsm.Error{Code: raftfsm.CodePrecondition, Message: "the clock of the metadata node that received this request differs from the leader's: " + err.Error()}
}

// ProposeInTerm makes one attempt to commit a command, and only if this node is the leader in the given Raft term.
//
// The term is checked before the command is queued. If the node loses and regains the leadership in between, the
// command is appended in a later term. So every command that a controller derives from node reports must use
// compare-and-set.
func (n *Node) ProposeInTerm(ctx context.Context, term uint64, c raftfsm.Command) (raftfsm.Result, error) {
	ctx, cancel := withCallWait(ctx)
	defer cancel()
	data, err := n.fsm.Encode(raftfsm.Proposal{
		Command: c, RequestID: newID(), Actor: "control", TimeMs: time.Now().UnixMilli(),
	})
	if err != nil {
		return raftfsm.Result{}, err
	}
	if current, ok := n.ReadyLeaderTerm(); !ok || current != term {
		return raftfsm.Result{}, ErrNoLeader
	}
	outcome, err := n.proposeLocally(ctx, c, data)
	if errors.Is(err, errNotHere) {
		return raftfsm.Result{}, ErrNoLeader
	}
	if err != nil {
		return raftfsm.Result{}, err
	}
	return outcome.Result, outcome.Err()
}
