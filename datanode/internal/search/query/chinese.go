package query

import (
	"cmp"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/atolldb/atoll/datanode/internal/search/analysis"
)

// withChinese makes a word, pattern or phrase also find documents that are indexed as Chinese (analysis/bigrams.go). text is its
// source, with its backslashes.
func (p *parser) withChinese(n *Node, text string) *Node {
	if !p.mayBeChinese(text) {
		return n
	}
	if n.Kind == Wildcard {
		fail("A wildcard pattern can't match Chinese text: search for its parts, which are found anywhere in a sentence")
	}
	chinese := p.chineseWords(text, n.Kind)
	switch {
	case chinese == nil: // Only symbols, which no Chinese document has as a word.
		return n
	case analysis.IsChinese(p.def.Language) && p.def.LanguageField == "":
		return chinese
	case n.Kind == Fuzzy: // One edit would match every pair that has one of two characters.
		n.Kind = Term
	}
	if chinese.Children == nil && chinese.Kind == n.Kind && chinese.Text == n.Text {
		return chinese
	}
	either := p.join(Or, n, chinese) // Documents in other languages have the original as one word.
	either.closed = true
	return either
}

// mayBeChinese reports whether text must be split by the rules for Chinese.
func (p *parser) mayBeChinese(text string) bool {
	switch {
	case p.def.Legacy:
		return false
	case analysis.IsChinese(p.Language), analysis.IsChinese(p.def.Language):
		return splitsDifferently(text)
	case p.def.LanguageField != "": // The query as a whole decides, so that €100 doesn't find 100 in English text.
		return strings.ContainsFunc(text, analysis.IsUnspaced) || p.hasUnspaced && splitsDifferently(text)
	}
	return false
}

// isChinesePunctuation reports whether a word of the query only separates other words.
func (p *parser) isChinesePunctuation(word string) bool {
	isMark := func(r rune) bool { return analysis.IsWideSeparator(r) && !unicode.IsSymbol(r) }
	return strings.TrimFunc(word, isMark) == "" && p.mayBeChinese(word)
}

// splitsDifferently reports whether text may have other tokens in Chinese than in other languages.
func splitsDifferently(text string) bool {
	const firstFullWidth = 0xff01
	return strings.ContainsFunc(text, func(r rune) bool {
		return analysis.IsUnspaced(r) || analysis.IsWideSeparator(r) || r >= firstFullWidth
	})
}

// chineseWords returns the condition for the text of a node of the given kind. Outside a phrase, wide punctuation is like a space.
func (p *parser) chineseWords(text string, kind Kind) (all *Node) {
	if kind == Phrase {
		return p.substring(text, kind)
	}
	for part := range strings.FieldsFuncSeq(text, analysis.IsWideSeparator) {
		all = p.join(And, all, p.substring(part, kind))
	}
	return all
}

// substring returns the phrase that finds text anywhere in a sentence, or nil if text has no tokens.
func (p *parser) substring(text string, kind Kind) *Node {
	var terms []*Node
	lastEnd, lastIsCovered := 0, false
	for token, at := range p.analyzer.Tokens([]byte(text), analysis.Chinese) {
		term := p.node(Term)
		term.Text = string(token)
		first, size := utf8.DecodeRune(token)
		switch {
		case !analysis.IsUnspaced(first):
			term.Kind = kindOfWord(kind, at, len(text))
		case size == len(token): // The document may have it at the start of a pair.
			term.Kind = Prefix
			term.IsCharacter = true
		}
		terms = append(terms, term)
		lastIsCovered = at.End == lastEnd
		lastEnd = at.End
	}
	if lastIsCovered {
		terms = terms[:len(terms)-1]
	}
	if len(terms) <= 1 {
		return cmp.Or(terms...)
	}
	phrase := p.node(Phrase)
	phrase.Children = terms
	phrase.Slop = 0
	phrase.InOrder = true
	return phrase
}

// kindOfWord returns the kind of an ordinary word within a pattern. Only a word next to a star is incomplete.
func kindOfWord(pattern Kind, at analysis.Span, length int) Kind {
	openStart := at.Start == 0 && (pattern == Suffix || pattern == Infix)
	openEnd := at.End == length && (pattern == Prefix || pattern == Infix)
	switch {
	case openStart && openEnd:
		return Infix
	case openStart:
		return Suffix
	case openEnd:
		return Prefix
	}
	return Term
}
