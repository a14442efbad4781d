package lua

import (
	"fmt"
	"slices"
	"strings"
)

// token is a kind of token: either the byte value of a single-character token, or one of the constants below.
type token int

const (
	tokenAnd token = 257 + iota
	tokenBreak
	tokenDo
	tokenElse
	tokenElseif
	tokenEnd
	tokenFalse
	tokenFor
	tokenFunction
	tokenIf
	tokenIn
	tokenLocal
	tokenNil
	tokenNot
	tokenOr
	tokenRepeat
	tokenReturn
	tokenThen
	tokenTrue
	tokenUntil
	tokenWhile
	tokenConcat
	tokenDots
	tokenEqual
	tokenGreaterEqual
	tokenLessEqual
	tokenNotEqual
	tokenNumber
	tokenName
	tokenString
	tokenEOF
)

var tokenTexts = [...]string{
	"and", "break", "do", "else", "elseif", "end", "false", "for", "function", "if", "in", "local", "nil", "not", "or", "repeat",
	"return", "then", "true", "until", "while", "..", "...", "==", ">=", "<=", "~=", "<number>", "<name>", "<string>", "<eof>",
}

func (t token) String() string {
	switch {
	case t >= tokenAnd:
		return tokenTexts[t-tokenAnd]
	case t < ' ' || t == 127:
		return fmt.Sprintf("char(%d)", int(t))
	}
	return string([]byte{byte(t)})
}

func keyword(name string) token {
	if len(name) < 2 || len(name) > 8 {
		return tokenName
	}
	if i := slices.Index(tokenTexts[:tokenConcat-tokenAnd], name); i >= 0 {
		return tokenAnd + token(i)
	}
	return tokenName
}

// lexer splits a source into tokens. It reports errors by panicking with a syntaxError, because the parser recurses up
// to 200 levels deep and has nothing to clean up. compile recovers these panics and no others.
type lexer struct {
	source   string
	at       int
	line     int // of the next byte
	lastLine int // of the token before the present one
	name     string
	token    token
	text     string  // of a name or string
	number   float64 // of a number
	raw      string  // of the last token read, as messages show it
	ahead    struct {
		token  token
		text   string
		number float64
	}
	buffer        []byte
	constants     map[string]Value // names and texts
	charge        func(tokens, bytes int) error
	tokens, bytes int // since the last charge
}

type syntaxError struct{ err error }

// The compiler calls charge after this many tokens or allocated bytes, whichever comes first.
const (
	tokensPerCharge = 256
	bytesPerCharge  = 8 << 10
)

// chargeMemory is called before the compiler takes n more bytes.
func (l *lexer) chargeMemory(n int) {
	if l.bytes += n; l.bytes >= bytesPerCharge {
		l.flushCharges()
	}
}

func (l *lexer) flushCharges() {
	if l.charge != nil {
		if err := l.charge(l.tokens, l.bytes); err != nil {
			panic(syntaxError{err})
		}
	}
	l.tokens, l.bytes = 0, 0
}

func (l *lexer) fail(near token, format string, args ...any) {
	text := fmt.Sprintf("%s:%d: %s", chunkName(l.name, syntaxNameSize), l.line, fmt.Sprintf(format, args...))
	if near != 0 {
		shown := near.String()
		if near >= tokenNumber && near <= tokenString {
			shown, _, _ = strings.Cut(l.raw, "\x00")
		}
		text += " near '" + shown + "'"
	}
	panic(syntaxError{fmt.Errorf("%s", text)})
}

// next reads the next token.
func (l *lexer) next() {
	l.lastLine = l.line
	if l.ahead.token != 0 {
		l.token, l.text, l.number = l.ahead.token, l.ahead.text, l.ahead.number
		l.ahead.token = 0
		return
	}
	l.token = l.read()
}

// peek returns the token after the present one.
func (l *lexer) peek() token {
	token, text, number := l.token, l.text, l.number
	l.ahead.token = l.read()
	l.ahead.text, l.ahead.number = l.text, l.number
	l.token, l.text, l.number = token, text, number
	return l.ahead.token
}

// byteAt returns the byte at an offset from the current position, or -1 beyond the end.
func (l *lexer) byteAt(offset int) int {
	if i := l.at + offset; i < len(l.source) {
		return int(l.source[i])
	}
	return -1
}

func (l *lexer) read() token {
	if l.tokens++; l.tokens >= tokensPerCharge {
		l.flushCharges()
	}
	for l.at < len(l.source) {
		c := l.source[l.at]
		switch {
		case c == '\n' || c == '\r':
			l.skipNewline()
		case c == ' ' || c >= '\t' && c <= '\f':
			l.at++
		case c == '-' && l.byteAt(1) == '-':
			l.skipComment()
		case isLetter(c):
			return l.readName()
		case isDigit(c) || c == '.' && isDigit(byte(max(l.byteAt(1), 0))):
			return l.readNumber()
		case c == '"' || c == '\'':
			return l.readString(c)
		case c == '[':
			if level := l.longBracketLevel(); level >= 0 {
				l.raw = ""
				l.text = l.readLongString(level, "string")
				return tokenString
			} else if level < -1 {
				l.raw = l.source[l.at : l.at-level]
				l.at -= level
				l.fail(tokenString, "invalid long string delimiter")
			}
			l.at++
			return '['
		default:
			return l.readOperator(c)
		}
	}
	return tokenEOF
}

