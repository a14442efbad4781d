package index

import (
	"cmp"
	"iter"
	"math"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/docset"
	"github.com/atolldb/atoll/datanode/internal/search/table"
)

// docsIn returns the documents that name the rows of a list, without the hidden ones and with the added ones.
func (r *Reader) docsIn(prefix []byte, hidden, added []uint64) []uint64 {
	docs := cachedList(r.table.Sub(prefix...), decodeNothing).Docs
	return r.memoizedDocs(prefix, len(docs)+len(added), func() []uint64 {
		return docset.Union(r.Meter, docset.Subtract(r.Meter, docs, hidden), added)
	})
}

// All returns all documents.
func (r *Reader) All() []uint64 {
	r.Require(0)
	return r.docsIn([]byte{rowRecord}, r.findExpired().docs, nil)
}

// Tag returns the documents that have a tag, which must be folded unless the field is CASESENSITIVE.
func (r *Reader) Tag(field int, tag string) []uint64 {
	r.Require(field)
	return r.docsIn(appendTerm(appendField(nil, rowTag, field), []byte(tag)), r.hidden(field), nil)
}

// Spelling returns a tag as one of its documents has it: in lower case, but not folded.
func (r *Reader) Spelling(field int, tag string, doc uint64) string {
	if r.Def.LowerCaseOnly || r.Def.Fields[field].CaseSensitive {
		return tag
	}
	spelling, _ := r.table.Get(appendFixed(appendTerm(appendField(nil, rowTag, field), []byte(tag)), doc))
	return cmp.Or(string(spelling), tag)
}

// Tags yields the field's tags that have a prefix, in order. All documents with such a tag may have expired.
func (r *Reader) Tags(field int, prefix string) iter.Seq[string] {
	r.Require(field)
	return r.terms(appendField(nil, rowTag, field), prefix, r.docsMask(r.hidden(field)))
}

// Missing returns the documents that lack a field with INDEXMISSING.
func (r *Reader) Missing(field int) []uint64 {
	r.Require(field)
	e := r.findExpired()
	return r.docsIn(appendField(nil, rowMissing, field), e.docs, e.fields[field])
}

// Numbers yields the field's values within bounds, in order, each with its document. A document may have several.
func (r *Reader) Numbers(field int, bounds datatype.ScoreRange, descending bool) iter.Seq2[float64, uint64] {
	r.Require(field)
	from, to := orderedRange(bounds)
	rows, mask := r.table.Sub(appendField(nil, rowNumber, field)...), r.docsMask(r.hidden(field))
	if descending {
		rows = rows.Reversed()
	}
	return func(yield func(float64, uint64) bool) {
		for name := range rows.ScanVisible(table.Name(from), table.Name(to), mask) {
			d := decoder(name)
			if x, doc := fromOrderedBits(d.fixed()), d.fixed(); !yield(x, doc) {
				return
			}
		}
	}
}

// Range returns the documents that have a number within bounds.
func (r *Reader) Range(field int, bounds datatype.ScoreRange) (docs []uint64) {
	for _, doc := range r.Numbers(field, bounds, false) {
		docs = append(search.Grow(r.Meter, docs, 1), doc)
	}
	return docset.Of(r.Meter, docs)
}

// RangeAmong is like Range for some documents. The size of a range isn't known in advance, so it scans the range for a part of the
// time that the documents' records would take, and then checks those instead.
func (r *Reader) RangeAmong(field int, bounds datatype.ScoreRange, among []uint64) (docs []uint64) {
	rowsMax := len(among) * rowsPerSeek / 4
	if r.usesCopy(among) {
		rowsMax = len(among) / 8
	}
	for _, doc := range r.Numbers(field, bounds, false) {
		if len(docs) == rowsMax {
			if found, ok := r.filterByRecords(field, bounds, among); ok {
				return found
			}
		}
		docs = append(search.Grow(r.Meter, docs, 1), doc)
	}
	return docset.Intersect(r.Meter, docset.Of(r.Meter, docs), among)
}

// filterByRecords returns false if a document has several numbers, and its first one isn't within bounds.
func (r *Reader) filterByRecords(field int, bounds datatype.ScoreRange, among []uint64) (docs []uint64, ok bool) {
	from, to := orderedRange(bounds)
	for i, record := range r.Records(among) {
		marker, data := record.value(field)
		if marker == valueNone {
			continue
		}
		if x := orderedBits(data.float()); from <= x && x < to {
			docs = append(search.Grow(r.Meter, docs, 1), among[i])
		} else if marker == valueNumbers {
			return nil, false
		}
	}
	return docset.Subtract(r.Meter, docs, r.hidden(field)), true
}

// orderedRange returns the half-open range of the orderedBits of the numbers within bounds.
func orderedRange(bounds datatype.ScoreRange) (from, to uint64) {
	from, to = orderedBits(bounds.Min), orderedBits(bounds.Max)
	if bounds.MinOpen {
		from++
	}
	if !bounds.MaxOpen {
		to++
	}
	return from, to
}

// Near returns the documents that have a position within a circle.
func (r *Reader) Near(field int, center datatype.GeoPoint, radiusMeters float64) (docs []uint64) {
	// Longitude 180 and the highest latitude lie just outside the grid of 52-bit geohashes, so they are no cell's neighbours.
	outsideGrid := datatype.ScoreRange{Min: 1 << 52, Max: math.Inf(1)}
	if center.Lon == 180 {
		center.Lon = -180
	}
	area := datatype.GeoArea{Center: center, Radius: radiusMeters, Unit: 1}
	for _, cells := range append(area.ScoreRanges(), outsideGrid) {
		for geohash, doc := range r.Numbers(field, cells, false) {
			r.Meter.Spend(4)
			if _, inside := area.DistanceIfInside(datatype.GeoPosition(geohash)); inside {
				docs = append(search.Grow(r.Meter, docs, 1), doc)
			}
		}
	}
	return docset.Of(r.Meter, docs)
}
