package replication

import (
	"cmp"
	"flag"
	"fmt"
	"sync"
	"syscall"
	"testing"

	"github.com/atolldb/atoll/datanode/internal/recovery/save/savetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// To inject an error at every file operation:
//
//	go test ./datanode/replication -run TestFullSyncOnABadDisk -errors.step 1 -v
var errorStep = flag.Int("errors.step", 0, "TestFullSyncOnABadDisk: fail one file operation in so many, each in a sync of its own")

// badDisk fails one file operation. It skips Pebble's operations, which the store's tests cover.
type badDisk struct {
	at int

	mu   sync.Mutex
	seen int
	hit  string
}

// String implements errorfs.Injector.
func (d *badDisk) String() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return fmt.Sprintf("operation %d %s", d.at, d.hit)
}

// MaybeError implements errorfs.Injector.
func (d *badDisk) MaybeError(op errorfs.Op) error {
	if savetest.CalledByPebble() {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.seen++; d.seen != d.at+1 {
		return nil
	}
	d.hit = fmt.Sprintf("of kind %d on %s", op.Kind, op.Path)
	return syscall.EIO
}

func (d *badDisk) failed() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.hit != ""
}

// TestFullSyncOnABadDisk fails one file operation of a node that takes a full sync and then follows the log. The node either
// recovers or exits. After a restart on a healthy disk, it must have all data.
func TestFullSyncOnABadDisk(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c, a, _ := newLegacyPair(t)
		ends, step := 0, cmp.Or(*errorStep, sizetest.Pick(t, 24, 12))
		for at, more := 0, true; more && !t.Failed(); at += step {
			d := &badDisk{at: at}
			b := c.add(fmt.Sprint("bad", at))
			ended := make(chan error, 1)
			b.fs, b.ends = errorfs.Wrap(b.mem, d), func(err error) {
				select {
				case ended <- err:
				default: // The first fatal error is enough.
				}
			}
			b.start()
			c.change(func() {}, a, b)
			eventually(t, fmt.Sprintf("a sync with an error at %v", d), func() bool { return len(ended) > 0 || b.ready() && b.equal(a) })
			a.put(at, at+20)
			eventually(t, fmt.Sprintf("the log with an error at %v", d), func() bool { return len(ended) > 0 || b.equal(a) })
			b.stop()
			if more = d.failed(); len(ended) > 0 {
				ends++
				if !more {
					t.Errorf("nothing has failed, and the process ends: %v", <-ended)
				}
			}
			b.fs, b.ends = b.mem, nil
			b.start()
			b.installView()
			a.put(at, at+10)
			eventually(t, fmt.Sprintf("the node after an error at %v", d), func() bool { return b.ready() && b.equal(a) })
			b.stop()
			t.Logf("%v", d)
		}
		t.Logf("%d times the process ended", ends)
	})
}
