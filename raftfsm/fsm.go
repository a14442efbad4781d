package raftfsm

import (
	"fmt"
	"io"
	"sync/atomic"

	"github.com/atolldb/atoll/rpc"
)

// FSM applies committed commands, one at a time and in log order. State and Feed may be called from any goroutine and
// never block Apply.
type FSM struct {
	codec *codec
	// state is the newest state. Applying a command builds the next State beside it and swaps the pointer, so readers
	// need no lock, and never see half a command. There is one writer: the caller must not run Apply, Restore and
	// Install concurrently.
	state atomic.Pointer[State]
	// feed has the recent changes. A delta is added after state has it. Only the note for NarrowedAccess comes earlier.
	feed *Feed
}

// New returns an FSM with an empty state.
func New() (*FSM, error) {
	empty := reader{newDB()}
	f := &FSM{codec: newCodec(), feed: newFeed()}
	f.state.Store(&State{reader: empty, counts: countNamespaces(empty)})
	return f, nil
}

// State returns the newest state.
func (f *FSM) State() *State { return f.state.Load() }

// Feed returns the buffer of recent changes to the state.
func (f *FSM) Feed() *Feed { return f.feed }

// Apply applies the committed command at a log index. The outcome is the same on every node. An error
// (ErrUnknownCommand, ErrCorruptCommand) means that this program can't follow the log: the state is
// unchanged, and the node has to stop before it applies anything else.
func (f *FSM) Apply(index uint64, data []byte) (Outcome, error) {
	return f.ApplyInTerm(index, 0, data)
}

// ApplyInTerm is Apply for an entry of a Raft term. Unless term is 0, it also maintains the cluster's lineage.
func (f *FSM) ApplyInTerm(index, term uint64, data []byte) (Outcome, error) {
	proposal, err := f.codec.decode(data)
	if err != nil {
		return Outcome{}, fmt.Errorf("apply index %d: %w", index, err)
	}
	state := f.state.Load()
	if index <= state.applied {
		return Outcome{}, fmt.Errorf("apply index %d after %d: %w", index, state.applied, ErrCorruptCommand)
	}
	next := *state
	next.applied = index
	if outcome, known := state.LookupRequest(proposal.RequestID, proposal.Digest); known { // A retry gets the first attempt's result.
		f.state.Store(&next)
		return outcome, nil
	}
	if refusal := state.CheckToken(proposal.TokenID, proposal.TimeMs); refusal != nil {
		f.state.Store(&next)
		return Outcome{Refusal: refusal}, nil
	}
	t := state.beginTxn(index, proposal.TimeMs)
	result, refusal := t.apply(proposal)
	if refusal != nil || !t.changed() {
		f.state.Store(&next)
		return Outcome{Result: result, Refusal: refusal}, nil
	}
	if format := t.Format(); format > rpc.FormatNewest { // a newer release wrote this log
		return Outcome{}, fmt.Errorf("apply index %d: %w: %w", index, beyond(format), ErrUnknownCommand)
	}
	t.extendLineage(state.Cluster(), term, data)
	if proposal.RequestID != "" {
		remembered := &request{id: proposal.RequestID, digest: proposal.Digest, result: result}
		next.requests = t.insertBounded(tableRequests, indexRevision, remembered, state.requests, RequestsMax)
	}
	if isAudited(proposal.Command, t) {
		next.audits = t.appendAuditRecord(state.audits, &proposal)
	}
	if t.narrowsAccess() { // This comes first, so that a reader of the new state also finds it in Feed.NarrowedAccess.
		f.feed.noteNarrowing(index)
	}
	next.revision = index
	next.revoked = t.revoked
	next.counts = t.counts
	next.reader = t.commit()
	f.state.Store(&next)
	f.feed.append(t.delta)
	return Outcome{Result: result}, nil
}

// isAudited reports whether a command that has changed the state in t gets an audit record. Commands whose unaudited
// method returns true get none (sessions, Raft terms, a tenant's own settings), unless they revoke tokens.
func isAudited(command Command, t *txn) bool {
	optional, ok := command.(interface{ unaudited() bool })
	if !ok || !optional.unaudited() {
		return true
	}
	return len(t.delta.RemovedTokens) > 0
}

// Restore replaces the state with the content of a snapshot. After an error the old state remains. The buffer of recent
// changes (Feed) is cleared, so its readers must fetch the full metadata.
func (f *FSM) Restore(r io.Reader) error {
	state, err := readSnapshot(r)
	if err != nil {
		return fmt.Errorf("restore snapshot: %w", err)
	}
	f.Install(state)
	return nil
}

// Install is like Restore, for a snapshot that another FSM has already read.
func (f *FSM) Install(state *State) {
	f.state.Store(state)
	f.feed.reset(state.revision)
}
