package tracking

import (
	"bytes"
	"slices"
	"sync"
	"time"
)

// A replica delays a NOLOOP client's invalidations while the client's write is forwarded. All delayed invalidations
// together may use 1/deferredShare of the client-memory setting. Beyond that, invalidations are sent at once, even for
// a client's own writes.
const deferredShare = 64

// deferral holds back the invalidations of a NOLOOP client on a replica while its command is forwarded. Only the
// primary's reply shows which changes were the client's own.
type deferral struct {
	tracker      *tracker
	blockingArgs [][]byte // The arguments of a blocking command, which writes no other keys; otherwise nil.

	mu     sync.Mutex
	list   []invalidation
	bytes  int
	timer  *time.Timer // Sends the list if the reply takes longer than Config.DeferMax.
	closed bool
}

// ownWrite identifies a change that the session's own command made: a key, and the log entry that changed it.
type ownWrite struct {
	index uint64
	key   string
}

// deferInvalidation defers an invalidation caused by an applied log entry. It returns false if the invalidation must be
// sent now. d may be nil.
func (d *deferral) deferInvalidation(n *invalidation, mode *Mode) bool {
	if d == nil || n.index == 0 {
		return false
	}
	ns, size := d.tracker.of, keysSize(n.keys, trackedKeyOverhead)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed || !d.mayHaveCaused(n) || d.bytes+size > reportBytesMax || ns.node.deferred.Load() > ns.node.cfg.Memory.Load()/deferredShare {
		return false
	}
	d.bytes += size
	ns.node.deferred.Add(int64(size))
	keys := make([][]byte, len(n.keys))
	for i, key := range n.keys {
		keys[i] = bytes.Clone(key)
		if !mode.Broadcast {
			// Keep tracking the key. If the client itself made the change, it still caches the value.
			ns.table.add(d.tracker, key, false)
		}
	}
	if d.list = append(d.list, invalidation{keys: keys, index: n.index}); d.timer == nil {
		d.timer = time.AfterFunc(ns.node.cfg.DeferMax, func() { d.send(nil) })
	}
	return true
}

// argsComparedMax is the maximum number of a blocking command's arguments that are compared with a changed key, to find
// out whether the command may have written that key. For a command with more arguments, every invalidation is deferred.
const argsComparedMax = 32

// mayHaveCaused reports whether the forwarded command may have caused invalidation n. The caller holds d.mu. The
// command's arguments stay valid until close.
func (d *deferral) mayHaveCaused(n *invalidation) bool {
	return d.blockingArgs == nil || len(d.blockingArgs) > argsComparedMax || slices.ContainsFunc(n.keys, func(key []byte) bool {
		return slices.ContainsFunc(d.blockingArgs, func(arg []byte) bool { return bytes.Equal(arg, key) })
	})
}

// close ends the deferral, and sends its invalidations except those of the session's own writes.
func (d *deferral) close(own func() map[ownWrite]bool) {
	d.tracker.deferral.Store(nil)
	d.mu.Lock()
	d.closed = true
	empty := len(d.list) == 0
	d.mu.Unlock()
	if !empty {
		d.send(own())
	}
}

// send sends the deferred invalidations, except those in own. It holds the lock throughout, so that close can't return
// while the timer is still sending.
func (d *deferral) send(own map[ownWrite]bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, n := range d.list {
		if keys := slices.DeleteFunc(n.keys, func(key []byte) bool { return own[ownWrite{n.index, string(key)}] }); len(keys) > 0 {
			d.tracker.invalidate(keys)
		}
	}
	d.tracker.of.node.deferred.Add(-int64(d.bytes))
	if d.timer != nil {
		d.timer.Stop()
	}
	d.list, d.bytes, d.timer = nil, 0, nil
}
