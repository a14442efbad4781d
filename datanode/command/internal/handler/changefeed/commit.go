package changefeed

import (
	"context"
	"sync"
	"time"

	"github.com/atolldb/atoll/datanode/store"
)

// awaitCommit waits until src.Applied is committed, or the group has turned out to be unable to commit.
func (f *Feed) awaitCommit(ctx context.Context, src *Source) error {
	if src.Primary && src.Role == store.Replica { // After a restart, the store may lack entries of the epoch that it still shows.
		if err := src.await(ctx, errUncommitted, func() bool { return src.Store.Role() != store.Replica }); err != nil {
			return err
		}
		return ErrStaleSource
	}
	return src.await(ctx, errUncommitted, func() bool {
		return isCommitted(src.Store, src.Applied.Index) || f.stall.isLasting(src)
	})
}

// isCommitted reports whether every member that may become the primary has an applied entry and, on a primary, the lease is valid.
// The log's commit index says nearly the same, but a primary without replicas only advances it a few times a second.
func isCommitted(data *store.Store, index uint64) bool {
	return data.IsDurable(index, store.Replicated|store.Seen)
}

// commitStall recognizes a primary that keeps its lease with too few replicas, such as the survivor of a group of two. It accepts
// async writes but commits none, so the feed must go on without commits. If those entries are lost, their cursors get RESYNC.
// A primary that is merely cut off looks the same at first, but normally loses its lease within Source.Timeout.
type commitStall struct {
	mu    sync.Mutex
	epoch uint64
	index uint64    // An entry that was not committed.
	since time.Time // The beginning of the call that has noticed that.
}

// isLasting is called while src.Applied is not committed.
func (c *commitStall) isLasting(src *Source) bool {
	if src.Store.Role() != store.Primary || !isCommitted(src.Store, 0) {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.epoch != src.Applied.Epoch || isCommitted(src.Store, c.index) {
		c.epoch = src.Applied.Epoch
		c.index = src.Applied.Index
		c.since = src.Deadline.Add(-src.Timeout)
	}
	return time.Since(c.since) >= src.Timeout && !src.Store.HasWriteQuorum(store.Replicated)
}
