package family

import (
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
)

// streamRead holds the parsed arguments of one XREAD or XREADGROUP, with its ids resolved.
type streamRead struct {
	grouped         bool
	group, consumer []byte
	noAck           bool
	count           int64 // Below 1 means no limit.
	blocks          bool
	blockMS         int64 // Zero means no timeout.
	keys            [][]byte
	after           []datatype.StreamID // For each key, the id to read after. newEntries stands for ">".
	start           int                 // Offset of the reply in the output buffer.
	entries         int64               // Number of entries in XREADGROUP's reply so far.

	claims    bool // XREADGROUP has the option CLAIM, whose argument is minIdle.
	minIdle   int64
	nextClaim time.Duration // How long it may take until an entry can be claimed. It is 0 without CLAIM.
	claimDue  bool          // A pending entry has yet to become idle.
}

// newEntries represents the id ">", which asks for entries that the group has not delivered yet. It is the largest id,
// so no real entry can follow it.
var newEntries = datatype.MaxStreamID

func xreadCommand(c *Ctx, w *dataCall)      { readStreams(c, w, &streamRead{}) }
func xreadgroupCommand(c *Ctx, w *dataCall) { readStreams(c, w, &streamRead{grouped: true}) }

// readStreams replies with the available entries, or blocks the client if there are none and BLOCK was given. While it
// is blocked, "$" keeps the value that it had when the command arrived.
func readStreams(c *Ctx, w *dataCall, r *streamRead) {
	at, ok := r.parse(c)
	if !ok || !r.resolveIDs(c, w.spaceWithHitStats(c), at) {
		return
	}
	switch {
	case r.tryReply(c, w):
	case r.blocks:
		on := On{Keys: r.keys, Type: store.TypeStream, Timeout: milliseconds(r.blockMS), None: (*Reply).NullArray,
			Args: r.resolvedArgs(c.Args, at), Gone: r.grouped, Retry: r.nextClaim, Quiet: r.claims && !r.claimDue}
		if !r.claims { // What a consumer can claim depends on its own arguments.
			on.Group = string(r.group)
		}
		c.Client.Block(on)
	default:
		c.Out.NullArray()
	}
}

// resolvedArgs returns a copy of args in which each "$" is replaced by its id, or nil if there is no "$". The ids start at
// args[at].
func (r *streamRead) resolvedArgs(args [][]byte, at int) [][]byte {
	if !slices.ContainsFunc(args[at:], func(id []byte) bool { return cText(id) == "$" }) {
		return nil
	}
	args = slices.Clone(args)
	for i, id := range r.after {
		if cText(args[at+i]) == "$" {
			args[at+i] = id.AppendText(nil)
		}
	}
	return args
}

// skipsWrongType reports whether a key of the wrong type is skipped instead of causing an error, which is the case for
// an XREAD that has been blocked.
func (r *streamRead) skipsWrongType(c *Ctx) bool { return !r.grouped && c.Waited }

// tryReply writes the reply if there are entries or an error to send, and reports whether it wrote a reply.
func (r *streamRead) tryReply(c *Ctx, w *dataCall) bool {
	start, streams := c.Out.Len(), 0
	r.start, r.entries = start, 0
	defer func() { w.stream = datatype.Stream{} }()
	read := r.writeEntries
	if r.grouped {
		if !r.checkPendingEntriesFit(c, w) {
			return true
		}
		read = r.writeGroupEntries
	}
	for i, key := range r.keys {
		if !c.mayReadKey(key) {
			continue
		}
		var err error
		if w.stream, err = w.spaceWithHitStats(c).Stream(key); err != nil && r.skipsWrongType(c) {
			continue
		}
		if err != nil {
			c.Fail(err)
			return true
		}
		from := c.Out.Len()
		if c.Out.Proto() < 3 {
			c.Out.Array(2)
		}
		c.Out.Bulk(key)
		if read(c, &w.stream, r.after[i]) {
			streams++
		} else {
			c.Out.Truncate(from)
		}
	}
	if streams == 0 {
		return false
	}
	if c.Out.Proto() < 3 {
		c.Out.insertArray(start, streams)
	} else {
		c.Out.insertHeader(start, '%', streams)
	}
	return true
}

// writeEntries writes XREAD's entries after an id, and reports whether there were any.
func (r *streamRead) writeEntries(c *Ctx, s *datatype.Stream, after datatype.StreamID) bool {
	from, ok := after.Next()
	if !ok {
		return false
	}
	start := c.Out.Len()
	n := entries(c, s, from, datatype.MaxStreamID, false, r.count)
	c.Out.insertArray(start, n)
	return n > 0
}
