package route

import (
	"bytes"
	"slices"
	"strconv"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/tidwall/redcon"
)

// SCAN visits the shards in the order of their slots. The client's cursor refers to a position in the table of the Router's
// node: a shard's first slot, and a key. Routed sessions take and return the key itself, so a scan survives the move, split
// or failover of any other shard. After a split the first child continues from the key, and the others start again.

// resolveCursor replaces the client's cursor in a call of SCAN, and returns the first slot of the shard to scan.
func (o *round) resolveCursor(c *call) (slot int, err error) {
	at, err := o.cfg.Cursors().Resolve(c.Args[1], o.settings.DB)
	if err != nil {
		return 0, err
	}
	if next, ok := o.shardFrom(at.Slot); ok && next != at.Slot {
		at = family.ScanPosition{Slot: next}
	}
	c.Args, c.Encoded = slices.Clone(c.Args), nil
	c.Args[1] = family.InlineCursor(at.After)
	return at.Slot, nil
}

// shardFrom returns the first slot of the first shard to scan that doesn't end before slot.
func (o *round) shardFrom(slot int) (first int, ok bool) {
	for _, s := range o.ns.ActiveShards() {
		if s.Slots.Last >= slot && o.covers(s) {
			return s.Slots.First, true
		}
	}
	return 0, false
}

// replaceCursor returns a shard's reply to SCAN with a cursor for the client.
func replaceCursor(o *round, c *call) ([]byte, error) {
	p := &c.done[0]
	fields := elements(p.reply)
	if len(fields) != 2 {
		return nil, errMalformed
	}
	at, more := family.ScanPosition{Slot: p.slots.First, After: bytes.Clone(family.ParseInlineCursor(text(fields[0])))}, true
	if at.After == nil {
		at.Slot, more = o.shardFrom(p.slots.Last + 1)
	}
	var cursor uint64
	if more {
		cursor = o.cfg.Cursors().Add(o.settings.DB, at)
	}
	return append(redcon.AppendBulkString(redcon.AppendArray(nil, 2), strconv.FormatUint(cursor, 10)), fields[1]...), nil
}
