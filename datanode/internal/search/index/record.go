package index

import "github.com/atolldb/atoll/datanode/internal/search/schema"

// Record is what a query can learn about a document without loading it. Its slices are valid as long as the row that it was read from.
type Record struct {
	Key   []byte
	Score float64
	textSize
	values decoder // For each field, one of the markers below and its data.
}

const (
	valueNone    = iota
	valueNumber  // 8 bytes follow.
	valueString  // A string follows.
	valueInKey   // The value must be loaded from the document.
	valueNumbers // Like valueNumber, but the field has further values.
)

// recordValueBytesMax is the length of the longest tag or sortable text that a record holds.
const recordValueBytesMax = 128

// encodeRecord returns a document's record, with the first value of each field by which results are likely to be sorted.
func (ix *Index) encodeRecord(key []byte, s *source, size textSize) []byte {
	b := appendFloat(appendString(make([]byte, 0, 128), key), s.score)
	b = appendInt(appendInt(b, size.Length), size.FrequencyMax)
	for i, field := range s.fields {
		switch f := &ix.Def.Fields[i]; {
		case len(field.values) == 0:
			b = append(b, valueNone)
		case f.Type == schema.Numeric:
			x, _ := parseNumber(field.values[0]) // valuePostings has checked it.
			marker := byte(valueNumber)
			if len(field.values) > 1 {
				marker = valueNumbers
			}
			b = appendFloat(append(b, marker), x)
		case (f.Sortable || f.Type == schema.Tag) && len(field.values[0]) <= recordValueBytesMax:
			b = appendString(append(b, valueString), field.values[0])
		default:
			b = append(b, valueInKey)
		}
	}
	return b
}

func decodeRecord(d decoder) (r Record) {
	r.Key, r.Score, r.Length, r.FrequencyMax = d.string(), d.float(), d.int(), d.int()
	r.values = d
	return r
}

// value returns the marker and the data of a field.
func (r *Record) value(field int) (marker int, data decoder) {
	for d := r.values; len(d) > 0; field-- {
		switch marker, data = d.int(), nil; marker {
		case valueNumber, valueNumbers:
			data = d.take(8)
		case valueString:
			data = d.string()
		}
		if field == 0 {
			return marker, data
		}
	}
	return valueNone, nil // FT.ALTER has added the field without a scan.
}
