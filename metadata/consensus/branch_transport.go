package consensus

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/internal/cluster/lineage/gate"
)

// claimPrefix distinguishes a claim from the address that earlier releases put into the same field.
const claimPrefix = "\x00claim"

// errSnapshotTerm asks the leader for a newer snapshot. Raft orders snapshots by their terms, and the abandoned branch can have
// higher terms than the recovery's snapshot.
var errSnapshotTerm = errors.New("this node has a snapshot of a later term")

// isSnapshotTermRefusal reports whether a peer has answered with errSnapshotTerm. Raft's transport carries only an error's text, so
// that text must not change.
func isSnapshotTermRefusal(err error) bool {
	return err != nil && err.Error() == errSnapshotTerm.Error()
}

// errNeedsSnapshot refuses an append in a way that makes the leader send its snapshot.
var errNeedsSnapshot = errors.New("the entries are older than this node's snapshot")

// branchTransport is to Raft what package gate is to gRPC. A majority with older disks elects a leader that lacks committed
// entries, and may reuse their terms. This transport refuses that leader, so that it can't overwrite them.
//
// Raft's requests have no field for extensions. Claims travel in Leader and Candidate, which RPCHeader.Addr has replaced.
type branchTransport struct {
	retryingTransport
	node      *Node
	stable    raft.StableStore
	snapshots raft.SnapshotStore
	admitted  chan raft.RPC
	closed    chan struct{}
}

// guardBranch wraps Raft's transport for one Raft instance.
func (n *Node) guardBranch(inner retryingTransport, stable raft.StableStore, snapshots raft.SnapshotStore) *branchTransport {
	t := &branchTransport{retryingTransport: inner, node: n, stable: stable, snapshots: snapshots, admitted: make(chan raft.RPC), closed: make(chan struct{})}
	n.adaptor.logs = n.logs
	n.wg.Go(t.run)
	return t
}

// Close implements raft.WithClose. The network transport stays open, for the instance that Adopt starts.
func (t *branchTransport) Close() error {
	close(t.closed)
	return nil
}

func (t *branchTransport) claim() *lineage.Claim { return t.node.ClaimOf(t.node.Committed()) }

func encodeClaim(claim *lineage.Claim) []byte {
	encoded, _ := proto.MarshalOptions{}.MarshalAppend([]byte(claimPrefix), claim) // The state machine has validated its strings.
	return encoded
}

func decodeClaim(field []byte) *lineage.Claim {
	claim := new(lineage.Claim)
	encoded, ok := bytes.CutPrefix(field, []byte(claimPrefix))
	if !ok || proto.Unmarshal(encoded, claim) != nil {
		return nil
	}
	return claim
}

// AppendEntries implements raft.Transport.
func (t *branchTransport) AppendEntries(id raft.ServerID, addr raft.ServerAddress, r *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) error {
	claim := t.claim()
	brief := lineage.Brief(claim)
	// Only a follower that is catching up from long ago needs all segments.
	if len(r.Entries) == 0 || len(brief.GetSegments()) == 0 || r.PrevLogEntry >= brief.Segments[len(brief.Segments)-1].AfterRevision {
		claim = brief
	}
	request := *r
	request.Leader = encodeClaim(claim) //nolint:staticcheck // Raft no longer reads this field.
	return t.retryingTransport.AppendEntries(id, addr, &request, response)
}

// RequestVote implements raft.Transport.
func (t *branchTransport) RequestVote(id raft.ServerID, addr raft.ServerAddress, r *raft.RequestVoteRequest, response *raft.RequestVoteResponse) error {
	request := *r
	request.Candidate = encodeClaim(t.claim()) //nolint:staticcheck // Raft no longer reads this field.
	return t.retryingTransport.RequestVote(id, addr, &request, response)
}

// InstallSnapshot implements raft.Transport.
func (t *branchTransport) InstallSnapshot(id raft.ServerID, addr raft.ServerAddress, r *raft.InstallSnapshotRequest, response *raft.InstallSnapshotResponse, data io.Reader) error {
	request := *r
	request.Leader = encodeClaim(t.claim()) //nolint:staticcheck // Raft no longer reads this field.
	err := t.retryingTransport.InstallSnapshot(id, addr, &request, response, data)
	if isSnapshotTermRefusal(err) {
		t.node.raft.Snapshot() // Raft's next attempt sends it.
	}
	return err
}

// Consumer implements raft.Transport.
func (t *branchTransport) Consumer() <-chan raft.RPC { return t.admitted }

// SetHeartbeatHandler implements raft.Transport.
func (t *branchTransport) SetHeartbeatHandler(handle func(raft.RPC)) {
	t.retryingTransport.SetHeartbeatHandler(func(call raft.RPC) {
		if t.admit(call) {
			handle(call)
		}
	})
}

func (t *branchTransport) run() {
	for {
		var call raft.RPC
		select {
		case call = <-t.retryingTransport.Consumer():
		case <-t.closed:
			return
		case <-t.node.closing:
			return
		}
		if !t.admit(call) {
			continue
		}
		select {
		case t.admitted <- call:
		case <-t.closed:
			refuseCall(call, errDisconnected)
			return
		case <-t.node.closing:
			return
		}
	}
}

// admit reports whether Raft may handle a request. Otherwise it has answered with a refusal.
func (t *branchTransport) admit(call raft.RPC) bool {
	err := t.check(call)
	if err == nil {
		return true
	}
	if call.Reader != nil {
		_, _ = io.Copy(io.Discard, call.Reader) // The sender reads the answer only after the whole snapshot.
	}
	refuseCall(call, err)
	return false
}

