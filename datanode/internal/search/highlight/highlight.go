// Package highlight marks the words by which a document matches a query, and shortens its text to the passages around them.
//
// An index stores no byte offsets. This package splits the returned text again, and looks up each token among the hit's words.
// As in Redis, it escapes nothing, so its results are not safe to use as HTML.
package highlight

import (
	"slices"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/analysis"
	"github.com/atolldb/atoll/datanode/internal/search/match"
	"github.com/atolldb/atoll/datanode/internal/search/schema"
)

// Formatter applies Options to the results of one query.
type Formatter struct {
	options  *Options
	def      *schema.Index
	meter    *search.Meter
	analyzer analysis.Analyzer
	byPath   map[string]int // The TEXT fields that have a style.

	// These describe the current document.
	words    []match.Word
	language string

	// These buffers are reused for each text.
	marks     []mark
	fragments []fragment
	out       []byte
}

// mark is a matched part of a text.
type mark struct {
	analysis.Span
	first, last int // The numbers of its tokens.
	word        *match.Word
}

// NewFormatter returns a Formatter for the documents of an index.
func NewFormatter(o *Options, def *schema.Index, m *search.Meter) *Formatter {
	f := &Formatter{options: o, def: def, meter: m, analyzer: analysis.New(def), byPath: map[string]int{}}
	for i, field := range slices.Backward(def.Fields) {
		if field.Type == schema.Text && o.fields[i].or(o.all) != (style{}) {
			f.byPath[field.Path] = i
		}
	}
	return f
}

// Begin makes a hit the current document.
func (f *Formatter) Begin(hit *match.Hit, language string) {
	f.words = hit.Words
	f.language = language
}

// Format returns the text to show for a hash field or JSON path of the current document. It is valid until the next call.
func (f *Formatter) Format(path, text []byte) []byte {
	field, ok := f.byPath[string(path)]
	if !ok {
		return text
	}
	s := f.options.fields[field].or(f.options.all)
	f.findMarks(f.def.Fields[field].Path, text)
	f.out = f.out[:0]
	switch {
	case len(f.marks) == 0 && s.tags != nil: // As in Redis, also with SUMMARIZE.
		return text
	case len(f.marks) == 0:
		f.writeBeginning(text, s.summary)
	case s.summary != nil:
		f.writeSummary(text, s)
	default:
		f.writeMarked(text, analysis.Span{End: len(text)}, f.marks, s.tags, f.write)
	}
	return f.out
}

// wordsIn returns the current document's words and stems that count in a field with the path.
func (f *Formatter) wordsIn(path string) (words, stems map[string]*match.Word) {
	words, stems = map[string]*match.Word{}, map[string]*match.Word{}
	for number := range f.def.Fields {
		field := &f.def.Fields[number]
		if field.Path != path || field.Type != schema.Text || field.NoIndex {
			continue
		}
		for i := range f.words {
			f.meter.Spend(1)
			switch w := &f.words[i]; {
			case w.Node.Scope != nil && !slices.Contains(w.Node.Scope, number):
			case w.Node.IsCharacter && words[w.Text] != nil: // The whole pair is marked.
			case !w.IsStem:
				words[w.Text] = w
			case !field.NoStem:
				stems[w.Text] = w
			}
		}
	}
	f.meter.Spend(len(f.def.Fields) / 16)
	return words, stems
}

func (f *Formatter) findMarks(path string, text []byte) {
	const stemSteps = 8
	words, stems := f.wordsIn(path)
	stemmer := analysis.NewStemmer(f.language)
	f.marks = f.marks[:0]
	if len(words)+len(stems) == 0 {
		return
	}
	number := 0
	for token, at := range f.analyzer.Tokens(text, f.language) {
		f.meter.Spend(1)
		number++
		word := words[string(token)]
		if word == nil && len(stems) > 0 {
			f.meter.Spend(stemSteps)
			word = stems[string(stemmer.Stem(token))]
		}
		if word != nil {
			f.addMark(mark{Span: at, first: number, last: number, word: word})
		}
	}
}

// addMark joins the overlapping pairs of Chinese text, and marks only the first character of a pair if the query has just that.
func (f *Formatter) addMark(m mark) {
	if n := m.word.Node; n.IsCharacter && analysis.IsChinese(f.language) {
		m.End = m.Start + len(n.Text)
	}
	if n := len(f.marks); n > 0 && f.marks[n-1].End >= m.Start {
		f.marks[n-1].End = max(f.marks[n-1].End, m.End)
		f.marks[n-1].last = m.last
		return
	}
	f.marks = append(search.Grow(f.meter, f.marks, 1), m)
}

func (f *Formatter) write(text []byte) {
	f.meter.Spend(1 + len(text)>>10)
	f.out = append(search.Grow(f.meter, f.out, len(text)), text...)
}

// writeMarked writes a part of text with writeText, and puts the tags, which may be nil, around the marks in it.
func (f *Formatter) writeMarked(text []byte, part analysis.Span, marks []mark, t *tags, writeText func([]byte)) {
	if t != nil {
		for _, m := range marks {
			writeText(text[part.Start:m.Start])
			f.write(t.open)
			writeText(text[m.Start:m.End])
			f.write(t.close)
			part.Start = m.End
		}
	}
	writeText(text[part.Start:part.End])
}
