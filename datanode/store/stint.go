package store

const (
	// stintBytes of rows are passed between two calls of Options.Yield. Where they lie in tables, that takes some 100 µs.
	stintBytes = 64 << 10
	// rowWork is what passing a row costs beside its bytes, counted as bytes.
	rowWork = 128
)

// stint lets others have the processor during a long walk. It counts bytes as well as rows: a thousand pieces of a string take milliseconds.
type stint struct {
	yield func()
	bytes int
}

// add counts a row whose key and value have so many bytes, and reports whether it has yielded.
func (s *stint) add(size int) (yielded bool) {
	if s.bytes += rowWork + size; s.bytes < stintBytes {
		return false
	}
	s.bytes = 0
	s.yield()
	return true
}
