package replog

import (
	"context"
	"errors"
)

// EpochStart is the position and time at which an epoch starts in a log.
type EpochStart struct {
	Epoch  uint64
	Index  uint64 // The index of the epoch's first available entry.
	TimeMS int64  // The time of that entry in Unix milliseconds, or 0 if the epoch started before the available entries.
}

// Turns returns the start of each epoch in ascending order, beginning with the epoch of the entry before the first. It
// only reads segments whose headers show that the epoch changes in them.
func (l *Files) Turns(ctx context.Context) ([]EpochStart, error) {
	var list []EpochStart
	var e Entry
	for i, s := range l.segs {
		if i == 0 || s.prevEpoch != list[len(list)-1].Epoch { // after a gap only the header tells
			list = append(list, EpochStart{Epoch: s.prevEpoch, Index: s.firstIndex - 1})
		}
		if i+1 < len(l.segs) && l.segs[i+1].prevEpoch == list[len(list)-1].Epoch {
			continue
		}
		err := s.read(ctx, l.fs, l.end(i), func(body []byte) error {
			if bodyEpoch(body) == list[len(list)-1].Epoch {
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
