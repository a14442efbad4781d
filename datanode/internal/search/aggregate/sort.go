package aggregate

import (
	"cmp"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/expr"
)

type sortKey struct {
	name       string
	slot       int
	descending bool
}

// compare orders two values of the key. Missing values come last in both directions.
func (k sortKey) compare(m *search.Meter, a, b expr.Value) int {
	m.Spend(expr.Size(a, b) / bytesPerStep)
	order, _ := expr.Compare(a, b)
	if k.descending || a.Kind() == expr.KindMissing || b.Kind() == expr.KindMissing {
		return -order
	}
	return order
}

// sorting is the plan of a SORTBY.
type sorting struct {
	keys    []sortKey
	rowsMax int
	width   int // The number of values that the earlier steps have set.
}

// sorter is the collector of a SORTBY. It keeps the first rowsMax rows of the order.
type sorter struct {
	*run
	sorting
	rows []Row // Once it is full, a heap with the last row of the order at its root.
}

// sort executes a stage that ends with a SORTBY.
func (r *run) sort(s *stage, input *Result) []Row {
	sorted := sorter{run: r, sorting: *s.sorting}
	r.execute(s, input, func(row Row) bool {
		sorted.add(row)
		return true
	})
	return sorted.finish()
}

func (s *sorter) add(row Row) {
	row.Values = row.Values[:s.width]
	switch {
	case len(s.rows) < s.rowsMax:
		s.hold(expr.Size(row.Values...))
		s.rows = append(search.Grow(s.meter, s.rows, 1), Row{row.Doc, slices.Clone(row.Values)})
		if len(s.rows) == s.rowsMax {
			for i := len(s.rows)/2 - 1; i >= 0; i-- {
				s.siftDown(i)
			}
		}
	case s.compare(row, s.rows[0]) < 0:
		s.rows[0].Doc = row.Doc
		for i, v := range row.Values {
			s.replace(&s.rows[0].Values[i], v)
		}
		s.siftDown(0)
	}
}

func (s *sorter) siftDown(i int) {
	for child := 2*i + 1; child < len(s.rows); i, child = child, 2*child+1 {
		if child+1 < len(s.rows) && s.compare(s.rows[child+1], s.rows[child]) > 0 {
			child++
		}
		if s.compare(s.rows[i], s.rows[child]) > 0 {
			return
		}
		s.rows[i], s.rows[child] = s.rows[child], s.rows[i]
	}
}

// compare breaks ties by the document's number, in the direction of the last key, so that pages by LIMIT don't overlap.
func (s *sorter) compare(a, b Row) int {
	for _, k := range s.keys {
		if order := k.compare(s.meter, a.Values[k.slot], b.Values[k.slot]); order != 0 {
			return order
		}
	}
	if len(s.keys) > 0 && s.keys[len(s.keys)-1].descending {
		return cmp.Compare(b.Doc, a.Doc)
	}
	return cmp.Compare(a.Doc, b.Doc)
}

func (s *sorter) finish() []Row {
	slices.SortFunc(s.rows, s.compare)
	return s.rows
}
