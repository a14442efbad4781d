// Package changefeed implements CHANGES HEAD and CHANGES READ, which name the keys of a shard that have changed since a cursor.
//
// The simple way is a queue of keys for each reader. But every write would pay for it, a slow reader would hold memory, and a
// failover would lose it. The group's log already has the rows of every write, on every member. So a cursor is a position in
// the log, a call scans from there, and the store only notes the last entry that has changed each shard. What must hold:
//
//   - Every changed key is named at least once, by itself or with its whole database, or the reader gets RESYNC.
//   - Only applied entries are read, so a reader that fetches a named key from this node sees the change.
//   - Only committed entries are read, so an ordinary failover loses no cursor's entry. A forced failover or a power failure
//     may, and then the entry's checksum doesn't match. The exception is a group that can't commit at all (commit.go).
//   - The entries of a move name no keys, so a cursor is valid for one stay of a shard in a group.
//   - The log is shared with other tenants, and its positions show how much they write. Cursors are therefore encrypted, of
//     one length, and different each time. A page ends by the reader's own changes or by time, never by an amount of log.
//   - Readers retain no log, and scan without a lock that a write needs. They scan one at a time, within a share of a processor
//     (scheduler.go) and within their namespace's limit on execution time. A reader without changes scans nothing.
//   - A blocked reader does no work until its own shard changes (wait.go).
package changefeed

import (
	"context"
	"errors"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/base/retry"
)

// ErrSplit is the reply on a connection whose pinned shard no longer exists.
const ErrSplit = family.Error("RESYNC the shard has been split: call NAMESPACE SHARDS, and start again on each new shard")

const (
	startAgain = ": call CHANGES HEAD, and read all keys again"

	errMalformed   = family.Error("ERR invalid cursor: pass one that CHANGES HEAD or CHANGES READ has returned")
	errForeign     = family.Error("RESYNC the cursor was altered, or belongs to another namespace or cluster" + startAgain)
	errMoved       = family.Error("RESYNC the keys have been moved or split since this cursor, or it belongs to another shard" + startAgain)
	errOutdated    = family.Error("RESYNC the log no longer has the changes since this cursor" + startAgain)
	errLost        = family.Error("RESYNC writes before this cursor may have been lost by a forced failover, a power failure or a restore" + startAgain)
	errUnreadable  = family.Error("RESYNC this node can't read its log" + startAgain)
	errBehind      = family.Error("TRYAGAIN this replica has not reached the cursor yet")
	errUncommitted = family.Error("TRYAGAIN the group has not confirmed this node's latest writes yet")
)

// ErrStaleSource means that the call must be repeated with a new Source.
var ErrStaleSource = errors.New("the store has changed during the call")

const (
	// backoffMax is the longest pause between two checks of the replication's progress.
	backoffMax = 100 * time.Millisecond
	// scanTimeMax is the time after which a call returns the changes that it has found so far. If it has waited for the
	// namespace's limit, it first takes the steps that this wait pays for.
	scanTimeMax = time.Second
)

// Source is a shard on this node at the beginning of a call. Its store may be closed at any time.
type Source struct {
	Store   *store.Store
	Applied store.Applied // The call covers the log up to this entry.
	Primary bool          // The view names this node as the primary.
	Role    store.Role
	History string // The group's history according to the view.

	// Databases is as of Applied. With the store's current mapping, a later flush or swap would hide keys, and a failover could
	// then lose the entry that names their database.
	Databases store.DatabaseMap

	Secret    []byte // The cluster's token key.
	Namespace uint64
	Shard     uint64
	PlacedBy  uint64 // The move or split that has brought the shard to this group, or 0.

	Deadline time.Time     // When the wait for replication ends.
	Timeout  time.Duration // The time from the call's beginning to Deadline.

	Meter Meter
	// Outdated reports whether a blocked call must be admitted again. Any goroutine may call it, and it must not block.
	Outdated func() bool
}

// Meter accounts for a reader's work as its namespace's execution time.
type Meter interface {
	// Measure calls work, and charges its duration.
	Measure(work func())
	// AwaitAllowance waits while the namespace is past its limit, unless an earlier wait of the call pays for another step.
	// The error is that of ctx.
	AwaitAllowance(ctx context.Context) error
	// HasCredit reports whether an earlier wait pays for another step.
	HasCredit() bool
}

