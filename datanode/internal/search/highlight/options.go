package highlight

import (
	"math"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
)

// Options are the HIGHLIGHT and SUMMARIZE clauses of a query. The zero value has none.
type Options struct {
	all    style
	fields map[int]style // For the fields that a clause names, by their numbers.
}

// style says how a field is shown. Either part may be nil.
type style struct {
	tags    *tags
	summary *summary
}

// or fills the parts that s lacks from other.
func (s style) or(other style) style {
	if s.tags == nil {
		s.tags = other.tags
	}
	if s.summary == nil {
		s.summary = other.summary
	}
	return s
}

type tags struct{ open, close []byte }

type summary struct {
	fragments    int
	contextWords int
	separator    []byte
}

// IsEmpty reports whether there is no clause.
func (o *Options) IsEmpty() bool { return o.all == style{} && len(o.fields) == 0 }

// Accept reads a clause if the arguments continue with one, and reports whether they did. It may call search.Abort.
func (o *Options) Accept(a *search.Args, def *schema.Index, m *search.Meter) bool {
	var names [][]byte
	var s style
	switch {
	case a.Accept("HIGHLIGHT"):
		names = readFields(a, "HIGHLIGHT")
		s.tags = readTags(a)
	case a.Accept("SUMMARIZE"):
		names = readFields(a, "SUMMARIZE")
		s.summary = readSummary(a)
	default:
		return false
	}
	if len(names) == 0 {
		o.all = s.or(o.all)
	} else if o.fields == nil {
		o.fields = map[int]style{}
	}
	for _, name := range names {
		m.Spend(1 + len(def.Fields)/16)
		field := slices.IndexFunc(def.Fields, func(f schema.Field) bool { return f.Name == string(name) })
		if field < 0 {
			search.Abort(search.Errorf("Property `%.100s` is not in schema", name))
		}
		o.fields[field] = s.or(o.fields[field])
	}
	return true
}

func readFields(a *search.Args, clause string) [][]byte {
	if !a.Accept("FIELDS") {
		return nil
	}
	return a.List(clause, schema.FieldsMax)
}

func readTags(a *search.Args) *tags {
	if a.Accept("TAGS") {
		return &tags{a.Bytes("HIGHLIGHT"), a.Bytes("HIGHLIGHT")}
	}
	return &tags{[]byte("<b>"), []byte("</b>")}
}

func readSummary(a *search.Args) *summary {
	s := &summary{fragments: 3, contextWords: 20, separator: []byte("... ")}
	for {
		switch {
		case a.Accept("FRAGS"):
			s.fragments = a.Int("FRAGS", 0, math.MaxUint16)
		case a.Accept("LEN"):
			s.contextWords = a.Int("LEN", 0, math.MaxInt32)
		case a.Accept("SEPARATOR"):
			s.separator = a.Bytes("SEPARATOR")
		default:
			return s
		}
	}
}
