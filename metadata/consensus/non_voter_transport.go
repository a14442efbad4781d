package consensus

import (
	"time"

	"github.com/hashicorp/raft"
)

// nonVoterTransport lets a non-voter catch up as soon as an outage has ended.
//
// Raft doubles its delay after each failed append, up to ten seconds, and a successful heartbeat doesn't end that delay. So a failed append
// returns only when heartbeats succeed again, and the whole outage counts as one failure.
type nonVoterTransport struct{ *branchTransport }

// AppendEntries implements raft.Transport.
func (t nonVoterTransport) AppendEntries(id raft.ServerID, addr raft.ServerAddress, r *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) error {
	err := t.branchTransport.AppendEntries(id, addr, r, response)
	if err == nil || isHeartbeat(r) {
		return err
	}
	for t.node.leadsSilentNonVoter(string(id), r.Term) {
		time.Sleep(retryWait) // Raft's shutdown ends the leadership first, and so this loop.
	}
	return err
}

func (n *Node) leadsSilentNonVoter(id string, term uint64) bool {
	current, leads := n.ReadyLeaderTerm()
	if !leads || current != term {
		return false
	}
	_, silent := n.unresponsiveFollowers()[id]
	return silent && n.isNonVoter(id)
}
