package analysis

import (
	"strings"
	"unicode/utf8"

	"github.com/blevesearch/snowballstem"
	"github.com/blevesearch/snowballstem/arabic"
	"github.com/blevesearch/snowballstem/danish"
	"github.com/blevesearch/snowballstem/dutch"
	"github.com/blevesearch/snowballstem/english"
	"github.com/blevesearch/snowballstem/finnish"
	"github.com/blevesearch/snowballstem/french"
	"github.com/blevesearch/snowballstem/german"
	"github.com/blevesearch/snowballstem/hungarian"
	"github.com/blevesearch/snowballstem/irish"
	"github.com/blevesearch/snowballstem/italian"
	"github.com/blevesearch/snowballstem/norwegian"
	"github.com/blevesearch/snowballstem/portuguese"
	"github.com/blevesearch/snowballstem/romanian"
	"github.com/blevesearch/snowballstem/russian"
	"github.com/blevesearch/snowballstem/spanish"
	"github.com/blevesearch/snowballstem/swedish"
	"github.com/blevesearch/snowballstem/tamil"
	"github.com/blevesearch/snowballstem/turkish"
)

const (
	stemBytesMin = 4   // Redis' default MINSTEMLEN.
	stemBytesMax = 128 // A longer term is not a real word, and stemming takes quadratic time.
)

var algorithms = map[string]func(*snowballstem.Env) bool{
	"arabic": arabic.Stem, "danish": danish.Stem, "dutch": dutch.Stem, "english": english.Stem,
	"finnish": finnish.Stem, "french": french.Stem, "german": german.Stem, "hungarian": hungarian.Stem,
	"irish": irish.Stem, "italian": italian.Stem, "norwegian": norwegian.Stem, "portuguese": portuguese.Stem,
	"romanian": romanian.Stem, "russian": russian.Stem, "spanish": spanish.Stem, "swedish": swedish.Stem,
	"tamil": tamil.Stem, "turkish": turkish.Stem,
}

// HasStemmer reports whether there is a stemmer for the language, whose name may be in any case.
func HasStemmer(language string) bool { return algorithms[strings.ToLower(language)] != nil }

// IsLanguage reports whether Redis has a language of that name, in any case.
func IsLanguage(name string) bool {
	switch strings.ToLower(name) {
	case Chinese, "armenian", "basque", "catalan", "greek", "hindi", "indonesian", "lithuanian", "nepali", "serbian", "yiddish":
		return true
	}
	return HasStemmer(name)
}

// Stemmer reduces words to their stems with a Snowball algorithm. It isn't safe for concurrent use.
type Stemmer struct {
	algorithm func(*snowballstem.Env) bool
	env       snowballstem.Env
	stem      []byte
}

// NewStemmer returns the stemmer of a language. If the language has none, it leaves words unchanged.
func NewStemmer(language string) *Stemmer {
	return &Stemmer{algorithm: algorithms[strings.ToLower(language)]}
}

// Stem returns the stem that is indexed beside a document's term, or nil if the term is short or is its own stem. The result is
// valid until the next call.
func (s *Stemmer) Stem(term []byte) []byte {
	if len(term) < stemBytesMin {
		return nil
	}
	stem := s.QueryStem(string(term))
	if stem == string(term) {
		return nil
	}
	s.stem = append(s.stem[:0], stem...)
	return s.stem
}

// QueryStem returns the stem of a query's term, which may be the term itself.
func (s *Stemmer) QueryStem(term string) string {
	if s.algorithm == nil || len(term) > stemBytesMax || !utf8.ValidString(term) {
		return term
	}
	s.env.SetCurrent(term)
	if s.algorithm(&s.env); s.env.Current() == "" {
		return term
	}
	return s.env.Current()
}
