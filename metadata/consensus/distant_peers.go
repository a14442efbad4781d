package consensus

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/atolldb/atoll/internal/base/retry"
	"github.com/atolldb/atoll/internal/cluster/region"
)

// Raft's timeouts are chosen for one site, where they decide how soon a dead leader is replaced. But for a few seconds of each switch
// the voters are in two regions, and a long link then breaks two of Raft's assumptions:
//
//   - A leader steps down unless a majority answers within its lease. Heartbeats are sent one at a time, so their answers are more than
//     a round trip apart. Raft can't change the lease while it runs, so distantTransport extends it for the nodes of other regions.
//   - A candidate needs its votes within the election timeout. A new connection costs three more round trips, and followers have none
//     to each other. So runConnectionWarmer opens them when the switch begins.
//
// Nothing relies on the lease for safety: entries are committed by appends alone, and verifyLeaderForRead doesn't count heartbeats
// in a cluster with several regions.
const (
	// distantLeaseExtension is how much longer a node of another region may be silent, before TimeoutScale. It covers a new connection.
	distantLeaseExtension = 2 * time.Second
	// warmConnections is what a new leader needs for each follower: one connection for heartbeats, and one for appends.
	warmConnections = 2
	warmRetryEvery  = 500 * time.Millisecond
)

// isDistant reports whether a metadata node is known to be in another region than this one.
func (n *Node) isDistant(id raft.ServerID) bool {
	cluster := n.fsm.State().Cluster()
	peer := metadataNode(cluster, string(id))
	return peer != nil && region.Of(cluster, peer.Region) != region.Of(cluster, n.config.Region)
}

// spansRegions reports whether Raft's configuration has a non-voter, or a node of another region.
func (n *Node) spansRegions() bool {
	return slices.ContainsFunc(n.raftServers(), func(s raft.Server) bool { return lacksVote(s) || n.isDistant(s.ID) })
}

func isHeartbeat(r *raft.AppendEntriesRequest) bool {
	return r.PrevLogEntry == 0 && len(r.Entries) == 0 && r.LeaderCommitIndex == 0
}

// distantTransport answers a heartbeat on behalf of a distant node while the real answer is on its way.
type distantTransport struct {
	nonVoterTransport
	heartbeats sync.Map // Maps a raft.ServerID to its *distantHeartbeats.
}

// distantHeartbeats is the state of one term's heartbeats to one node.
type distantHeartbeats struct {
	mu           sync.Mutex // Raft has two goroutines for a node while it replaces the node's replication.
	term         uint64
	trustedUntil time.Time            // Zero after a failure.
	pending      chan heartbeatAnswer // Nil unless a heartbeat is on its way.
}

type heartbeatAnswer struct {
	response raft.AppendEntriesResponse
	err      error
}

// AppendEntries implements raft.Transport.
func (t *distantTransport) AppendEntries(id raft.ServerID, addr raft.ServerAddress, r *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) error {
	if !isHeartbeat(r) || !t.node.isDistant(id) {
		return t.nonVoterTransport.AppendEntries(id, addr, r, response)
	}
	h := t.heartbeatsTo(id, r.Term)
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.pending == nil {
		h.pending = t.sendHeartbeat(id, addr, *r)
	}
	var overdue <-chan time.Time
	if time.Now().Before(h.trustedUntil) {
		overdue = time.After(t.node.timing.Lease / 4)
	}
	select {
	case <-overdue:
		*response = raft.AppendEntriesResponse{Term: r.Term, Success: true}
		return nil
	case answer := <-h.pending:
		h.pending = nil
		h.trustedUntil = time.Time{}
		if answer.err == nil && answer.response.Success {
			h.trustedUntil = t.extendedLeaseEnd()
		}
		*response = answer.response
		return answer.err
	}
}

func (t *distantTransport) extendedLeaseEnd() time.Time {
	return time.Now().Add(t.node.config.TimeoutScale.Scale(distantLeaseExtension))
}

// heartbeatsTo returns the state of a term's heartbeats to a node. As in Raft, a term begins with a full lease.
func (t *distantTransport) heartbeatsTo(id raft.ServerID, term uint64) *distantHeartbeats {
	stored, _ := t.heartbeats.Load(id)
	h, ok := stored.(*distantHeartbeats)
	if !ok || h.term != term {
		h = &distantHeartbeats{term: term, trustedUntil: t.extendedLeaseEnd()}
		t.heartbeats.Store(id, h)
	}
	return h
}

func (t *distantTransport) sendHeartbeat(id raft.ServerID, addr raft.ServerAddress, request raft.AppendEntriesRequest) chan heartbeatAnswer {
	answered := make(chan heartbeatAnswer, 1)
	t.node.wg.Go(func() { // Close ends the call, because it closes the transport before it waits.
		var answer heartbeatAnswer
		answer.err = t.nonVoterTransport.AppendEntries(id, addr, &request, &answer.response)
		answered <- answer
	})
	return answered
}

// runConnectionWarmer connects a follower to the metadata nodes of other regions once in each switch, until ctx ends. A call occupies its
// connection, so repeated ones would take them away from an election. The leader has its connections already.
func (n *Node) runConnectionWarmer(ctx context.Context) {
	warmedFor := map[raft.ServerID]int64{} // The start of the switch, by node.
	for ctx.Err() == nil {
		changed := n.Feed().Changed()
		switching := n.State().Cluster().GetRegions().GetSwitching()
		if switching == nil {
			select {
			case <-changed:
			case <-ctx.Done():
			}
			continue
		}
		cold := slices.DeleteFunc(slices.Clone(n.raftServers()), func(s raft.Server) bool {
			return warmedFor[s.ID] == switching.BegunMs || !n.isDistant(s.ID)
		})
		for i, warm := range n.warmConnectionsTo(cold) {
			if warm {
				warmedFor[cold[i].ID] = switching.BegunMs
			}
		}
		retry.Sleep(ctx, warmRetryEvery)
	}
}

// warmConnectionsTo leaves working connections in the transport's pool, and reports for which servers. Each connection carries an append of
// term 0, which Raft ignores.
func (n *Node) warmConnectionsTo(servers []raft.Server) (warm []bool) {
	if n.raft.State() == raft.Leader {
		return slices.Repeat([]bool{true}, len(servers))
	}
	errs := make([][warmConnections]error, len(servers))
	var calls sync.WaitGroup
	for i, server := range servers {
		if conn, err := n.peers.Conn(string(server.Address)); err == nil {
			conn.Connect() // A new leader confirms its leadership over gRPC.
		}
		for j := range warmConnections {
			calls.Go(func() {
				request := &raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}}
				errs[i][j] = pinnedTransport{n.transport}.AppendEntries(server.ID, server.Address, request, new(raft.AppendEntriesResponse))
			})
		}
	}
	calls.Wait()
	for i := range servers {
		warm = append(warm, errors.Join(errs[i][:]...) == nil)
	}
	return warm
}
