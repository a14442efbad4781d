package query

import (
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/internal/search/schema"
)

// hint is an option that tunes Redis' search of its graphs. Only EF_RUNTIME and EPSILON have an effect.
type hint struct{ name, value string }

var hintChecks = map[string]func(value string) bool{
	"EF_RUNTIME":    isPositive,
	"EPSILON":       isPositive,
	"BATCH_SIZE":    isPositive,
	"SHARD_K_RATIO": isPositive,
	"HYBRID_POLICY": func(v string) bool { return strings.EqualFold(v, "BATCHES") || strings.EqualFold(v, "ADHOC_BF") },
}

func isPositive(text string) bool {
	value, ok := parseNumber(text)
	return ok && value > 0
}

// nearest parses the rest of filter=>[KNN k @field $vector ...].
func (p *parser) nearest(filter *Node) *Node {
	if p.expect('['); !p.atKeyword("KNN") {
		p.token.fail("Syntax error: Expecting Vector Similarity command")
	}
	p.next()
	t := p.token
	text := p.value()
	k, err := strconv.Atoi(text)
	if err != nil || k < 0 {
		failNumber(text, t)
	}
	n := p.vectorNode(Nearest, p.expect(fieldName))
	n.Children, n.Vector.K = []*Node{filter}, k
	for p.token.symbol == word {
		if name := p.next().text; strings.EqualFold(name, "AS") {
			n.Vector.setYield(p.value())
		} else {
			n.Vector.addHint(name, p.value())
		}
	}
	if p.expect(']'); p.accept(arrow) {
		p.attributes(n)
	}
	if n.Vector.Yield == "" {
		n.Vector.Yield = "__" + p.def.Fields[n.Field].Name + "_score"
	}
	return n
}

// within parses VECTOR_RANGE radius $vector.
func (p *parser) within(name token) *Node {
	p.next()
	radius := p.bound().Value
	if radius < 0 {
		fail("Error parsing vector similarity query: negative radius (%g) given in a range query", radius)
	}
	n := p.vectorNode(Within, name)
	n.Vector.Radius = radius
	return n
}

// vectorNode parses the parameter that holds a clause's vector.
func (p *parser) vectorNode(kind Kind, name token) *Node {
	n := p.fieldNode(kind, name, schema.Vector)
	t := p.expect(param)
	n.Vector = &Vector{Blob: p.lookUp(t), param: t.text}
	p.vectors = append(p.vectors, n.Vector)
	return n
}

func (v *Vector) setYield(name string) {
	if v.Yield != "" {
		fail("Distance field was specified twice for vector query: %.100s and %.100s", v.Yield, name)
	}
	v.Yield = name
}

func (v *Vector) addHint(name, value string) {
	const context = "Error parsing vector similarity parameters: "
	switch check := hintChecks[strings.ToUpper(name)]; {
	case check == nil:
		fail(context + "Invalid option")
	case !check(value):
		fail(context + "Invalid value was given")
	case slices.ContainsFunc(v.hints, func(h hint) bool { return strings.EqualFold(h.name, name) }):
		fail(context + "Parameter was specified twice")
	}
	v.hints = append(v.hints, hint{name, value})
	switch number, _ := parseNumber(value); strings.ToUpper(name) {
	case "EF_RUNTIME":
		v.EFRuntime = int(min(number, math.MaxInt32))
	case "EPSILON":
		v.Epsilon = number
	}
}

func (p *parser) distanceNames() (names []string) {
	for _, v := range p.vectors {
		switch {
		case v.Yield == "":
			continue
		case p.def.FieldNumber(v.Yield) >= 0:
			fail("Property `%.100s` already exists in schema", v.Yield)
		case slices.Contains(names, v.Yield):
			fail("Property `%.100s` specified more than once", v.Yield)
		case len(names) == DistancesMax:
			fail("Query yields too many distances: the limit is %d", DistancesMax)
		}
		names = append(names, v.Yield)
	}
	return names
}

// WithVector returns the query for the matches of q that also satisfy a vector clause. kind is Nearest or Within. q must have no
// vector clause, and v must yield its distance.
func (q *Query) WithVector(kind Kind, field int, v *Vector) *Query {
	root := &Node{Kind: kind, Weight: 1, Field: field, Vector: v}
	if kind == Nearest {
		root.Children = []*Node{q.Root}
	} else if q.Root.Kind != All {
		root = &Node{Kind: And, Weight: 1, Slop: AnySlop, Children: []*Node{q.Root, root}}
	}
	return &Query{Root: root, Distances: []string{v.Yield}, def: q.def, meter: q.meter}
}

// HasVector reports whether n is or contains a vector clause.
func (n *Node) HasVector() bool {
	return n.Vector != nil || slices.ContainsFunc(n.Children, (*Node).HasVector)
}
