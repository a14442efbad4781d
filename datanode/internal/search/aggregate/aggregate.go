// Package aggregate runs the pipeline of FT.AGGREGATE on the matches of a query.
//
// The simple way is to load all documents into a table, and let each step make a new table. An index may be much larger than
// memory, though, and clients page through whole indexes with cursors.
//
// So a pipeline is divided into stages. LOAD, APPLY, FILTER and LIMIT work on one row at a time, in a buffer that is reused. SORTBY
// and GROUPBY must see all rows, and each ends a stage with a collector. A sort keeps only the rows within its limit, and a grouping
// keeps only the reducers' states. If even those are too large, it may take several passes (group_passes.go).
//
// Plan.Run executes all stages but the last, whose input it returns as a Result. For a pipeline without collectors, that is merely
// the numbers of the matching documents. Result.Read then executes the last stage for one page. A Result is immutable and refers to
// no transaction, and the progress is a separate Position. A cursor can therefore keep both between commands, and repeat a page.
package aggregate

import (
	"iter"
	"math"
	"unsafe"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/expr"
)

const (
	bytesPerStep = 64 // The memory that is processed in one step of a search.Meter.
	rowBytes     = int(unsafe.Sizeof(Row{}))
)

// Source reads documents.
type Source interface {
	// Open makes doc the current document, and reports whether it still exists. It is often called again for the same document.
	Open(doc uint64) bool
	// Scan opens each of the ascending documents that still exists, and yields its index. That is faster than calling Open for each.
	Scan(docs []uint64) iter.Seq[int]
	// Value returns the value of the current document that Plan.Loads[load] describes.
	Value(load int) expr.Value
}

// Matches are the documents that a query has found.
type Matches struct {
	Docs []uint64 // In ascending order.
	// Numbers has the distances and scores. Each list is parallel to Docs, and has NaN for a missing value.
	Numbers [][]float64
}

// Row is a document or a group.
type Row struct {
	Doc    uint64 // For a group, a number that ascends in the order of appearance.
	Values []expr.Value
}

// A step modifies a row, and reports whether the row goes on to the next step.
type step func(*run, Row) bool

type stage struct {
	steps          []step
	readsDocuments bool

	// The stage ends with at most one of these.
	sorting  *sorting
	grouping *grouping
}

// process reports whether the row has passed all steps.
func (s *stage) process(r *run, row Row) bool {
	for _, step := range s.steps {
		if !step(r, row) {
			return false
		}
	}
	return true
}

// Result is the input of a plan's last stage.
type Result struct {
	*Plan
	matches Matches // The input of the first stage.
	rows    []Row   // The input of any other.
}

// Position is the progress of a stage.
type Position struct {
	Done bool
	// Total is the number of matches, or of the last GROUPBY's groups, less those that a FILTER has rejected so far.
	Total int

	next    int // The index of the next input row.
	counted int // The rows that have reached the stage's LIMIT.
}

// Run sorts and groups the matches, and returns the result with its first position. It may call search.Abort.
func (p *Plan) Run(m *search.Meter, source Source, matches Matches) (*Result, Position) {
	result := &Result{Plan: p, matches: matches}
	r := newRun(m, source, Position{Total: len(matches.Docs)})
	for stages := p.stages; len(stages) > 1; stages = stages[1:] {
		var rows []Row
		switch s := stages[0]; {
		case s.sorting != nil:
			rows = r.sort(s, result)
		case stages[1].sorting != nil:
			rows = r.groupAndSort(s, stages[1], result)
			stages = stages[1:]
		default:
			rows = r.group(s, result)
		}
		result = &Result{Plan: p, rows: rows}
		r.Position = Position{Total: r.Total}
	}
	return result, r.Position
}

// Read yields the rows from a position that isn't Done, and returns the position after the last of them. A row's values are
// valid during yield. With Plan.LoadAll, its document is then open in source. Read may call search.Abort.
func (x *Result) Read(m *search.Meter, source Source, from Position, yield func(Row) bool) Position {
	r := newRun(m, source, from)
	r.execute(x.stages[len(x.stages)-1], x, func(row Row) bool {
		return x.countOnly || x.LoadAll && !source.Open(row.Doc) || yield(row)
	})
	return r.Position
}

// Size returns about how many bytes of memory the result keeps alive.
func (x *Result) Size() int {
	n := x.bytes + 8*cap(x.matches.Docs)*(1+len(x.matches.Numbers)) + rowBytes*cap(x.rows)
	for _, row := range x.rows {
		n += expr.Size(row.Values...)
	}
	return n
}

func (x *Result) length() int { return len(x.matches.Docs) + len(x.rows) }

// remaining yields the indexes of the input rows, beginning with first.
func (x *Result) remaining(s *stage, source Source, first int) iter.Seq[int] {
	return func(yield func(int) bool) {
		if s.readsDocuments && x.matches.Docs != nil {
			source.Scan(x.matches.Docs[first:])(func(i int) bool { return yield(first + i) })
			return
		}
		for i := first; i < x.length(); i++ {
			if !yield(i) {
				return
			}
		}
	}
}

// fill overwrites values with input row i, and returns that row.
func (x *Result) fill(values []expr.Value, i int) Row {
	clear(values)
	if x.rows != nil {
		copy(values, x.rows[i].Values)
		return Row{x.rows[i].Doc, values}
	}
	for slot, numbers := range x.matches.Numbers {
		if !math.IsNaN(numbers[i]) {
			values[slot] = expr.Number(numbers[i])
		}
	}
	return Row{x.matches.Docs[i], values}
}

// run is the state of a pipeline during one command.
type run struct {
	Position
	meter    *search.Meter
	source   Source
	env      expr.Env
	operands []expr.Value // A buffer for the fields of an expression.
	identity []byte       // The buffer of identify.

	// A meter can't take memory back, so only the peak of the bytes in use is charged.
	held, heldForRow, peak int
}

func newRun(m *search.Meter, source Source, from Position) *run {
	return &run{Position: from, meter: m, source: source, env: expr.Env{Meter: m}}
}

func (r *run) execute(s *stage, input *Result, yield func(Row) bool) {
	r.hold(input.width * expr.ValueBytes)
	values := make([]expr.Value, input.width)
	for i := range input.remaining(s, r.source, r.next) {
		r.meter.Spend(1 + len(values))
		row := input.fill(values, i)
		more := !s.process(r, row) || yield(row)
		r.endRow()
		if r.next = i + 1; r.Done || !more && r.next < input.length() {
			return
		}
	}
	r.Done = true
}

func (r *run) endRow() {
	r.env.Reset()
	r.held -= r.heldForRow
	r.heldForRow = 0
}

// hold counts n more bytes of memory, and the time for filling them.
func (r *run) hold(n int) {
	r.meter.Spend(n / bytesPerStep)
	if r.held += n; r.held > r.peak {
		r.meter.ChargeWorking(r.held - r.peak)
		r.peak = r.held
	}
}

// holdForRow is like hold for memory that is free again after the current row.
func (r *run) holdForRow(n int) {
	r.hold(n)
	r.heldForRow += n
}

// replace overwrites a value that a collector keeps.
func (r *run) replace(kept *expr.Value, v expr.Value) {
	r.held -= expr.Size(*kept)
	r.hold(expr.Size(v))
	*kept = v
}
