package jsonpath

import (
	"bytes"
	"math"
	"strconv"
	"unicode/utf8"

	"github.com/atolldb/atoll/datanode/internal/value/jsondoc"
)

// parser is a recursive descent parser. After an error it is at the end of the text, so that all its loops end.
type parser struct {
	text    []byte
	at      int
	nesting int
	names   []byte
	scanner *jsondoc.Scanner
	err     error
}

func (r *parser) fail(expected string) {
	if r.err == nil {
		r.err = &SyntaxError{r.at, expected}
	}
	r.at = len(r.text)
}

func (r *parser) skipSpaces() {
	for r.at < len(r.text) && r.text[r.at] == ' ' {
		r.at++
	}
}

// peek skips spaces, and returns the next byte, or 0 at the end.
func (r *parser) peek() byte {
	if r.skipSpaces(); r.at == len(r.text) {
		return 0
	}
	return r.text[r.at]
}

// take consumes token if it comes next. A token that is a word must end where the word in the text does.
func (r *parser) take(token string) bool {
	if r.peek() != token[0] {
		return false
	}
	end := r.at + len(token)
	if end > len(r.text) || string(r.text[r.at:end]) != token || isLetter(token[0]) && end < len(r.text) && isWordByte(r.text[end]) {
		return false
	}
	r.at = end
	return true
}

func (r *parser) expect(token string) {
	if !r.take(token) {
		r.fail("'" + token + "'")
	}
}

func isLetter(c byte) bool   { return 'a' <= c|0x20 && c|0x20 <= 'z' }
func isDigit(c byte) bool    { return '0' <= c && c <= '9' }
func isWordByte(c byte) bool { return isLetter(c) || isDigit(c) || c == '_' }

// isNameByte reports whether a name without quotation marks may contain c. Redis allows only ASCII, and Kvrocks also
// other characters.
func isNameByte(c byte) bool {
	switch c {
	case '-', '`', '+', '#', '%', '$', '^', '/', ':':
		return true
	}
	return isWordByte(c) || c >= utf8.RuneSelf
}

// functionName returns the name at the start of text if an opening parenthesis follows it, and otherwise nil.
func functionName(text []byte) []byte {
	n := 0
	for n < len(text) && isWordByte(text[n]) {
		n++
	}
	if n == 0 || n == len(text) || !isLetter(text[0]) || !bytes.HasPrefix(bytes.TrimLeft(text[n:], " "), []byte("(")) {
		return nil
	}
	return text[:n]
}

// parseSteps appends the steps that follow "$" or "@" to list. It stops before a method call such as .length().
func (r *parser) parseSteps(list []step) []step {
	if r.at < len(r.text) && (r.text[r.at] == '*' || isNameByte(r.text[r.at])) {
		list = append(list, r.parseChild()) // The first step needs no dot.
	}
	for {
		switch c, start := r.peek(), r.at; {
		case c == '[':
		case c != '.':
			return list
		case r.take(".."):
			list = append(list, step{selector: selectDescendants})
		default:
			r.at++
			if r.skipSpaces(); functionName(r.text[r.at:]) != nil {
				r.at = start
				return list
			}
		}
		list = append(list, r.parseChild())
	}
}

// parseChild parses a name, a wildcard or a selector in brackets.
func (r *parser) parseChild() (s step) {
	switch r.peek() {
	case '*':
		r.at++
		return step{selector: selectAll}
	case '[':
		r.at++
		s = r.parseBrackets()
		r.expect("]")
		return s
	}
	start := r.at
	// Before Redis 8.10, a name could contain a tilde. That is unambiguous except at its end.
	for r.at < len(r.text) && (isNameByte(r.text[r.at]) || r.text[r.at] == '~' && r.at+1 < len(r.text) && isNameByte(r.text[r.at+1])) {
		r.at++
	}
	if r.at == start {
		r.fail("a name, '*' or '['")
	}
	return step{name: r.encodeString(r.text[start:r.at])}
}

// encodeString returns the stored form of a string.
func (r *parser) encodeString(s []byte) jsondoc.Value {
	start := len(r.names)
	r.names = jsondoc.AppendString(r.names, s)
	return r.names[start:]
}

// parseBrackets parses what stands between brackets.
func (r *parser) parseBrackets() step {
	switch {
	case r.take("*"):
		return step{selector: selectAll}
	case r.take("?"):
		return step{selector: selectFilter, filter: withConstants(r.parseOr())}
	}
	first := r.parseSelector()
	if r.peek() != ',' {
		return first
	}
	union := []step{first}
	for r.take(",") {
		union = append(union, r.parseSelector())
	}
	return step{selector: selectUnion, union: union}
}

// parseSelector parses a quoted name, an index or a slice.
func (r *parser) parseSelector() step {
	if c := r.peek(); c == '"' || c == '\'' {
		return step{name: r.parseQuoted()}
	}
	index, ok := r.parseInt(0)
	if !r.take(":") {
		if !ok {
			r.fail("a quoted name, an index, a slice, '*' or a filter")
		}
		return step{selector: selectIndex, index: index}
	}
	s := step{selector: selectSlice, index: index, stride: 1}
	if s.to, _ = r.parseInt(math.MaxInt32); r.take(":") {
		if s.stride, _ = r.parseInt(1); s.stride < 1 {
			r.fail("a positive step")
		}
	}
	return s
}

// parseInt parses an optional integer, or returns otherwise. It saturates beyond the length of any array.
func (r *parser) parseInt(otherwise int) (n int, ok bool) {
	c := r.peek()
	if c != '-' && !isDigit(c) {
		return otherwise, false
	}
	start := r.at
	for r.at++; r.at < len(r.text) && isDigit(r.text[r.at]); r.at++ {
	}
	digits := bytes.TrimPrefix(r.text[start:r.at], []byte("-"))
	if len(digits) == 0 || digits[0] == '0' && len(digits) > 1 {
		r.at = start
		r.fail("an integer")
		return 0, false
	}
	saturated, _ := strconv.ParseInt(string(r.text[start:r.at]), 10, 32)
	return int(saturated), true
}

// parseQuoted parses a string in single or double quotation marks, in which only these and the backslash are escaped.
func (r *parser) parseQuoted() jsondoc.Value {
	quote := r.text[r.at]
	var short [plainBytesMax]byte
	content := short[:0]
	for r.at++; r.at < len(r.text); r.at++ {
		switch r.text[r.at] {
		case quote:
			r.at++
			return r.encodeString(content)
		case '\\':
			if r.at++; r.at == len(r.text) || r.text[r.at] != quote && r.text[r.at] != '\\' {
				r.fail("a backslash or a quotation mark after the backslash")
				return nil
			}
		}
		content = append(content, r.text[r.at])
	}
	r.fail("the end of the string")
	return nil
}
