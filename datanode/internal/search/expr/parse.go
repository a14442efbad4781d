package expr

import (
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/internal/search"
)

const spaces = " \t\n\v\f\r"

// The tokens. A sign belongs to a number, and there is no other negation.
var (
	numberToken = regexp.MustCompile(`^[+-]?(inf\b|\d+(\.\d+)?([eE][+-]?\d+)?)`)
	nameToken   = regexp.MustCompile(`^[A-Za-z]\w*`)
	fieldToken  = regexp.MustCompile(`^@(\w|[^\x00-\x7f]|\\[[:punct:][:space:]])+`)
	stringToken = regexp.MustCompile(`(?s)^("([^"\\]|\\.)*"|'([^'\\]|\\.)*')`)
	escape      = regexp.MustCompile(`\\([[:punct:][:space:]])`)
)

// Parse compiles an expression. Its errors are of type search.Error.
func Parse(text string) (*Expr, error) { return parse(text, false) }

// ParseCondition is like Parse, for a condition on documents that may lack some fields. A comparison, or an operand of &&, || or !,
// is false if it can't be computed.
func ParseCondition(text string) (*Expr, error) { return parse(text, true) }

func parse(text string, isCondition bool) (*Expr, error) {
	if len(text) > BytesMax {
		return nil, search.Errorf("The expression is longer than %d bytes", BytesMax)
	}
	p := parser{Expr: &Expr{length: len(text)}, rest: text, isCondition: isCondition}
	err := search.Catch(func() error {
		p.skip(0)
		if p.root = p.expression(levelOr); p.rest != "" {
			p.abortSyntax()
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return p.Expr, nil
}

type parser struct {
	*Expr
	rest  string // It never begins with a space.
	depth int

	isCondition bool // See ParseCondition.
}

// predicate returns the node for an expression that is only true or false.
func (p *parser) predicate(n node) node {
	if !p.isCondition {
		return n
	}
	return func(e *Env) Value { return Bool(e.holds(n)) }
}

func (p *parser) combine(o operator, left, right node) node {
	switch {
	case o.level < levelComparison:
		return o.combine(p.predicate(left), p.predicate(right))
	case o.level == levelComparison:
		return p.predicate(o.combine(left, right))
	}
	return o.combine(left, right)
}

func (p *parser) skip(n int) { p.rest = strings.TrimLeft(p.rest[n:], spaces) }

func (p *parser) accept(symbol string) bool {
	found := strings.HasPrefix(p.rest, symbol)
	if found {
		p.skip(len(symbol))
	}
	return found
}

func (p *parser) expect(symbol string) {
	if !p.accept(symbol) {
		p.abortSyntax()
	}
}

// token consumes and returns the next token if it has the given form, and otherwise returns "".
func (p *parser) token(form *regexp.Regexp) string {
	token := form.FindString(p.rest)
	p.skip(len(token))
	return token
}

func (p *parser) abortSyntax() {
	search.Abort(search.Errorf("Syntax error at offset %d near '%.20s'", p.length-len(p.rest), p.rest))
}

// expression reads operands for as long as the operators between them have at least the given precedence.
func (p *parser) expression(level int) node {
	if p.depth++; p.depth > DepthMax {
		search.Abort(search.Errorf("The expression is nested more than %d levels deep", DepthMax))
	}
	left, compared := p.operand(), false
	for {
		i := slices.IndexFunc(operators, func(o operator) bool { return strings.HasPrefix(p.rest, o.symbol) })
		if i < 0 || operators[i].level < level {
			p.depth--
			return left
		}
		o := operators[i]
		if compared && o.level == levelComparison {
			p.abortSyntax()
		}
		compared = o.level == levelComparison
		p.skip(len(o.symbol))
		left = p.combine(o, left, p.expression(min(o.level+1, levelPower))) // Only ^ groups from the right.
	}
}

func (p *parser) operand() node {
	if p.operands++; p.operands > OperandsMax {
		search.Abort(search.Errorf("The expression has more than %d operands", OperandsMax))
	}
	if p.accept("(") {
		inner := p.expression(levelOr)
		p.expect(")")
		return inner
	}
	if p.accept("!") {
		inner := p.predicate(p.expression(levelComparison))
		return func(e *Env) Value { return Bool(!inner(e).IsTrue()) }
	}
	if token := p.token(fieldToken); token != "" {
		return field(p.fieldNumber(token), token[1:])
	}
	if token := p.token(numberToken); token != "" {
		x, _ := strconv.ParseFloat(token, 64) // A number that is too large becomes infinite.
		return constant(Number(x))
	}
	if token := p.token(stringToken); token != "" {
		return constant(String(escape.ReplaceAllString(token[1:len(token)-1], "$1")))
	}
	switch name := p.token(nameToken); {
	case name == "":
		p.abortSyntax()
	case p.accept("("):
		return p.call(name)
	case name != "NULL":
		search.Abort(search.Errorf("Unknown symbol '%.100s'", name))
	}
	return constant(Null())
}

func (p *parser) fieldNumber(token string) int {
	if i := slices.Index(p.Fields, token[1:]); i >= 0 {
		return i
	}
	p.Fields = append(p.Fields, token[1:])
	return len(p.Fields) - 1
}

// call reads a function's arguments and the closing parenthesis.
func (p *parser) call(name string) node {
	if start := p.rest; strings.EqualFold(name, "exists") {
		if token := p.token(fieldToken); token != "" && p.accept(")") {
			i := p.fieldNumber(token)
			return func(e *Env) Value { return Bool(e.fields[i].kind != KindMissing) }
		}
		p.rest = start
	}
	var args []node
	for !p.accept(")") {
		if len(args) > 0 {
			p.expect(",")
		}
		args = append(args, p.expression(levelOr))
	}
	return bind(name, args)
}

func constant(v Value) node { return func(*Env) Value { return v } }

func field(i int, name string) node {
	return func(e *Env) Value {
		if e.fields[i].kind == KindMissing {
			fail("Could not find the value for a parameter name, consider using EXISTS if applicable for %s", name)
		}
		return e.fields[i]
	}
}
