package tracking

import (
	"hash/crc32"
	"sync/atomic"
	"unsafe"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// Tracking of forwarded commands.
//
// A replica tracks its own clients, and sends invalidations as it applies log entries. But a script, a transaction or
// XREAD BLOCK may read on the primary, and only the primary knows which keys it has read. The primary reports these
// keys with the reply, together with the log index at which they were read (report.go).
//
// Adding the keys to the tracking table is not enough, because the reply and the log travel separately:
//
//   - The replica may apply a later change of a key before the reply arrives. So it records the index of each key's
//     last change, by hash (recentChanges). A key that changed after the reported index is invalidated right after the
//     reply. A hash collision only costs the client one read.
//   - The replica may not have reached the reported index yet. It waits for that index, as the session's next read
//     would. Invalidations for the changes that the reply shows then precede the reply, and a read that a failover has
//     undone is detected.
//   - With NOLOOP, the replica may apply the client's own write before the reply identifies it as the client's. So the
//     client's invalidations are deferred during the call, for at most Config.DeferMax, and those of its own writes are
//     then dropped (noloop.go).
//
// The reply to any write of a tracking client waits for the write's entry too. If it didn't, the client would read the
// old value from its cache until the invalidation arrives.
//
// When in doubt, the replica invalidates more. It invalidates the client's whole cache if it can't catch up, or if the
// keys are unknown, because there were too many or the primary runs an earlier release.

const (
	recentSlots = 1024
	// callBytesMax limits the size of the reported keys that a replica holds for one forwarded batch.
	callBytesMax = 4 * reportBytesMax
	// sliceBytes is the memory of a reported key without its name.
	sliceBytes = int(unsafe.Sizeof([]byte{}))
)

// recentChanges maps the hash of a key to the index of the last log entry that changed a key with that hash on this
// replica. It is replaced whenever all keys of the namespace are invalidated. The hash needs no seed, because a
// collision only costs the namespace's own client a read.
type recentChanges struct {
	slots [recentSlots]atomic.Uint64
}

func (r *recentChanges) counterFor(key []byte) *atomic.Uint64 {
	return &r.slots[crc32.ChecksumIEEE(key)%recentSlots]
}

// recentChanges returns the namespace's recentChanges, and allocates it on first use.
func (ns *Namespace) recentChanges() *recentChanges {
	for {
		if r := ns.recent.Load(); r != nil {
			return r
		}
		ns.recent.CompareAndSwap(nil, new(recentChanges))
	}
}

// CallOptions describe commands that a replica forwards to the primary.
type CallOptions struct {
	Reads bool // The commands may read keys that the client caches.
	// BlockingArgs has the arguments of a blocking command, which writes no other keys, and is otherwise nil.
	BlockingArgs [][]byte
	// Applied reports whether this node is a replica that is in the given epoch, and has applied the given log entry.
	Applied func(epoch, index uint64) bool
}

// Call holds the client-side caching state of commands that a replica forwards to the primary.
type Call struct {
	client   *Client
	opts     CallOptions
	recent   *recentChanges
	deferral *deferral // Nil without NOLOOP.

	reports []commandReport
	index   uint64 // The last log entry that the commands have written, or that a report names.
	bytes   int    // The size of the reported keys.
	unknown bool   // The client has read keys that were not reported.
}

// commandReport holds the keys that the primary has reported for one command.
type commandReport struct {
	*atollpb.KeyReport
	epoch       uint64
	tracksReads bool
}

// BeginForwardedCall is called before commands are forwarded. The caller must then call RecordReply for each reply, wait until
// this node has applied RequiredLogIndex, and call BeforeReply and AfterReply.
func (c *Client) BeginForwardedCall(o CallOptions) *Call {
	call := &Call{client: c, opts: o}
	t, mode := c.tracker.Load(), c.Mode()
	if mode != nil && mode.NoLoop {
		call.deferral = &deferral{tracker: t, blockingArgs: o.BlockingArgs}
		t.deferral.Store(call.deferral)
	}
	if mode != nil && o.Reads {
		call.recent = t.of.recentChanges()
	}
	return call
}

// NeedsReadReport reports whether the primary must report the keys that the call reads.
func (c *Call) NeedsReadReport() bool { return c.opts.Reads }

// NeedsWriteReport reports whether the primary must report the keys that the call writes.
func (c *Call) NeedsWriteReport() bool { return c.deferral != nil }

// RecordReply stores the key report from the primary's reply to one command. outcome is nil if there is no report.
// written is the log entry that the command may have written, or 0. tracksReads is true if the client may cache what
// the command has read.
func (c *Call) RecordReply(outcome *atollpb.ForwardOutcome, epoch, written uint64, tracksReads bool) {
	c.index = max(c.index, written)
	keys := outcome.GetKeys()
	c.bytes += keysSize(keys.GetRead(), sliceBytes) + keysSize(keys.GetOverwritten(), sliceBytes) + keysSize(keys.GetWritten(), sliceBytes)
	switch {
	case outcome == nil || keys.GetIncomplete() || c.bytes > callBytesMax:
		c.unknown = c.unknown || tracksReads
	case len(keys.GetWritten()) > 0 || tracksReads && len(keys.GetRead())+len(keys.GetOverwritten()) > 0:
		c.reports = append(c.reports, commandReport{keys, epoch, tracksReads})
		c.index = max(c.index, keys.GetIndex())
	}
}

// RequiredLogIndex returns the log entry that this node must have applied before the replies are sent, or 0 for none.
func (c *Call) RequiredLogIndex() uint64 { return c.index }

// BeforeReply inserts the invalidations queued so far before the commands' replies, which begin at offset start of out.
// behind is true if this node could not apply RequiredLogIndex in time. silenced is as for Client.WriteInvalidations.
func (c *Call) BeforeReply(out *family.Reply, start int, silenced, behind bool) {
	if c.deferral != nil {
		c.deferral.close(c.ownWrites)
	}
	if behind {
		c.client.InvalidateAll()
	}
	if (c.index > 0 || c.unknown) && !silenced {
		end := out.Len()
		c.client.WriteInvalidations(out, false, true)
		out.MoveTailBefore(start, end)
	}
}

// AfterReply adds the keys that were read to the tracking table. Keys that may have changed since the read are
// invalidated after the replies.
func (c *Call) AfterReply() {
	t, mode := c.client.tracker.Load(), c.client.Mode()
	if mode == nil || mode.Broadcast {
		return
	}
	if c.unknown {
		t.invalidate(nil)
		return
	}
	for _, r := range c.reports {
		if !r.tracksReads {
			continue
		}
		// Add the keys to the tracking table before checking for recent changes. The goroutine that applies log entries
		// does the reverse: it records a change, and then looks at the table. So a concurrent change is noticed by at
		// least one of the two goroutines.
		for _, key := range r.GetRead() {
			t.trackKey(key, false)
		}
		stale := r.GetOverwritten()
		current := c.recent != nil && c.recent == t.of.recent.Load() && c.opts.Applied(r.epoch, r.GetIndex())
		for _, key := range r.GetRead() {
			if !current || c.recent.counterFor(key).Load() > r.GetIndex() {
				stale = append(stale, key)
			}
		}
		for _, key := range stale {
			t.invalidate([][]byte{key})
		}
	}
}

// ownWrites returns the changes that the session's own commands have made.
func (c *Call) ownWrites() map[ownWrite]bool {
	own := make(map[ownWrite]bool)
	for _, r := range c.reports {
		if len(r.GetWritten()) > 0 && c.opts.Applied(r.epoch, r.GetIndex()) {
			for _, key := range r.GetWritten() {
				own[ownWrite{r.GetIndex(), string(key)}] = true
			}
		}
	}
	return own
}