// Feed serves all readers of a node.
type Feed struct {
	scheduler *scheduler
	stall     commitStall
	waiters   waiters
	checksums checksumCache
	log       openLog // Only a step of the scheduler may use it.
}

// New returns a feed. It has no goroutine, and does nothing between calls.
func New() *Feed { return &Feed{scheduler: newScheduler()} }

// Head returns a cursor for src.Applied. The error is a family.Error, ErrStaleSource or that of ctx.
func (f *Feed) Head(ctx context.Context, src *Source) (string, error) {
	leave, err := f.enter(ctx, src)
	if err != nil {
		return "", err
	}
	defer leave()
	if err := src.Meter.AwaitAllowance(ctx); err != nil {
		return "", err
	}
	var text string
	err = f.step(ctx, src, func() error {
		f.log.bind(src)
		sum, err := f.checksums.of(f.log.log, src.Applied.Index)
		if err != nil {
			return src.explainLogError(ctx, src.Applied.Index, err)
		}
		text, err = src.sealCursor(position{Index: src.Applied.Index, Sum: sum, Issuer: f.log.issuer})
		return err
	})
	return text, err
}

// Read returns up to count changes after a cursor. Its errors are those of Head.
func (f *Feed) Read(ctx context.Context, src *Source, text string, count int) (page *Page, err error) {
	var from cursor
	src.Meter.Measure(func() { from, err = src.openCursor(text) })
	if err != nil {
		return nil, err
	}
	if err := src.awaitCursor(ctx, &from); err != nil {
		return nil, err
	}
	leave, err := f.enter(ctx, src)
	if err != nil {
		return nil, err
	}
	defer leave()
	if from.History != hashHistory(src.Applied.History) || from.At.Index > src.Applied.Index {
		return nil, errLost
	}
	page = &Page{countMax: count}
	scan := scanner{feed: f, src: src, at: from.At, page: page}
	deadline := time.Now().Add(scanTimeMax)
	for {
		if err := src.Meter.AwaitAllowance(ctx); err != nil {
			return nil, err
		}
		if err := f.step(ctx, src, func() error { return scan.step(ctx) }); err != nil {
			return nil, err
		}
		if scan.finished() || time.Now().After(deadline) && !src.Meter.HasCredit() {
			break
		}
	}
	page.at = scan.at
	page.end = scan.passedChanges()
	src.Meter.Measure(func() { page.Cursor, err = src.sealCursor(scan.at) })
	return page, err
}

// enter waits for the namespace's earlier calls, and then for the commit of src.Applied. So only one call of a namespace at a time
// checks the replication's progress.
func (f *Feed) enter(ctx context.Context, src *Source) (leave func(), err error) {
	leave, err = f.scheduler.enter(ctx, src.Namespace)
	if err != nil {
		return nil, err
	}
	if err := f.awaitCommit(ctx, src); err != nil {
		leave()
		return nil, err
	}
	return leave, nil
}

// step calls work when the scheduler allows it, and charges the namespace.
func (f *Feed) step(ctx context.Context, src *Source, work func() error) error {
	return f.scheduler.step(ctx, func() (err error) {
		src.Meter.Measure(func() { err = work() })
		return err
	})
}

// awaitCursor waits while this replica is behind the node that has issued a cursor. If it has waited, it returns an error.
func (s *Source) awaitCursor(ctx context.Context, c *cursor) error {
	if s.Role == store.Primary || c.History != hashHistory(s.History) || !c.isAheadOf(s.Applied) {
		return nil
	}
	if err := s.await(ctx, errBehind, func() bool { return !c.isAheadOf(s.Store.Applied()) }); err != nil {
		return err
	}
	return ErrStaleSource
}

// await polls a condition, and returns refusal after s.Deadline. Store.WaitDurable can't be interrupted, and would make the
// primary pace its writes as if a writer were waiting for the replicas.
func (s *Source) await(ctx context.Context, refusal error, ready func() bool) error {
	for began := time.Now(); !ready(); {
		left := time.Until(s.Deadline)
		if left <= 0 {
			return refusal
		}
		backoff := max(time.Millisecond, time.Since(began)/4)
		if !retry.Sleep(ctx, min(backoff, backoffMax, left)) {
			return ctx.Err()
		}
		if s.Store.RoleChangeOrClosePending() || s.Store.Role() != s.Role {
			return ErrStaleSource
		}
	}
	return nil
}
