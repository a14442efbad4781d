package query

import (
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/internal/search/schema"
)

// condition parses a condition that starts with a field's name.
func (p *parser) condition() *Node {
	name := p.next()
	if p.token.symbol == comparison {
		return p.compare(name)
	}
	if s := p.peek(); s != '{' && s != '[' {
		return p.scoped(name)
	}
	if p.expect(':'); p.next().symbol == '{' {
		return p.tags(name)
	}
	n := p.bracketed(name)
	p.expect(']')
	return n
}

// field returns the number of a field. If the index has no such field of that type, dialect 1 returns -1 and the others fail.
func (p *parser) field(name token, want schema.Type) int {
	p.Meter.Spend(len(p.def.Fields) / 16)
	switch f := p.def.FieldNumber(unescape(name.text)); {
	case f >= 0 && p.def.Fields[f].Type == want:
		return f
	case p.dialect1:
	case f < 0:
		name.fail("Unknown field")
	default:
		name.fail("Expected a " + string(want) + " field")
	}
	return -1
}

// fieldNode returns a node for a condition on a field. It matches nothing if there is no such field.
func (p *parser) fieldNode(kind Kind, name token, want schema.Type) *Node {
	n := p.node(kind)
	if n.Field, n.Scope = p.field(name, want), nil; n.Field < 0 {
		n.Kind = Nothing
	}
	return n
}

// tags parses the rest of @name:{a|b}.
func (p *parser) tags(name token) *Node {
	n := p.fieldNode(Tags, name, schema.Tag)
	for more := true; more; more = p.accept('|') {
		tag := p.tag()
		if n.Kind == Nothing {
			continue
		}
		f := &p.def.Fields[n.Field]
		if tag.Text == "" && !f.IndexEmpty {
			fail(emptyNotIndexed)
		}
		if tag.Scope = nil; !f.CaseSensitive {
			tag.Text = p.fold(tag.Text)
		}
		n.Children = append(n.Children, tag)
	}
	p.expect('}')
	return n
}

// tag parses a pattern, or words that form one tag with single spaces between them.
func (p *parser) tag() *Node {
	if p.token.symbol == pattern {
		n, _ := p.pattern()
		return n
	}
	text := []byte(unescape(p.value()))
	for p.atValue() {
		text = append(append(text, ' '), unescape(p.value())...)
	}
	n := p.node(Term)
	n.Text = string(text)
	return n
}

// bracketed parses what stands between the brackets of @name:[...].
func (p *parser) bracketed(name token) *Node {
	if p.atKeyword("VECTOR_RANGE") && !p.dialect1 {
		return p.within(name)
	}
	if slices.ContainsFunc([]string{"WITHIN", "CONTAINS", "INTERSECTS", "DISJOINT"}, p.atKeyword) {
		fail("GEOSHAPE queries (%s) are not supported", strings.ToUpper(p.token.text))
	}
	first := p.bound()
	if p.token.symbol == ']' && !p.dialect1 && !first.Exclusive {
		return p.inRange(name, Interval{first, first})
	}
	second := p.bound()
	if p.token.symbol == ']' {
		return p.inRange(name, Interval{first, second})
	}
	return p.near(name, newCircle(first.Value, second.Value, p.bound().Value, p.value()))
}

// compare parses the rest of a condition such as @name>=1.
func (p *parser) compare(name token) *Node {
	operator := p.next().text
	if p.token.symbol == '(' {
		p.token.fail(syntaxError)
	}
	b := Bound{Value: p.bound().Value, Exclusive: len(operator) == 1}
	switch operator[0] {
	case '<':
		return p.inRange(name, Interval{Bound{Value: math.Inf(-1)}, b})
	case '>':
		return p.inRange(name, Interval{b, Bound{Value: math.Inf(1)}})
	case '!':
		return p.wrap(Not, p.inRange(name, Interval{b, b}))
	}
	return p.inRange(name, Interval{b, b})
}

// bound parses a number or a parameter, which is exclusive after a parenthesis.
func (p *parser) bound() Bound {
	exclusive, sign := p.accept('('), 1.0
	if p.accept('-') {
		sign = -1
	}
	t := p.token
	if !p.accept(param) {
		p.expect(number)
	}
	text, parenthesis := strings.CutPrefix(p.resolve(t), "(")
	value, ok := parseNumber(text)
	if !ok {
		failNumber(text, t)
	}
	return Bound{sign * value, exclusive || parenthesis}
}

func parseNumber(text string) (float64, bool) {
	value, err := strconv.ParseFloat(text, 64)
	return value, (err == nil || errors.Is(err, strconv.ErrRange)) && !math.IsNaN(value)
}

func failNumber(text string, t token) {
	if !t.isParam {
		t.fail(syntaxError)
	}
	fail("Invalid numeric value (%.100s) for parameter `%.100s`", text, t.text)
}

func (p *parser) inRange(name token, i Interval) *Node {
	n := p.fieldNode(Range, name, schema.Numeric)
	n.Interval = &i
	return n
}

func (p *parser) near(name token, c *Circle) *Node {
	n := p.fieldNode(Near, name, schema.Geo)
	n.Circle = c
	return n
}

func newCircle(longitude, latitude, radius float64, unit string) *Circle {
	switch unit = strings.ToLower(unit); {
	case unitMeters[unit] == 0:
		fail("Invalid GeoFilter unit")
	case math.Abs(longitude) > 180 || math.Abs(latitude) > 90:
		fail("Invalid GeoFilter lat/lon")
	case radius <= 0:
		fail("Invalid GeoFilter radius")
	}
	return &Circle{longitude, latitude, radius, unit}
}

// missing parses ismissing(@name).
func (p *parser) missing() *Node {
	p.next()
	p.expect('(')
	name := p.expect(fieldName)
	p.expect(')')
	n := p.node(Missing)
	if n.Field = p.def.FieldNumber(unescape(name.text)); n.Field < 0 {
		name.fail("Unknown field")
	}
	if !p.def.Fields[n.Field].IndexMissing {
		name.fail("'ismissing' requires defining the field with 'INDEXMISSING'")
	}
	return n
}
