package index

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"strconv"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/analysis"
	"github.com/atolldb/atoll/datanode/internal/search/document"
	"github.com/atolldb/atoll/datanode/internal/search/expr"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
	"github.com/atolldb/atoll/datanode/internal/value/jsondoc"
)

// The limits of a document in one index. They keep the transaction that writes or deletes it small enough to commit.
const (
	ValueBytesMax = 16 << 20 // The total size of its indexed values.
	PostingsMax   = 100_000  // Its distinct words and stems. The same limit applies to its tags and numbers.
	TermBytesMax  = 64 << 10 // The length of a word or a tag.
	VectorsMax    = 1024     // The vectors in one field.
)

// source is what an index uses of a document.
type source struct {
	fields   []fieldValues
	language string
	score    float64
}

// fieldValues are the values of one field, as a hash would store them. A JSON null or empty array is present without values.
type fieldValues struct {
	present bool
	values  [][]byte
}

// passesFilter reports whether a document satisfies the index's FILTER.
func (ix *Index) passesFilter(m *search.Meter, key []byte, doc *document.Document) bool {
	return ix.filter == nil || ix.Satisfies(m, ix.filter, key, doc)
}

// Satisfies reports whether a condition on the fields of a document holds.
func (ix *Index) Satisfies(m *search.Meter, condition *expr.Expr, key []byte, doc *document.Document) bool {
	values := make([]expr.Value, len(condition.Fields))
	for i, path := range condition.Fields {
		numeric := false
		if n := ix.Def.FieldNumber(path); n >= 0 {
			path, numeric = ix.Def.Fields[n].Path, ix.Def.Fields[n].Type == schema.Numeric
		}
		text, ok := doc.First(path)
		if path == "__key" {
			text, ok = key, true
		}
		x, err := parseNumber(text)
		switch {
		case !ok:
		case numeric && err == nil:
			values[i] = expr.Number(x)
		case !ix.Def.Legacy && doc.IsBoolean(path):
			values[i] = expr.JSONBoolean(string(text) == "true")
		default:
			m.ChargeWorking(len(text))
			values[i] = expr.String(string(text))
		}
	}
	return condition.Holds(m, values)
}

// LanguageOf returns the language in which a document is indexed.
func (ix *Index) LanguageOf(doc *document.Document) string {
	path := ix.Def.Special().Language
	if path == "" {
		return ix.Def.Language
	}
	isValid := analysis.IsLanguage
	if ix.Def.Legacy {
		isValid = analysis.HasStemmer
	}
	if name, ok := doc.First(path); ok && len(name) <= schema.NameBytesMax && isValid(string(name)) {
		return string(name)
	}
	return ix.Def.Language
}

// extract reads the indexed values of a document. As in Redis, an invalid language or score is replaced by the default.
func (ix *Index) extract(doc *document.Document) (s source, err error) {
	def, size := ix.Def, 0
	s = source{fields: make([]fieldValues, len(def.Fields))}
	for i := range def.Fields {
		if s.fields[i], err = ix.extractField(doc, i); err != nil {
			return s, fieldError(&def.Fields[i], err)
		}
		for _, v := range s.fields[i].values {
			size += len(v)
		}
		if size > ValueBytesMax {
			return s, fmt.Errorf("the indexed values exceed %d bytes", ValueBytesMax)
		}
	}
	s.language = ix.LanguageOf(doc)
	s.score = ix.scoreOf(doc)
	return s, nil
}

func (ix *Index) scoreOf(doc *document.Document) float64 {
	path := ix.Def.Special().Score
	if path == "" {
		return ix.Def.Score
	}
	if text, ok := doc.First(path); ok {
		if x, err := parseNumber(text); err == nil {
			return x
		}
	}
	return ix.Def.Score
}

func fieldError(f *schema.Field, err error) error { return fmt.Errorf("field '%s': %w", f.Name, err) }

func (ix *Index) extractField(doc *document.Document, field int) (out fieldValues, err error) {
	f := &ix.Def.Fields[field]
	if doc.JSON == nil {
		if value, ok := doc.Field(f.Path); ok {
			out = fieldValues{true, [][]byte{value}}
		}
		return out, nil
	}
	nodes := doc.Select(f.Path)
	out.present = len(nodes) > 0
	for _, n := range nodes {
		if f.Type == schema.Vector {
			err = out.addVector(doc, ix, field, n.Value)
		} else {
			err = out.addJSON(doc, f, n.Value, len(nodes) == 1)
		}
		if err != nil {
			return out, err
		}
	}
	return out, nil
}

// addJSON adds a value, or the elements of an array.
func (out *fieldValues) addJSON(doc *document.Document, f *schema.Field, v jsondoc.Value, mayBeArray bool) error {
	accepted := jsondoc.String
	if f.Type == schema.Numeric {
		accepted = jsondoc.Numeric
	} else if f.Type == schema.Tag {
		accepted |= jsondoc.Bool
	}
	switch {
	case v.Is(jsondoc.Null):
	case v.Is(accepted):
		out.values = append(jsondoc.Grow(&doc.Evaluator.Scanner, out.values, 1), doc.Text(v))
	case v.Is(jsondoc.Array) && mayBeArray:
		for _, item := range doc.Evaluator.Items(v) {
			if err := out.addJSON(doc, f, item, false); err != nil {
				return err
			}
		}
	default:
		return fmt.Errorf("a %s field can't index a JSON %s", f.Type, doc.Evaluator.TypeName(v))
	}
	return nil
}

var errNoVector = errors.New("a vector must be an array of numbers")

func (out *fieldValues) addVector(doc *document.Document, ix *Index, field int, v jsondoc.Value) error {
	switch {
	case v.Is(jsondoc.Null):
		return nil
	case !v.Is(jsondoc.Array):
		return errNoVector
	case len(out.values) == VectorsMax:
		return fmt.Errorf("more than %d vectors", VectorsMax)
	}
	f, dimensions, count := ix.vectorField(field), ix.Def.Fields[field].Vector.Dimensions, 0
	blob := jsondoc.Grow(&doc.Evaluator.Scanner, []byte(nil), dimensions*len(f.AppendElement(nil, 0)))
	for _, item := range doc.Evaluator.Items(v) {
		if !item.Is(jsondoc.Numeric) {
			return errNoVector
		}
		if count++; count <= dimensions {
			blob = f.AppendElement(blob, doc.Evaluator.Number(item).Float)
		}
	}
	if count != dimensions {
		return fmt.Errorf("the vector has %d elements, but the field has %d dimensions", count, dimensions)
	}
	out.values = append(out.values, blob)
	return nil
}

// numberBytesMax exceeds the length of any number that a client would write.
const numberBytesMax = 1024

func parseNumber(text []byte) (float64, error) {
	if len(text) <= numberBytesMax {
		if x, err := strconv.ParseFloat(string(text), 64); err == nil && !math.IsNaN(x) {
			return x, nil
		}
	}
	return 0, fmt.Errorf("invalid numeric value %.64q", text)
}

// parseGeohash parses a longitude and a latitude with a comma or a space between them.
func parseGeohash(text []byte) (float64, error) {
	if at := bytes.IndexAny(text, ", "); at >= 0 {
		lon, lonErr := parseNumber(text[:at])
		lat, latErr := parseNumber(bytes.TrimSpace(text[at+1:]))
		if p := (datatype.GeoPoint{Lon: lon, Lat: lat}); lonErr == nil && latErr == nil && p.Valid() {
			return p.Score(), nil
		}
	}
	return 0, fmt.Errorf("invalid position %.64q: expected longitude,latitude", text)
}
