package replog

import (
	"sort"

	"github.com/atolldb/atoll/datanode/diskfile"
)

// cachedBytes is the size of the log's tail that always stays in the page cache. A replica that reconnects usually
// resumes there.
const cachedBytes = 4 << 20

const (
	// uncacheStep is the number of bytes evicted by one system call.
	uncacheStep = 256 << 10
	// uncacheMax limits the bytes evicted by one call of EvictFromPageCache, because its caller also does the log's next fsync.
	uncacheMax = 32 << 20
)

// EvictFromPageCache evicts old entries from the kernel's page cache. An entry is evicted if it is fsynced, its index is at most
// floor, and no Pin retains it. EvictFromPageCache calls yield after each step, and reports whether there may be more to evict.
//
// Most of a log is never read, and would only displace sstables from the page cache. Without eviction, each append
// would also need fresh memory, which is slow on a virtual machine that returns free memory to its host. With eviction
// the same few megabytes are reused.
func (l *Log) EvictFromPageCache(floor uint64, yield func()) (more bool) {
	done := uint64(0)
	for _, p := range l.takeEvictableRanges(floor) {
		done += p.to - p.from
		for at := p.from; at < p.to; yield() {
			at = min(at+uncacheStep, p.to)
			p.seg.evictFromPageCache(at)
		}
	}
	return done == uncacheMax
}

// segmentPart is a range of log offsets within one segment.
type segmentPart struct {
	seg      *segment
	from, to uint64
}

// takeEvictableRanges returns the parts of the log that can be evicted from the page cache. It marks these parts as evicted, so
// that a later call skips them.
func (l *Log) takeEvictableRanges(floor uint64) (parts []segmentPart) {
	l.mu.Lock()
	defer l.mu.Unlock()
	floor = min(floor, l.state.SyncedIndex)
	for p := range l.pins {
		floor = min(floor, p.after)
	}
	left := uint64(uncacheMax)
	for _, s := range l.segs {
		from, to := max(s.uncached, s.baseOffset), s.end
		if s.last > floor {
			to = s.baseOffset
			if i := sort.Search(len(s.marks), func(i int) bool { return s.marks[i].index > floor+1 }); i > 0 {
				to = s.marks[i-1].offset
			}
		}
		to = min(to, from+left, l.state.EndOffset-min(l.state.EndOffset, cachedBytes))
		if to > from {
			parts = append(parts, segmentPart{s, from, to})
			left -= to - from
			s.uncached = to
		}
	}
	return parts
}

func (s *segment) evictFromPageCache(to uint64) {
	s.using.RLock()
	defer s.using.RUnlock()
	if !s.closed {
		diskfile.Uncache(s.file, s.fileOffset(to))
	}
}
