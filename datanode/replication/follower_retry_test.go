package replication

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// If streams keep ending because the follower's disk is full, the backoff grows to its maximum, however long each stream had
// waited for an entry.
func TestStreamBackoff(t *testing.T) {
	const idle = 2 * time.Minute
	var r streamBackoff
	full, broken := fmt.Errorf("take: %w", store.ErrDiskFull), errors.New("broken")
	last := time.Duration(0)
	for range 20 {
		last = r.delayAfter(full, 2*time.Second, idle)
	}
	if last != fullBackoffMax {
		t.Errorf("%s after 20 streams that a full disk has ended, want %s", last, fullBackoffMax)
	}
	if pause := r.delayAfter(broken, 0, idle); pause != followBackoffMax {
		t.Errorf("%s after a stream that broke, want %s", pause, followBackoffMax)
	}
	if pause := r.delayAfter(broken, 2*followBackoffMax, idle); pause != followBackoffMin {
		t.Errorf("%s after a stream that had lasted, want %s", pause, followBackoffMin)
	}
}

// A follower whose disk is too small for a snapshot backs off long enough for the primary to drop its checkpoint. It takes a
// full sync as soon as it has space.
func TestNoRoomForASnapshot(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		const idle = 2 * time.Minute
		var r streamBackoff
		for last := idle; last < spaceBackoffMax*idle; {
			pause := r.delayAfter(fmt.Errorf("snapshot: %w", errors.Join(spaceError{1, 2}, nil)), time.Second, idle)
			if pause <= last {
				t.Fatalf("%s after %s, where a checkpoint waits for %s", pause, last, idle)
			}
			last = pause
		}

		c := newCluster(t)
		a, b := c.add("a"), c.add("b")
		disk := storetest.NewSizedDisk(b.mem, 0)
		b.fs = disk
		a.start()
		c.first(a)
		eventually(t, "the primary", a.writable)
		a.put(0, 100)
		b.start()
		eventually(t, "the snapshot to be refused", func() bool { return b.member.fullSyncs.failed.Load() > 0 })
		disk.FreeBytes.Store(1 << 40)
		eventually(t, "the full sync", func() bool { return b.ready() && b.equal(a) })
		if n := b.member.fullSyncs.failed.Load(); n != 1 {
			t.Errorf("%d requests were in vain", n)
		}
	})
}
