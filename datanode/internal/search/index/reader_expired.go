package index

import (
	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/docset"
	"github.com/atolldb/atoll/datanode/internal/search/document"
)

// expired lists what has expired, but stays in the index until the sweeper deletes it. That usually takes less than a second.
// It also lists the deleted keys whose updates are pending.
type expired struct {
	docs   []uint64
	stats  Stats            // The share of these keys in the totals.
	fields map[int][]uint64 // For each field, the documents in which only that hash field has expired.
}

func (r *Reader) findExpired() *expired {
	if r.expired != nil {
		return r.expired
	}
	e := new(expired)
	pending := map[string]bool{}
	for key := range r.pendingKeys(r.rows, r.Meter) {
		r.Meter.ChargeWorking(len(key))
		pending[string(key)] = true
		e.add(r, key)
	}
	for key := range r.rows.DueKeys {
		r.Meter.Spend(1)
		if r.Def.Covers(key) && !pending[string(key)] {
			e.add(r, key)
		}
	}
	e.docs = docset.Of(r.Meter, e.docs)
	for field, docs := range e.fields {
		e.fields[field] = docset.Of(r.Meter, docs)
	}
	r.expired = e
	return e
}

func (e *expired) add(r *Reader, key []byte) {
	found, _ := readReceipt(r.table, key)
	if found.state == absent {
		return
	}
	doc := r.Load(key)
	if doc == nil {
		e.docs = append(search.Grow(r.Meter, e.docs, 1), found.number)
		e.stats.add(found.stats(), 1)
	} else if !r.Def.JSON && found.state >= indexed {
		e.addFields(r, doc, found.number)
	}
}

// addFields also lists the fields that the hash never had, which is harmless.
func (e *expired) addFields(r *Reader, doc *document.Document, number uint64) {
	if e.fields == nil {
		e.fields = map[int][]uint64{}
	}
	for i := range r.Def.Fields {
		if _, ok := doc.Field(r.Def.Fields[i].Path); !ok {
			e.fields[i] = append(search.Grow(r.Meter, e.fields[i], 1), number)
		}
	}
}

// hidden returns the documents whose rows for a field don't count.
func (r *Reader) hidden(field int) []uint64 {
	e := r.findExpired()
	return docset.Union(r.Meter, e.docs, e.fields[field])
}
