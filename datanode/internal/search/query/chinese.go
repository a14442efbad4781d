package query

import (
	"cmp"
	"strings"
	"unicode/utf8"

	"github.com/atolldb/atoll/datanode/internal/search/analysis"
)

// withChinese makes a word, pattern or phrase also find documents that are indexed as Chinese (analysis/bigrams.go). text is its
// source. The original node remains as an alternative if the index may have documents in other languages.
func (p *parser) withChinese(n *Node, text string) *Node {
	isChinese := analysis.IsChinese(cmp.Or(p.Language, p.def.Language))
	mayHaveChinese := isChinese || analysis.IsChinese(p.def.Language) || p.def.LanguageField != ""
	if !mayHaveChinese || p.def.Legacy || !splitsDifferently(text) {
		return n
	}
	if n.Kind == Wildcard {
		if isChinese {
			fail("A wildcard pattern can't match Chinese text: search for its parts, which are found anywhere in a sentence")
		}
		return n
	}
	chinese := p.chineseWords(text, n.Kind)
	if isChinese && n.Kind == Fuzzy { // One edit would match every pair that has one of two characters.
		return chinese
	}
	if chinese.Kind == n.Kind && chinese.Text == n.Text && n.Kind != Phrase {
		return n
	}
	if analysis.IsChinese(p.def.Language) && p.def.LanguageField == "" {
		return chinese
	}
	either := p.join(Or, n, chinese)
	either.closed = true
	return either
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
		all = p.substring(text, kind)
	} else {
		for part := range strings.FieldsFuncSeq(text, analysis.IsWideSeparator) {
			all = p.join(And, all, p.substring(part, kind))
		}
	}
	return cmp.Or(all, p.node(Nothing))
}

// substring returns the phrase that finds text anywhere in a sentence, or nil if text has no tokens.
func (p *parser) substring(text string, kind Kind) *Node {
	var terms []*Node
	lastEnd, lastIsCovered := 0, false
	for token, at := range analysis.Tokens([]byte(text), analysis.Chinese, p.stopWords) {
		term := p.node(Term)
		term.Text = string(token)
		first, size := utf8.DecodeRune(token)
		switch {
		case !analysis.IsUnspaced(first):
			term.Kind = kindOfWord(kind, at, len(text))
		case size == len(token): // The document may have it at the start of a pair.
			term.Kind = Prefix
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
