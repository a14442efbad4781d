package replication

import "github.com/atolldb/atoll/datanode/internal/standby"

// Acks counts the group's currently connected replicas that have written and fsynced a log entry. Standbys don't count, because
// no failover chooses them.
type Acks struct {
	Primary bool // Whether this node is the primary. If not, only Changed is set.
	Written int
	Synced  int
	// LocalSynced reports whether this node has fsynced the entry.
	LocalSynced bool
	// Changed is closed when a replica sends an acknowledgement, connects or disconnects, or when this node stops being
	// the primary.
	Changed <-chan struct{}
}

// Acks counts the replicas that have the entry at index. An index beyond the end of the log comes from a log that has
// since been replaced, and is treated as the last entry.
func (m *Member) Acks(index uint64) Acks {
	return m.countAcks(index, func(*followerState, uint64) bool { return true })
}

// streamFilter reports whether a stream's acknowledgement of the entry at index may be counted. It is called with the locks of
// the source and of the follower held.
type streamFilter func(k *followerState, index uint64) bool

func (m *Member) countAcks(index uint64, counts streamFilter) Acks {
	o := m.source
	o.mu.Lock()
	defer o.mu.Unlock()
	a := Acks{Primary: o.store != nil, Changed: o.acked.Next()}
	if o.store == nil {
		return a
	}
	log := o.store.Log().State()
	index = min(index, log.Last)
	a.LocalSynced = log.SyncedIndex >= index
	g := m.placement().Group
	for _, id := range g.GetReplicas() {
		if standby.Is(g, id) {
			continue
		}
		written, synced := o.hasAcknowledged(id, index, counts)
		if written {
			a.Written++
		}
		if synced {
			a.Synced++
		}
	}
	return a
}

// hasAcknowledged reports whether a node has acknowledged an entry as written and as fsynced. It checks all streams, because a node
// that has reconnected has two for a while. The caller holds o.mu.
func (o *source) hasAcknowledged(nodeID string, index uint64, counts streamFilter) (written, synced bool) {
	for k := range o.followers {
		if k.nodeID == nodeID {
			k.mu.Lock()
			if !k.staged && counts(k, index) {
				written, synced = written || k.ack.GetWrittenIndex() >= index, synced || k.ack.GetSyncedIndex() >= index
			}
			k.mu.Unlock()
		}
	}
	return written, synced
}

// notifyAck wakes the waiters on Acks.Changed after a follower's acknowledgement.
func (o *source) notifyAck() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.acked.Wake()
}