func (t *branchTransport) check(call raft.RPC) error {
	if err := t.node.CheckNotFenced(); err != nil { // The connections may not be closed yet.
		return err
	}
	switch request := call.Command.(type) {
	case *raft.AppendEntriesRequest:
		return t.checkAppend(request)
	case *raft.RequestVoteRequest:
		_, err := t.checkSender(decodeClaim(request.Candidate)) //nolint:staticcheck // Raft no longer reads this field.
		return err
	case *raft.InstallSnapshotRequest:
		return t.checkSnapshot(request)
	}
	return nil
}

func (t *branchTransport) checkSender(peer *lineage.Claim) (lineage.Relation, error) {
	own := t.claim()
	relation := lineage.Compare(own, peer)
	if relation != lineage.Forked && relation != lineage.Superseded {
		return relation, nil
	}
	refusal := errors.New(gate.Describe(own, peer, relation))
	if relation == lineage.Forked && t.node.Rival() == "" {
		t.node.adaptor.branch.rival.Store(peer)
		t.node.log.Error("this node keeps its metadata, and doesn't follow another metadata node", "err", refusal)
	}
	return relation, refusal
}

func (t *branchTransport) checkAppend(r *raft.AppendEntriesRequest) error {
	leader := decodeClaim(r.Leader) //nolint:staticcheck // Raft no longer reads this field.
	relation, err := t.checkSender(leader)
	if err != nil || relation == lineage.Unknown {
		return err
	}
	t.node.adaptor.branch.leaderRevision.Store(leader.Revision)
	if t.precedesAdoptedSnapshot(r) {
		return t.explainRefusal(r.Term, errNeedsSnapshot)
	}
	// A new leader's claim shows no fork until it has committed a change.
	committed := t.node.Committed().Revision()
	for _, entry := range r.Entries {
		if entry.Index > committed {
			break
		}
		var stored raft.Log
		if t.node.logs.GetLog(entry.Index, &stored) != nil { // Raft rejects an append that overlaps entries which it can't read.
			continue
		}
		if stored.Term != entry.Term || !bytes.Equal(stored.Data, entry.Data) {
			return t.explainRefusal(r.Term, fmt.Errorf("entry %d differs from the one that node %q knows to be committed", entry.Index, t.node.NodeID()))
		}
	}
	return nil
}

// precedesAdoptedSnapshot reports whether an append begins below the snapshot with which this node has entered a promoted log. The leader
// doesn't know of that snapshot. After Raft's own refusal, it would search its whole log backwards, with a round trip for each entry.
func (t *branchTransport) precedesAdoptedSnapshot(r *raft.AppendEntriesRequest) bool {
	state := t.node.State()
	if state.Cluster().GetLineage().GetPromotionId() == "" {
		return false
	}
	if r.PrevLogEntry == 0 || r.PrevLogEntry >= state.AppliedIndex() {
		return false
	}
	last, err := t.node.logs.LastIndex()
	return err == nil && last == 0
}

func (t *branchTransport) checkSnapshot(r *raft.InstallSnapshotRequest) error {
	leader := decodeClaim(r.Leader) //nolint:staticcheck // Raft no longer reads this field.
	relation, err := t.checkSender(leader)
	if relation == lineage.Behind {
		return t.explainRefusal(r.Term, errors.New(gate.Describe(leader, t.claim(), lineage.Ahead)))
	}
	if relation != lineage.Superseding {
		return err
	}
	if r.LastLogIndex < leader.BeganRevision {
		return errors.New("the snapshot is from before the recovery")
	}
	stored, err := t.snapshots.List()
	if err != nil {
		return err
	}
	// A leader with a lower term is left to Raft, which makes it step down.
	if len(stored) > 0 && r.LastLogTerm < stored[0].Term && stored[0].Term <= r.Term {
		return errSnapshotTerm
	}
	return t.node.keepAbandoned()
}

// deposedError refuses a leader whose term has ended.
type deposedError struct{ currentTerm uint64 }

func (e deposedError) Error() string { return fmt.Sprintf("term %d has begun", e.currentTerm) }

// explainRefusal returns a deposedError if the leader's term has ended, and otherwise refusal.
func (t *branchTransport) explainRefusal(leaderTerm uint64, refusal error) error {
	term, err := t.stable.GetUint64([]byte(termKey))
	if err == nil && leaderTerm < term {
		return deposedError{term}
	}
	return refusal
}

// refuseCall answers a request that Raft must not see. A former leader gets the current term, which makes it step down. After an error
// it would go on leading, because it ignores the term in the answer to a heartbeat.
func refuseCall(call raft.RPC, err error) {
	deposed, isDeposed := errors.AsType[deposedError](err)
	_, isSnapshot := call.Command.(*raft.InstallSnapshotRequest)
	switch {
	case errors.Is(err, errNeedsSnapshot): // The leader continues at index 1, which no promoted log has.
		call.Respond(&raft.AppendEntriesResponse{LastLog: 0, NoRetryBackoff: true}, nil)
	case !isDeposed:
		call.Respond(struct{}{}, err)
	case isSnapshot:
		call.Respond(&raft.InstallSnapshotResponse{Term: deposed.currentTerm}, nil)
	default:
		call.Respond(&raft.AppendEntriesResponse{Term: deposed.currentTerm}, nil)
	}
}
