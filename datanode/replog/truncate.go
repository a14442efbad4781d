package replog

import (
	"errors"
	"fmt"
	"slices"
)

// TruncateAfter durably truncates the log after index, with a single rename. There must be no concurrent Append. Readers beyond
// index fail with ErrGone. After any error other than ErrGone and ErrClosed the process must exit.
func (l *Log) TruncateAfter(index uint64) error {
	if err := l.Sync(); err != nil {
		return err
	}
	if err := l.truncateAfter(index); err != nil {
		return err
	}
	return l.PersistSyncWatermark() // Record that the new segment exists. If it were lost unnoticed, the truncated entries would return.
}

func (l *Log) truncateAfter(index uint64) error {
	l.retireMu.Lock()
	defer l.retireMu.Unlock()
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	if index >= l.State().Last {
		return nil
	}
	at, err := l.prepareTruncation(index)
	if err != nil {
		return fmt.Errorf("truncate log: %w", err)
	}
	seg, err := writeSegment(l.opts, at.segmentHeader)
	if err != nil {
		return l.fail(fmt.Errorf("truncate log: %w", err))
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	i := slices.Index(l.segs, at.seg)
	for _, s := range l.segs[i+1:] {
		err = errors.Join(err, s.close(), l.opts.FS.Remove(s.path)) // If a removal fails, the next Open discards the file.
	}
	at.seg.end = at.baseOffset
	at.seg.last = index
	at.seg.epoch = at.prevEpoch
	at.seg.marks = slices.DeleteFunc(at.seg.marks, func(m mark) bool { return m.index > index })
	l.segs = append(l.segs[:i+1], seg)
	l.current = seg
	l.history = at.history
	l.state.Last = index
	l.state.LastEpoch = at.prevEpoch
	l.state.SyncedIndex = index
	l.state.EndOffset = at.baseOffset
	l.state.SyncedOffset = at.baseOffset
	l.cuts = append(l.cuts, index)
	l.dropEpochsAfterLocked(index)
	return err
}

// truncationPoint is the segment in which a truncation falls, and the header of the new segment that continues the log.
type truncationPoint struct {
	segmentHeader
	seg *segment
}

// prepareTruncation prepares a truncation after index. It scans the affected segment up to index, to compute the header of the
// new segment that will continue the log.
func (l *Log) prepareTruncation(index uint64) (truncationPoint, error) {
	l.mu.Lock()
	var at truncationPoint
	for _, s := range l.segs {
		if s.firstIndex <= index+1 {
			at.seg = s
		}
	}
	if at.seg == nil {
		defer l.mu.Unlock()
		return at, fmt.Errorf("%w: entry %d was requested, and the oldest entry is %d", ErrGone, index+1, l.firstIndexLocked())
	}
	at.segmentHeader = at.seg.segmentHeader
	at.seq = l.segs[len(l.segs)-1].seq + 1
	l.mu.Unlock()
	r, err := l.NewReader(at.firstIndex)
	if err != nil {
		return at, err
	}
	for at.firstIndex <= index {
		body, err := r.Next()
		if err != nil {
			return at, err
		}
		history, startsEpoch, err := epochHistory(body)
		if err != nil {
			return at, err
		}
		if startsEpoch {
			at.history = history
		}
		sum := Checksum(body)
		at.prevEpoch = BodyEpoch(body)
		at.baseOffset = r.off
		at.firstIndex++
		at.prevSum = &sum
	}
	at.synced = at.baseOffset
	return at, nil
}

// setHistory sets the ID of the log's history for the headers of new segments.
func (l *Log) setHistory(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.history = id
}
