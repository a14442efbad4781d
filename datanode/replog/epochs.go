package replog

import (
	"context"
	"errors"
	"io"

	"github.com/atolldb/atoll/rpc/group"
)

// epochsMax is the number of most recent epochs that a log remembers.
const epochsMax = 128

// EpochSummary returns the log's last index and the start of each epoch. Two members compare summaries to find where their
// logs diverge.
func (l *Log) EpochSummary() group.Log {
	l.mu.Lock()
	defer l.mu.Unlock()
	return group.Log{History: l.history, Epochs: l.epochs[:len(l.epochs):len(l.epochs)], Last: l.state.Last}
}

// recordEpochLocked records the start of an epoch if the entry is the first of one. l.mu must be held.
func (l *Log) recordEpochLocked(epoch, index uint64) {
	if n := len(l.epochs); n > 0 && l.epochs[n-1].Epoch == epoch {
		return
	}
	kept := l.epochs
	if len(kept) == epochsMax {
		kept = kept[1:]
	}
	// This copies the slice, because callers of EpochSummary share it.
	l.epochs = append(kept[:len(kept):len(kept)], group.EpochStart{Epoch: epoch, Index: index})
}

// dropEpochsAfterLocked forgets the epochs that start after index. l.mu must be held.
func (l *Log) dropEpochsAfterLocked(index uint64) {
	n := len(l.epochs)
	for n > 0 && l.epochs[n-1].Index > index {
		n--
	}
	l.epochs = l.epochs[:n:n]
}

// rebuildEpochs rebuilds the list of epochs at open. It only reads segments whose headers show that the epoch changes in
// them.
func (l *Log) rebuildEpochs() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if first := l.segs[0]; first.prevEpoch != 0 { // The epoch of the entry before the log's first.
		l.recordEpochLocked(first.prevEpoch, max(first.firstIndex, 2)-1)
	}
	for _, s := range l.segs {
		if s.epoch == s.prevEpoch || s.last < s.firstIndex {
			continue
		}
		l.mu.Unlock()
		err := l.readEpochs(s)
		l.mu.Lock()
		if err != nil { // The segment is damaged, which a later read will report. Keep only the epochs after the damage.
			l.epochs = nil
			l.recordEpochLocked(s.epoch, s.last)
		}
	}
}

func (l *Log) readEpochs(s *segment) error {
	r, err := l.NewReader(s.firstIndex)
	for err == nil && r.next <= s.last {
		var body []byte
		body, err = r.Next()
		if err == nil {
			l.mu.Lock()
			l.recordEpochLocked(BodyEpoch(body), BodyIndex(body))
			l.mu.Unlock()
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// EpochStart is the position and time at which an epoch starts in a log.
type EpochStart struct {
	Epoch  uint64
	Index  uint64 // The index of the epoch's first available entry.
	TimeMS int64  // The time of that entry in Unix milliseconds, or 0 if the epoch started before the available entries.
}

// EpochStarts lists the epochs in the files, in ascending order, with the entry at which each epoch starts. The list begins
// with the epoch of the entry that precedes the files. A segment is read only if the headers show that a new epoch
// starts in it.
func (l *Files) EpochStarts(ctx context.Context) ([]EpochStart, error) {
	var list []EpochStart
	var e Entry
	for i, s := range l.segs {
		// At the start or after missing entries, only the header gives the epoch.
		if i == 0 || s.prevEpoch != list[len(list)-1].Epoch {
			list = append(list, EpochStart{Epoch: s.prevEpoch, Index: s.firstIndex - 1})
		}
		if i+1 < len(l.segs) && l.segs[i+1].prevEpoch == list[len(list)-1].Epoch {
			continue
		}
		err := s.read(ctx, l.fs, l.lastIndexOf(i), func(body []byte) error {
			if BodyEpoch(body) == list[len(list)-1].Epoch {
				return nil
			}
			if err := e.Decode(body); err != nil {
				return err
			}
			list = append(list, EpochStart{Epoch: e.Epoch, Index: e.Index, TimeMS: e.TimeMS})
			if i+1 < len(l.segs) && l.segs[i+1].prevEpoch == e.Epoch {
				return errStopReading
			}
			return nil
		})
		if err != nil && !errors.Is(err, errStopReading) {
			return nil, err
		}
	}
	return list, nil
}
