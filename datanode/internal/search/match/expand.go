package match

import (
	"iter"
	"math"
	"slices"
	"strings"
	"unicode/utf8"
	"unsafe"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/analysis"
	"github.com/atolldb/atoll/datanode/internal/search/docset"
	"github.com/atolldb/atoll/datanode/internal/search/index"
	"github.com/atolldb/atoll/datanode/internal/search/query"
)

const (
	// A pattern with more than narrowTermsMax terms in the whole index is wide. It is expanded only once its candidates are known.
	narrowTermsMax = 10_000
	// affixBytesMin is Redis' default MINPREFIX. A shorter prefix, suffix or infix matches nothing.
	affixBytesMin = 2
)

type terms = iter.Seq[string]

// expand returns the terms that a Term or a pattern stands for. withPrefix lists the index's terms. A wide pattern is added to
// union.wide instead.
func (e *evaluator) expand(union *clause, n *query.Node, withPrefix func(string) terms) []string {
	found := e.expandSpelling(union, n, withPrefix)
	isCaseSensitive := union.node.Kind == query.Tags && e.Def.Fields[union.node.Field].CaseSensitive
	if !e.Def.LowerCaseOnly || isCaseSensitive {
		return found
	}
	// The client may have lowered a document's word by other rules than such an index has.
	lowered := analysis.SimplyLowered(n.Text)
	if lowered == n.Text {
		return found
	}
	e.Meter.ChargeWorking(int(unsafe.Sizeof(*n)) + len(lowered))
	other := *n
	other.Text = lowered
	first := found
	for _, term := range e.expandSpelling(union, &other, withPrefix) {
		if _, repeated := slices.BinarySearch(first, term); !repeated {
			found = append(search.Grow(e.Meter, found, 1), term)
		}
	}
	return found
}

// expandSpelling is like expand for exactly the text of n. Its result is sorted.
func (e *evaluator) expandSpelling(union *clause, n *query.Node, withPrefix func(string) terms) (found []string) {
	if n.Kind == query.Term {
		return []string{n.Text}
	}
	if len(n.Text) < affixBytesMin && n.Kind != query.Wildcard && n.Kind != query.Fuzzy {
		return nil
	}
	pattern := e.patternOf(n)
	for term := range withPrefix(pattern.Prefix) {
		if !pattern.Matches(term) {
			continue
		}
		if len(found) == min(narrowTermsMax, e.expansionsMax(n)) {
			union.wide = append(union.wide, n)
			return nil
		}
		e.Meter.ChargeWorking(len(term))
		found = append(search.Grow(e.Meter, found, 1), term)
	}
	return found
}

// expandWide adds to a union those terms of a wide pattern that occur in a candidate, within the pattern's fields.
func (e *evaluator) expandWide(union *clause, n *query.Node, among candidates) {
	before := len(union.children)
	checkLimit := func() {
		if len(union.children)-before == e.expansionsMax(n) {
			search.Abort(search.Errorf("The pattern '%.100s' matches too many terms: the limit is %d", n.Text, e.ExpansionsMax))
		}
	}
	if union.node.Kind == query.Tags {
		for docs := range e.TagsMatching(union.node.Field, e.patternOf(n)) {
			if slices.ContainsFunc(docs, among.has) {
				checkLimit()
				e.Meter.ChargeWorking(8 * len(docs))
				e.addTerm(union, slices.Clone(docs))
			}
		}
		return
	}
	for word, postings := range e.TermsMatching(e.patternOf(n)) {
		for i, doc := range postings.Docs {
			if among.has(doc) && e.occursIn(union.scope, postings, i) {
				checkLimit()
				e.Meter.ChargeWorking(len(word))
				e.addWord(union, word, false, postings.Clone(e.Meter))
				break
			}
		}
	}
}

// expansionsMax exempts a Chinese character, for which the client hasn't written a pattern.
func (e *evaluator) expansionsMax(n *query.Node) int {
	if n.IsCharacter {
		return math.MaxInt
	}
	return e.ExpansionsMax
}

func (e *evaluator) patternOf(n *query.Node) index.Pattern {
	prefix, matches := compilePattern(e.Meter, n)
	return index.Pattern{Prefix: prefix, Matches: func(term string) bool {
		e.Meter.Spend(1 + len(term)/64)
		return matches(term)
	}}
}

// compilePattern returns a prefix that all matches of a pattern have, and the test for the terms with that prefix.
func compilePattern(m *search.Meter, n *query.Node) (prefix string, matches func(term string) bool) {
	switch n.Kind {
	case query.Suffix:
		return "", func(term string) bool { return strings.HasSuffix(term, n.Text) }
	case query.Infix:
		return "", func(term string) bool { return strings.Contains(term, n.Text) }
	case query.Wildcard:
		return n.Text[:strings.IndexAny(n.Text+"*", `*?\`)], func(term string) bool { return matchesWildcard(m, n.Text, term) }
	case query.Fuzzy:
		return "", func(term string) bool { return term != "" && withinEdits(m, n.Text, term, n.Edits) }
	}
	return n.Text, func(string) bool { return true }
}

// matchesWildcard reports whether text matches a pattern in which ? stands for one character, and * for any number of them. After a
// mismatch, only the last star needs to take another character.
func matchesWildcard(m *search.Meter, pattern, text string) bool {
	var afterStar, notTaken string
	for n := 1; text != "" || pattern != ""; n++ {
		docset.Pace(m, n)
		switch literal := strings.TrimPrefix(pattern, `\`); {
		case strings.HasPrefix(pattern, "*"):
			pattern, afterStar, notTaken = pattern[1:], pattern[1:], text
		case text != "" && strings.HasPrefix(pattern, "?"):
			pattern, text = pattern[1:], afterFirstRune(text)
		case text != "" && literal != "" && literal[0] == text[0]:
			pattern, text = literal[1:], text[1:]
		case notTaken != "":
			notTaken = afterFirstRune(notTaken)
			pattern, text = afterStar, notTaken
		default:
			return false
		}
	}
	return true
}

// withinEdits reports whether the Levenshtein distance of a and b is at most edits. It tries 3^edits ways, which is faster than a
// table for the three edits that a query may ask for.
func withinEdits(m *search.Meter, a, b string, edits int) bool {
	if edits == 0 {
		return a == b
	}
	m.Spend(edits - 1 + min(len(a), len(b))/16)
	for a != "" || b != "" {
		restA, restB := afterFirstRune(a), afterFirstRune(b)
		if a[:len(a)-len(restA)] != b[:len(b)-len(restB)] {
			return withinEdits(m, restA, restB, edits-1) || withinEdits(m, restA, b, edits-1) || withinEdits(m, a, restB, edits-1)
		}
		a, b = restA, restB
	}
	return true
}

func afterFirstRune(s string) string {
	_, size := utf8.DecodeRuneInString(s)
	return s[size:]
}
