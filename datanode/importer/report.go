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

// Note is one line of an import's report. It counts the items of one kind that had the same outcome.
type Note struct {
	Outcome Outcome
	Kind    string // such as "module MBbloomCF"
	Count   int64
	Names   []string // The names of the first few items, as examples.
}

// Report lists what an import has left out or converted. It is immutable, so that every batch can keep the report as of
// its own position.
type Report []Note

// The bounds of a report. Further kinds are counted as otherKinds.
const (
	reportKindsMax = 64
	noteNamesMax   = 5
	noteTextMax    = 120 // bytes of a kind or a name
	otherKinds     = "other"
)

// With returns the report with one more item. The name may be empty.
func (r Report) With(o Outcome, kind, name string) Report { return r.withNote(newNote(o, kind, name)) }

// withNote returns the report with a note added to it.
func (r Report) withNote(n Note) Report {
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

// Count returns the number of items with the given outcome.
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
	for _, w := range writersOf(targets) {
		for _, n := range w.given.report {
			sum = sum.withNote(n)
		}
	}
	slices.SortFunc(sum, func(a, b Note) int { return cmp.Or(cmp.Compare(a.Outcome, b.Outcome), cmp.Compare(a.Kind, b.Kind)) })
	return sum
}

// ReportSkipped records in the import's report that an item is not imported. The name may be empty.
//
// The report is saved whenever the import saves its resume position. A source that resumes from an earlier point must
// repeat its Note calls from there, just as it repeats its values and commands. The Target ignores the calls that it has
// already counted. Calling [Target.Begin] with the mode [Hold] clears the report. With another mode, the report is kept,
// and no repeated calls are expected.
func (t *Target) ReportSkipped(kind, name string) { t.firstWriter().addToReport(LeftOut, kind, name) }

// ReportConverted adds an item that is imported in another form to the report. As with ReportSkipped, a source that resumes
// must repeat the call.
func (t *Target) ReportConverted(kind, name string) {
	t.firstWriter().addToReport(Converted, kind, name)
}

// ReportUnselected adds an item that the user didn't select to the report, such as a key in a database that --map omits.
// As with ReportSkipped, a source that resumes must repeat the call.
func (t *Target) ReportUnselected(kind, name string) {
	t.firstWriter().addToReport(Unselected, kind, name)
}

func (w *shardWriter) addToReport(o Outcome, kind, name string) {
	if w.skipNotes > 0 {
		w.skipNotes--
		return
	}
	w.given.notes++
	w.given.report = w.given.report.withNote(newNote(o, kind, name))
}

// reportRejected adds a rejected value or command of the oldest batch to the report, as left out.
func (w *shardWriter) reportRejected(r *Refusal) {
	n := newNote(LeftOut, "key refused with "+r.Text, r.Key)
	if r.Command != "" {
		n = newNote(LeftOut, "command refused with "+r.Text, r.Command)
	}
	w.reportForOldestBatch(n)
}

// reportForOldestBatch adds a note about the oldest unanswered batch to the report. Each batch's position has its own copy of the
// report, so all pending batches are updated.
func (w *shardWriter) reportForOldestBatch(n Note) {
	w.given.report = w.given.report.withNote(n)
	pending := w.sent
	if w.open != nil {
		pending = append(slices.Clip(pending), w.open)
	}
	for i, b := range pending {
		if b.to.report = b.to.report.withNote(n); i > 0 {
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
