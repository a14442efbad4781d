package analysis

// StopWords is a set of words that are neither indexed nor searched for. The zero value is the default set.
type StopWords struct{ custom map[string]bool }

// NewStopWords returns the set of the given words, in lower case. Nil stands for the default set, and an empty list for none.
func NewStopWords(words []string) StopWords {
	if words == nil {
		return StopWords{}
	}
	custom := make(map[string]bool, len(words))
	for _, w := range words {
		custom[string(Fold(nil, []byte(w)))] = true
	}
	return StopWords{custom}
}

// Contains reports whether word, which is in lower case, is a stop word.
func (s StopWords) Contains(word []byte) bool {
	if s.custom != nil {
		return s.custom[string(word)]
	}
	// Lucene's English stop words, which Redis uses for every language.
	switch string(word) {
	case "a", "an", "and", "are", "as", "at", "be", "but", "by", "for", "if", "in", "into", "is", "it", "no", "not", "of", "on", "or",
		"such", "that", "the", "their", "then", "there", "these", "they", "this", "to", "was", "will", "with":
		return true
	}
	return false
}
