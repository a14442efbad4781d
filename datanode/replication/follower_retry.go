package replication

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/atolldb/atoll/datanode/store"
)

const (
	followBackoffMin = 20 * time.Millisecond
	followBackoffMax = time.Second
	// A follower whose disk is full would be refused the same entry again by itself, and both nodes log each stream.
	fullBackoffMax = 10 * time.Second
	roomBackoffMax = 32 // times as long as a checkpoint waits for its follower
	roomEvery      = time.Second
)

// roomError says that this node's disk has too little room for a snapshot.
type roomError struct{ free, need uint64 } // bytes; need includes the reserve

func (e roomError) Error() string {
	return fmt.Sprintf("the disk has %d bytes free, the snapshot needs %d with the reserve", e.free, e.need)
}

// retries is the last pause of a follower between two streams: the next one is twice as long, until a stream has lasted.
type retries time.Duration

// after returns the pause after a stream that has lasted so long and ended with err. idle is how long a checkpoint waits for its follower.
func (r *retries) after(err error, lasted, idle time.Duration) time.Duration {
	least, longest := followBackoffMin, followBackoffMax
	_, small := errors.AsType[roomError](err)
	switch {
	case small: // each request would keep the checkpoint, which fills the primary's disk
		least, longest = 2*idle, roomBackoffMax*idle
	case errors.Is(err, store.ErrDiskFull), errors.Is(err, store.ErrLost):
		longest = fullBackoffMax
	}
	pause := min(max(2*time.Duration(*r), least), longest)
	if lasted > longest {
		pause = least
	}
	*r = retries(pause)
	return pause
}

// awaitRoom is pause, but for room that comes meanwhile. It doesn't wait for that alone: the next snapshot may be smaller.
func (f *follower) awaitRoom(ctx context.Context, d time.Duration, address string, need uint64) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	for ctx.Err() == nil && f.address() == address {
		if u, err := f.m.cfg.FS.GetDiskUsage(f.m.cfg.Dir); err == nil && u.AvailBytes >= need {
			return
		}
		f.pause(ctx, roomEvery, address)
	}
}
