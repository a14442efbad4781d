package follow

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/datanode/importer/scan"
	"github.com/atolldb/atoll/internal/redis/hashslot"
)

const (
	codeInvalidCursor = "ERR invalid cursor"
	codeUnknownShard  = "ERR the namespace has no active shard"
	errNotPrimary     = importer.ReplyError("TRYAGAIN the node is no longer the shard's primary")
	// connBufferBytes is small, because a namespace may have 256 shards.
	connBufferBytes = 32 << 10
)

// shard reads one shard of the source. A RESYNC replaces it.
type shard struct {
	slots           hashslot.Range
	source          string // See Identify.
	refuseImporting bool
	link            scan.Link
	conn            connState
	readers         [databases]*scan.Reader
	batchKeys       int // The size of the next batch of reads.
	resyncs         int // The number of RESYNC errors since the copy of these slots was last complete.
	layoutWaits     int // See awaitLayout.

	// These fields are from the last call of confirm.
	head, epoch string
	info        scan.Info

	cursor    string    // The keys that were named before it have been read or postponed.
	written   string    // The keys that were named before it have been passed to the target.
	pages     uint64    // How often cursor has advanced.
	readUpTo  time.Time // All changes before this time are before cursor.
	postponed map[dbKey]postponement

	// A database that needs a full copy is first queued. When its turn comes, it becomes unpruned and unscanned. It may be queued
	// again meanwhile, which doesn't disturb the copy in progress.
	queued, unpruned, unscanned dbSet
	storedIncomplete            dbSet // As in the last checkpoint.
	scans                       [databases]scan.Cursor
}

// connState is the state of a shard's current connection.
type connState struct {
	confirmed   bool // It has returned a head.
	selectWorks bool // The namespace is known not to ignore SELECT.
	db          int
}

// shardError is an error from reading a shard.
type shardError struct {
	shard *shard
	err   error
}

func (e *shardError) Error() string { return "read the source: " + e.err.Error() }
func (e *shardError) Unwrap() error { return e.err }

func (f *Follower) newShard(listed importer.Shard) *shard {
	s := &shard{slots: listed.Slots, source: f.source, refuseImporting: f.RefuseImporting, batchKeys: batchKeysFirst, postponed: map[dbKey]postponement{}}
	s.link = scan.Link{Patience: f.Patience, Log: f.Log, Dial: func(ctx context.Context) (*importer.Conn, error) {
		s.conn = connState{}
		c, err := listed.Dial(ctx)
		if err == nil {
			c.SetBufferSize(connBufferBytes)
		}
		return c, err
	}}
	return s
}

func (s *shard) incomplete() dbSet { return s.queued | s.unscanned }

// start takes the first head, and continues from the stored positions, which are ordered by age. Without any, it queues the
// selected databases.
func (s *shard) start(ctx context.Context, stored []position, selected dbSet) error {
	err := s.read(ctx, func(c *importer.Conn) error {
		for _, p := range stored {
			if _, err := readChanges(ctx, c, p.head, 1); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	if len(stored) == 0 {
		stored = []position{{cursor: s.head, incomplete: selected}}
	}
	s.cursor = stored[0].cursor
	s.written = s.cursor
	for _, p := range stored {
		s.queued |= p.incomplete & selected
	}
	return nil
}

// read calls fn between two heads of the same epoch, so that everything that fn has seen is committed, and lies before s.head. The
// head that ends one call also begins the next. fn may be repeated, and must then discard its earlier results.
func (s *shard) read(ctx context.Context, fn func(*importer.Conn) error) error {
	err := s.link.DoWithRetry(ctx, func(c *importer.Conn) error {
		if !s.conn.confirmed {
			if err := s.confirm(ctx, c); err != nil {
				return err
			}
		}
		for {
			before := s.epoch
			if err := fn(c); err != nil {
				return err
			}
			if err := s.confirm(ctx, c); err != nil || s.epoch == before {
				return err
			}
		}
	})
	if err != nil {
		return &shardError{s, err}
	}
	return nil
}

// refresh updates the shard's head and info.
func (s *shard) refresh(ctx context.Context) error {
	return s.read(ctx, func(*importer.Conn) error { return nil })
}

// confirm takes a new head. In a new epoch and on a new connection, it checks that the log still has the previous one.
func (s *shard) confirm(ctx context.Context, c *importer.Conn) error {
	head, epoch, err := readHead(ctx, c)
	if err != nil {
		return err
	}
	info, err := scan.ReadInfoSections(ctx, c, "namespace", "replication", "keyspace")
	switch {
	case err != nil:
		return err
	case info[uidField] != s.source:
		return ErrSourceChanged
	case info.IsReplica():
		return errNotPrimary
	case s.refuseImporting && isImporting(info):
		return ErrImporting
	}
	if s.head != "" && (epoch != s.epoch || !s.conn.confirmed) {
		if _, err := readChanges(ctx, c, s.head, 1); err != nil {
			return err
		}
	}
	if epoch != s.epoch {
		clear(s.scans[:]) // A cursor of SCAN is only valid in the process that returned it.
	}
	s.head, s.epoch = head, epoch
	s.info = info
	s.conn.confirmed = true
	return nil
}

// selectDB selects a database. If the namespace ignores SELECT or the token may not use it, selected is false, and the database is
// known to be empty.
func (s *shard) selectDB(ctx context.Context, c *importer.Conn, db int) (selected bool, err error) {
	if db == s.conn.db {
		return true, nil
	}
	refusal := s.trySelect(ctx, c, db)
	if !importer.Refused(refusal) {
		return refusal == nil, refusal
	}
	info, err := scan.ReadInfoSections(ctx, c, "keyspace")
	if keysIn(info, db) > 0 {
		return false, fmt.Errorf("database %d has keys, but can't be selected: %w", db, refusal)
	}
	return false, err
}

func (s *shard) trySelect(ctx context.Context, c *importer.Conn, db int) error {
	if !s.conn.selectWorks {
		_, err := c.Do(ctx, "SELECT", "-1")
		if err == nil {
			return importer.ReplyError("ERR the namespace ignores SELECT: run atoll ns update NAME --ignore-select off")
		}
		if !importer.Refused(err) {
			return err
		}
		s.conn.selectWorks = true
	}
	_, err := c.Do(ctx, "SELECT", strconv.Itoa(db))
	if err == nil {
		s.conn.db = db
	}
	return err
}

func isImporting(info scan.Info) bool { return info["namespace_importing"] == "1" }

func keysIn(info scan.Info, db int) (keys int64) {
	_, _ = fmt.Sscanf(info["db"+strconv.Itoa(db)], "keys=%d", &keys) // An empty database has no line.
	return keys
}
