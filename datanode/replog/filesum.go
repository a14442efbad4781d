package replog

import (
	"context"
	"errors"
)

// Sum is Log.Sum for segments that aren't open as a log.
func (l *Files) Sum(ctx context.Context, index uint64) (sum *uint32, err error) {
	for _, s := range l.segs {
		if s.firstIndex == index+1 && s.prevSum != nil {
			return s.prevSum, nil
		}
	}
	err = l.Read(ctx, index-1, func(body []byte) error {
		sum = new(Checksum(body))
		return errStopReading
	})
	if errors.Is(err, errStopReading) {
		return sum, nil
	}
	return nil, unlessGone(err)
}
