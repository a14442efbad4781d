package importer

import (
	"cmp"
	"slices"
	"strings"
)

// Outcome says what an import did with data that did not arrive unchanged.
type Outcome int

// The outcomes. Their numbers are stored in positions.
const (
	LeftOut    Outcome = iota // it is missing in the namespace
	Converted                 // it arrived in another form
	Unselected                // the user didn't ask for it
)

// Note counts the things of one kind that had the same outcome.
type Note struct {
	Outcome Outcome
	Kind    string // such as "module ReJSON-RL"
	Count   int64
	Names   []string // of the first few
}

// Report lists what an import did not bring unchanged. It is immutable, so that every batch can hold the report as of its own position.
type Report []Note

// The bounds of a report. Further kinds are counted as otherKinds.
const (
	reportKindsMax = 64
	noteNamesMax   = 5
	noteTextMax    = 120 // bytes of a kind or a name
	otherKinds     = "other"
)

// with returns the report with a note added to it.
func (r Report) with(n Note) Report {
	index := func() int {
		return slices.IndexFunc(r, func(has Note) bool { return has.Outcome == n.Outcome && has.Kind == n.Kind })
	}
	i := index()
	if i < 0 && len(r) >= reportKindsMax {
		n.Kind = otherKinds
		i = index()
	}
	if r = slices.Clone(r); i < 0 {
		i, r = len(r), append(r, Note{Outcome: n.Outcome, Kind: n.Kind})
	}
	r[i].Count += n.Count
	for _, name := range n.Names {
		if len(r[i].Names) < noteNamesMax && !slices.Contains(r[i].Names, name) {
			r[i].Names = append(slices.Clip(r[i].Names), name)
		}
	}
	return r
}

// Count returns how many things had an outcome.
func (r Report) Count(o Outcome) (n int64) {
	for _, note := range r {
		if note.Outcome == o {
			n += note.Count
		}
	}
	return n
}

// ReportOf adds up the reports of several targets, including what earlier runs of the same import noted. No goroutine may be using the targets.
func ReportOf(targets []*Target) (sum Report) {
	for _, t := range targets {
		for _, n := range t.given.report {
			sum = sum.with(n)
		}
	}
	slices.SortFunc(sum, func(a, b Note) int { return cmp.Or(cmp.Compare(a.Outcome, b.Outcome), cmp.Compare(a.Kind, b.Kind)) })
	return sum
}

// NoteLeftOut counts something that the namespace doesn't get. The name may be empty.
//
// Notes are stored with the next position, and Begin with Hold resets them. A source that resumes at a mark must repeat the notes behind that mark, as it
// repeats the units: those that were counted before are ignored. Begin in another mode keeps the counts and expects no repetition.
func (t *Target) NoteLeftOut(kind, name string) { t.note(LeftOut, kind, name) }

// NoteConverted counts something that the namespace gets in another form. See NoteLeftOut.
func (t *Target) NoteConverted(kind, name string) { t.note(Converted, kind, name) }

// NoteUnselected counts something that the user didn't ask for, such as a key in a database that has no route. See NoteLeftOut.
func (t *Target) NoteUnselected(kind, name string) { t.note(Unselected, kind, name) }

func (t *Target) note(o Outcome, kind, name string) {
	if t.skipNotes > 0 {
		t.skipNotes--
		return
	}
	t.given.notes++
	t.given.report = t.given.report.with(newNote(o, kind, name))
}

// noteRefusal counts a unit of the oldest batch that is left out.
func (t *Target) noteRefusal(r *Refusal) {
	n := newNote(LeftOut, "key refused with "+r.Text, r.Key)
	if r.Command != "" {
		n = newNote(LeftOut, "command refused with "+r.Text, r.Command)
	}
	t.noteInSent(n)
}

// noteInSent adds a note about the oldest batch to its position, and to every later one.
func (t *Target) noteInSent(n Note) {
	t.given.report = t.given.report.with(n)
	pending := t.sent
	if t.open != nil {
		pending = append(slices.Clip(pending), t.open)
	}
	for i, b := range pending {
		if b.to.report = b.to.report.with(n); i > 0 {
			b.from = pending[i-1].to.String()
		}
	}
}

func newNote(o Outcome, kind, name string) Note {
	n := Note{Outcome: o, Kind: shorten(kind), Count: 1}
	if name != "" {
		n.Names = []string{shorten(name)}
	}
	return n
}

func shorten(s string) string {
	if len(s) <= noteTextMax {
		return s
	}
	return strings.ToValidUTF8(s[:noteTextMax], "") + "..."
}
