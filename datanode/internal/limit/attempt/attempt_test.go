package attempt

import (
	"strconv"
	"strings"
	"testing"
)

func TestCommandKeepsItsNumbers(t *testing.T) {
	var s Sequence
	draw := func() int64 {
		s.BeginCommand()
		return s.Int64N(1 << 62)
	}
	first, second := draw(), draw()
	s.MarkAnswered(1)
	s.BeginBatch()
	if again := draw(); again != second || first == second {
		t.Errorf("two commands drew %d and %d, and the second then drew %d", first, second, again)
	}
}

func TestScriptReturnsToSharedBatches(t *testing.T) {
	var past PastCalls
	past.NoteReadAlone()
	past.NoteDiscarded()
	calls := 0
	for ; !past.MayReadInAnyBatch() && calls <= callsAlone; calls++ {
		past.NoteCallAlone()
	}
	if calls != callsAlone {
		t.Errorf("%d calls ran alone", calls)
	}
}

func TestEarlyEffectsAreShownOnce(t *testing.T) {
	var j Journal
	var shown strings.Builder
	add := func(texts ...string) {
		for _, text := range texts {
			j.Add(Effect{Text: []byte(text), Show: func() { shown.WriteString(text) }})
		}
	}
	add("a", "a")
	j.ShowEarly()
	add("x")
	j.Discard()
	add("a", "a", "b", "a")
	j.Show()
	add("b")
	j.Show()
	if shown.String() != "aabab" {
		t.Errorf("%q was shown", shown.String())
	}
}

func TestJournalIsBounded(t *testing.T) {
	var j Journal
	shown := 0
	for i := range 2 * rememberedMax {
		j.Add(Effect{Text: []byte(strconv.Itoa(i)), Show: func() { shown++ }})
		if j.IsFull() {
			j.ShowEarly()
		}
	}
	if held := len(j.effects); held > bytesMax/effectBytes || len(j.early) > rememberedMax || shown+held != 2*rememberedMax {
		t.Errorf("%d effects are held, %d remembered and %d shown", held, len(j.early), shown)
	}
}
