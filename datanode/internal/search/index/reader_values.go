package index

import (
	"iter"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/table"
)

// docsIn returns the documents that name the rows of a list.
func (r *Reader) docsIn(prefix []byte) []uint64 {
	list := r.table.Sub(prefix...)
	return table.Cached(list, "docs", func() (docs []uint64, bytes int) {
		for name := range list.Scan(nil, nil) {
			docs = append(search.Grow(r.Meter, docs, 1), table.Number(name))
		}
		return docs, 8 * cap(docs)
	})
}

// All returns all documents.
func (r *Reader) All() []uint64 {
	r.Require(0)
	return r.without(r.docsIn([]byte{rowRecord}), r.findExpired().docs)
}

// Tag returns the documents that have a tag, which must be in the form that analysis.Tags yields.
func (r *Reader) Tag(field int, tag string) []uint64 {
	r.Require(field)
	return r.without(r.docsIn(appendTerm(appendField(nil, rowTag, field), []byte(tag))), r.hidden(field))
}

// Tags yields the field's tags that have a prefix, in order. All documents with such a tag may have expired.
func (r *Reader) Tags(field int, prefix string) iter.Seq[string] {
	r.Require(field)
	return distinctTerms(r.table.Sub(appendField(nil, rowTag, field)...), prefix)
}

// Missing returns the documents that lack a field with INDEXMISSING.
func (r *Reader) Missing(field int) []uint64 {
	r.Require(field)
	e := r.findExpired()
	return r.union(r.without(r.docsIn(appendField(nil, rowMissing, field)), e.docs), e.fields[field])
}

// Numbers yields the field's values within bounds, in ascending order, each with its document. A document may have several.
func (r *Reader) Numbers(field int, bounds datatype.ScoreRange) iter.Seq2[float64, uint64] {
	r.Require(field)
	from, to, hidden := orderedBits(bounds.Min), orderedBits(bounds.Max), r.hidden(field)
	if bounds.MinOpen {
		from++
	}
	if !bounds.MaxOpen {
		to++
	}
	return func(yield func(float64, uint64) bool) {
		for name := range r.table.Sub(appendField(nil, rowNumber, field)...).Scan(table.Name(from), table.Name(to)) {
			d := decoder(name)
			if x, doc := fromOrderedBits(d.fixed()), d.fixed(); !contains(hidden, doc) && !yield(x, doc) {
				return
			}
		}
	}
}

// Range returns the documents that have a number within bounds.
func (r *Reader) Range(field int, bounds datatype.ScoreRange) (docs []uint64) {
	for _, doc := range r.Numbers(field, bounds) {
		docs = append(search.Grow(r.Meter, docs, 1), doc)
	}
	return r.sorted(docs)
}

// Near returns the documents that have a position within a circle.
func (r *Reader) Near(field int, center datatype.GeoPoint, radiusMeters float64) (docs []uint64) {
	area := datatype.GeoArea{Center: center, Radius: radiusMeters, Unit: 1}
	for _, cells := range area.ScoreRanges() {
		for geohash, doc := range r.Numbers(field, cells) {
			r.Meter.Spend(4)
			if _, inside := area.DistanceIfInside(datatype.GeoPosition(geohash)); inside {
				docs = append(search.Grow(r.Meter, docs, 1), doc)
			}
		}
	}
	return r.sorted(docs)
}
