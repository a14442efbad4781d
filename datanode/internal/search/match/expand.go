package match

import (
	"iter"
	"strings"
	"unicode/utf8"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/docset"
	"github.com/atolldb/atoll/datanode/internal/search/query"
)

const (
	// ExpansionsMax is the number of words or tags that a pattern may match. Redis silently stops after 200.
	ExpansionsMax = 10_000
	// affixBytesMin is Redis' default MINPREFIX. A shorter prefix, suffix or infix matches nothing.
	affixBytesMin = 2
)

type terms = iter.Seq[string]

// expand yields the terms that a Term or a pattern stands for. withPrefix lists the index's terms.
func (e *evaluator) expand(n *query.Node, withPrefix func(string) terms) terms {
	return func(yield func(string) bool) {
		if n.Kind == query.Term {
			yield(n.Text)
			return
		}
		if len(n.Text) < affixBytesMin && n.Kind != query.Wildcard && n.Kind != query.Fuzzy {
			return
		}
		prefix, matches := compilePattern(e.Meter, n)
		count := 0
		for term := range withPrefix(prefix) {
			if e.Meter.Spend(1 + len(term)/64); !matches(term) {
				continue
			}
			if count++; count > ExpansionsMax {
				search.Abort(search.Errorf("The pattern '%.100s' matches too many terms: the limit is %d", n.Text, ExpansionsMax))
			}
			if !yield(term) {
				return
			}
		}
	}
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
