// Package lostchange repeats the revocations of a branch of the metadata that a promotion has abandoned, and records its other changes
// for the operator. Package failback describes the whole return of a region.
//
// The work can take several commands, each of which can be repeated. The last one records the branch as reported, so that the
// region's other nodes neither send their views, nor bring back what an operator has dismissed.
package lostchange

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/internal/recovery/branchdiff"
	"github.com/atolldb/atoll/metadata/internal/recovery/witness"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// tokensPerCommand keeps a command far below raftfsm.CommandBytesMax.
const tokensPerCommand = 1000

// merger merges one node's abandoned branch into the service's state.
type merger struct {
	propose func(context.Context, raftfsm.Command, consensus.ProposeOptions) (raftfsm.Result, error)
	nodeID  string
	log     *slog.Logger
}

// reportedUpTo returns the last of a branch's revisions that the state contains, or has had a report of.
func reportedUpTo(state *raftfsm.State, branch *lineage.Claim) uint64 {
	revision, _ := lineage.ForkRevision(state.Claim(), branch)
	for _, reported := range state.Cluster().GetRegions().GetLostChanges().GetReported() {
		shared, _ := lineage.ForkRevision(reported, branch)
		revision = max(revision, shared)
	}
	return revision
}

func isReported(state *raftfsm.State, branch *lineage.Claim) bool {
	return reportedUpTo(state, branch) >= branch.Revision
}

// merge returns a revision that has the revocations of the abandoned view.
func (m merger) merge(ctx context.Context, state *raftfsm.State, abandoned *atollpb.ViewFrame) (revision uint64, err error) {
	current, err := witness.ViewOf(state)
	if err != nil {
		return 0, err
	}
	claim := lineage.Of(abandoned.Cluster, abandoned.Revision)
	fork, known := lineage.ForkRevision(state.Claim(), claim)
	p := &plan{changes: []string{inRegion(abandoned, "the metadata was too old to be compared: check the tokens that were revoked there")}}
	if known {
		p = newPlan(branchdiff.Branches{Winner: current, Loser: abandoned, Fork: fork}, reportedUpTo(state, claim))
	}
	// The descriptions come first, because a retry would no longer find the tokens that were revoked.
	if err := m.record(ctx, p.changes...); err != nil {
		return 0, err
	}
	for tokens := range slices.Chunk(p.tokens, tokensPerCommand) {
		if _, err := m.propose(ctx, &raftfsm.RepeatRevocations{Tokens: tokens}, m.options()); err != nil {
			return 0, fmt.Errorf("revoke tokens: %w", err)
		}
	}
	for _, revocation := range p.people {
		outcome, err := m.revokePerson(ctx, revocation)
		if err != nil {
			return 0, fmt.Errorf("revoke a person: %w", err)
		}
		change := fmt.Sprintf("the access of %s was revoked; %s", nthOrLast(revocation.Names, 0), outcome)
		if err := m.record(ctx, inRegion(abandoned, change)); err != nil {
			return 0, err
		}
	}
	if err := m.record(ctx, p.lostTokens...); err != nil {
		return 0, err
	}
	result, err := m.propose(ctx, &raftfsm.RecordLostChanges{Reported: lineage.Brief(claim)}, m.options())
	return result.Revision, err
}

func (m merger) options() consensus.ProposeOptions {
	return consensus.ProposeOptions{Actor: m.nodeID, Again: true}
}

func (m merger) record(ctx context.Context, changes ...string) error {
	if len(changes) == 0 {
		return nil
	}
	// One more than fits makes the list incomplete.
	stored := changes[:min(len(changes), raftfsm.LostChangesMax+1)]
	if _, err := m.propose(ctx, &raftfsm.RecordLostChanges{Changes: stored}, m.options()); err != nil {
		return fmt.Errorf("record the lost changes: %w", err)
	}
	for _, change := range changes {
		m.log.Warn("a promotion has lost a change", "change", change, "node_id", m.nodeID)
	}
	return nil
}

// revokePerson revokes a person anew, which includes the credentials that they have obtained since the promotion. A refusal is an
// outcome for the operator, because no retry would change it.
func (m merger) revokePerson(ctx context.Context, r *atollpb.PersonRevocation) (outcome string, err error) {
	for i := range max(len(r.Names), len(r.Subjects)) {
		command := &raftfsm.RevokePerson{Name: nthOrLast(r.Names, i), Subject: nthOrLast(r.Subjects, i)}
		options := m.options()
		options.RequestID = fmt.Sprintf("failback:%d:%d:%d", r.Revision, r.RevokedMs, i)
		options.Digest = raftfsm.DigestOf(command.Name, command.Subject)
		_, err := m.propose(ctx, command, options)
		if refusal, ok := errors.AsType[*raftfsm.Error](err); ok && !refusal.IsOutdated() {
			return "it could NOT be revoked again: " + refusal.Message, nil
		}
		if err != nil {
			return "", err
		}
	}
	return "it is revoked again, but has worked since the promotion", nil
}

func nthOrLast(list []string, n int) string {
	if len(list) == 0 {
		return ""
	}
	return list[min(n, len(list)-1)]
}
