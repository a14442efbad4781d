package analysis

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/cases"
)

// Applications change the case of a word before they search for it, and libraries disagree about the result. Go lowers İ to i, and
// Python to i and a combining dot. Python raises ß to SS, and lowers Σ to ς at the end of a word. Lowering each character would give
// these spellings different terms.
//
// So a term is Unicode's full case folding (CaseFolding.txt), in which İ and i with a combining dot also become i. The dotless ı
// stays a letter of its own, although its capital is I, because it tells Turkish words apart.

const (
	combiningDot = '\u0307'
	// foldBytesMax is the length of the longest term that an index stores. Folding could triple a longer text for nothing.
	foldBytesMax = 64 << 10
)

// Fold appends the term for a word or a tag to dst, which must not overlap it. Bytes that aren't UTF-8 are copied.
func (a Analyzer) Fold(dst, s []byte) []byte {
	if a.lowerCaseOnly || len(s) > foldBytesMax {
		return Lower(dst, s)
	}
	start := len(dst)
	for len(s) > 0 {
		r, size := utf8.DecodeRune(s)
		switch {
		case size == 1:
			dst = append(dst, lowerByte(s[0]))
		case r == combiningDot && len(dst) > start && dst[len(dst)-1] == 'i': // The dot is dropped.
		case r == 'ı':
			dst = append(dst, s[:size]...)
		default:
			dst = appendFolded(dst, r)
		}
		s = s[size:]
	}
	return dst
}

func appendFolded(dst []byte, r rune) []byte {
	r = unicode.ToLower(unicode.ToUpper(r))
	if mayExpand(r) {
		return append(dst, cases.Fold().String(string(r))...)
	}
	return utf8.AppendRune(dst, lowerRecent(r))
}

// mayExpand reports whether a lower-case character may fold to several. Such a character has no single capital.
func mayExpand(r rune) bool { return unicode.IsLower(r) && !unicode.IsUpper(unicode.ToUpper(r)) }

// lowerRecent lowers the capitals that Unicode 16 and 17 have added. Other languages' libraries know them already, and terms must
// not change when Go's does.
func lowerRecent(r rune) rune {
	switch {
	case r == 0x1c89, r == 0xa7cc, r == 0xa7ce, r == 0xa7d2, r == 0xa7d4, r == 0xa7da:
		return r + 1
	case r == 0xa7cb:
		return 'ɤ'
	case r == 0xa7dc:
		return 'ƛ'
	case 0x10d50 <= r && r <= 0x10d65: // Garay.
		return r + 0x20
	case 0x16ea0 <= r && r <= 0x16eb8: // Beria Erfe.
		return r + 0x1b
	}
	return r
}

// Lower appends s to dst, which must not overlap it, with each character in lower case. Bytes that aren't UTF-8 are copied.
func Lower(dst, s []byte) []byte {
	for len(s) > 0 {
		r, size := utf8.DecodeRune(s)
		if size == 1 {
			dst = append(dst, lowerByte(s[0]))
		} else {
			dst = utf8.AppendRune(dst, unicode.ToLower(r))
		}
		s = s[size:]
	}
	return dst
}

func lowerByte(c byte) byte {
	if 'A' <= c && c <= 'Z' {
		return c + 'a' - 'A'
	}
	return c
}

// SimplyLowered returns what Lower would have made of the capitals from which Unicode's full mapping has made term.
func SimplyLowered(term string) string {
	term = strings.ReplaceAll(term, "i"+string(combiningDot), "i")
	return strings.ReplaceAll(term, "ς", "σ")
}
