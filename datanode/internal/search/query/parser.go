package query

import (
	"cmp"
	"strings"
	"unsafe"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/analysis"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
)

// Parse parses a query for the index def. The result refers to the parameters and keys in o.
func Parse(text string, def *schema.Index, o Options) (q *Query, err error) {
	if o.Meter == nil {
		o.Meter = new(search.Meter)
	}
	p := parser{Options: o, lexer: lexer{meter: o.Meter, input: text, dialect1: o.Dialect < 2}, def: def, power: &dialect2Powers}
	if p.dialect1 {
		p.power = &dialect1Powers
	}
	p.analyzer = analysis.New(def)
	if o.NoStopWords {
		p.analyzer = p.analyzer.WithoutStopWords()
	}
	err = search.Catch(func() error {
		p.countBytes(len(text))
		p.hasUnspaced = strings.ContainsFunc(text, analysis.IsUnspaced)
		root := p.query()
		q = &Query{Root: root, Distances: p.distanceNames(), def: def, meter: o.Meter}
		return nil
	})
	return q, err
}

// parser is a precedence-climbing parser. It fails by search.Abort. A method that parses an expression returns nil if that consists
// of stop words.
type parser struct {
	Options
	lexer
	def      *schema.Index
	power    *powers
	analyzer analysis.Analyzer
	stemmer  *analysis.Stemmer

	hasUnspaced bool // The query has a character of a script without spaces.

	scope   []int // The Scope of new nodes.
	inField bool  // The current token is in the operand of @field:.
	vectors []*Vector

	bytes, depth, nodes int
	conditions          int // The operands so far that name a field.
}

// powers are the binding powers of a dialect. An operator's right operand extends until a token whose power isn't above the
// operator's.
//
// An intersection has no token of its own, so the first token of its right side decides, and in Redis these tokens differ in
// power. In dialect 1, `-a b` negates both words and `-a "b"` only the first. In dialect 2, `-a b` negates only the first and
// `-a b*` both. Applications have been written against these results.
type powers struct {
	and, or, not, optional, scope, attributes int // Of operators.
	phrase, plain, special                    int // Of the first token of an operand. Numbers, parameters and patterns are special.
}

var (
	dialect1Powers = powers{optional: 1, phrase: 2, not: 3, plain: 4, special: 4, scope: 5, and: 6, or: 7, attributes: 8}
	dialect2Powers = powers{or: 1, phrase: 2, plain: 2, not: 3, optional: 3, and: 4, attributes: 5, scope: 6, special: 7}
)

// tokenPower returns the binding power of the current token, or 0 if it can't continue an expression.
func (p *parser) tokenPower() int {
	switch p.token.symbol {
	case '|':
		return p.power.or
	case '-':
		return p.power.not
	case '~':
		return p.power.optional
	case quoted:
		return p.power.phrase
	case word, fieldName, '(':
		return p.power.plain
	case number, param, pattern, '%':
		return p.power.special
	case arrow:
		if p.dialect1 || p.peek() != '[' {
			return p.power.attributes
		}
	}
	return 0
}

func (p *parser) query() *Node {
	p.scope = p.defaultScope()
	p.next()
	var root *Node
	if p.acceptStar() {
		root = p.node(All)
	} else if p.token.symbol != end {
		root = p.expression(0)
	}
	if !p.dialect1 && p.accept(arrow) {
		root = p.nearest(p.restrict(cmp.Or(root, p.node(All))))
	} else if root != nil {
		root = p.restrict(root)
	} else {
		root = p.node(Nothing)
	}
	p.expect(end)
	return root
}

// acceptStar skips a star, which may be in parentheses except in dialect 1.
func (p *parser) acceptStar() bool {
	ahead, open := p.lexer, 0
	for !p.dialect1 && open < DepthMax && ahead.accept('(') {
		open++
	}
	if !ahead.accept('*') {
		return false
	}
	p.lexer = ahead
	for range open {
		p.expect(')')
	}
	return true
}

// expression parses the operand of an operator with the given power.
func (p *parser) expression(power int) *Node { return p.alternative(power, ordinary) }

// place is the position of an operand in a union. In dialect 2, Redis reads `a|b @f:x` as `a|(b @f:x)`, but `a|b|c @f:x` as
// `(a|b|c) @f:x`. Reading both alike would let documents pass an application's filter.
type place uint8

const (
	ordinary       place = iota
	afterCondition       // From the third alternative on, plain text takes the alternatives that follow it.
	afterTwoTexts        // Plain text ends before a field.
)

