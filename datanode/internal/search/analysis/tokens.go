// Package analysis turns the values of TEXT and TAG fields into the terms that an index stores, by the rules of Redis.
//
// Its output is part of the stored format: a query finds a document only if both were analysed alike. TestStoredFormat fails if
// another version of Go or of the stemmers changes it.
package analysis

import (
	"bytes"
	"iter"
	"unicode"

	"github.com/atolldb/atoll/datanode/internal/search/schema"
)

// Span is the bytes [Start, End) of a text.
type Span struct{ Start, End int }

// Tokens yields the folded words of text, without its stop words, and where they stand. A word is valid until the next one.
//
// Spaces, tabs and ASCII punctuation other than the underscore separate words, unless they follow a backslash. As in Redis, other
// control characters, including line breaks, are dropped and separate nothing. bigrams.go has the rules for Chinese.
func (a Analyzer) Tokens(text []byte, language string) iter.Seq2[[]byte, Span] {
	return func(yield func([]byte, Span) bool) {
		if IsChinese(language) {
			a.splitChinese(text, yield)
		} else {
			a.splitWords(text, 0, yield)
		}
	}
}

// splitWords yields the words of text[start:]. It returns false if yield has.
func (a Analyzer) splitWords(text []byte, start int, yield func([]byte, Span) bool) bool {
	var word, folded []byte
	for length := 0; start < len(text); start += length + 1 {
		word, length = cutWord(word[:0], text[start:])
		folded = a.Fold(folded[:0], word)
		if len(folded) > 0 && !a.IsStopWord(folded) && !yield(folded, Span{start, start + length}) {
			return false
		}
	}
	return true
}

// cutWord appends the text before the first separator to dst, and also returns its length in text.
func cutWord(dst, text []byte) (word []byte, length int) {
	escaped := false
	for i, c := range text {
		if !escaped && c == '\\' {
			escaped = true
			continue
		}
		if !escaped && (c == ' ' || c == '\t' || IsPunctuation(c)) {
			return dst, i
		}
		if escaped = false; c >= ' ' && c != unicode.MaxASCII {
			dst = append(dst, c)
		}
	}
	return dst, len(text)
}

// IsPunctuation reports whether c is ASCII punctuation. The underscore counts as a letter.
func IsPunctuation(c byte) bool {
	return '!' <= c && c <= '/' || ':' <= c && c <= '@' || '[' <= c && c <= '`' && c != '_' || '{' <= c && c <= '~'
}

// Tags yields the tags in a value of the field f, including repeated ones. A tag is valid until the next one. White space around
// a tag is removed only if the field has a separator. Unless the field is CASESENSITIVE, a tag is in lower case, but not yet folded.
func Tags(value []byte, f *schema.Field) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		var lowered []byte
		for rest, more := value, true; more; {
			tag := rest
			if more = false; f.Separator != 0 {
				tag, rest, more = bytes.Cut(rest, []byte{f.Separator})
				tag = bytes.Trim(tag, " \t\n\v\f\r")
			}
			if !f.CaseSensitive {
				lowered = Lower(lowered[:0], tag)
				tag = lowered
			}
			if (len(tag) > 0 || f.IndexEmpty) && !yield(tag) {
				return
			}
		}
	}
}
