package jsonpath

import (
	"strings"

	"github.com/atolldb/atoll/datanode/internal/value/jsondoc"
)

// expression is a node in the syntax tree of a filter or a projection.
type expression struct {
	// operator is the operator's token, such as "&&" or "in". It is "$" or "@" for a path, "()" for a call of a function,
	// "const" for an operand that is evaluated only once, and empty for a literal.
	operator string
	operands []*expression
	steps    []step
	function string
	literal  jsondoc.Value
}

// The binary operators, from the lowest precedence to the highest. A token comes before any token that is its prefix.
const (
	comparisons = "== != <= >= < > =~ in nin subsetof anyof noneof sizeof size empty"
	sums        = "+ -"
	products    = "* / %"
)

// takeOperator consumes one of the tokens and returns it, or returns "".
func (r *parser) takeOperator(tokens string) string {
	for token := range strings.SplitSeq(tokens, " ") {
		if r.take(token) {
			return token
		}
	}
	return ""
}

// parseBinary parses operands with left-associative operators between them.
func (r *parser) parseBinary(tokens string, operand func(*parser) *expression) *expression {
	e := operand(r)
	for token := r.takeOperator(tokens); token != ""; token = r.takeOperator(tokens) {
		e = &expression{operator: token, operands: []*expression{e, operand(r)}}
	}
	return e
}

// enter counts one more level of nesting, which the caller undoes with leave.
func (r *parser) enter() {
	if r.nesting++; r.nesting > NestingMax && r.err == nil {
		r.err, r.at = ErrLength, len(r.text)
	}
}

func (r *parser) leave() { r.nesting-- }

func (r *parser) parseOr() *expression {
	r.enter()
	defer r.leave()
	return r.parseBinary("||", (*parser).parseAnd)
}

func (r *parser) parseAnd() *expression     { return r.parseBinary("&&", (*parser).parseComparison) }
func (r *parser) parseSum() *expression     { return r.parseBinary(sums, (*parser).parseProduct) }
func (r *parser) parseProduct() *expression { return r.parseBinary(products, (*parser).parseSigned) }

// parseComparison parses a comparison or a single operand, either of which may be negated.
func (r *parser) parseComparison() *expression {
	if r.take("!") {
		r.enter()
		defer r.leave()
		return &expression{operator: "!", operands: []*expression{r.parseComparison()}}
	}
	left := r.parseSum()
	if token := r.takeOperator(comparisons); token != "" {
		return &expression{operator: token, operands: []*expression{left, r.parseSum()}}
	}
	return left
}

// parseSigned parses an operand with an optional sign, which is a multiplication by 1 or -1.
func (r *parser) parseSigned() *expression {
	factor := "1"
	switch c := r.peek(); {
	case c == '-' && (r.at+1 == len(r.text) || !isDigit(r.text[r.at+1])):
		factor = "-1"
	case c != '+':
		return r.parseMethodCalls()
	}
	r.at++
	return &expression{operator: "*", operands: []*expression{{literal: jsondoc.Value(factor)}, r.parseMethodCalls()}}
}

// parseMethodCalls parses an operand and the methods that are called on it. x.f(y) means f(x, y), and x~ means keys(x).
func (r *parser) parseMethodCalls() *expression {
	e := r.parseOperand()
	if r.take("~") {
		return &expression{operator: "()", function: "keys", operands: []*expression{e}}
	}
	for r.take(".") {
		e = r.parseCall(e)
	}
	return e
}

// parseCall parses a function's name and its arguments, and puts first before them.
func (r *parser) parseCall(first ...*expression) *expression {
	r.skipSpaces()
	name := functionName(r.text[r.at:])
	if name == nil {
		r.fail("a function")
	}
	r.at += len(name)
	e := &expression{operator: "()", function: string(name), operands: first}
	r.expect("(")
	r.parseList(")", func() { e.operands = append(e.operands, r.parseSum()) })
	return e
}

// parseList parses items with commas between them, and then closer.
func (r *parser) parseList(closer string, item func()) {
	r.enter()
	defer r.leave()
	if r.take(closer) {
		return
	}
	for item(); r.take(","); {
		item()
	}
	r.expect(closer)
}

func (r *parser) parseOperand() *expression {
	switch c := r.peek(); {
	case c == '$' || c == '@':
		r.at++
		return &expression{operator: string(c), steps: r.parseSteps(nil)}
	case r.take("("):
		e := r.parseOr()
		r.expect(")")
		return e
	case functionName(r.text[r.at:]) != nil:
		return r.parseCall()
	}
	start := r.at
	literal, err := jsondoc.CompactWithin(r.scanner.Work, nil, r.appendLiteral(nil))
	if err != nil {
		r.at = start
		r.fail("a path, a function or a JSON value")
	}
	return &expression{literal: literal}
}

// appendLiteral appends the JSON text of a literal, whose strings are quoted as in a path. The caller validates the text.
func (r *parser) appendLiteral(dst []byte) []byte {
	switch c := r.peek(); c {
	case '"', '\'':
		return append(dst, r.parseQuoted()...)
	case '[', '{':
		r.at++
		dst = append(dst, c)
		closer, first := "]", len(dst)
		if c == '{' {
			closer = "}"
		}
		r.parseList(closer, func() {
			if len(dst) > first {
				dst = append(dst, ',')
			}
			if dst = r.appendLiteral(dst); c == '{' {
				r.expect(":")
				dst = r.appendLiteral(append(dst, ':'))
			}
		})
		return append(dst, closer...)
	}
	if word := r.takeOperator("true false null"); word != "" {
		return append(dst, word...)
	}
	start := r.at
	r.skipDigitsAfter("-")
	r.skipDigitsAfter("")
	r.skipDigitsAfter(".")
	for _, exponent := range [...]string{"e", "e+", "e-", "E", "E+", "E-"} {
		r.skipDigitsAfter(exponent)
	}
	if r.at == start {
		r.fail("a path, a function or a JSON value")
	}
	return append(dst, r.text[start:r.at]...)
}

// skipDigitsAfter consumes prefix and the digits after it, if there is at least one digit.
func (r *parser) skipDigitsAfter(prefix string) {
	at := r.at + len(prefix)
	if at >= len(r.text) || string(r.text[r.at:at]) != prefix {
		return
	}
	for ; at < len(r.text) && isDigit(r.text[at]); at++ {
		r.at = at + 1
	}
}