func (l *lexer) skipNewline() {
	c := l.source[l.at]
	l.at++
	if next := l.byteAt(0); (next == '\n' || next == '\r') && next != int(c) {
		l.at++
	}
	l.line++
}

func (l *lexer) readOperator(c byte) token {
	l.at++
	if c == '.' {
		if l.byteAt(0) != '.' {
			return '.'
		}
		if l.at++; l.byteAt(0) != '.' {
			return tokenConcat
		}
		l.at++
		return tokenDots
	}
	if l.byteAt(0) == '=' {
		if i := strings.IndexByte("=><~", c); i >= 0 {
			l.at++
			return tokenEqual + token(i)
		}
	}
	return token(c)
}

func isLetter(c byte) bool { return c|0x20 >= 'a' && c|0x20 <= 'z' || c == '_' }
func isDigit(c byte) bool  { return c >= '0' && c <= '9' }

func (l *lexer) readName() token {
	start := l.at
	for l.at < len(l.source) && (isLetter(l.source[l.at]) || isDigit(l.source[l.at])) {
		l.at++
	}
	l.raw = l.source[start:l.at]
	if t := keyword(l.raw); t != tokenName {
		return t
	}
	l.text = l.intern(l.raw).text()
	return tokenName
}

// intern interns a string for all functions of the source, so that table lookups with constant keys can compare
// addresses.
func (l *lexer) intern(text string) Value {
	v, ok := l.constants[text]
	if !ok {
		l.chargeMemory(textCost + len(text))
		v = Constant(text)
		l.constants[v.text()] = v
	}
	return v
}

func (l *lexer) readNumber() token {
	start := l.at
	for l.at < len(l.source) && (isDigit(l.source[l.at]) || l.source[l.at] == '.') {
		l.at++
	}
	if l.byteAt(0)|0x20 == 'e' {
		if l.at++; l.byteAt(0) == '+' || l.byteAt(0) == '-' {
			l.at++
		}
	}
	for l.at < len(l.source) && (isLetter(l.source[l.at]) || isDigit(l.source[l.at])) {
		l.at++
	}
	l.raw = l.source[start:l.at]
	f, ok := parseNumber(l.raw)
	if !ok {
		l.fail(tokenNumber, "malformed number")
	}
	l.number = f
	return tokenNumber
}

// skipComment skips a comment, which begins here.
func (l *lexer) skipComment() {
	l.at += 2
	if l.byteAt(0) == '[' {
		if level := l.longBracketLevel(); level >= 0 {
			l.readLongString(level, "comment")
			return
		}
	}
	for l.at < len(l.source) && l.source[l.at] != '\n' && l.source[l.at] != '\r' {
		l.at++
	}
}

// longBracketLevel examines the bracket at the current position. It returns the level of a long bracket, -1 for a single
// bracket, and -1 - n if n equals signs follow without a second bracket.
func (l *lexer) longBracketLevel() int {
	n := 1
	for l.byteAt(n) == '=' {
		n++
	}
	if l.byteAt(n) == int(l.source[l.at]) {
		return n - 1
	}
	return -n
}

// readLongString reads the contents of a long string or long comment, and normalizes line endings to "\n".
func (l *lexer) readLongString(level int, what string) string {
	start := l.at
	l.at += level + 2
	if c := l.byteAt(0); c == '\n' || c == '\r' {
		l.skipNewline()
	}
	text := l.buffer[:0]
	for {
		if l.at >= len(l.source) {
			l.fail(tokenEOF, "unfinished long %s", what)
		}
		switch c := l.source[l.at]; c {
		case ']':
			if l.longBracketLevel() == level {
				l.at += level + 2
				l.raw = l.source[start:l.at]
				l.buffer = text
				return string(text)
			}
			text = append(text, c)
			l.at++
		case '\n', '\r':
			text = append(text, '\n')
			l.skipNewline()
		default:
			text = append(text, c)
			l.at++
		}
	}
}

func (l *lexer) readString(quote byte) token {
	l.at++
	text := append(l.buffer[:0], quote)
	for {
		c := l.byteAt(0)
		switch c {
		case -1:
			l.fail(tokenEOF, "unfinished string")
		case '\n', '\r':
			l.raw = string(text)
			l.fail(tokenString, "unfinished string")
		case '\\':
			l.at++
			text = l.readEscape(text)
			continue
		}
		l.at++
		text = append(text, byte(c))
		if byte(c) == quote {
			break
		}
	}
	l.buffer = text
	l.raw = string(text)
	l.text = l.raw[1 : len(l.raw)-1]
	return tokenString
}

// readEscape reads what follows a backslash.
func (l *lexer) readEscape(text []byte) []byte {
	c := l.byteAt(0)
	switch {
	case c == -1:
		return text // The caller then reports the unfinished string.
	case c == '\n' || c == '\r':
		l.skipNewline()
		return append(text, '\n')
	case !isDigit(byte(c)):
		l.at++
		if i := strings.IndexByte("abfnrtv", byte(c)); i >= 0 {
			return append(text, "\a\b\f\n\r\t\v"[i])
		}
		return append(text, byte(c))
	}
	n := 0
	for i := 0; i < 3 && isDigit(byte(max(l.byteAt(0), 0))); i++ {
		n = n*10 + l.byteAt(0) - '0'
		l.at++
	}
	if n > 255 {
		l.raw = string(text)
		l.fail(tokenString, "escape sequence too large")
	}
	return append(text, byte(n))
}
