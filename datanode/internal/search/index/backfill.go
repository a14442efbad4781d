package index

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/internal/search/table"
	"github.com/atolldb/atoll/datanode/store"
)

// A backfill indexes the keys that existed before a definition. All later writes update the index themselves, and updating a key
// twice is harmless. So the backfill may list keys without locks, and then update them under their locks. It commits its cursor with
// each batch, and a new primary continues from there.

// batchLimits bound one transaction of a backfill.
type batchLimits struct {
	visits    int // Keys of any type.
	documents int
	bytes     int           // Of the documents, and likewise of the written rows.
	duration  time.Duration // Paths and filters can make even a small document slow.
}

// firstBatch is indexed by the command that changes the definition, which locks the whole namespace.
func firstBatch() batchLimits {
	return batchLimits{visits: 10_000, documents: 1000, bytes: 1 << 20, duration: 5 * time.Second}
}

func laterBatch() batchLimits {
	return batchLimits{visits: 2000, documents: 64, bytes: 256 << 10, duration: 100 * time.Millisecond}
}

// Progress is the state of a backfill.
type Progress struct {
	Building bool
	// Fraction estimates the share of the work that is done. It is 1 only if Building is false.
	Fraction float64

	readyFields int // The fields before this one were indexed by an earlier backfill.
	visited     int
	cursor      string // The keys before this one are done.
}

// BuildingError means that a query would miss documents, because existing keys are still being indexed.
type BuildingError struct {
	Index    string
	Fraction float64
}

func (e *BuildingError) Error() string {
	return fmt.Sprintf("TRYAGAIN the index '%s' is still being built, and about %.0f%% is done: FT.INFO shows its progress", e.Index, 100*e.Fraction)
}

func readProgress(t table.Table) Progress {
	list := t.Sub(rowBackfill)
	return table.Cached(list, "progress", func() (Progress, int) {
		value, ok := list.Get(table.Name(0))
		if !ok {
			return Progress{}, 0
		}
		d := decoder(value)
		return Progress{Building: true, readyFields: d.int(), visited: d.int(), cursor: string(d.string())}, len(value)
	})
}

func (p Progress) write(t table.Table) {
	var value []byte
	if p.Building {
		value = appendString(appendInt(appendInt(nil, p.readyFields), p.visited), p.cursor)
	}
	t.Sub(rowBackfill).Set(table.Name(0), value)
}

// beginBackfill starts at the first key, also if a backfill is running. The transaction must be exclusive.
func (ix *Index) beginBackfill(rows store.IndexRows, readyFields int) {
	if running := readProgress(ix.table(rows, writeMeter(rows))); running.Building {
		readyFields = running.readyFields
	}
	b := ix.listBatch(rows, Progress{Building: true, readyFields: readyFields}, firstBatch())
	b.run(rows.Snapshot())
}

// batch is the next documents of a backfill.
type batch struct {
	index         *Index
	limits        batchLimits
	keys          [][]byte
	before, after Progress
	onlyMarks     bool // The keys become pending, so that a document that exceeds the memory fails by itself.
}

func (ix *Index) listBatch(rows store.IndexRows, from Progress, limits batchLimits) *batch {
	b := &batch{index: ix, limits: limits, before: from, after: from}
	tx, db := rows.Tx()
	wanted, size, cursor := ix.keyType(), 0, []byte(from.cursor)
	for _, prefix := range slices.Sorted(slices.Values(ix.Def.Prefixes)) {
		for key, row := range tx.Keys(db, store.KeyBounds{From: cursor, Prefix: []byte(prefix), Expired: true}) {
			if b.after.visited-from.visited == limits.visits || len(b.keys) == limits.documents || size > limits.bytes {
				b.after.cursor = string(key)
				return b
			}
			b.after.visited++
			cursor = append(append(cursor[:0], key...), 0) // A later prefix may cover the same keys.
			if size += len(key) + len(row.Data); row.Type == wanted {
				b.keys, size = append(b.keys, bytes.Clone(key)), size+int(row.Bytes)
			}
		}
	}
	b.after.Building = false
	return b
}

// run indexes the batch's keys, which the transaction must have locked, and stores the progress.
func (b *batch) run(rows store.IndexRows) {
	tx, _ := rows.Tx()
	sizeMax := tx.Size() + b.limits.bytes
	for i, key := range b.keys {
		if tx.SizeExceeds(sizeMax) || i > 0 && rows.Elapsed() > b.limits.duration {
			b.after.Building, b.after.cursor, b.after.visited = true, string(key), b.before.visited+i
			break
		}
		if !b.onlyMarks || !b.index.mark(rows, key) {
			b.index.update(rows, key, updateAlways)
		}
	}
	b.after.write(b.index.table(rows, writeMeter(rows)))
}
