package replog

import (
	"context"
	"errors"
)

// EntryChecksum returns the checksum of the body of the entry at index. The checksum is the same on every node that has the
// entry, so nodes use it to compare their logs. Comparing epoch and index isn't enough, because a primary whose disk
// lost writes reuses both.
//
// EntryChecksum returns nil if index is beyond the end of the log, or more than one entry before its start. It can fail with the
// same errors as Reader.VisitNextPage.
func (l *Log) EntryChecksum(index uint64) (*uint32, error) {
	l.mu.Lock()
	for _, s := range l.segs {
		if s.firstIndex == index+1 && s.prevSum != nil {
			defer l.mu.Unlock()
			return s.prevSum, nil
		}
	}
	held := index >= l.firstIndexLocked() && index <= l.state.Last && len(l.segs) > 0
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
	return new(Checksum(body)), nil
}

// unlessGone returns nil if err only says that the entry was removed meanwhile, by retention or a truncation. Otherwise
// it returns err.
func unlessGone(err error) error {
	if errors.Is(err, ErrGone) || errors.Is(err, ErrOrder) {
		return nil
	}
	return err
}

// EntryChecksum returns the checksum of the body of the entry at index, or nil if the files don't have that entry.
func (l *Files) EntryChecksum(ctx context.Context, index uint64) (sum *uint32, err error) {
	for _, s := range l.segs {
		if s.firstIndex == index+1 && s.prevSum != nil {
			return s.prevSum, nil
		}
	}
	err = l.ReadEntries(ctx, index-1, func(body []byte) error {
		sum = new(Checksum(body))
		return errStopReading
	})
	if errors.Is(err, errStopReading) {
		return sum, nil
	}
	return nil, unlessGone(err)
}
