package store

import (
	"fmt"
	"slices"

	"github.com/atolldb/atoll/datanode/store/internal/cache/rowcache"
	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"
)

// childCounter works out how one batch of a split changes the child's counters. After each batch the counters equal the
// child's key rows and garbage markers, and are zero for a dropped keyspace. Range deletions need no counting, because
// they cover such rows only in dropped keyspaces.
type childCounter struct {
	tx      *Tx
	ks      *keyspace                // Of the previous row.
	dropped []*keyspace              // By this batch.
	written map[string]rowcache.Meta // The batch's earlier rows, or nil if all its rows are new.
}

// countChildBatch sets the counter changes of an exclusive transaction whose entry has the records of a split's batch.
func countChildBatch(tx *Tx, newRows bool) (err error) {
	defer tx.store.recoverAsError(&err)
	c := childCounter{tx: tx}
	if !newRows {
		c.written = make(map[string]rowcache.Meta)
		tx.reader.buffers = *tx.store.buffers.pinAll()
		defer tx.reader.close() // The commit may wait for a flush of these buffers.
	}
	for r := batchrepr.Reader(tx.entry.records); len(r) > 0 && err == nil; {
		kind, key, value, _, _ := r.Next() // checkBatch has decoded the records.
		set := kind == pebble.InternalKeyKindSet
		switch k, ok := parseRowKey(key); {
		case !ok, kind == pebble.InternalKeyKindRangeDelete:
		case k.ns == 0:
			if k.kind == sysDropped && set && len(value) == 0 {
				c.dropKeyspace(k)
			}
		case k.kind == kindKey, k.kind == kindGarbage:
			err = c.countRow(&k, key, value, set)
		}
	}
	return err
}

func (c *childCounter) dropKeyspace(marker rowKey) {
	rest, _ := skipNumber(marker.rest)
	number, _, _ := decodeNumber(rest)
	ks := c.tx.ns.keyspace(number)
	ks.cancelCounters(c.tx.counterDelta(ks))
	c.dropped = append(c.dropped, ks)
}

// countRow counts the difference that a record of a key row or a garbage marker makes.
func (c *childCounter) countRow(k *rowKey, key, value []byte, set bool) (err error) {
	if c.ks == nil || c.ks.number != k.ks {
		c.ks = c.tx.ns.keyspace(k.ks)
	}
	if c.ks.dropped.Load() || slices.Contains(c.dropped, c.ks) {
		return nil
	}
	var before, after rowcache.Meta
	if set {
		after, err = countedMeta(k, value)
	}
	if c.written != nil && err == nil {
		before, err = c.readOldRow(k, key)
		c.written[string(key)] = after
	}
	var change Counters
	change.add(before, -1)
	change.add(after, 1)
	if d := c.tx.counterDelta(c.ks); k.kind == kindGarbage {
		d.Garbage += change.Keys
	} else {
		d.Keys += change.Keys
		d.Bytes += change.Bytes
		d.Expires += change.Expires
		d.Timed += change.Timed
	}
	return err
}

// readOldRow returns what the row that a record replaces has counted for. It copies no value and fills no cache.
// These reads are made one at a time, which bounds how fast a child catches up on keys that aren't cached.
func (c *childCounter) readOldRow(k *rowKey, key []byte) (m rowcache.Meta, err error) {
	m, ok := c.written[string(key)]
	if ok || k.kind == kindKey && c.tx.store.filter.definitelyAbsent(xxhash.Sum64(key), false) {
		return m, nil
	}
	found := func(value []byte) { m, err = countedMeta(k, value) }
	if value, exists, known := c.tx.reader.buffers.get(key); exists {
		found(value)
	} else if !known {
		c.tx.store.readPebble(key, found)
	}
	return m, err
}

// countedMeta returns what a key row or a garbage marker counts for.
func countedMeta(k *rowKey, value []byte) (rowcache.Meta, error) {
	if k.kind == kindGarbage {
		return rowcache.Meta{Exists: true}, nil
	}
	var r Row
	if err := r.decode(value); err != nil {
		return rowcache.Meta{}, fmt.Errorf("count %s: %w", quote(k.rest), err)
	}
	m, _ := metaOf(len(k.rest), value, &r)
	return m, nil
}
