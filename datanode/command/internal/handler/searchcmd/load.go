package searchcmd

import (
	"strings"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/document"
	"github.com/atolldb/atoll/datanode/internal/search/expr"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
	"github.com/atolldb/atoll/datanode/internal/value/jsondoc"
)

// keyPath stands for a document's key in RETURN and LOAD, and rootPath for a whole JSON document.
const keyPath, rootPath = "__key", "$"

// loader reads one field or JSON path from documents. Values that it returns are not charged to a meter.
type loader struct {
	path       string
	inSchema   bool
	numeric    bool // The schema declares the field as NUMERIC.
	allMatches bool // From dialect 3, a JSON path is returned as the array of its matches.
}

// newLoader returns the loader of the schema's field with that name, or else of the hash field or JSON path.
func newLoader(def *schema.Index, name string, dialect int) loader {
	l := loader{path: name, allMatches: def.JSON && dialect >= 3}
	if i := def.FieldNumber(name); i >= 0 {
		l.path, l.numeric = def.Fields[i].Path, def.Fields[i].Type == schema.Numeric
		l.inSchema = true
	}
	return l
}

func (l loader) matches(d *document.Document) []jsondoc.Node {
	if !l.inSchema && !strings.HasPrefix(l.path, rootPath) {
		return nil
	}
	return d.Select(l.path)
}

// loaded is a value that may still refer to its document. A string is left in text, so that a reply needs no copy of it.
type loaded struct {
	isText bool
	isJSON bool   // The text is that of a JSON array or object.
	text   []byte // A string, or the digits of an integer, which a float64 may have rounded.
	other  expr.Value
}

func (v loaded) missing() bool { return !v.isText && v.other.Kind() == expr.KindMissing }

// value returns a copy that outlives the document.
func (v loaded) value() expr.Value {
	if v.isText {
		return expr.String(string(v.text))
	}
	return v.other
}

// first returns the hash's field, or the path's first match. JSON's booleans are numbers, and its arrays and objects are text.
func (l loader) first(d *document.Document) loaded {
	if d.JSON == nil {
		text, ok := d.Field(l.path)
		if ok && l.numeric {
			return numberOrText(text)
		}
		return loaded{isText: ok, text: text}
	}
	nodes := l.matches(d)
	if len(nodes) == 0 {
		return loaded{}
	}
	switch v := nodes[0].Value; {
	case v.Is(jsondoc.Null):
		return loaded{other: expr.Null()}
	case v.Is(jsondoc.Bool):
		return loaded{other: expr.Bool(v.True())}
	case v.Is(jsondoc.Object|jsondoc.Array) && nodes[0].Depth == 0:
		return loaded{isText: true, isJSON: true, text: v} // The root needs no scan for its end.
	case v.Is(jsondoc.Object | jsondoc.Array | jsondoc.String):
		return loaded{isText: true, isJSON: !v.Is(jsondoc.String), text: d.Text(v)}
	default:
		return numberOrText(d.Text(v))
	}
}

func numberOrText(text []byte) loaded {
	if n, ok := datatype.ParseInt(text); ok {
		return loaded{text: text, other: expr.Number(float64(n))}
	}
	if x, ok := datatype.ParseFloat(text); ok {
		return loaded{other: expr.Number(x)}
	}
	return loaded{isText: true, text: text}
}

// shown returns the value in the form that replies use. It may use *buffer, whose growth it charges to m.
func (l loader) shown(d *document.Document, m *search.Meter, buffer *[]byte) loaded {
	if !l.allMatches {
		return l.first(d)
	}
	text, separator := (*buffer)[:0], byte('[')
	for _, node := range l.matches(d) {
		element := d.Evaluator.TrimTrailingText(node.Value)
		text = append(append(search.Grow(m, text, len(element)+2), separator), element...)
		separator = ','
	}
	if len(text) == 0 {
		return loaded{}
	}
	*buffer = append(text, ']')
	return loaded{isText: true, text: *buffer}
}

// field writes an entry, unless the value is missing.
func (m *mapWriter) field(name string, v loaded) {
	switch {
	case v.missing():
	case v.isText || len(v.text) > 0:
		m.key(name).Bulk(v.text)
	case v.other.IsNull():
		m.key(name).Null()
	default:
		m.text(name, v.other.Text())
	}
}

// hashFields writes the fields of a hash for which show returns true, with the value that it returns. As in Redis, it leaves out the
// fields that hold the document's language, score and payload.
func (m *mapWriter) hashFields(def *schema.Index, d *document.Document, show func(name, value []byte) ([]byte, bool)) {
	special := def.Special()
	for name, stored := range d.Fields {
		isSpecial := string(name) == special.Language || string(name) == special.Score || string(name) == special.Payload
		if isSpecial && len(name) > 0 {
			continue
		}
		value, isShown := show(name, stored)
		if !isShown {
			continue
		}
		m.entries++
		m.out.Bulk(name)
		if m.out.Bulk(value); m.out.Overflowed() {
			return
		}
	}
}
