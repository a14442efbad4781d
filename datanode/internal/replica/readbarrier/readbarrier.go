// Package readbarrier ensures that a replica which WAIT has counted shows the write.
//
// A replica appends an entry at once, but applies it only when every in-sync member has it, because until then a failover may
// lose it. There are two simple ways to close that gap. WAIT could count the replicas that have applied the entry, but WAIT 1 would
// then wait for the slowest member. Or every read could wait for all entries that its replica has received, but every tenant's reads
// would then pay a round trip, and stall with the slowest member.
//
// So a WAIT that has to wait sends the replicas a barrier: its namespace, and the index of its last write. A replica puts the barrier
// in force and then confirms it. From then on, that namespace's reads wait until the entry is applied. This costs WAIT one round
// trip, and namespaces that don't use WAIT nothing.
//
// What must hold:
//
//   - WAIT counts a replica only if it has applied the write, or has confirmed a barrier that covers it.
//   - A barrier never names an entry beyond the replica's log, so it doesn't delay the reads of a replica that is far behind.
//   - A barrier makes no entry visible earlier, so guarantee P4 is not affected.
//   - Each type here holds at most one index for each namespace.
package readbarrier

import (
	"maps"
	"sync"
	"sync/atomic"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// Writes describes the writes of a session that WAIT asks about.
type Writes struct {
	Namespace uint64
	Index     uint64 // The session's last write.
	// FormerIndex is the last write to a namespace that the session has left. The session may no longer delay that
	// namespace's reads, so a replica must have applied this entry.
	FormerIndex uint64
}

// Indexes maps namespaces to the indexes of their barriers. The zero value is empty.
type Indexes map[uint64]uint64

// Raise sets a namespace's index, unless it is already higher.
func (x *Indexes) Raise(namespace, index uint64) {
	if *x == nil {
		*x = make(Indexes)
	}
	(*x)[namespace] = max((*x)[namespace], index)
}

// RaiseAll calls Raise for each barrier.
func (x *Indexes) RaiseAll(barriers []*atollpb.ReadBarrier) {
	for _, b := range barriers {
		x.Raise(b.GetNamespaceId(), b.GetIndex())
	}
}

// After returns the barriers whose entries follow the one at applied.
func (x *Indexes) After(applied uint64) (barriers []*atollpb.ReadBarrier) {
	for namespace, index := range *x {
		if index > applied {
			barriers = append(barriers, &atollpb.ReadBarrier{NamespaceId: namespace, Index: index})
		}
	}
	return barriers
}

// Take removes and returns all barriers.
func (x *Indexes) Take() []*atollpb.ReadBarrier {
	barriers := x.After(0)
	*x = nil
	return barriers
}

// Position is the place of an entry in a log. The zero value is no entry.
type Position struct {
	Index   uint64
	Epoch   uint64 // Of the primary that has sent the barrier.
	History string
}

// Set holds the barriers that are in force on a replica. The zero value is empty. It is safe for concurrent use.
type Set struct {
	count    atomic.Int64 // The length of barriers. Most reads only check that it is zero.
	mu       sync.RWMutex
	barriers map[uint64]Position
}

// Add puts barriers in force on a replica whose log ends at end.
func (s *Set) Add(barriers []*atollpb.ReadBarrier, end Position) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.barriers == nil {
		s.barriers = make(map[uint64]Position)
	}
	for _, b := range barriers {
		earlier := s.barriers[b.GetNamespaceId()]
		at := end
		at.Index = min(max(earlier.Index, b.GetIndex()), end.Index)
		s.barriers[b.GetNamespaceId()] = at
	}
	s.count.Store(int64(len(s.barriers)))
}

// Of returns the entry that a namespace's reads must wait for. The Set may be nil.
func (s *Set) Of(namespace uint64) Position {
	if s == nil || s.count.Load() == 0 {
		return Position{}
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.barriers[namespace]
}

// Lift removes the barriers up to the entry at applied.
func (s *Set) Lift(applied uint64) {
	if s.count.Load() == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.barriers, func(_ uint64, at Position) bool { return at.Index <= applied })
	s.count.Store(int64(len(s.barriers)))
}
