package replication

import (
	"cmp"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/region/standby"
	"github.com/atolldb/atoll/internal/base/broadcast"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Acks counts the group's currently connected replicas that have written and fsynced a log entry. Standbys don't count, because
// no failover chooses them.
type Acks struct {
	Primary bool // Whether this node is the primary. If not, only Changed is set.
	Written int
	Synced  int
	// LocalSynced reports whether this node has fsynced the entry.
	LocalSynced bool
	// Changed is closed when a replica may have acknowledged the entry, connects or disconnects, or when this node stops being
	// the primary. Acknowledgements of other entries normally leave it open.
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
	src := m.source
	src.mu.Lock()
	defer src.mu.Unlock()
	acks := Acks{Primary: src.store != nil, Changed: src.acked.reset.Next()}
	if src.store == nil {
		return acks
	}
	log := src.store.Log().State()
	index = min(index, log.Last)
	acks.LocalSynced = log.SyncedIndex >= index
	replicaGroup := m.newestGroup()
	pending := false // Whether a connected replica has yet to acknowledge the entry.
	for _, id := range replicaGroup.GetReplicas() {
		if standby.Is(replicaGroup, id) {
			continue
		}
		written, synced, connected := src.hasAcknowledged(id, index, counts)
		if connected && (!written || !synced) {
			pending = true
		}
		if written {
			acks.Written++
		}
		if synced {
			acks.Synced++
		}
	}
	if pending {
		acks.Changed = src.acked.next(index)
	}
	return acks
}

// hasAcknowledged reports whether a node has acknowledged an entry as written and as fsynced. It checks all streams, because a node
// that has reconnected has two for a while. The caller holds o.mu.
func (o *source) hasAcknowledged(nodeID string, index uint64, counts streamFilter) (written, synced, connected bool) {
	for stream := range o.followers {
		if stream.nodeID == nodeID {
			connected = true
			stream.mu.Lock()
			if !stream.staged && counts(stream, index) {
				written = written || stream.ack.GetWrittenIndex() >= index
				synced = synced || stream.ack.GetSyncedIndex() >= index
			}
			stream.mu.Unlock()
		}
	}
	return written, synced, connected
}

// ackProgress is how far a follower has acknowledged the log.
type ackProgress struct {
	written, synced, applied uint64
	staged                   bool
}

// progress returns what the follower has acknowledged so far. The caller holds k.mu.
func (k *followerState) progress() ackProgress {
	return ackProgress{k.ack.GetWrittenIndex(), k.ack.GetSyncedIndex(), k.ack.GetAppliedIndex(), k.staged}
}

// notifyAck wakes the waiters on Acks.Changed whose counts an acknowledgement may have raised.
// barriers are the read barriers that it has confirmed.
func (m *Member) notifyAck(before, after ackProgress, barriers []*atollpb.ReadBarrier) {
	src := m.source
	src.mu.Lock()
	defer src.mu.Unlock()
	newest := m.newestGroup()
	if newest != src.acked.group || before.staged != after.staged {
		src.acked.group = newest
		src.acked.wakeAll()
		return
	}
	visible := after.applied
	for _, b := range barriers {
		visible = max(visible, b.GetIndex())
	}
	src.acked.wakeRange(before.written, after.written)
	src.acked.wakeRange(before.synced, after.synced)
	src.acked.wakeRange(before.applied, visible)
	src.acked.every.Wake()
}

// ackSignalsMax bounds the memory of ackSignals beside a replica that is far behind.
const ackSignalsMax = 1 << 16

// ackSignals holds the channels of Acks.Changed. A client may wait for ever for more replicas than there are, so it must not be woken
// by the acknowledgements of other clients' writes. It is guarded by source.mu.
type ackSignals struct {
	group   *atollpb.Group   // As of the last acknowledgement.
	reset   broadcast.Signal // For the entries that all connected replicas have acknowledged.
	byIndex []ackSignal      // For the others, sorted by index.
	every   broadcast.Signal // For a waiter that must look at every acknowledgement.
}

type ackSignal struct {
	index   uint64
	changed chan struct{}
}

func (s *ackSignals) search(index uint64) (at int, found bool) {
	return slices.BinarySearchFunc(s.byIndex, index, func(a ackSignal, index uint64) int { return cmp.Compare(a.index, index) })
}

// next returns the channel for an entry that a connected replica has yet to acknowledge.
func (s *ackSignals) next(index uint64) <-chan struct{} {
	at, found := s.search(index)
	if !found {
		if len(s.byIndex) >= ackSignalsMax {
			return s.every.Next()
		}
		s.byIndex = slices.Insert(s.byIndex, at, ackSignal{index, make(chan struct{})})
	}
	return s.byIndex[at].changed
}

// wakeRange wakes the waiters for the entries in (after, last].
func (s *ackSignals) wakeRange(after, last uint64) {
	if last <= after {
		return
	}
	from, _ := s.search(after + 1)
	to, _ := s.search(last + 1)
	for _, signal := range s.byIndex[from:to] {
		close(signal.changed)
	}
	s.byIndex = slices.Delete(s.byIndex, from, to)
}

func (s *ackSignals) wakeAll() {
	for _, signal := range s.byIndex {
		close(signal.changed)
	}
	s.byIndex = nil
	s.reset.Wake()
	s.every.Wake()
}
