package index

import (
	"slices"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/analysis"
	"github.com/atolldb/atoll/datanode/internal/search/docset"
	"github.com/atolldb/atoll/datanode/internal/search/document"
	"github.com/atolldb/atoll/datanode/internal/search/expr"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
	"github.com/atolldb/atoll/datanode/internal/search/table"
	"github.com/atolldb/atoll/datanode/internal/search/vector"
	"github.com/atolldb/atoll/datanode/store"
)

// Reader reads one index at one point in time, for one command. Sets of documents are ascending slices of their numbers. They may be
// shared with other queries, and must not be modified.
//
// The methods must be called within document.Catch. Those that find documents leave out expired keys and fields, and abort with a
// *BuildingError if they would miss some.
type Reader struct {
	*Index
	Meter *search.Meter

	rows     store.IndexRows
	table    table.Table
	progress Progress
	expired  *expired          // Nil until it is needed.
	stored   *Stats            // Likewise. These totals include expired keys.
	pending  []string          // The keys whose updates are pending.
	checked  map[uint64]Record // The records that CheckOnly has read.
	document document.Document
}

// Read returns a Reader for one of the database's indexes.
func (d *Database) Read(ix *Index) *Reader {
	rows := d.rows.Snapshot()
	r := &Reader{Index: ix, Meter: d.meter, rows: rows, table: ix.table(rows, d.meter)}
	r.progress = readProgress(r.table)
	for key := range ix.pendingKeys(rows, d.meter) {
		r.Meter.ChargeWorking(stringBytes + len(key))
		r.pending = append(r.pending, string(key))
	}
	for _, key := range r.pending {
		if r.Load([]byte(key)) != nil { // The index lacks this document's current rows.
			r.progress.Building = true
			r.progress.readyFields = 0
			break
		}
	}
	return r
}

// Progress returns the state of the index's backfill.
func (r *Reader) Progress() Progress {
	p := r.progress
	if p.Fraction = 1; p.Building {
		tx, db := r.rows.Tx()
		p.Fraction = min(0.99, float64(p.visited)/float64(tx.Counters(db).Keys+1))
	}
	return p
}

// Require aborts with a *BuildingError unless all documents are indexed with the field. Field 0 stands for the documents as such.
func (r *Reader) Require(field int) {
	if r.progress.Building && field >= r.progress.readyFields {
		search.Abort(&BuildingError{r.Def.Name, r.Progress().Fraction})
	}
}

// Stats returns the index's totals, without the expired keys that the Reader hides. It works during a backfill.
func (r *Reader) Stats() Stats {
	stats := r.storedStats()
	stats.add(r.findExpired().stats, -1)
	return stats
}

func (r *Reader) storedStats() Stats {
	if r.stored == nil {
		r.stored = new(cachedStats(r.table.Sub(rowStats)))
	}
	return *r.stored
}

// cachedStats sums up the stripes. After a write, it reads only the stripe that has changed.
func cachedStats(stripes table.Table) Stats {
	return table.Cached(stripes, "total", func() (sum Stats, bytes int) {
		for _, share := range cachedList(stripes, func(_ *search.Meter, _ *List[Stats], d decoder) Stats { return d.stats() }).Entries {
			sum.add(share, 1)
		}
		return sum, 0
	})
}

// Failure names a key that can't be indexed.
type Failure struct{ Key, Reason string }

// LastFailure returns the latest failure whose key still can't be indexed.
func (r *Reader) LastFailure() (Failure, bool) {
	for _, value := range r.table.Sub(rowFailure).Scan(nil, nil) {
		d := decoder(value)
		return Failure{string(d.string()), string(d.string())}, true
	}
	return Failure{}, false
}

// Number returns the number of the document at key.
func (r *Reader) Number(key []byte) (uint64, bool) {
	r.Require(0)
	found, _ := readReceipt(r.table, key)
	return found.number, found.state >= indexed && !contains(r.findExpired().docs, found.number)
}

// LoadIndexed is like Load, but returns nil unless the index has the document.
func (r *Reader) LoadIndexed(key []byte) *document.Document {
	r.Require(0)
	if found, _ := readReceipt(r.table, key); found.state < indexed {
		return nil
	}
	return r.Load(key)
}

// Load returns the document at key, or nil. It is valid until the next call of Load or Value.
func (r *Reader) Load(key []byte) *document.Document {
	if !r.document.Open(r.rows, r.Meter, key, r.Def) {
		return nil
	}
	return &r.document
}

// Value returns the value by which a field sorts a document: its first value, or a missing one. As in Redis, a string is in lower
// case if the field is SORTABLE without UNF.
func (r *Reader) Value(doc uint64, record *Record, field int) expr.Value {
	r.Require(field)
	f := &r.Def.Fields[field]
	marker, data := record.value(field)
	switch {
	case marker == valueNone || contains(r.findExpired().fields[field], doc):
		return expr.Value{}
	case marker == valueNumber || marker == valueNumbers:
		return expr.Number(data.float())
	case marker == valueInKey:
		var loaded fieldValues
		if d := r.Load(record.Key); d != nil {
			loaded, _ = r.extractField(d, field) // An indexed document has no invalid value.
		}
		if len(loaded.values) == 0 {
			return expr.Value{}
		}
		data = loaded.values[0]
	}
	if f.Sortable && !f.Unnormalized && f.Type != schema.Geo {
		data = analysis.Lower(nil, data)
	}
	return expr.String(string(data))
}

// VectorField returns a VECTOR field and its rows.
func (r *Reader) VectorField(field int) (vector.Field, table.Table) { return r.vectors(r.table, field) }

// VectorFilter completes the filter for a query of a VECTOR field, so that it leaves out what has expired.
func (r *Reader) VectorFilter(field int, filter vector.Filter) vector.Filter {
	r.Require(field)
	hidden := r.hidden(field)
	filter.Except = hidden
	filter.Mask = r.mask(nil)
	filter.Documents = r.storedStats().Docs
	isPartitioned := r.Def.Fields[field].Vector.Algorithm == schema.HNSW
	if isPartitioned && !filter.Restricted && filter.LeavesFew() {
		filter.Restricted = true
		filter.Only = r.memoizedDocs(appendField(nil, memoVisible, field), len(hidden), func() []uint64 {
			return docset.Subtract(r.Meter, r.All(), hidden)
		})
	}
	return filter
}

func contains(docs []uint64, doc uint64) bool {
	_, found := slices.BinarySearch(docs, doc)
	return found
}
