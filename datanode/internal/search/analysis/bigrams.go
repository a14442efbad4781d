package analysis

import (
	"bytes"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Text without spaces.
//
// Redis finds the words of Chinese text with a dictionary. That takes megabytes, would be part of the stored format, and misses a word
// that it divides differently in a query. Atoll instead indexes each character together with the next one, and the last character
// of a run by itself. A query is then a phrase of such pairs, and finds every text that contains it.

// Chinese is the language whose text is split into pairs of characters. It also serves for the other scripts without spaces.
const Chinese = "chinese"

// IsChinese reports whether a language, in any case, is Chinese.
func IsChinese(language string) bool { return strings.EqualFold(language, Chinese) }

// IsUnspaced reports whether r belongs to a script that doesn't separate all words by spaces.
func IsUnspaced(r rune) bool {
	const firstThai, prolongedSoundMark = 0x0e00, 0x30fc
	if r < firstThai {
		return false
	}
	return r == prolongedSoundMark ||
		unicode.In(r, unicode.Han, unicode.Hiragana, unicode.Katakana, unicode.Hangul, unicode.Thai, unicode.Lao, unicode.Khmer, unicode.Myanmar)
}

// IsWideSeparator reports whether r is a space, punctuation or a symbol outside ASCII. These separate words in Chinese text.
func IsWideSeparator(r rune) bool {
	return r > unicode.MaxASCII && unicode.In(r, unicode.Space, unicode.Punct, unicode.Symbol)
}

func (a Analyzer) splitChinese(text []byte, yield func([]byte, Span) bool) {
	endsWords := func(r rune) bool { return IsUnspaced(r) || IsWideSeparator(r) }
	yieldWord := func(word []byte, at Span) bool {
		before, _ := utf8.DecodeLastRune(bytes.TrimRightFunc(text[:at.Start], unicode.IsSpace))
		after, _ := utf8.DecodeRune(bytes.TrimLeftFunc(text[at.End:], unicode.IsSpace))
		if a.IsStopWord(word) && !IsUnspaced(before) && !IsUnspaced(after) { // Otherwise it is a part of a word, as in 维生素A or 维生素 A.
			return true
		}
		return yield(bytes.Map(narrow, word), at)
	}
	keepAll := a.WithoutStopWords()
	for at, more := 0, true; more && at < len(text); {
		r, size := utf8.DecodeRune(text[at:])
		switch {
		case IsWideSeparator(r):
		case IsUnspaced(r):
			more = yield(pairAt(text, Span{at, at + size}))
		default:
			size = bytes.IndexFunc(text[at:], endsWords)
			if size < 0 {
				size = len(text) - at
			}
			more = keepAll.splitWords(text[:at+size], at, yieldWord)
		}
		at += size
	}
}

// pairAt returns a character and its successor, or only the character at the end of a run. A line may break within a word.
func pairAt(text []byte, first Span) ([]byte, Span) {
	character := text[first.Start:first.End:first.End]
	rest := bytes.TrimLeft(text[first.End:], "\r\n")
	r, size := utf8.DecodeRune(rest)
	if !IsUnspaced(r) || IsWideSeparator(r) {
		return character, first
	}
	return append(character, rest[:size]...), Span{first.Start, len(text) - len(rest) + size}
}

// narrow maps full-width letters and digits to ASCII.
func narrow(r rune) rune {
	const first, last = 0xff01, 0xff5e
	if first <= r && r <= last {
		return r - first + '!'
	}
	return r
}
