package index

import (
	"bytes"
	"iter"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/docset"
	"github.com/atolldb/atoll/datanode/internal/search/table"
)

// Sorting and filtering need the records of many scattered documents, and a lookup costs thirty times as much as decoding a record.
// So the node caches all records of an index, once a query needs enough of them. A write only marks its document as stale in that
// copy, and queries look up the stale documents.
const (
	copyDocsMin = 64  // A query for fewer records looks them up.
	copyShare   = 256 // So does a query for less than 1/copyShare of the records.
	staleShare  = 32  // The copy is read again when 1/staleShare of it is stale.
)

type recordCopy struct {
	*List[int] // An entry is the offset of the row's value.
	stale      []uint64
}

// Each yields the documents from the given number on, in ascending order.
func (r *Reader) Each(from uint64) iter.Seq2[uint64, *Record] {
	r.Require(0)
	hidden := r.findExpired().docs
	return func(yield func(uint64, *Record) bool) {
		var record Record
		for name, value := range r.table.Sub(rowRecord).Scan(table.Name(from), nil) {
			doc := table.Number(name)
			if record = decodeRecord(value); !contains(hidden, doc) && !yield(doc, &record) {
				return
			}
		}
	}
}

// Record returns the record of a document, or false if the index no longer has it.
func (r *Reader) Record(doc uint64) (Record, bool) {
	hidden := r.findExpired().docs
	value, ok := r.table.Get(appendFixed(append(make([]byte, 0, 9), rowRecord), doc))
	if !ok || contains(hidden, doc) {
		return Record{}, false
	}
	return decodeRecord(bytes.Clone(value)), true
}

// Records yields the record of each of the ascending documents that the index has, with its position in docs.
func (r *Reader) Records(docs []uint64) iter.Seq2[int, *Record] {
	return func(yield func(int, *Record) bool) {
		switch {
		case r.usesCopy(docs):
			r.yieldFromCopy(docs, yield)
		case len(docs) >= copyDocsMin && len(docs)*rowsPerSeek >= r.Stats().Docs:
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

// usesCopy reports whether the records of docs are read from the cache. It estimates the copy's size from the first of them.
func (r *Reader) usesCopy(docs []uint64) bool {
	const overheadBytes = 32
	if len(docs) < copyDocsMin || len(docs)*copyShare < r.Stats().Docs {
		return false
	}
	records := r.table.Sub(rowRecord)
	sample, ok := records.Get(table.Name(docs[0]))
	return ok && records.CanCache((len(sample)*4/3+overheadBytes)*r.Stats().Docs)
}

func (r *Reader) yieldFromCopy(docs []uint64, yield func(int, *Record) bool) {
	c := cachedRecords(r.table.Sub(rowRecord))
	stale := docset.Union(r.Meter, c.stale, r.findExpired().docs)
	var record Record
	var inCopy, inStale int
	for i, doc := range docs {
		r.Meter.Spend(1)
		inCopy, inStale = docset.Seek(c.Docs, inCopy, doc), docset.Seek(stale, inStale, doc)
		found := inCopy < len(c.Docs) && c.Docs[inCopy] == doc
		if inStale < len(stale) && stale[inStale] == doc {
			record, found = r.Record(doc)
		} else if found {
			record = decodeRecord(c.load(c.Entries[inCopy]))
		}
		if found && !yield(i, &record) {
			return
		}
	}
}

func cachedRecords(t table.Table) recordCopy {
	build := func() (recordCopy, int) {
		l, bytes := readList(t, func(m *search.Meter, l *List[int], value decoder) int { return l.store(m, value) })
		return recordCopy{List: l}, bytes
	}
	return table.Patched(t, "records", build, func(c recordCopy, changed []uint64) (recordCopy, int) {
		if c.stale = docset.Union(t.Meter, c.stale, changed); len(c.stale)*staleShare > len(c.Docs) {
			return build()
		}
		return c, c.bytes() + 8*cap(c.stale)
	})
}
