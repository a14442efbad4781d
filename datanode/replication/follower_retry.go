package replication

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/base/retry"
)

const (
	followBackoffMin = 20 * time.Millisecond
	followBackoffMax = time.Second
	// fullBackoffMax is the longest backoff of a follower with a full disk. It is long because each retry would fail on
	// the same entry, and both nodes log every attempt.
	fullBackoffMax  = 10 * time.Second
	spaceBackoffMax = 32 // Longest backoff when a snapshot doesn't fit, as a multiple of Config.SnapshotIdle.
	spaceCheckEvery = time.Second
)

// spaceError reports that this node's disk has too little free space for a snapshot.
type spaceError struct{ free, need uint64 } // In bytes. need includes the disk reserve.

func (e spaceError) Error() string {
	return fmt.Sprintf("the disk has %d bytes free, but the full sync needs %d, including the disk reserve", e.free, e.need)
}

// streamBackoff yields a follower's pauses between two streams. Its bounds depend on why the last stream ended.
type streamBackoff struct{ retry.Backoff }

// delayAfter returns the pause after a stream that ended with err. A stream that lasted longer than the longest pause resets
// the backoff. idle is how long the primary keeps an unused checkpoint.
func (b *streamBackoff) delayAfter(err error, lasted, idle time.Duration) time.Duration {
	b.Min = followBackoffMin
	b.Max = followBackoffMax
	_, noSpace := errors.AsType[spaceError](err)
	switch {
	case noSpace: // Frequent requests would keep the checkpoint alive, which fills the primary's disk.
		b.Min = 2 * idle
		b.Max = spaceBackoffMax * idle
	case errors.Is(err, store.ErrDiskFull), errors.Is(err, store.ErrLost):
		b.Max = fullBackoffMax
	}
	if lasted > b.Max {
		b.Reset()
	}
	return b.Next()
}

// awaitSpace waits until the disk has need bytes free, or the primary's address changes. It waits at most d, because the
// primary's next snapshot may be smaller.
func (f *follower) awaitSpace(ctx context.Context, d time.Duration, address string, need uint64) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	for ctx.Err() == nil && f.primaryAddress() == address {
		usage, err := f.m.cfg.FS.GetDiskUsage(f.m.cfg.Dir)
		if err == nil && usage.AvailBytes >= need {
			return
		}
		f.waitBeforeReconnect(ctx, spaceCheckEvery, address)
	}
}
