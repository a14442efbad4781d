package analysis

import "github.com/atolldb/atoll/datanode/internal/search/schema"

// Analyzer has the rules of one index: its stop words, which are neither indexed nor searched for, and how it folds case. The zero
// value has those of a new index with the default stop words.
type Analyzer struct {
	stopWords     map[string]bool // Nil for the default set.
	lowerCaseOnly bool
}

// New returns the Analyzer of an index.
func New(def *schema.Index) Analyzer {
	a := Analyzer{lowerCaseOnly: def.LowerCaseOnly}
	if def.StopWords != nil {
		a.stopWords = make(map[string]bool, len(def.StopWords))
	}
	for _, word := range def.StopWords {
		a.stopWords[string(a.Fold(nil, []byte(word)))] = true
	}
	return a
}

// WithoutStopWords returns the same rules with an empty set of stop words.
func (a Analyzer) WithoutStopWords() Analyzer {
	a.stopWords = map[string]bool{}
	return a
}

// IsStopWord reports whether a folded word is a stop word.
func (a Analyzer) IsStopWord(word []byte) bool {
	if a.stopWords != nil {
		return a.stopWords[string(word)]
	}
	// Lucene's English stop words, which Redis uses for every language.
	switch string(word) {
	case "a", "an", "and", "are", "as", "at", "be", "but", "by", "for", "if", "in", "into", "is", "it", "no", "not", "of", "on", "or",
		"such", "that", "the", "their", "then", "there", "these", "they", "this", "to", "was", "will", "with":
		return true
	}
	return false
}
