package replog

import (
	"errors"
	"io"

	"github.com/atolldb/atoll/rpc/group"
)

// epochsMax is the number of most recent epochs that a log remembers.
const epochsMax = 128

// Summary returns the log's last index and the start of each epoch. Two members compare summaries to find where their
// logs diverge.
func (l *Log) Summary() group.Log {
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
	// This copies the slice, because callers of Summary share it.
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

// findEpochs rebuilds the list of epochs at open. It only reads segments whose headers show that the epoch changes in
// them.
func (l *Log) findEpochs() {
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
		if err != nil { // A reader will report the damage. Only the epochs after it are known.
			l.epochs = nil
			l.recordEpochLocked(s.epoch, s.last)
		}
	}
}

func (l *Log) readEpochs(s *segment) error {
	r, err := l.NewReader(s.firstIndex)
	for err == nil && r.next <= s.last {
		var body []byte
		if body, err = r.Next(); err == nil {
			l.mu.Lock()
			l.recordEpochLocked(bodyEpoch(body), bodyIndex(body))
			l.mu.Unlock()
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}
