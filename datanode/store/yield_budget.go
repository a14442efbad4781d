package store

const (
	// yieldBudgetBytes of rows are passed between two calls of Options.Yield. Where they lie in tables, that takes some 100 µs.
	yieldBudgetBytes = 64 << 10
	// rowCostBytes is what passing a row costs beside its bytes, counted as bytes.
	rowCostBytes = 128
)

// yieldBudget lets others have the processor during a long walk. It counts bytes as well as rows: a thousand pieces of a string take milliseconds.
type yieldBudget struct {
	yield func()
	bytes int
}

// add counts a row whose key and value have so many bytes, and reports whether it has yielded.
func (s *yieldBudget) add(size int) (yielded bool) {
	if s.bytes += rowCostBytes + size; s.bytes < yieldBudgetBytes {
		return false
	}
	s.bytes = 0
	s.yield()
	return true
}
