package index

import (
	"slices"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/document"
)

// expired lists what has expired, but stays in the index until the sweeper deletes it. That usually takes less than a second.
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
	for key := range r.rows.DueKeys {
		if r.Meter.Spend(1); r.Def.Covers(key) {
			e.add(r, key)
		}
	}
	slices.Sort(e.docs)
	for _, docs := range e.fields {
		slices.Sort(docs)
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
	return r.union(e.docs, e.fields[field])
}

// union returns the documents that are in a set, or among a few others.
func (r *Reader) union(docs, few []uint64) []uint64 {
	if len(few) == 0 {
		return docs
	}
	return r.sorted(append(append(search.Grow(r.Meter, []uint64(nil), len(docs)+len(few)), docs...), few...))
}

// without returns the documents that are in a set, and not among a few others.
func (r *Reader) without(docs, few []uint64) []uint64 {
	if len(few) == 0 {
		return docs
	}
	r.Meter.Spend(len(docs) / 8)
	docs = append(search.Grow(r.Meter, []uint64(nil), len(docs)), docs...)
	return slices.DeleteFunc(docs, func(doc uint64) bool { return contains(few, doc) })
}

func (r *Reader) sorted(docs []uint64) []uint64 {
	r.Meter.Spend(len(docs))
	slices.Sort(docs)
	return slices.Compact(docs)
}
