package raftfsm

import (
	"slices"
	"sort"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/atolldb/atoll/internal/base/broadcast"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Limits on the recent changes that a Feed buffers. A reader that falls further behind must fetch the full metadata.
const (
	FeedDeltasMax = 16_384
	FeedBytesMax  = 8 << 20 // Total encoded size of the buffered changes.
)

// Feed holds the most recent changes to the state, oldest first. Each change is a delta: an immutable ViewFrame that
// holds the whole change and has not yet been split to fit the message size limit.
type Feed struct {
	mu      sync.Mutex
	base    uint64 // revision that the first delta applies to
	deltas  []*atollpb.ViewFrame
	sizes   []int
	bytes   int
	changed broadcast.Signal

	narrowing []uint64 // The revisions above base that have ended or narrowed access, ascending.
}

func newFeed() *Feed { return new(Feed) }

// Since returns the deltas after a revision, oldest first. It reports false if some of them have been dropped; the
// caller then needs the full metadata. A revision at or above the newest returns no deltas.
func (f *Feed) Since(revision uint64) ([]*atollpb.ViewFrame, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if revision < f.base {
		return nil, false
	}
	i := sort.Search(len(f.deltas), func(i int) bool { return f.deltas[i].Revision > revision })
	return append([]*atollpb.ViewFrame(nil), f.deltas[i:]...), true
}

// Changed returns a channel that is closed at the next change or restore. Call it before Since, so as not to miss a
// change.
func (f *Feed) Changed() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.changed.Next()
}

// NarrowedAccess reports whether a command has ended or narrowed any client's access. The local state must include the result, and
// before is a revision from before the proposal. It returns true for the retry of a change that the feed has dropped.
func (f *Feed) NarrowedAccess(result Result, before uint64) bool {
	if !result.Repeated && result.Revision <= before { // The command has changed nothing.
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	_, found := slices.BinarySearch(f.narrowing, result.Revision)
	return found || result.Revision <= f.base
}

func (f *Feed) noteNarrowing(revision uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	dropped, _ := slices.BinarySearch(f.narrowing, f.base)
	f.narrowing = append(f.narrowing[dropped:], revision)
}

func (f *Feed) append(delta *atollpb.ViewFrame) {
	size := proto.Size(delta)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.deltas = append(f.deltas, delta)
	f.sizes = append(f.sizes, size)
	f.bytes += size
	for len(f.deltas) > FeedDeltasMax || f.bytes > FeedBytesMax {
		f.base = f.deltas[0].Revision
		f.bytes -= f.sizes[0]
		f.deltas[0] = nil
		f.deltas = f.deltas[1:]
		f.sizes = f.sizes[1:]
	}
	f.changed.Wake()
}

func (f *Feed) reset(revision uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.base = revision
	f.deltas = nil
	f.sizes = nil
	f.bytes = 0
	f.narrowing = nil
	f.changed.Wake()
}
