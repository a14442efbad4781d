package consensus

import (
	"log/slog"
	"testing"

	"github.com/atolldb/atoll/internal/feature"
	"github.com/hashicorp/raft"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// branchNode is a node without Raft, whose first entry has created the cluster.
type branchNode struct {
	*Node
	t *testing.T
}

func newBranchNode(t *testing.T, format uint64) branchNode {
	fsm, err := raftfsm.New()
	if err != nil {
		t.Fatal(err)
	}
	logs := gapless{raft.NewInmemStore()}
	n := branchNode{&Node{config: Config{NodeID: "m"}, log: slog.New(slog.DiscardHandler), fsm: fsm, logs: logs}, t}
	n.adaptor = &adaptor{fsm: fsm, logs: logs, fatal: func(err error) { t.Error(err) }}
	key := make([]byte, raftfsm.HashBytes)
	n.adaptor.Apply(n.append(1, &raftfsm.InitCluster{
		ClusterID: "c", MetadataHistoryID: "h", TokenKey: key, FormatVersion: format,
		AdminToken:   raftfsm.NewToken{ID: "t", Hash: key, Role: atollpb.Role_ROLE_ADMIN},
		MetadataNode: raftfsm.MetadataNode{ID: "m", Incarnation: "i", ClusterAddr: "127.0.0.1:1"},
	}))
	return n
}

func (n branchNode) append(term uint64, command raftfsm.Command) *raft.Log {
	last, _ := n.logs.LastIndex()
	data, err := n.fsm.Encode(raftfsm.Proposal{Command: command})
	entry := &raft.Log{Index: last + 1, Term: term, Data: data}
	if err != nil || n.logs.StoreLog(entry) != nil {
		n.t.Fatalf("append %T: %v", command, err)
	}
	return entry
}

func TestOnlyCommittedEntriesAreDefended(t *testing.T) {
	for _, leaderTerm := range []uint64{2, 3} {
		leader, follower := newBranchNode(t, feature.Lineage.Format()), newBranchNode(t, feature.Lineage.Format())
		transport := &branchTransport{node: follower.Node, stable: raft.NewInmemStore()}
		own := follower.append(2, &raftfsm.CreateNamespace{Name: "lost"})
		other := leader.append(leaderTerm, &raftfsm.CreateNamespace{Name: "other"})
		send := func(entries ...*raft.Log) error {
			return transport.checkAppend(&raft.AppendEntriesRequest{Leader: encodeClaim(leader.ClaimOf(leader.State())), Entries: entries}) //nolint:staticcheck // Raft no longer reads this field.
		}
		if err := send(other); err != nil {
			t.Errorf("term %d can't replace an uncommitted entry: %v", leaderTerm, err)
		}
		follower.adaptor.Apply(own)
		if send(other) == nil || send(own) != nil {
			t.Errorf("in term %d, replacing a committed entry gives %v, and repeating it %v", leaderTerm, send(other), send(own))
		}
		leader.adaptor.Apply(other)
		if send() == nil {
			t.Errorf("the heartbeat of another branch's term %d is accepted", leaderTerm)
		}
	}
}

// A leader that was paused has an uncommitted entry where its successor has committed another.
func TestDeposedLeaderLearnsTheTerm(t *testing.T) {
	const currentTerm = 3
	leader := newBranchNode(t, feature.Lineage.Format())
	follower := newBranchNode(t, feature.Lineage.Format())
	transport := &branchTransport{node: follower.Node, stable: raft.NewInmemStore()}
	if err := transport.stable.SetUint64([]byte(termKey), currentTerm); err != nil {
		t.Fatal(err)
	}
	follower.adaptor.Apply(follower.append(currentTerm, &raftfsm.CreateNamespace{Name: "committed"}))
	entries := []*raft.Log{leader.append(currentTerm-1, &raftfsm.CreateNamespace{Name: "uncommitted"})}
	claim := encodeClaim(leader.ClaimOf(leader.State()))
	for term, want := range map[uint64]uint64{currentTerm - 1: currentTerm, currentTerm: 0, currentTerm + 1: 0} {
		for _, request := range []raft.WithRPCHeader{
			&raft.AppendEntriesRequest{Term: term, Leader: claim, Entries: entries}, //nolint:staticcheck // Raft no longer reads this field.
			&raft.InstallSnapshotRequest{Term: term, Leader: claim},                 //nolint:staticcheck // Raft no longer reads this field.
		} {
			answers := make(chan raft.RPCResponse, 1)
			if transport.admit(raft.RPC{Command: request, RespChan: answers}) {
				t.Fatalf("a %T of term %d is admitted", request, term)
			}
			answer := <-answers
			var got uint64
			switch response := answer.Response.(type) {
			case *raft.AppendEntriesResponse:
				got = response.Term
			case *raft.InstallSnapshotResponse:
				got = response.Term
			}
			if got != want || (answer.Error != nil) != (want == 0) {
				t.Errorf("a %T of term %d gets the term %d and the error %v", request, term, got, answer.Error)
			}
		}
	}
}

func TestSkippedCommandsAreApplied(t *testing.T) {
	n := newBranchNode(t, feature.Lineage.Format())
	n.append(1, &raftfsm.CreateNamespace{Name: "skipped"})
	n.adaptor.Apply(n.append(2, &raftfsm.BeginTerm{}))
	if n.State().NamespaceByName("skipped") == nil {
		t.Error("the namespace is missing")
	}
}

func TestRollbackToBeforeTheUpgrade(t *testing.T) {
	service, witness := newBranchNode(t, feature.Lineage.Format()-1), newBranchNode(t, feature.Lineage.Format()-1)
	if service.State().Cluster().Lineage != nil {
		t.Error("an earlier format version has a lineage")
	}
	witness.adaptor.Apply(witness.append(1, &raftfsm.RaiseFormat{Version: feature.Lineage.Format(), ClusterRevision: 1}))
	record := &raftfsm.RecordWitness{Claim: witness.ClaimOf(witness.State())}
	for n, want := range map[branchNode]int{service: 1, witness: 0} {
		n.adaptor.Apply(n.append(2, &raftfsm.CreateNamespace{Name: "next"}))
		n.adaptor.Apply(n.append(2, record))
		if got := lineage.Witnesses(n.State().Cluster()); len(got) != want {
			t.Errorf("the witnesses are %v, want %d", got, want)
		}
	}
}
