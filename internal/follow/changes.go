package follow

import (
	"context"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
)

const (
	changesPerRead = 10_000
	postponedMax   = 1000 // For each shard. Further large keys are copied at once.
)

// largeKeyPolicy says what happens to a large key that changes soon after it was copied.
type largeKeyPolicy int

const (
	postponeLarge largeKeyPolicy = iota // See scan.Reader.RereadDue.
	copyLarge
)

type dbKey struct {
	db  int
	key string
}

// postponement is a change of a large key that has not been copied.
type postponement struct {
	cursor string // Reading from here names the key again.
	page   uint64 // The value of shard.pages for that cursor.
	bytes  int
}

// copyChanges copies one page of every shard's changes. atEnd means that there were no more.
func (f *Follower) copyChanges(ctx context.Context, policy largeKeyPolicy) (atEnd bool, err error) {
	began := f.Now()
	atEnd = true
	for shards := range slices.Chunk(f.shards, shardsAtOnce) {
		pages, err := readPages(ctx, shards)
		if err != nil {
			return false, err
		}
		for i, s := range shards {
			if err := f.copyPage(ctx, s, &pages[i], policy); err != nil {
				return false, err
			}
			if pages[i].atEnd {
				s.markCaughtUp(began)
			} else {
				atEnd = false
			}
		}
	}
	if err := f.settle(ctx); err != nil {
		return false, err
	}
	f.targetRetry.Reset()
	f.publishProgress()
	f.nextPoll = f.Now()
	if atEnd { // Leave a full copy at least half of the time, however many shards there are.
		f.nextPoll = f.nextPoll.Add(max(pollEvery, f.Now().Sub(began)))
	}
	return atEnd, nil
}

// readPages reads the next page of each shard's feed, without advancing the cursors.
func readPages(ctx context.Context, shards []*shard) ([]changes, error) {
	pages := make([]changes, len(shards))
	err := inParallel(shards, func(i int, s *shard) error {
		return s.read(ctx, func(c *importer.Conn) (err error) {
			pages[i], err = readChanges(ctx, c, s.cursor, changesPerRead)
			return err
		})
	})
	return pages, err
}

func (f *Follower) copyPage(ctx context.Context, s *shard, page *changes, policy largeKeyPolicy) error {
	s.queued |= page.whole & f.selected
	for db, keys := range page.keys {
		if !f.selected.has(db) {
			continue
		}
		keys = slices.DeleteFunc(keys, func(key string) bool { return s.postpone(f.reader(s, db), key) })
		if err := f.transfer(ctx, s, db, keys, (*scan.Reader).CopyKeys); err != nil {
			return err
		}
	}
	s.cursor = page.next
	s.pages++
	return f.copyPostponed(ctx, s, policy)
}

func (s *shard) markCaughtUp(upTo time.Time) {
	s.readUpTo = upTo
	if s.incomplete() == 0 {
		s.resyncs = 0
	}
}

// postpone records the change of a large key that was copied recently.
func (s *shard) postpone(r *scan.Reader, key string) (postponed bool) {
	if _, known := s.postponed[dbKey{r.DB, key}]; known {
		return true
	}
	if r.RereadDue(key) || len(s.postponed) == postponedMax {
		return false
	}
	s.postponed[dbKey{r.DB, key}] = postponement{cursor: s.cursor, page: s.pages, bytes: r.LargeKeyBytes(key)}
	return true
}

func (f *Follower) copyPostponed(ctx context.Context, s *shard, policy largeKeyPolicy) error {
	var due [databases][]string
	for k := range s.postponed {
		if policy == copyLarge || f.reader(s, k.db).RereadDue(k.key) {
			due[k.db] = append(due[k.db], k.key)
		}
	}
	for db, keys := range due {
		if err := f.transfer(ctx, s, db, keys, (*scan.Reader).CopyKeys); err != nil {
			return err
		}
		for _, key := range keys {
			delete(s.postponed, dbKey{db, key})
		}
	}
	return nil
}

// cursorBeforePostponed returns the newest cursor from which a resumed run would learn of all postponed keys.
func (s *shard) cursorBeforePostponed() string {
	oldest := postponement{cursor: s.cursor, page: s.pages}
	for _, p := range s.postponed {
		if p.page < oldest.page {
			oldest = p
		}
	}
	return oldest.cursor
}
