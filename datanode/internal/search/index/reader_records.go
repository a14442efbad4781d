package index

import (
	"bytes"
	"iter"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/internal/search/docset"
	"github.com/atolldb/atoll/datanode/internal/search/table"
)

// Queries need the records of scattered documents, and a lookup costs thirty times as much as decoding a record. So the node caches
// a copy of an index's records, once the lookups have taken as long as reading all of them would. A write only marks its document
// as stale in that copy, and queries look up the stale documents.
const (
	copyLookupsMin = 1024     // Fewer lookups don't justify a copy of even a small index.
	copyBytesMax   = 32 << 20 // Bounds the delay for the query that makes the copy.
	staleShare     = 32       // The copy is read again when 1/staleShare of it is stale.
	batchDocs      = 64
)

// recordDemand is cached beside the copy, and evicted with it.
type recordDemand struct {
	lookups     atomic.Int64
	docs, bytes atomic.Int64 // The size of the copy. It is 0 until it is needed, and an estimate until the copy is made.
}

type recordCopy struct {
	*List[int] // An entry is the offset of the row's value.
	stale      []uint64
}

// Each yields the documents from the given number on, in ascending order.
func (r *Reader) Each(from uint64) iter.Seq2[uint64, *Record] {
	r.Require(0)
	mask := r.docsMask(r.findExpired().docs)
	return func(yield func(uint64, *Record) bool) {
		var record Record
		for name, value := range r.table.Sub(rowRecord).ScanVisible(table.Name(from), nil, mask) {
			record = decodeRecord(value)
			if !yield(table.Number(name), &record) {
				return
			}
		}
	}
}

// Record returns the record of a document, or false if the index no longer has it.
func (r *Reader) Record(doc uint64) (Record, bool) {
	if contains(r.findExpired().docs, doc) {
		return Record{}, false
	}
	if record, ok := r.checked[doc]; ok {
		return record, true
	}
	value, ok := r.table.Get(appendFixed(append(make([]byte, 0, 9), rowRecord), doc))
	if !ok {
		return Record{}, false
	}
	return decodeRecord(bytes.Clone(value)), true
}

// Records yields the record of each of the ascending documents that the index has, with its position in docs.
func (r *Reader) Records(docs []uint64) iter.Seq2[int, *Record] {
	return func(yield func(int, *Record) bool) {
		switch {
		case r.checked == nil && r.usesCopy(docs):
			r.yieldFromCopy(docs, yield)
		case len(docs) >= batchDocs && len(docs)*rowsPerSeek >= r.Stats().Docs:
			i := 0
			for doc, record := range r.Each(docs[0]) {
				if i = docset.Seek(docs, i, doc); i == len(docs) || docs[i] == doc && !yield(i, record) {
					return
				}
			}
		default:
			var record Record
			for i, doc := range docs {
				var ok bool
				if record, ok = r.Record(doc); ok && !yield(i, &record) {
					return
				}
			}
		}
	}
}

func demandFor(records table.Table) *recordDemand {
	return table.Patched(records, "demand",
		func() (*recordDemand, int) { return new(recordDemand), 0 },
		func(d *recordDemand, _ []uint64) (*recordDemand, int) { return d, 0 })
}

// usesCopy counts the demand for the records of docs, and reports whether they are read from the copy.
func (r *Reader) usesCopy(docs []uint64) bool {
	const overheadBytes = 32
	records := r.table.Sub(rowRecord)
	d := demandFor(records)
	lookups := d.lookups.Add(int64(len(docs)))
	if lookups < copyLookupsMin || len(docs) == 0 {
		return false
	}
	if d.bytes.Load() == 0 {
		sample, _ := records.Get(table.Name(docs[0]))
		d.docs.Store(int64(r.storedStats().Docs))
		d.bytes.Store(int64(len(sample)+overheadBytes) * d.docs.Load())
	}
	return lookups*rowsPerSeek >= d.docs.Load() && d.bytes.Load() <= copyBytesMax && records.CanCache(int(d.bytes.Load()))
}

func (r *Reader) yieldFromCopy(docs []uint64, yield func(int, *Record) bool) {
	c := cachedRecords(r.table.Sub(rowRecord))
	stale := docset.Union(r.Meter, c.stale, docset.Intersect(r.Meter, docs, r.findExpired().docs))
	var record Record
	var values [batchDocs]decoder
	var inCopy, inStale int
	for i, doc := range docs {
		if r.Meter.Spend(1); i%batchDocs == 0 {
			inCopy = c.loadBatch(&values, docs[i:min(i+batchDocs, len(docs))], inCopy)
		}
		found := values[i%batchDocs] != nil
		if inStale = docset.Seek(stale, inStale, doc); inStale < len(stale) && stale[inStale] == doc {
			record, found = r.Record(doc)
		} else if found {
			record = decodeRecord(values[i%batchDocs])
		}
		if found && !yield(i, &record) {
			return
		}
	}
}

// loadBatch finds the values of docs from a position on, and returns the last position. Its loops are separate so that their misses
// of the processor's cache overlap.
func (c recordCopy) loadBatch(values *[batchDocs]decoder, docs []uint64, at int) int {
	var offsets [batchDocs]int
	for i, doc := range docs {
		offsets[i] = -1
		if at = docset.Seek(c.Docs, at, doc); at < len(c.Docs) && c.Docs[at] == doc {
			offsets[i] = c.Entries[at]
		}
	}
	for i := range docs {
		if values[i] = nil; offsets[i] >= 0 {
			values[i] = c.load(offsets[i])
		}
	}
	return at
}

func cachedRecords(t table.Table) recordCopy {
	build := func() (recordCopy, int) {
		d := demandFor(t)
		lookups := d.lookups.Swap(0) // Other queries look up their records meanwhile, and also if this query is aborted.
		l, bytes := readList(t, storeValue)
		d.docs.Store(int64(len(l.Docs)))
		d.bytes.Store(int64(bytes))
		d.lookups.Add(lookups)
		return recordCopy{List: l}, bytes
	}
	return table.Patched(t, "records", build, func(c recordCopy, changed []uint64) (recordCopy, int) {
		if c.stale = docset.Union(t.Meter, c.stale, changed); len(c.stale)*staleShare > len(c.Docs) {
			return build()
		}
		return c, c.bytes() + 8*cap(c.stale)
	})
}
