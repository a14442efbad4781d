package query

import (
	"strings"
	"unicode"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/analysis"
)

// symbol is the class of a token. An operator of one character is its own symbol.
type symbol byte

const (
	end symbol = iota
	word
	number
	quoted
	param      // $name
	fieldName  // @name
	pattern    // A prefix, suffix, infix or wildcard.
	arrow      // =>
	comparison // <, <=, ==, !=, >= or >
)

const operators = `|(){}[]:;-~*%"`

type token struct {
	symbol  symbol
	offset  int
	text    string // Without sigils, quotes and stars, but with backslashes.
	kind    Kind   // Of a pattern.
	isParam bool   // The text is the name of a parameter.
}

// lexer reads a query's tokens. It is a value, so a copy can look ahead.
type lexer struct {
	meter    *search.Meter
	input    string
	dialect1 bool
	position int // Where the current token ends.
	token    token
}

// next returns the current token, and reads the one after it. It skips white space, and punctuation that has no meaning.
func (l *lexer) next() token {
	current := l.token
	l.token.symbol = end
	for ; l.position < len(l.input); l.position++ {
		l.meter.Spend(1)
		if t, size := l.scan(l.input[l.position:], current.symbol); size > 0 {
			if t.offset = l.position; t.text == "" && t.symbol != quoted {
				t.text = current.text // A syntax error names the last word.
			}
			l.token, l.position = t, l.position+size
			break
		}
	}
	return current
}

// peek returns the symbol of the token after the current one.
func (l lexer) peek() symbol {
	l.next()
	return l.token.symbol
}

// accept skips the current token if it has the symbol s.
func (l *lexer) accept(s symbol) bool {
	if l.token.symbol != s {
		return false
	}
	l.next()
	return true
}

// scan returns the token at the start of s and its size, which is 0 if there is none.
func (l *lexer) scan(s string, previous symbol) (token, int) {
	if t, size := l.scanPattern(s); size > 0 {
		return t, size
	}
	switch {
	case strings.HasPrefix(s, "=>"):
		return token{symbol: arrow}, 2
	case s[0] == '@' && wordSize(s[1:]) > 0:
		size := 1 + wordSize(s[1:])
		return token{symbol: fieldName, text: s[1:size]}, size
	case strings.IndexByte(operators, s[0]) >= 0:
		return token{symbol: symbol(s[0])}, 1
	case previous == fieldName && !l.dialect1:
		for _, operator := range []string{"<=", ">=", "==", "!=", "<", ">"} {
			if strings.HasPrefix(s, operator) {
				return token{symbol: comparison, text: operator}, len(operator)
			}
		}
	}
	return token{}, 0
}

// scanPattern scans a wildcard, or a value with any stars around it.
func (l *lexer) scanPattern(s string) (token, int) {
	if s[0] == 'w' && !l.dialect1 {
		if size := l.quotedSize(s[1:]); size > 2 {
			text, isParam := strings.CutPrefix(s[2:size], "$")
			return token{symbol: pattern, kind: Wildcard, text: text, isParam: isParam}, 1 + size
		}
	}
	s, starBefore := strings.CutPrefix(s, "*")
	t, size := l.scanValue(s)
	if size == 0 || t.text == "" && starBefore {
		return token{}, 0
	}
	switch starAfter := t.text != "" && strings.HasPrefix(s[size:], "*"); {
	case starBefore && starAfter:
		t.symbol, t.kind, size = pattern, Infix, size+2
	case starBefore:
		t.symbol, t.kind, size = pattern, Suffix, size+1
	case starAfter:
		t.symbol, t.kind, size = pattern, Prefix, size+1
	}
	return t, size
}

func (l *lexer) scanValue(s string) (token, int) {
	if size := l.quotedSize(s); size > 0 {
		return token{symbol: quoted, text: s[1 : size-1]}, size
	}
	if name, ok := strings.CutPrefix(s, "$"); ok && wordSize(name) > 0 {
		size := wordSize(name)
		return token{symbol: param, text: name[:size], isParam: true}, 1 + size
	}
	size := wordSize(s)
	if n := l.numberSize(s); n >= size {
		return token{symbol: number, text: s[:n]}, n
	}
	return token{symbol: word, text: s[:size]}, size
}

func (l *lexer) quotedSize(s string) int {
	if s == "" || s[0] != '"' && (s[0] != '\'' || l.dialect1) {
		return 0
	}
	for i := 1; i < len(s); i++ {
		switch s[i] {
		case s[0]:
			return i + 1
		case '\\':
			i++
		}
	}
	return 0
}

// numberSize returns the size of the number at the start of s. Dialect 1 doesn't know the forms +1, .5 and 1. of the others.
func (l *lexer) numberSize(s string) int {
	start := skipSign(s, 0)
	if wordSize(s[start:]) == 3 && strings.EqualFold(s[start:start+3], "inf") {
		return start + 3
	}
	i := skipDigits(s, start)
	if l.dialect1 && (i == start || s[0] == '+') {
		return 0
	}
	if strings.HasPrefix(s[i:], ".") {
		if j := skipDigits(s, i+1); j > i+1 || i > start && !l.dialect1 {
			i = j
		}
	}
	if i == start {
		return 0
	}
	if i < len(s) && (s[i] == 'e' || s[i] == 'E') {
		if exponent := skipSign(s, i+1); skipDigits(s, exponent) > exponent {
			return skipDigits(s, exponent)
		}
	}
	return i
}

func skipSign(s string, i int) int {
	if i < len(s) && (s[i] == '-' || s[i] == '+') {
		return i + 1
	}
	return i
}

func skipDigits(s string, i int) int {
	for i < len(s) && '0' <= s[i] && s[i] <= '9' {
		i++
	}
	return i
}

func wordSize(s string) int {
	for i := 0; i < len(s); i++ {
		if isEscape(s[i:]) {
			i++
		} else if s[i] <= ' ' || s[i] == unicode.MaxASCII || analysis.IsPunctuation(s[i]) {
			return i
		}
	}
	return len(s)
}

// isEscape reports whether s starts with a backslash before punctuation or white space.
func isEscape(s string) bool {
	return len(s) > 1 && s[0] == '\\' && (analysis.IsPunctuation(s[1]) || strings.IndexByte("_ \t\n\v\f\r", s[1]) >= 0)
}

func unescape(s string) string {
	if !strings.Contains(s, `\`) {
		return s
	}
	var b strings.Builder
	for i := 0; i < len(s); i++ {
		if isEscape(s[i:]) {
			i++
		}
		b.WriteByte(s[i])
	}
	return b.String()
}
