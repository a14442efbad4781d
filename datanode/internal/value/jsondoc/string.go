package jsondoc

import (
	"bytes"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// The characters that have an escape sequence of two bytes in the stored form, and the second bytes of these sequences.
const (
	escapedBytes  = "\"\\\b\f\n\r\t"
	escapeLetters = "\"\\bfnrt"
)

const unfinishedString = "EOF while parsing a string"

func needsEscape(c byte) bool { return c < ' ' || c == '"' || c == '\\' }

// AppendString appends the stored form of the string s, which must be valid UTF-8, with its quotation marks.
func AppendString(dst, s []byte) []byte {
	dst = append(dst, '"')
	for _, c := range s {
		if needsEscape(c) {
			dst = appendEscape(dst, c)
		} else {
			dst = append(dst, c)
		}
	}
	return append(dst, '"')
}

func appendEscape(dst []byte, c byte) []byte {
	if i := strings.IndexByte(escapedBytes, c); i >= 0 {
		return append(dst, '\\', escapeLetters[i])
	}
	const hex = "0123456789abcdef"
	return append(dst, '\\', 'u', '0', '0', hex[c>>4], hex[c&15])
}

// Unquote returns the content of the string v, which is a part of v unless it has escape sequences.
func (s *Scanner) Unquote(v Value) []byte {
	v = s.TrimTrailingText(v)
	p := parser{src: v[1 : len(v)-1]}
	if bytes.IndexByte(p.src, '\\') < 0 {
		return p.src
	}
	s.SpendSteps(2 * len(p.src))
	for p.out = Grow(s, p.out, len(p.src)); p.at < len(p.src); {
		if p.src[p.at] != '\\' {
			p.copyByte()
			continue
		}
		r, _ := p.parseEscape()
		p.out = append(p.out, byte(r)) // The stored form only escapes ASCII.
	}
	return p.out
}

// stringEnd returns the offset after the stored string that starts at text[at].
func stringEnd(text []byte, at int) int {
	for {
		n := bytes.IndexByte(text[at+1:], '"')
		if n < 0 {
			return len(text)
		}
		at += 1 + n
		before := at - 1
		for text[before] == '\\' {
			before--
		}
		if (at-before)%2 == 1 { // The backslashes before the quotation mark, if any, escape each other.
			return at + 1
		}
	}
}

// parseString parses a string, and gives each character its stored spelling.
func (p *parser) parseString() bool {
	p.copyByte()
	for {
		end := p.at
		for end < len(p.src) && !needsEscape(p.src[end]) {
			end++
		}
		if len(p.out)-p.base+end-p.at > BytesMax {
			p.err = ErrSize
			return false
		}
		p.out, p.at = append(p.out, p.src[p.at:end]...), end
		switch {
		case end == len(p.src):
			return p.fail(unfinishedString)
		case p.src[end] == '"':
			p.copyByte()
			return true
		case p.src[end] != '\\':
			return p.failNext(`control character (\u0000-\u001F) found while parsing a string`)
		}
		switch r, ok := p.parseEscape(); {
		case !ok:
			return false
		case r < utf8.RuneSelf && needsEscape(byte(r)):
			p.out = appendEscape(p.out, byte(r))
		default:
			p.out = utf8.AppendRune(p.out, r)
		}
	}
}

// parseEscape consumes an escape sequence, or two for a surrogate pair, and returns the character.
func (p *parser) parseEscape() (rune, bool) {
	if p.at++; p.at == len(p.src) {
		return 0, p.fail(unfinishedString)
	}
	letter := p.src[p.at]
	p.at++
	switch i := strings.IndexByte(escapeLetters, letter); {
	case i >= 0:
		return rune(escapedBytes[i]), true
	case letter == '/':
		return '/', true
	case letter != 'u':
		return 0, p.fail("invalid escape")
	}
	const lone, lowSurrogates = "lone leading surrogate in hex escape", 0xdc00
	high, ok := p.parseHex()
	if !ok || !utf16.IsSurrogate(high) {
		return high, ok
	}
	if high >= lowSurrogates {
		return 0, p.fail(lone)
	}
	if !p.skipEitherByte(`\`) || !p.skipEitherByte("u") {
		if p.at == len(p.src) {
			return 0, p.fail(unfinishedString)
		}
		return 0, p.failNext("unexpected end of hex escape")
	}
	low, ok := p.parseHex()
	r := utf16.DecodeRune(high, low)
	return r, ok && (r != utf8.RuneError || p.fail(lone))
}

// parseHex consumes the four digits of a \u escape.
func (p *parser) parseHex() (rune, bool) {
	if p.at += 4; p.at > len(p.src) {
		p.at = len(p.src)
		return 0, p.fail(unfinishedString)
	}
	n, err := strconv.ParseUint(string(p.src[p.at-4:p.at]), 16, 16)
	return rune(n), err == nil || p.fail("invalid escape")
}