func (p *parser) alternative(power int, at place) *Node {
	if p.depth++; p.depth > DepthMax {
		fail("Query is nested too deeply: the limit is %d levels", DepthMax)
	}
	conditions, next := p.conditions, ordinary
	n := p.operand()
	for {
		plain, s := p.conditions == conditions, p.token.symbol
		if !plain {
			at, next = ordinary, min(next, afterCondition)
		}
		if at == afterTwoTexts && s == fieldName || p.tokenPower() <= power && (at != afterCondition || s != '|') {
			break
		}
		switch {
		case p.dialect1 && p.accept('|'):
			n = p.join(Or, n, p.expression(p.power.or))
		case p.accept('|'):
			n, next = p.join(Or, n, p.alternative(p.power.or, next)), afterTwoTexts
		case p.accept(arrow):
			p.attributes(n)
		default:
			n = p.join(And, n, p.expression(p.power.and))
		}
	}
	p.depth--
	return n
}

func (p *parser) operand() *Node {
	switch {
	case p.accept('('):
		n := p.expression(0)
		p.expect(')')
		return n
	case p.accept('-'):
		return p.wrap(Not, p.expression(p.power.not))
	case p.accept('~'):
		return p.wrap(Optional, p.expression(p.power.optional))
	case p.token.symbol == fieldName && (p.dialect1 || !p.inField):
		p.conditions++
		return p.condition()
	case !p.dialect1 && p.atKeyword("ismissing") && p.peek() == '(':
		p.conditions++
		return p.missing()
	}
	return p.text()
}

func (p *parser) node(kind Kind) *Node {
	if p.nodes++; p.nodes > NodesMax {
		fail("Query has too many terms and operators: the limit is %d", NodesMax)
	}
	p.Meter.Spend(4)
	p.Meter.ChargeWorking(int(unsafe.Sizeof(Node{})))
	n := &Node{Kind: kind, Weight: 1, Scope: p.scope, Slop: AnySlop, InOrder: kind == And && p.InOrder}
	if kind == And && p.Slop != nil {
		n.Slop = *p.Slop
	}
	return n
}

func (p *parser) wrap(kind Kind, child *Node) *Node {
	if child == nil {
		return nil
	}
	n := p.node(kind)
	n.Children = append(make([]*Node, 0, 2), child)
	return n
}

// join combines two operands with And or Or. A chain of one operator becomes a single node.
func (p *parser) join(kind Kind, left, right *Node) *Node {
	if left == nil || right == nil {
		return cmp.Or(left, right)
	}
	if left.Kind != kind || left.closed {
		left = p.wrap(kind, left)
	}
	if right.Kind != kind || right.closed {
		left.Children = append(left.Children, right)
	} else {
		p.Meter.Spend(len(right.Children))
		left.Children = append(left.Children, right.Children...)
	}
	return left
}

// value parses a word, number, quoted string or parameter.
func (p *parser) value() string {
	if !p.atValue() {
		p.token.fail(syntaxError)
	}
	return p.resolve(p.next())
}

func (p *parser) atValue() bool {
	s := p.token.symbol
	return s == word || s == number || !p.dialect1 && (s == quoted || s == param)
}

func (p *parser) atKeyword(keyword string) bool {
	return p.token.symbol == word && strings.EqualFold(p.token.text, keyword)
}

// resolve returns the text of t, or the value of the parameter that it names.
func (p *parser) resolve(t token) string {
	if !t.isParam {
		return t.text
	}
	value := p.lookUp(t)
	p.countBytes(len(value))
	return string(value)
}

func (p *parser) lookUp(t token) []byte {
	if p.dialect1 {
		t.fail(syntaxError)
	}
	value, found := p.Params[t.text]
	if !found {
		fail("No such parameter `%.100s`", t.text)
	}
	return value
}

func (p *parser) countBytes(n int) {
	if p.bytes += n; p.bytes > BytesMax {
		fail("Query is too long: the limit is %d bytes, including its parameters other than vectors", BytesMax)
	}
	p.Meter.ChargeWorking(3 * n) // A term is copied to unescape, fold and stem it.
}

func (p *parser) expect(s symbol) token {
	if p.token.symbol != s {
		p.token.fail(syntaxError)
	}
	return p.next()
}

const syntaxError = "Syntax error"

func (t token) fail(problem string) { fail("%s at offset %d near %.100s", problem, t.offset, t.text) }

func fail(format string, args ...any) { search.Abort(search.Errorf(format, args...)) }
