package query

import (
	"cmp"
	"fmt"
	"math"
	"strings"

	"github.com/atolldb/atoll/datanode/internal/search"
)

// Explain returns the reply of FT.EXPLAIN: the tree in Redis' notation, with one node per line. It may call search.Abort.
func Explain(q *Query) string {
	e := explainer{Query: q}
	e.node(q.Root)
	return string(e.out)
}

type explainer struct {
	*Query
	out   []byte
	depth int
}

var (
	operatorTitles = map[Kind]string{And: "INTERSECT ", Phrase: "EXACT ", Or: "UNION ", Not: "NOT", Optional: "OPTIONAL"}
	patternFormats = map[Kind]string{Prefix: "PREFIX{%s*}", Suffix: "SUFFIX{*%s}", Infix: "INFIX{*%s*}", Wildcard: "WILDCARD{%s}", Fuzzy: "FUZZY{%s}"}
)

func (e *explainer) printf(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	e.meter.Spend(1 + len(text)/64)
	e.out = append(search.Grow(e.meter, e.out, len(text)), text...)
}

func (e *explainer) name(field int) string { return e.def.Fields[field].Name }

func (e *explainer) node(n *Node) {
	if n.Stem != "" {
		n = expandStem(n)
	}
	e.printf("%*s", 2*e.depth, "")
	e.scope(n.Scope)
	switch n.Kind {
	case Nothing:
		e.printf("<empty>")
	case All:
		e.printf("<WILDCARD>")
	case And, Phrase, Or, Not, Optional:
		e.block(operatorTitles[n.Kind], n)
	case Term:
		e.printf("%s", cmp.Or(n.Text, `""`))
	case Prefix, Suffix, Infix, Wildcard, Fuzzy:
		e.printf(patternFormats[n.Kind], n.Text)
	case Tags:
		e.block("TAG:@"+e.name(n.Field)+" ", n)
	case Range:
		low, high := n.Interval.Min, n.Interval.Max
		e.printf("NUMERIC {%s %s @%s %s %s}", low.text(), low.operator(), e.name(n.Field), high.operator(), high.text())
	case Near:
		e.printf("GEO %s:{%f,%f --> %f %s}", e.name(n.Field), n.Circle.Longitude, n.Circle.Latitude, n.Circle.Radius, n.Circle.Unit)
	case Missing:
		e.printf("ISMISSING{%s}", e.name(n.Field))
	case Keys:
		e.printf("IDS {%d keys}", len(n.Keys))
	case Within, Nearest:
		e.vector(n)
	}
	e.printf("%s\n", attributeText(n))
}

// expandStem returns the union that a stemmed term stands for. A plus sign marks the words that have a stem.
func expandStem(n *Node) *Node {
	texts := []string{n.Text, "+" + n.Stem + "(expanded)"}
	if n.Stem != n.Text {
		texts = append(texts, n.Stem+"(expanded)")
	}
	union := &Node{Kind: Or, Scope: n.Scope, Weight: 1}
	for _, text := range texts {
		union.Children = append(union.Children, &Node{Kind: Term, Scope: n.Scope, Weight: 1, Text: text})
	}
	union.Children[0].Weight = n.Weight
	return union
}

func (e *explainer) scope(fields []int) {
	if fields == nil {
		return
	}
	names := make([]string, len(fields))
	for i, f := range fields {
		names[i] = e.name(f)
	}
	e.printf("@%s:", cmp.Or(strings.Join(names, "|"), "NULL"))
}

func (e *explainer) block(title string, n *Node) {
	e.printf("%s{\n", title)
	e.depth++
	for _, child := range n.Children {
		e.node(child)
	}
	e.depth--
	e.printf("%*s}", 2*e.depth, "")
}

func (e *explainer) vector(n *Node) {
	v := n.Vector
	switch {
	case n.Kind == Within:
		e.printf("VECTOR {Vectors that are within %.6g distance radius from", v.Radius)
	case n.Children[0].Kind == All:
		e.printf("VECTOR {K=%d nearest vectors to", v.K)
	default:
		e.block("VECTOR ", n)
		e.printf(" => {K=%d nearest vectors to", v.K)
	}
	e.printf(" `$%s` in vector index associated with field @%s", v.param, e.name(n.Field))
	for _, h := range v.hints {
		e.printf(", %s = %s", h.name, h.value)
	}
	if v.Yield != "" {
		e.printf(", yields distance as `%s`", v.Yield)
	}
	e.printf("}")
}

func attributeText(n *Node) string {
	var list []string
	if n.Weight != 1 {
		list = append(list, fmt.Sprintf("$weight: %.6g;", n.Weight))
	}
	if n.Kind == And && n.Slop != AnySlop {
		list = append(list, fmt.Sprintf("$slop: %d;", n.Slop))
	}
	if n.Kind == And && (n.Slop != AnySlop || n.InOrder) {
		list = append(list, fmt.Sprintf("$inorder: %t;", n.InOrder))
	}
	switch {
	case list == nil:
		return ""
	case n.Kind == Term:
		return " => {" + list[0] + "}"
	}
	return " => { " + strings.Join(list, " ") + " }"
}

func (b Bound) text() string {
	if math.IsInf(b.Value, 1) {
		return "inf"
	}
	return strings.ToLower(fmt.Sprintf("%f", b.Value))
}

func (b Bound) operator() string {
	if b.Exclusive {
		return "<"
	}
	return "<="
}
