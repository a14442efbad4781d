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
	feed *Feed
	src  *Source
	at   position
	page *Page
}

// passedChanges reports whether the rest of the log has only the neighbours' writes.
func (s *scanner) passedChanges() bool {
	return s.at.Offset == 0 && s.at.Index >= s.src.Databases.LastChange()
}

func (s *scanner) finished() bool { return s.page.overflowed || s.passedChanges() }

// nextIndex returns the first entry that has an unread part.
func (s *scanner) nextIndex() uint64 {
	if s.at.Offset != 0 {
		return s.at.Index
	}
	return s.at.Index + 1
}

// step checks that this node's log has the reader's position, and advances it.
func (s *scanner) step(ctx context.Context) error {
	log := &s.feed.log
	log.bind(s.src)
	if s.at.Issuer != log.issuer {
		sum, err := s.feed.checksums.of(log.log, s.at.Index)
		if err != nil {
			return s.src.explainLogError(ctx, s.at.Index, err)
		}
		if sum != s.at.Sum {
			return errLost
		}
		s.at.Issuer = log.issuer
	}
	if err := s.readEntries(); err != nil {
		return s.src.explainLogError(ctx, s.nextIndex(), err)
	}
	end := s.src.Applied.Index
	if !s.passedChanges() || s.at.Index == end {
		return nil
	}
	sum, err := s.feed.checksums.of(log.log, end)
	s.at = position{Index: end, Sum: sum, Issuer: log.issuer}
	return s.src.explainLogError(ctx, end, err)
}

// readEntries reads about stepBytes of the log.
func (s *scanner) readEntries() error {
	var entry replog.Entry
	for bytes := 0; bytes < stepBytes && !s.finished(); {
		body, err := s.feed.log.readEntry(s.nextIndex())
		if err != nil {
			return err
		}
		if err := entry.Decode(body); err != nil {
			return err
		}
		offset, err := s.src.Databases.EachChangeFrom(&entry, int(s.at.Offset), s.page.add)
		if err != nil {
			return err
		}
		s.at = position{Index: entry.Index, Sum: replog.Checksum(body), Offset: uint32(offset), Issuer: s.at.Issuer}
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
