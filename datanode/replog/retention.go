package replog

import (
	"errors"
	"fmt"
	"io/fs"
	"math"

	"github.com/atolldb/atoll/datanode/diskfile"
)

// These constants limit how much of the log a Pin can retain: pinFactor times Options.RetainBytes, or 1/freeShare of
// the free disk space if that is more. The limit is generous because the full sync of a large store is slow, and needs
// all entries written in the meantime. Beyond the limit pins are ignored, so that a stuck replica can't fill the disk.
// That replica then needs a new full sync.
const (
	pinFactor = 4
	freeShare = 4
)

// scarceSegmentBytes is the size of a segment while disk space is low. It is small because the newest segment can't be removed.
const scarceSegmentBytes = 4 << 20

// Pin keeps the entries after an index from being dropped, within bounds. Every pin must be released.
type Pin struct {
	log      *Log
	after    uint64
	yielding bool
}

// Pin keeps every entry after index until the pin is released or moved. It fails with ErrGone if one
// of them is gone already.
func (l *Log) Pin(index uint64) (*Pin, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.firstIndexLocked() > index+1 {
		return nil, ErrGone
	}
	p := &Pin{log: l, after: index}
	l.pins[p] = struct{}{}
	return p, nil
}

// Advance releases the entries up to index.
func (p *Pin) Advance(index uint64) {
	p.log.mu.Lock()
	defer p.log.mu.Unlock()
	p.after = max(p.after, index)
}

// SetYielding sets whether the pin is ignored as soon as disk space is low. Other pins hold until writes are refused.
func (p *Pin) SetYielding(yielding bool) {
	p.log.mu.Lock()
	defer p.log.mu.Unlock()
	p.yielding = yielding
}

// Release ends the pin. It may be called more than once.
func (p *Pin) Release() {
	p.log.mu.Lock()
	defer p.log.mu.Unlock()
	delete(p.log.pins, p)
}

// SetFreeBytes tells the log how many bytes are free on the disk. If scarce is true, ApplyRetention ignores the retention limits and
// removes every old segment that it safely can.
func (l *Log) SetFreeBytes(bytes uint64, scarce bool) {
	l.free.Store(bytes)
	l.scarce.Store(scarce)
}

// LimitPins lowers the size up to which pins retain the log. 0 restores the usual limit.
func (l *Log) LimitPins(bytes uint64) { l.pinLimit.Store(bytes) }

func (l *Log) firstIndexLocked() uint64 {
	if len(l.segs) > 0 {
		return l.segs[0].firstIndex
	}
	return l.state.Last + 1
}

// ApplyRetention removes the segments that exceed the retention limits, or as many as possible if disk space is low. floor is
// the index of the last entry that is durable in Pebble. A segment stays if it has an entry above floor, or if a Pin
// retains it. The newest segment with an fsynced header always stays.
//
// Segments are removed oldest first, and the directory is fsynced after each removal, so that a crash leaves no gap. A
// failed fsync is fatal, because a later removal could then reach the disk before an earlier removal.
func (l *Log) ApplyRetention(floor uint64) error {
	_, err := l.dropOldestWhile(func() bool { return l.droppableLocked(0, floor) })
	return err
}

// dropOldestWhile removes the oldest segment for as long as removable returns true, and returns the number removed. It calls
// removable with l.mu held.
func (l *Log) dropOldestWhile(removable func() bool) (n int, err error) {
	l.retireMu.Lock()
	defer l.retireMu.Unlock()
	l.mu.Lock()
	if err := l.failed; err != nil {
		l.mu.Unlock()
		return 0, err
	}
	for ; removable(); n++ {
		l.trash = append(l.trash, l.segs[0])
		l.segs = l.segs[1:]
	}
	l.mu.Unlock()
	for len(l.trash) > 0 {
		s := l.trash[0]
		if err := l.links.add(l.opts.FS, s); err != nil {
			return n, err
		}
		if err := s.close(); err != nil {
			return n, fmt.Errorf("close log segment: %w", err)
		}
		if err := l.opts.FS.Remove(s.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return n, fmt.Errorf("remove log segment: %w", err)
		}
		if err := diskfile.SyncDir(l.opts.FS, l.opts.Dir); errors.Is(err, diskfile.ErrNoSync) {
			return n, err // the next call removes the same segment again
		} else if err != nil {
			return n, l.fail(err)
		}
		l.mu.Lock()
		l.trash = l.trash[1:]
		l.mu.Unlock()
	}
	return n, nil
}

// DropThrough removes the segment that holds the unreadable entry at index, and all earlier segments, so that the rest of
// the log is readable. It ignores pins. It removes nothing if that segment has entries above floor, the last index that
// is durable in Pebble. It reports whether it removed any segment.
func (l *Log) DropThrough(index, floor uint64) (bool, error) {
	l.mu.Lock()
	floor = min(floor, l.state.SyncedIndex)
	first := uint64(0) // The first index of the segment that holds the entry.
	for i, s := range l.segs[:len(l.segs)-1] {
		if s.firstIndex <= index && index <= s.last && s.last <= floor && !l.segs[i+1].fresh {
			first = s.firstIndex
		}
	}
	l.mu.Unlock()
	n, err := l.dropOldestWhile(func() bool { return l.segs[0].firstIndex <= first })
	return n > 0, err
}

// HasDroppableSegment says whether ApplyRetention would drop a segment.
func (l *Log) HasDroppableSegment(floor uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.trash) > 0 || l.droppableLocked(0, floor)
}

// Bytes returns the total size of the log's entries.
func (l *Log) Bytes() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.segs) == 0 {
		return 0
	}
	return l.state.EndOffset - l.segs[0].baseOffset
}

// DroppableBytes returns the total size of the segments that ApplyRetention would remove.
func (l *Log) DroppableBytes(floor uint64) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := 0
	for l.droppableLocked(n, floor) {
		n++
	}
	if n == 0 {
		return 0
	}
	return l.segs[n].baseOffset - l.segs[0].baseOffset
}

// droppableLocked reports whether segment i may be removed once the earlier ones are. l.mu must be held.
func (l *Log) droppableLocked(i int, floor uint64) bool {
	if len(l.segs) < i+2 || l.segs[i+1].fresh {
		return false
	}
	floor = min(floor, l.state.SyncedIndex)
	s := l.segs[i]
	size := int64(l.state.EndOffset - s.baseOffset)
	pinnedMax := max(pinFactor*l.opts.RetainBytes, int64(l.free.Load()/freeShare))
	if limit := l.pinLimit.Load(); limit > 0 {
		pinnedMax = min(pinnedMax, int64(limit))
	}
	if size <= pinnedMax {
		floor = min(floor, l.pinnedAfterLocked(s.firstIndex))
	}
	oldest := l.opts.Retention.Trusted(l.opts.Now(), l.opts.RetainAge).Add(-l.opts.RetainAge).UnixMilli()
	return s.last <= floor && (size > l.opts.RetainBytes || s.writtenMS < oldest || l.scarce.Load())
}

// pinnedAfterLocked returns the index after which a log that begins at first is pinned. l.mu must be held.
func (l *Log) pinnedAfterLocked(first uint64) uint64 {
	after := uint64(math.MaxUint64)
	scarce := l.scarce.Load()
	for p := range l.pins {
		if !p.yielding || !scarce {
			after = min(after, p.after)
		}
	}
	if l.opts.NeededAfter != nil && !scarce {
		after = min(after, l.opts.NeededAfter(first))
	}
	return after
}
