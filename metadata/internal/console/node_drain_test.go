package console

import (
	"net/http"
	"testing"

	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc"
)

// addPrimaryAndReplica registers the nodes n1 and n2, which never report.
func (n *node) addPrimaryAndReplica() (replica string) {
	for _, id := range []string{"n1", "n2"} {
		_, err := n.raft.Propose(n.Context(), &raftfsm.RegisterNode{
			NodeID: id, Incarnation: "i1", RESPAddr: "127.0.0.1:1", ClusterAddr: "127.0.0.1:2", NewHistoryID: id, FormatVersion: rpc.FormatNewest, Boot: "b1",
		}, consensus.ProposeOptions{})
		n.must(err)
	}
	return "n2"
}

func TestNodeDrainFormRefusesAndWarns(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNode(t)
		n.addPrimaryAndReplica()
		b := n.signIn("")
		b.Get("/data-nodes/n9/drain").Want(http.StatusNotFound)
		n.unchanged("draining a primary without a successor", func() {
			const refusal = "no node that can become primary"
			b.Get("/data-nodes/n1/drain").Want(http.StatusOK, refusal).Submit().Want(http.StatusConflict, refusal)
		})
		n.fakeReplies(map[string]string{
			"/v1/groups/1": `{"primary":"n1","min_insync":2,"members":[{"id":"n1","in_sync":true},{"id":"n2","in_sync":true},{"id":"n3"}]}`,
			"/v1/cluster":  `{"voters":[{"id":"n1"},{"id":"n2"},{"id":"n3","live":false}]}`,
		})
		b.Get("/data-nodes/n2/drain").Want(http.StatusOK, "writes are refused", "no majority")
	})
}
