package store

import (
	"errors"

	"github.com/atolldb/atoll/datanode/store/internal/background/failures"
)

// The sweeper and the evictor take their keys in order, so one key that can't be deleted would keep all later ones. They skip such a
// key instead, report it, and try it again after sweepRetryDelay.

// The kinds of background work, as the cluster's status names them.
const (
	taskExpiry   = "deleting expired keys"
	taskSweep    = "removing expired or deleted data"
	taskEviction = "evicting keys"
	taskIndexes  = "maintaining search indexes"
)

// errIndexerPanic stands for a bug in the Indexer.
var errIndexerPanic = errors.New("internal error while updating a search index")

// isKeyFailure reports whether a transaction may have failed because of one of its keys, so that others can still be deleted.
func isKeyFailure(err error) bool {
	return errors.Is(err, ErrTooLarge) || errors.Is(err, ErrUnreadable) || errors.Is(err, errIndexerPanic)
}

// reportFailure lists an error of background work in HousekeepingFailures. It logs only the first of a series.
func (n *Namespace) reportFailure(task string, err error) {
	s := n.store
	if s.sweeper.failures.Record(failures.Failure{Namespace: n.id, Task: task, Err: err, Time: s.opts.Now()}) {
		s.opts.Logger.Error("background work has failed and will be retried", "namespace_id", n.id, "task", task, "err", err)
	}
}

// HousekeepingFailures returns the background work that has failed within the last few attempts.
func HousekeepingFailures(s *Store) []failures.Failure {
	return s.sweeper.failures.Current(s.opts.Now())
}

// skippedRows are the rows that a sweepCursor leaves out until a retry.
type skippedRows struct {
	from, to string
	retryMS  int64
}

// skipRow makes a cursor of the keyspace pass a row whose deletion has failed. Each failure postpones the retry, so that the cursor
// gets past any number of such rows.
func (ks *keyspace) skipRow(c *sweepCursor, name []byte) {
	rows := &skippedRows{from: string(name), to: string(name) + "\x00", retryMS: ks.ns.store.opts.Now().Add(sweepRetryDelay).UnixMilli()}
	c.mu.Lock()
	if c.skipped != nil {
		rows.from = min(rows.from, c.skipped.from)
	}
	c.skipped = rows
	c.mu.Unlock()
	ks.scheduleSweep(rows.retryMS)
}

// retrySkippedRows moves a cursor back to its skipped rows, or schedules a sweep for the time of their retry.
func (ks *keyspace) retrySkippedRows(c *sweepCursor, now int64) {
	c.mu.Lock()
	rows := c.skipped
	due := rows != nil && rows.retryMS <= now
	if due {
		c.skipped = nil
	}
	c.mu.Unlock()
	if due {
		c.rewindTo([]byte(rows.from))
	} else if rows != nil {
		ks.scheduleSweep(rows.retryMS)
	}
}
