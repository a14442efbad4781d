package follow

import (
	"context"
	"slices"
	"sort"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
	"github.com/atolldb/atoll/internal/redis/hashslot"
)

// copyDatabases prunes and scans the databases that need a full copy. Pruning comes first, so that the target needs no room for
// both the old and the new keys. After an error, the next call continues the scans of the shards that still exist.
func (f *Follower) copyDatabases(ctx context.Context) error {
	if f.complete() {
		return nil
	}
	f.beginCopies()
	if err := f.settle(ctx); err != nil { // Pruning must see all earlier writes.
		return err
	}
	for db := range databases {
		if err := f.prune(ctx, db); err != nil {
			return err
		}
	}
	for _, s := range f.shards {
		for db := range databases {
			for s.unscanned.has(db) {
				if err := f.copyNextPage(ctx, s, db); err != nil {
					return err
				}
			}
		}
	}
	return f.commit(ctx)
}

// beginCopies takes the databases from the shards' queues.
func (f *Follower) beginCopies() {
	total := int64(0)
	for _, s := range f.shards {
		for db := range databases {
			if s.queued.has(db) {
				s.queued.remove(db)
				s.unpruned.add(db)
				s.unscanned.add(db)
				s.scans[db] = scan.Cursor{}
			}
			if s.unscanned.has(db) {
				total += keysIn(s.info, db)
			}
		}
	}
	f.meter.update(func(p *Progress) { p.Scanned, p.Total = 0, total })
	f.publishProgress()
}

// prune deletes the target's keys that the source lacks. One walk over the target serves all shards that need it.
func (f *Follower) prune(ctx context.Context, db int) error {
	if !slices.ContainsFunc(f.shards, func(s *shard) bool { return s.unpruned.has(db) }) {
		return nil
	}
	err := f.Target.Keys(ctx, db, func(keys []string) error {
		for i, own := range f.divideByShard(keys) {
			if !f.shards[i].unpruned.has(db) {
				continue
			}
			if err := f.transfer(ctx, f.shards[i], db, own, (*scan.Reader).CopyUnlessPersistent); err != nil {
				return err
			}
		}
		return f.keepUp(ctx)
	})
	if err != nil {
		return err
	}
	for _, s := range f.shards {
		s.unpruned.remove(db)
	}
	return nil
}

func (f *Follower) divideByShard(keys []string) [][]string {
	parts := make([][]string, len(f.shards))
	for _, key := range keys {
		slot := hashslot.Of([]byte(key))
		i := sort.Search(len(f.shards), func(i int) bool { return f.shards[i].slots.Last >= slot })
		parts[i] = append(parts[i], key)
	}
	return parts
}

func (f *Follower) copyNextPage(ctx context.Context, s *shard, db int) error {
	keys, next, err := s.listNextPage(ctx, f.reader(s, db))
	if err != nil {
		return err
	}
	listedIn := s.epoch
	if err := f.transfer(ctx, s, db, keys, (*scan.Reader).CopyKeys); err != nil {
		return err
	}
	if err := f.flush(ctx); err != nil {
		return err
	}
	f.meter.update(func(p *Progress) { p.Scanned += int64(len(keys)) })
	if next.Done {
		s.unscanned.remove(db)
	} else if s.epoch == listedIn {
		s.scans[db] = next
	}
	return f.keepUp(ctx)
}

func (s *shard) listNextPage(ctx context.Context, r *scan.Reader) (keys []string, next scan.Cursor, err error) {
	err = s.read(ctx, func(c *importer.Conn) error {
		keys, next = nil, s.scans[r.DB]
		selected, err := s.selectDB(ctx, c, r.DB)
		if !selected {
			next.Done = true
			return err
		}
		r.Conn = c
		err = r.VisitNextPage(ctx, &next, batchKeysMax, func(page []string) error {
			keys = page
			return nil
		})
		if hasCode(err, codeInvalidCursor) { // The node has forgotten it, so the scan starts over.
			next = scan.Cursor{}
			return nil
		}
		return err
	})
	return keys, next, err
}

// keepUp reads the feed during a full copy, so that the cursors stay within the retained log.
func (f *Follower) keepUp(ctx context.Context) error {
	if f.Now().Before(f.nextPoll) {
		return nil
	}
	_, err := f.copyChanges(ctx, postponeLarge)
	return err
}
