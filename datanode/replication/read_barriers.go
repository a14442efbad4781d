package replication

import (
	"github.com/atolldb/atoll/datanode/internal/replica/readbarrier"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// This file carries read barriers over the log stream. Package readbarrier explains them.

// followerBarriers is the primary's record of one stream's barriers. followerState.mu guards the indexes.
type followerBarriers struct {
	queued                       chan struct{} // Wakes the sender. It is nil if the follower's release has no barriers.
	requested, unsent, confirmed readbarrier.Indexes
}

// ReadBarriers returns the barriers that this node's reads must respect.
func (m *Member) ReadBarriers() *readbarrier.Set { return &m.barriers }

// VisibleAcks is like Acks, but counts only the replicas on which no read can miss the writes. If request is set, it sends
// the other replicas a barrier.
func (m *Member) VisibleAcks(w readbarrier.Writes, request bool) Acks {
	var every <-chan struct{}
	acks := m.countAcks(w.Index, func(k *followerState, index uint64) bool {
		b := &k.barriers
		applied := k.ack.GetAppliedIndex()
		if b.queued == nil || applied >= index {
			return true
		}
		if request && b.requested[w.Namespace] < index {
			m.source.barriers.Raise(w.Namespace, index)
			b.requested.Raise(w.Namespace, index)
			b.unsent.Raise(w.Namespace, index)
			notify(b.queued)
		}
		if applied < min(w.FormerIndex, index) { // The count may change before any replica reaches index.
			every = m.source.acked.every.Next()
			return false
		}
		return b.confirmed[w.Namespace] >= index
	})
	if every != nil {
		acks.Changed = every
	}
	return acks
}

// barriersFor returns the barriers that a follower may have confirmed on an earlier stream, and has not passed yet.
func (o *source) barriersFor(hello *atollpb.SinkHello) []*atollpb.ReadBarrier {
	if !hello.GetReadBarriers() {
		return nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.barriers.After(hello.GetAppliedIndex())
}

func (k *followerState) takeUnsentBarriers() []*atollpb.ReadBarrier {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.barriers.unsent.Take()
}

// sendBarriers sends barriers whose entries have been sent. It also sends a new commit index without the usual delay, if reads
// may be waiting for it.
func (f *sender) sendBarriers(m *Member, barriers []*atollpb.ReadBarrier) error {
	awaited := f.sentCommit < f.lastBarrier && f.sentCommit < f.store.Log().Committed()
	if len(barriers) == 0 && !awaited {
		return nil
	}
	for _, b := range barriers {
		f.lastBarrier = max(f.lastBarrier, b.GetIndex())
	}
	return f.sendHeartbeat(m, &atollpb.SourceHeartbeat{Barriers: barriers})
}

func (in *receiver) receiveBarriers(barriers []*atollpb.ReadBarrier) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.barriers.RaiseAll(barriers)
}

// confirmBarriers puts the received barriers in force, and returns them for the next acknowledgement. The receiver's store must be
// the one that clients read.
func (in *receiver) confirmBarriers() []*atollpb.ReadBarrier {
	in.mu.Lock()
	barriers := in.barriers.Take()
	in.mu.Unlock()
	in.f.enforceBarriers(in.store, barriers)
	return barriers
}

func (f *follower) enforceBarriers(s *store.Store, barriers []*atollpb.ReadBarrier) {
	if len(barriers) > 0 {
		f.m.barriers.Add(barriers, readbarrier.Position{Index: s.Log().State().Last, Epoch: f.epoch, History: s.Applied().History})
	}
}
