package replication

import (
	"time"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// downAfter is how long a follower may be silent before clients are no longer sent to it.
const downAfter = 3 * time.Second

// Roster lists the primary, followed by the replicas that are connected to it. A replica returns the last list that a
// primary sent, which may be out of date, and is empty if that primary runs an earlier release. The caller must not
// change the result.
func (m *Member) Roster() []*atollpb.RosterEntry {
	m.source.mu.Lock()
	defer m.source.mu.Unlock()
	if m.source.store == nil {
		if received := m.roster.Load(); received != nil {
			return *received
		}
		return nil
	}
	now := m.cfg.Now()
	list := []*atollpb.RosterEntry{{NodeId: m.cfg.NodeID, SentinelAddr: m.cfg.SentinelAddr, Serving: !m.leaseExpired(), Stopping: m.isStopping()}}
	for k := range m.source.followers {
		k.mu.Lock()
		serving := !k.ack.GetLoading() && now.Sub(k.heard) < m.cfg.TimeoutScale.Scale(downAfter)
		list = append(list, &atollpb.RosterEntry{NodeId: k.nodeID, SentinelAddr: k.sentinelAddr, Serving: serving, Stopping: k.ack.GetStopping()})
		k.mu.Unlock()
	}
	return list
}

func (m *Member) recordReplicaList(roster []*atollpb.RosterEntry) {
	if len(roster) > 0 {
		m.roster.Store(new(roster))
	}
}

// leaseExpired reports whether this node is the primary and its lease has expired. It is false for a new primary that
// has yet to get its first lease.
func (m *Member) leaseExpired() bool {
	r := m.leader.Load()
	if r == nil {
		return false
	}
	until := r.grantedUntil.Load()
	return until != 0 && int64(r.clock()) >= until
}
