package jsonpath

import (
	"strings"

	"github.com/atolldb/atoll/datanode/internal/jsondoc"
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

// operator consumes one of the tokens and returns it, or returns "".
func (r *parser) operator(tokens string) string {
	for token := range strings.SplitSeq(tokens, " ") {
		if r.take(token) {
			return token
		}
	}
	return ""
}

// chain parses operands with left-associative operators between them.
func (r *parser) chain(tokens string, operand func(*parser) *expression) *expression {
	e := operand(r)
	for token := r.operator(tokens); token != ""; token = r.operator(tokens) {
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

func (r *parser) or() *expression {
	r.enter()
	defer r.leave()
	return r.chain("||", (*parser).and)
}

func (r *parser) and() *expression     { return r.chain("&&", (*parser).test) }
func (r *parser) sum() *expression     { return r.chain(sums, (*parser).product) }
func (r *parser) product() *expression { return r.chain(products, (*parser).signed) }

// test parses a comparison or a single operand, either of which may be negated.
func (r *parser) test() *expression {
	if r.take("!") {
		r.enter()
		defer r.leave()
		return &expression{operator: "!", operands: []*expression{r.test()}}
	}
	left := r.sum()
	if token := r.operator(comparisons); token != "" {
		return &expression{operator: token, operands: []*expression{left, r.sum()}}
	}
	return left
}

// signed parses an operand with an optional sign, which is a multiplication by 1 or -1.
func (r *parser) signed() *expression {
	factor := "1"
	switch c := r.peek(); {
	case c == '-' && (r.at+1 == len(r.text) || !isDigit(r.text[r.at+1])):
		factor = "-1"
	case c != '+':
		return r.methods()
	}
	r.at++
	return &expression{operator: "*", operands: []*expression{{literal: jsondoc.Value(factor)}, r.methods()}}
}

// methods parses an operand and the methods that are called on it. x.f(y) means f(x, y), and x~ means keys(x).
func (r *parser) methods() *expression {
	e := r.operand()
	if r.take("~") {
		return &expression{operator: "()", function: "keys", operands: []*expression{e}}
	}
	for r.take(".") {
		e = r.call(e)
	}
	return e
}

// call parses a function's name and its arguments, and puts first before them.
func (r *parser) call(first ...*expression) *expression {
	r.skipSpaces()
	name := functionName(r.text[r.at:])
	if name == nil {
		r.fail("a function")
	}
	r.at += len(name)
	e := &expression{operator: "()", function: string(name), operands: first}
	r.expect("(")
	r.list(")", func() { e.operands = append(e.operands, r.sum()) })
	return e
}

// list parses items with commas between them, and then closer.
func (r *parser) list(closer string, item func()) {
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

func (r *parser) operand() *expression {
	switch c := r.peek(); {
	case c == '$' || c == '@':
		r.at++
		return &expression{operator: string(c), steps: r.steps(nil)}
	case r.take("("):
		e := r.or()
		r.expect(")")
		return e
	case functionName(r.text[r.at:]) != nil:
		return r.call()
	}
	start := r.at
	literal, err := jsondoc.Compact(nil, r.literal(nil))
	if err != nil {
		r.at = start
		r.fail("a path, a function or a JSON value")
	}
	return &expression{literal: literal}
}

// literal appends the JSON text of a literal, whose strings are quoted as in a path. The caller validates the text.
func (r *parser) literal(dst []byte) []byte {
	switch c := r.peek(); c {
	case '"', '\'':
		return append(dst, r.quoted()...)
	case '[', '{':
		r.at++
		dst = append(dst, c)
		closer, first := "]", len(dst)
		if c == '{' {
			closer = "}"
		}
		r.list(closer, func() {
			if len(dst) > first {
				dst = append(dst, ',')
			}
			if dst = r.literal(dst); c == '{' {
				r.expect(":")
				dst = r.literal(append(dst, ':'))
			}
		})
		return append(dst, closer...)
	}
	if word := r.operator("true false null"); word != "" {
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
