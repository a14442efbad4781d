package query

import (
	"cmp"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/search/analysis"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
)

const (
	editsMax = 3

	emptyNotIndexed = "Use `INDEXEMPTY` in field creation in order to index and query for empty strings"
)

// text parses a condition on the words of the TEXT fields in scope.
func (p *parser) text() *Node {
	switch {
	case p.token.symbol == pattern:
		n, source := p.pattern()
		n.Text = p.fold(n.Text)
		return p.withChinese(n, source)
	case p.token.symbol == '%':
		return p.fuzzy()
	case p.token.symbol == quoted && p.token.text != "":
		text := p.next().text
		return p.withChinese(p.phrase(text), text)
	case p.atStopWord():
		p.next()
		return nil
	}
	n := p.term()
	// In dialect 1, a run of words binds more tightly than any operator. Only its first two may be numbers.
	for words := 1; p.dialect1 && (p.token.symbol == word && !p.atStopWord() || p.token.symbol == number && words == 1); words++ {
		n = p.join(And, n, p.term())
	}
	return n
}

func (p *parser) fold(s string) string {
	return string(p.analyzer.Fold(make([]byte, 0, 32), []byte(s)))
}

func (p *parser) atStopWord() bool {
	if p.token.symbol != word {
		return false
	}
	return p.analyzer.IsStopWord([]byte(p.fold(p.token.text))) || p.isChinesePunctuation(p.token.text)
}

func (p *parser) term() *Node {
	n := p.node(Term)
	isNumber := p.token.symbol == number && !p.dialect1
	text := p.value()
	n.Text = p.fold(unescape(text))
	if n.Text == "" && !p.scopeHas(func(f *schema.Field) bool { return f.IndexEmpty }) {
		fail(emptyNotIndexed)
	}
	if !p.Verbatim && !isNumber && p.scopeHas(func(f *schema.Field) bool { return !f.NoStem }) {
		if p.stemmer == nil {
			p.stemmer = analysis.NewStemmer(cmp.Or(p.Language, p.def.Language))
		}
		n.Stem = p.stemmer.QueryStem(n.Text)
	}
	return p.withChinese(n, text)
}

// scopeHas reports whether a field in scope has a property. As in Redis, that is assumed if the query names no field.
func (p *parser) scopeHas(property func(*schema.Field) bool) bool {
	return p.scope == nil || slices.ContainsFunc(p.scope, func(f int) bool { return property(&p.def.Fields[f]) })
}

// phrase splits text like a document, so a phrase finds its source even if it has stop words or punctuation.
func (p *parser) phrase(text string) *Node {
	n := p.node(Phrase)
	n.Slop, n.InOrder = 0, true
	for w := range p.analyzer.Tokens([]byte(text), schema.DefaultLanguage) {
		term := p.node(Term)
		term.Text = string(w)
		n.Children = append(n.Children, term)
	}
	switch {
	case len(n.Children) == 0:
		return p.node(Nothing)
	case len(n.Children) == 1 && p.dialect1:
		return n.Children[0]
	}
	return n
}

// pattern parses a pattern token. A wildcard keeps its backslashes, which escape its stars and question marks.
func (p *parser) pattern() (n *Node, source string) {
	n = p.node(p.token.kind)
	source = p.resolve(p.next())
	n.Text = source
	if n.Kind != Wildcard {
		n.Text = unescape(source)
	}
	return n, source
}

func (p *parser) fuzzy() *Node {
	n := p.node(Fuzzy)
	for n.Edits < editsMax && p.accept('%') {
		n.Edits++
	}
	source := p.value()
	n.Text = p.fold(unescape(source))
	for range n.Edits {
		p.expect('%')
	}
	return p.withChinese(n, source)
}

// scoped parses the rest of @first|second:operand.
func (p *parser) scoped(first token) *Node {
	scope := p.addToScope([]int{}, p.def.FieldNumber(unescape(first.text)))
	for p.accept('|') {
		scope = p.addToScope(scope, p.field(p.expect(word), schema.Text))
	}
	p.expect(':')
	outerScope, outerInField := p.scope, p.inField
	p.scope, p.inField = scope, true
	n := p.expression(p.power.scope)
	p.scope, p.inField = outerScope, outerInField
	p.field(first, schema.Text) // As in Redis, a syntax error in the operand comes before a wrong field.
	if n != nil {
		n.closed = true
	}
	return n
}

// defaultScope returns the fields of the option INFIELDS.
func (p *parser) defaultScope() []int {
	if len(p.InFields) == 0 {
		return nil
	}
	scope := []int{}
	for _, name := range p.InFields {
		p.countBytes(len(name))
		scope = p.addToScope(scope, p.def.FieldNumber(string(name)))
	}
	return scope
}

// addToScope adds field to scope if it is a TEXT field within the current scope.
func (p *parser) addToScope(scope []int, field int) []int {
	i, found := slices.BinarySearch(scope, field)
	if found || field < 0 || p.def.Fields[field].Type != schema.Text || p.scope != nil && !slices.Contains(p.scope, field) {
		return scope
	}
	return slices.Insert(scope, i, field)
}
