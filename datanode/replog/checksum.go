package replog

import (
	"context"
	"errors"
)

// Sum returns the checksum of an entry's body. It doesn't include the salt, so it is the same in every log that holds
// the entry. Epoch and index alone don't identify an entry, because a primary whose disk lost writes reuses them. Sum
// returns nil for an index beyond the end of the log, or more than one before its start. Its errors are those of
// Reader.Next.
func (l *Log) Sum(index uint64) (*uint32, error) {
	l.mu.Lock()
	for _, s := range l.segs {
		if s.firstIndex == index+1 && s.prevSum != nil {
			defer l.mu.Unlock()
			return s.prevSum, nil
		}
	}
	held := index >= l.firstLocked() && index <= l.state.Last && len(l.segs) > 0
	l.mu.Unlock()
	if !held {
		return nil, nil
	}
	r, err := l.NewReader(index)
	if err != nil {
		return nil, unlessGone(err)
	}
	body, err := r.Next()
	if err != nil {
		return nil, unlessGone(err)
	}
	sum := Checksum(body)
	return &sum, nil
}

// unlessGone ignores the errors that a concurrent retention or truncation causes.
func unlessGone(err error) error {
	if errors.Is(err, ErrGone) || errors.Is(err, ErrOrder) {
		return nil
	}
	return err
}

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
