package replog

import (
	"context"
	"errors"
)

// Turn is where an epoch begins in a log.
type Turn struct {
	Epoch  uint64
	Index  uint64 // of its first entry that is there
	TimeMS int64  // of that entry, in Unix milliseconds; 0: the epoch began before what is there
}

// Turns returns the epochs of the entries, ascending, beginning with that of the entry before the first one. Segments of one epoch aren't read: headers tell it.
func (l *Files) Turns(ctx context.Context) ([]Turn, error) {
	var list []Turn
	var e Entry
	for i, s := range l.segs {
		if i == 0 || s.prevEpoch != list[len(list)-1].Epoch { // after a gap only the header tells
			list = append(list, Turn{Epoch: s.prevEpoch, Index: s.firstIndex - 1})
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
			list = append(list, Turn{Epoch: e.Epoch, Index: e.Index, TimeMS: e.TimeMS})
			if i+1 < len(l.segs) && l.segs[i+1].prevEpoch == e.Epoch {
				return errEnough
			}
			return nil
		})
		if err != nil && !errors.Is(err, errEnough) {
			return nil, err
		}
	}
	return list, nil
}
