// Package fence has the rules by which a region's metadata nodes agree on one promotion. They are those of single-decree Paxos, with one
// instance for each Raft log. The value is the first state of the next log.
//
// A promise also fences the node: it takes no more part in its Raft log, so the log that it has shown to the coordinator stays its last.
// Paxos has no way to take a promise back, but a refused promotion must leave the standby as it was. So there are two more steps:
//
//   - Release: the coordinator has given up. The node still refuses lower ballots, and stays fenced if it has accepted a state.
//   - Void: the coordinator has given up after a majority had promised without an accepted state. So no ballot up to its own can win. That
//     frees a minority which has accepted a state, and keeps a promotion from finding and finishing that state months later.
package fence

import (
	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Record is a node's part in the agreement. Nil is a node that has promised nothing. Records are shared, and must not be changed.
type Record = atollpb.RaftFence

// Ballot names an attempt.
type Ballot = atollpb.PromotionBallot

// The steps that a coordinator asks for.
const (
	Describe = atollpb.SuccessionStep_SUCCESSION_STEP_DESCRIBE
	Promise  = atollpb.SuccessionStep_SUCCESSION_STEP_PROMISE
	Accept   = atollpb.SuccessionStep_SUCCESSION_STEP_ACCEPT
	Release  = atollpb.SuccessionStep_SUCCESSION_STEP_RELEASE
	Void     = atollpb.SuccessionStep_SUCCESSION_STEP_VOID
)

func above(a, b *Ballot) bool { return lineage.CompareBallots(a, b) > 0 }

// Copy returns a record that may be changed.
func Copy(r *Record) *Record {
	next := new(Record)
	proto.Merge(next, r)
	return next
}

// Step returns the record after a step, or r itself if the node refuses. For Accept, logID names the log that the state begins.
func Step(r *Record, step atollpb.SuccessionStep, ballot *Ballot, logID string) *Record {
	if !above(ballot, r.GetVoid()) {
		return r
	}
	next := Copy(r)
	switch {
	case step == Promise && above(ballot, r.GetPromised()):
		next.Promised = ballot
		next.Released = false
	case step == Accept && hasPromised(r, ballot):
		next.Accepted = ballot
		next.AcceptedLogId = logID
	case step == Release && hasPromised(r, ballot):
		next.Released = true
	case step == Void:
		next.Void = ballot
	default:
		return r
	}
	return next
}

// hasPromised reports whether a node is bound to an attempt.
func hasPromised(r *Record, ballot *Ballot) bool {
	return lineage.CompareBallots(r.GetPromised(), ballot) == 0 && !r.GetReleased() && above(ballot, r.GetVoid())
}

// Agrees reports whether a node with this record counts towards the majority for a step.
func Agrees(r *Record, step atollpb.SuccessionStep, ballot *Ballot) bool {
	switch step {
	case Promise:
		return hasPromised(r, ballot)
	case Accept:
		return lineage.CompareBallots(r.GetAccepted(), ballot) == 0
	case Void: // A later attempt may have found an accepted state before it was void.
		return !above(ballot, r.GetVoid()) && !above(r.GetPromised(), ballot)
	}
	return true
}

// Holds reports whether a node must stay out of its Raft log.
func Holds(r *Record) bool {
	if r == nil {
		return false
	}
	return r.Successor != nil || hasPromised(r, r.Promised) || above(r.Accepted, r.Void)
}

// Pending returns the vote whose accepted state may have won, or nil. If the votes are a majority's promises, the coordinator must propose
// that state instead of its own.
func Pending(votes []*atollpb.SuccessionVote) *atollpb.SuccessionVote {
	var highest *Ballot
	for _, vote := range votes {
		if above(vote.Fence.GetVoid(), highest) {
			highest = vote.Fence.Void
		}
	}
	var pending *atollpb.SuccessionVote
	for _, vote := range votes {
		if above(vote.Fence.GetAccepted(), highest) {
			highest = vote.Fence.Accepted
			pending = vote
		}
	}
	return pending
}

// NextBallot returns a coordinator's ballot above all that the votes mention.
func NextBallot(votes []*atollpb.SuccessionVote, coordinator string) *Ballot {
	var round uint64
	for _, vote := range votes {
		round = max(round, vote.Fence.GetPromised().GetRound(), vote.Fence.GetVoid().GetRound())
	}
	return &Ballot{Round: round + 1, Node: coordinator}
}
