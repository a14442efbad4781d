package highlight

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/analysis"
	"github.com/atolldb/atoll/datanode/internal/search/match"
)

// These have Redis' values, so that summaries have about the same length.
const (
	gapWordsMax  = 8 // Matches that are further apart belong to different fragments.
	bytesPerWord = 6
)

const spaces = " \t\n\v\f\r"

// fragment is a run of marks that are close to each other.
type fragment struct {
	marks      []mark
	otherWords int     // The words between them.
	score      float64 // Each distinct word adds to it, and a rare one adds more.
}

func (g fragment) start() int { return g.marks[0].Start }
func (g fragment) end() int   { return g.marks[len(g.marks)-1].End }

// bestFragments returns up to n fragments, in the order of the text.
func (f *Formatter) bestFragments(n int) []fragment {
	f.fragments = f.fragments[:0]
	for rest := f.marks; len(rest) > 0; {
		g := firstFragment(rest)
		f.fragments = append(search.Grow(f.meter, f.fragments, 1), g)
		rest = rest[len(g.marks):]
	}
	slices.SortFunc(f.fragments, func(a, b fragment) int {
		f.meter.Spend(1)
		return cmp.Or(cmp.Compare(b.score, a.score), a.start()-b.start())
	})
	best := f.fragments[:min(n, len(f.fragments))]
	slices.SortFunc(best, func(a, b fragment) int { return a.start() - b.start() })
	return best
}

func firstFragment(marks []mark) (g fragment) {
	counted := map[*match.Word]bool{}
	for i, m := range marks {
		if i > 0 {
			gap := m.first - marks[i-1].last
			if gap > gapWordsMax {
				break
			}
			g.otherWords += gap - 1
		}
		g.marks = marks[:i+1]
		if !counted[m.word] {
			counted[m.word] = true
			g.score += 1 / math.Log2(1+float64(m.word.Docs))
		}
	}
	return g
}

func (f *Formatter) writeSummary(text []byte, s style) {
	fragments := f.bestFragments(s.summary.fragments)
	for i, g := range fragments {
		context := max(0, s.summary.contextWords-g.otherWords) / 2 * bytesPerWord
		start, end := max(g.start()-context, 0), min(g.end()+context, len(text))
		if i > 0 {
			start = max(start, fragments[i-1].end())
		}
		if i+1 < len(fragments) {
			end = min(end, fragments[i+1].start())
		}
		part := analysis.Span{Start: nextWordStart(text, start, g.start()), End: lastWordEnd(text, g.end(), end)}
		f.writeMarked(text, part, g.marks, s.tags, f.writeOnOneLine)
		f.write(s.summary.separator)
	}
}

// writeBeginning summarizes a text without matches.
func (f *Formatter) writeBeginning(text []byte, s *summary) {
	end := min((s.fragments*s.contextWords+1)*bytesPerWord, len(text))
	f.writeOnOneLine(text[:lastWordEnd(text, 0, end)])
}

// writeOnOneLine replaces each run of white space by one space.
func (f *Formatter) writeOnOneLine(text []byte) {
	for {
		i := bytes.IndexAny(text, spaces)
		if i < 0 {
			f.write(text)
			return
		}
		f.write(text[:i])
		f.write([]byte{' '})
		text = bytes.TrimLeft(text[i:], spaces)
	}
}

func isSeparator(c byte) bool { return analysis.IsPunctuation(c) || strings.IndexByte(spaces, c) >= 0 }

// startsUnspaced reports whether text begins with a character before which a text without spaces may be cut.
func startsUnspaced(text []byte) bool {
	r, _ := utf8.DecodeRune(text)
	return analysis.IsUnspaced(r) || r != utf8.RuneError && analysis.IsWideSeparator(r)
}

// nextWordStart returns the start of the first word after the offset from, but at most limit. It keeps the first word of the text.
func nextWordStart(text []byte, from, limit int) int {
	if from == 0 {
		return limit - len(bytes.TrimLeft(text[:limit], spaces))
	}
	for i := from + 1; i < limit; i++ {
		if isSeparator(text[i-1]) && !isSeparator(text[i]) || startsUnspaced(text[i:]) {
			return i
		}
	}
	return limit
}

// lastWordEnd returns the end of the last word up to the offset to, but at least limit. It keeps the end of the text.
func lastWordEnd(text []byte, limit, to int) int {
	if to == len(text) {
		return to
	}
	for i := to; i > limit; i-- {
		if isSeparator(text[i]) && !isSeparator(text[i-1]) || startsUnspaced(text[i:]) {
			return i
		}
	}
	return limit
}
