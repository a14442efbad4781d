package command

import (
	"bytes"
	"slices"
	"sync"
	"time"
)

// deferredShare of client-memory is what deferred invalidations may take on a node. Beyond it NOLOOP clients hear of their own writes.
const deferredShare = 64

// deferral holds the invalidations of a NOLOOP client while a call of its session to the primary is under way.
type deferral struct {
	ex      *Executor
	tracker *tracker
	only    [][]byte // the arguments of a blocking command, which writes no other keys; nil for other commands

	mu     sync.Mutex
	list   []invalidation
	bytes  int
	timer  *time.Timer // sends the list if the reply takes long
	closed bool
}

// ownWrite is a change of a key that the session's own command has made in an entry.
type ownWrite struct {
	index uint64
	key   string
}

// take defers an invalidation that an applied entry has caused, and reports whether it has. A nil deferral takes nothing.
func (d *deferral) take(n *invalidation, mode *trackingMode) bool {
	if d == nil || n.index == 0 {
		return false
	}
	table, size := &d.tracker.of.tracking.table, argumentMemory(n.keys, trackedKeyOverhead)
	d.mu.Lock()
	defer d.mu.Unlock()
	if a := table.account; d.closed || !d.concerns(n) || d.bytes+size > keyReportBytesMax || a.deferred.Load() > a.memory.Load()/deferredShare {
		return false
	}
	d.bytes += size
	table.account.deferred.Add(int64(size))
	keys := make([][]byte, len(n.keys))
	for i, key := range n.keys {
		keys[i] = bytes.Clone(key)
		if !mode.bcast {
			table.add(d.tracker, key, false) // if the change is the client's own, it keeps its copy
		}
	}
	if d.list = append(d.list, invalidation{of: n.of, keys: keys, index: n.index}); d.timer == nil {
		d.timer = time.AfterFunc(d.ex.limits.ApplyTimeout, func() { d.send(nil) })
	}
	return true
}

// onlyCompared is how many arguments of a blocking command the applier compares with a changed key. Beyond it, every invalidation is deferred.
const onlyCompared = 32

// concerns reports whether the command may have caused an invalidation. The lock is held, and the command's arguments are valid until close.
func (d *deferral) concerns(n *invalidation) bool {
	return d.only == nil || len(d.only) > onlyCompared || slices.ContainsFunc(n.keys, func(key []byte) bool {
		return slices.ContainsFunc(d.only, func(arg []byte) bool { return bytes.Equal(arg, key) })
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

// send sends what has been deferred so far. It holds the lock throughout, so that close returns only when everything has been sent.
func (d *deferral) send(own map[ownWrite]bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, n := range d.list {
		if keys := slices.DeleteFunc(n.keys, func(key []byte) bool { return own[ownWrite{n.index, string(key)}] }); len(keys) > 0 {
			d.ex.invalidate([]*tracker{d.tracker}, &invalidation{of: n.of, keys: keys})
		}
	}
	d.tracker.of.tracking.table.account.deferred.Add(-int64(d.bytes))
	if d.timer != nil {
		d.timer.Stop()
	}
	d.list, d.bytes, d.timer = nil, 0, nil
}
