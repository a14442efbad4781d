package replog

import (
	"sort"

	"github.com/atolldb/atoll/datanode/diskfile"
)

// cachedBytes at the end of the log stay in the kernel's cache whoever needs them: a replica that connects anew begins there as a rule.
const cachedBytes = 4 << 20

// Uncache has the kernel forget its copy of the entries that are fsynced, at or below floor, and behind every pin. Whoever still asks for them reads the disk.
//
// Most of a log is never read. Left in the cache it pushes out tables, and each append takes memory that hasn't been used for long, which is slow on a virtual
// machine that gives free memory back to its host. This way the same few megabytes go round.
func (l *Log) Uncache(floor uint64) {
	for _, p := range l.uncachable(floor) {
		p.seg.uncache(p.to)
	}
}

// segmentStart is a segment up to an offset of the log.
type segmentStart struct {
	seg *segment
	to  uint64
}

// uncachable returns what Uncache is for, except what it has returned before.
func (l *Log) uncachable(floor uint64) (parts []segmentStart) {
	l.mu.Lock()
	defer l.mu.Unlock()
	floor = min(floor, l.state.SyncedIndex)
	for p := range l.pins {
		floor = min(floor, p.after)
	}
	for _, s := range l.segs {
		to := s.end
		if s.last > floor {
			to = s.baseOffset
			if i := sort.Search(len(s.marks), func(i int) bool { return s.marks[i].index > floor+1 }); i > 0 {
				to = s.marks[i-1].offset
			}
		}
		if to = min(to, l.state.EndOffset-min(l.state.EndOffset, cachedBytes)); to > max(s.uncached, s.baseOffset) {
			s.uncached = to
			parts = append(parts, segmentStart{s, to})
		}
	}
	return parts
}

func (s *segment) uncache(to uint64) {
	s.using.RLock()
	defer s.using.RUnlock()
	if !s.shut {
		diskfile.Uncache(s.file, s.fileOffset(to))
	}
}
