package changefeed

import (
	"context"
	"errors"

	"github.com/atolldb/atoll/datanode/replog"
)

// stepBytes is the amount of log after which a reader lets the others take their turns. An entry is always read whole.
const stepBytes = 1 << 20

// scanner fills a page from the log.
type scanner struct {
	src     *Source
	summary *summary
	at      position
	page    *Page
}

func (s *scanner) atEnd() bool { return s.at.Offset == 0 && s.at.Index >= s.src.Applied.Index }

func (s *scanner) finished() bool { return s.page.overflowed || s.atEnd() }

// nextIndex returns the first entry that has an unread part.
func (s *scanner) nextIndex() uint64 {
	if s.at.Offset != 0 {
		return s.at.Index
	}
	return s.at.Index + 1
}

// step checks that this node's log has the reader's position, and advances it.
func (s *scanner) step(ctx context.Context) error {
	s.summary.bind(s.src)
	if s.at.Issuer != s.summary.issuer {
		sum, err := s.summary.checksum(s.at.Index)
		if err != nil {
			return s.src.explainLogError(ctx, s.at.Index, err)
		}
		if sum != s.at.Sum {
			return errLost
		}
		s.at.Issuer = s.summary.issuer
	}
	if s.summary.canSkip(s.src.Shard, s.at) {
		s.at.Index = s.summary.last
		s.at.Sum = s.summary.lastSum
	}
	err := s.readEntries()
	return s.src.explainLogError(ctx, s.nextIndex(), err)
}

// readEntries reads about stepBytes of the log.
func (s *scanner) readEntries() error {
	var entry replog.Entry
	for bytes := 0; bytes < stepBytes && !s.finished(); {
		body, err := s.summary.readEntry(s.nextIndex())
		if err != nil {
			return err
		}
		if err := entry.Decode(body); err != nil {
			return err
		}
		sum := replog.Checksum(body)
		if err := s.summary.add(&entry, sum); err != nil {
			return err
		}
		offset := 0
		if s.summary.mayHaveRows(s.src.Shard, entry.Index) {
			offset, err = s.src.Databases.EachChangeFrom(&entry, int(s.at.Offset), s.page.add)
			if err != nil {
				return err
			}
		}
		s.at = position{Index: entry.Index, Sum: sum, Offset: uint32(offset), Issuer: s.at.Issuer}
		bytes += len(body)
	}
	return nil
}

// explainLogError converts an error of the log at an entry, whose text has indexes and paths that a tenant must not see.
func (s *Source) explainLogError(ctx context.Context, index uint64, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, replog.ErrClosed):
		return ErrStaleSource
	case errors.Is(err, replog.ErrGone):
		return errOutdated
	case errors.Is(err, replog.ErrDamaged):
		s.Store.RecoverFromUnreadableEntry(ctx, index, err)
	}
	return errUnreadable
}
