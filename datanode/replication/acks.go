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
	o := m.source
	o.mu.Lock()
	defer o.mu.Unlock()
	a := Acks{Primary: o.store != nil, Changed: o.acked.reset.Next()}
	if o.store == nil {
		return a
	}
	log := o.store.Log().State()
	index = min(index, log.Last)
	a.LocalSynced = log.SyncedIndex >= index
	g := m.newestGroup()
	pending := false
	for _, id := range g.GetReplicas() {
		if standby.Is(g, id) {
			continue
		}
		written, synced, connected := o.hasAcknowledged(id, index, counts)
		pending = pending || connected && !(written && synced)
		if written {
			a.Written++
		}
		if synced {
			a.Synced++
		}
	}
	if pending {
		a.Changed = o.acked.next(index)
	}
	return a
}

// hasAcknowledged reports whether a node has acknowledged an entry as written and as fsynced. It checks all streams, because a node
// that has reconnected has two for a while. The caller holds o.mu.
func (o *source) hasAcknowledged(nodeID string, index uint64, counts streamFilter) (written, synced, connected bool) {
	for k := range o.followers {
		if k.nodeID == nodeID {
			connected = true
			k.mu.Lock()
			if !k.staged && counts(k, index) {
				written, synced = written || k.ack.GetWrittenIndex() >= index, synced || k.ack.GetSyncedIndex() >= index
			}
			k.mu.Unlock()
		}
	}
	return written, synced, connected
}

// ackProgress is how far a follower has acknowledged the log.
type ackProgress struct {
	written, synced, applied uint64
	staged                   bool
}

// progress requires k.mu.
func (k *followerState) progress() ackProgress {
	return ackProgress{k.ack.GetWrittenIndex(), k.ack.GetSyncedIndex(), k.ack.GetAppliedIndex(), k.staged}
}

// notifyAck wakes the waiters on Acks.Changed whose counts an acknowledgement may have raised. It has confirmed the given barriers.
func (m *Member) notifyAck(before, after ackProgress, barriers []*atollpb.ReadBarrier) {
	o := m.source
	o.mu.Lock()
	defer o.mu.Unlock()
	if g := m.newestGroup(); g != o.acked.group || before.staged != after.staged {
		o.acked.group = g
		o.acked.wakeAll()
		return
	}
	visible := after.applied
	for _, b := range barriers {
		visible = max(visible, b.GetIndex())
	}
	o.acked.wakeRange(before.written, after.written)
	o.acked.wakeRange(before.synced, after.synced)
	o.acked.wakeRange(before.applied, visible)
	o.acked.every.Wake()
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
