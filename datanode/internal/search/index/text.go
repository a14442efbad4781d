package index

import (
	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/analysis"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
)

// The value of a word's or stem's posting is a sequence of varints: the document's length, the term's frequency, and its
// occurrences. An occurrence is the distance from the previous position, which is never 0. A 0 and a field's number precede the
// occurrences in that field. Positions run on through all TEXT fields of the document, and a stem has the position of its word.
//
// The length is in every posting so that scoring reads nothing else. A change to the text therefore rewrites all its postings.

const (
	// valueGap is the distance between two values of a JSON field, which keeps a phrase from matching across them.
	valueGap = 100
	// stemWeight is the share of a field's weight with which a stem counts, as in Redis.
	stemWeight = 0.2
	// frequencyMax keeps sums of frequencies from overflowing, whatever a field's weight.
	frequencyMax = 1 << 24
	// termBytes is the approximate memory of a term, without its text and its occurrences.
	termBytes = 192
)

// textSize is what scorers need to know about a document's text. An occurrence counts with its field's weight, rounded down,
// and at least once.
type textSize struct {
	Length       int // The sum of the frequencies of its words.
	FrequencyMax int // The frequency of its most frequent term.
}

type term struct {
	frequency       int
	field, position int // Of the last occurrence.
	occurrences     []byte
	stemmed         bool
	stem            *term // Of a word, if stemmed is set and it has one.
}

// textAnalyzer collects the terms of a document.
type textAnalyzer struct {
	textSize
	meter    *search.Meter
	language string
	stemmer  *analysis.Stemmer
	terms    map[string]*term // By the name of their posting.
	name     []byte
	position int
}

func isIndexedText(f *schema.Field) bool { return f.Type == schema.Text && !f.NoIndex }

// textPostings returns the sorted postings of a document's words and stems.
func (ix *Index) textPostings(m *search.Meter, s *source) ([]posting, textSize, error) {
	a := textAnalyzer{meter: m, language: s.language, stemmer: analysis.NewStemmer(s.language), terms: map[string]*term{}}
	for i := range s.fields {
		if f := &ix.Def.Fields[i]; isIndexedText(f) {
			if err := a.addField(f, i, s.fields[i].values, ix.analyzer); err != nil {
				return nil, textSize{}, fieldError(f, err)
			}
		}
	}
	list := make([]posting, 0, len(a.terms))
	for name, t := range a.terms {
		b := append(search.Grow(m, []byte(nil), len(name)+8+len(t.occurrences)), name...)
		b = append(appendInt(appendInt(b, a.Length), t.frequency), t.occurrences...)
		list = append(list, posting{b[:len(name)], b[len(name):]})
	}
	return sortPostings(list), a.textSize, nil
}

func (a *textAnalyzer) addField(f *schema.Field, field int, values [][]byte, rules analysis.Analyzer) error {
	for i, value := range values {
		if i > 0 {
			a.position += valueGap - 1
		}
		if len(value) == 0 && f.IndexEmpty {
			a.addWord(f, field, nil)
		}
		for word := range rules.Tokens(value, a.language) {
			if len(word) > TermBytesMax {
				return errTerm
			}
			if a.addWord(f, field, word); len(a.terms) > PostingsMax {
				return errPostings
			}
		}
	}
	return nil
}

func (a *textAnalyzer) addWord(f *schema.Field, field int, word []byte) {
	a.meter.Spend(1)
	a.position++
	a.Length = addFrequency(a.Length, f.Weight)
	t := a.term(rowWord, word)
	if a.addOccurrence(t, field, f.Weight); f.NoStem {
		return
	}
	if !t.stemmed {
		t.stemmed = true
		if stem := a.stemmer.Stem(word); stem != nil {
			t.stem = a.term(rowStem, stem)
		}
	}
	if t.stem != nil {
		a.addOccurrence(t.stem, field, f.Weight*stemWeight)
	}
}

func addFrequency(sum int, weight float64) int {
	return int(min(float64(sum)+max(1, weight), frequencyMax))
}

func (a *textAnalyzer) term(kind byte, text []byte) *term {
	a.name = appendTerm(append(a.name[:0], kind), text)
	t := a.terms[string(a.name)]
	if t == nil {
		a.meter.Spend(8)
		a.meter.ChargeWorking(termBytes + len(a.name))
		t = &term{field: -1}
		a.terms[string(a.name)] = t
	}
	return t
}

func (a *textAnalyzer) addOccurrence(t *term, field int, weight float64) {
	if t.occurrences = search.Grow(a.meter, t.occurrences, 4); t.field != field {
		t.occurrences = appendField(t.occurrences, 0, field)
	}
	t.occurrences = appendInt(t.occurrences, a.position-t.position)
	t.field, t.position, t.frequency = field, a.position, addFrequency(t.frequency, weight)
	a.FrequencyMax = max(a.FrequencyMax, t.frequency)
}
