package query

import (
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/analysis"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
)

const (
	keysMax    = 1 << 20
	paramBytes = 96 // The memory that a parameter takes in a map, without its name.
)

// Options are the options of a command that change the meaning of its query. The zero value has the defaults.
type Options struct {
	Meter *search.Meter // May be nil.

	Dialect     int // 0 means 1. Dialects 3 and 4 have the syntax of 2.
	Params      map[string][]byte
	Verbatim    bool // Terms aren't stemmed.
	NoStopWords bool
	Language    string // Empty for that of the index.
	Slop        *int
	InOrder     bool
	InFields    [][]byte
	InKeys      [][]byte // Nil for all keys.

	filters []filter
}

// filter is a FILTER or GEOFILTER option. It has either an interval or a circle.
type filter struct {
	field    string
	interval *Interval
	circle   *Circle
}

// Accept reads the next option of a if it is one of Options, and reports whether it was. It may call search.Abort.
func (o *Options) Accept(a *search.Args) bool {
	switch {
	case a.Accept("DIALECT"):
		o.readDialect(a)
	case a.Accept("PARAMS"):
		o.readParams(a.List("PARAMS", 2*NodesMax))
	case a.Accept("VERBATIM"):
		o.Verbatim = true
	case a.Accept("NOSTOPWORDS"):
		o.NoStopWords = true
	case a.Accept("LANGUAGE"):
		if o.Language = a.Text("LANGUAGE"); !analysis.IsLanguage(o.Language) {
			fail("No such language")
		}
	case a.Accept("SLOP"):
		o.Slop = new(a.Int("SLOP", AnySlop, slopMax))
	case a.Accept("INORDER"):
		o.InOrder = true
	case a.Accept("INFIELDS"):
		o.InFields = a.List("INFIELDS", schema.FieldsMax)
	case a.Accept("INKEYS"):
		o.InKeys = a.List("INKEYS", keysMax)
	default:
		return false
	}
	return true
}

func (o *Options) readDialect(a *search.Args) {
	if !a.More() {
		fail("Need an argument for DIALECT")
	}
	var err error
	if o.Dialect, err = strconv.Atoi(a.Text("DIALECT")); err != nil || o.Dialect < 1 || o.Dialect > schema.DialectMax {
		fail("DIALECT requires a non negative integer >=1 and <= %d", schema.DialectMax)
	}
}

func (o *Options) readParams(list [][]byte) {
	if o.Params != nil {
		fail("Multiple PARAMS are not allowed. Parameters can be defined only once")
	}
	if len(list) == 0 || len(list)%2 != 0 {
		fail("Parameters must be specified in PARAM VALUE pairs")
	}
	o.Params = map[string][]byte{}
	for ; len(list) > 0; list = list[2:] {
		if _, found := o.Params[string(list[0])]; found {
			fail("Duplicate parameter `%.100s`", list[0])
		}
		if o.Meter != nil {
			o.Meter.ChargeWorking(paramBytes + len(list[0]))
		}
		o.Params[string(list[0])] = list[1]
	}
}

// AcceptFilter is like Accept for FILTER and GEOFILTER, which only FT.SEARCH has.
func (o *Options) AcceptFilter(a *search.Args) bool {
	var f filter
	switch {
	case a.Accept("FILTER"):
		if len(a.Rest) < 3 {
			fail("FILTER requires 3 arguments")
		}
		f.field = a.Text("FILTER")
		f.interval = &Interval{parseBound(a.Text("FILTER"), "lower"), parseBound(a.Text("FILTER"), "upper")}
	case a.Accept("GEOFILTER"):
		if len(a.Rest) < 5 {
			fail("GEOFILTER requires 5 arguments")
		}
		f.field = a.Text("GEOFILTER")
		f.circle = newCircle(a.Float("<lon>"), a.Float("<lat>"), a.Float("<radius>"), a.Text("GEOFILTER"))
	default:
		return false
	}
	if len(o.filters) == schema.FieldsMax {
		fail("Query has too many filters: the limit is %d", schema.FieldsMax)
	}
	o.filters = append(o.filters, f)
	return true
}

func parseBound(text, end string) Bound {
	text, exclusive := strings.CutPrefix(text, "(")
	value, ok := parseNumber(text)
	if !ok {
		fail("Bad %s range: %.100s", end, text)
	}
	return Bound{value, exclusive}
}

// restrict adds the conditions of FILTER, GEOFILTER and INKEYS to n.
func (p *parser) restrict(n *Node) *Node {
	for _, f := range p.filters {
		field := token{text: f.field}
		if f.circle != nil {
			n = p.join(And, n, p.near(field, f.circle))
		} else {
			n = p.join(And, n, p.inRange(field, *f.interval))
		}
	}
	if p.InKeys != nil {
		keys := p.node(Keys)
		keys.Keys = p.InKeys
		n = p.join(And, n, keys)
	}
	return n
}
