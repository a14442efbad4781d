package index

import (
	"sync"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/internal/search/docset"
	"github.com/atolldb/atoll/datanode/internal/search/table"
)

// memo has lists and ranges of an index without their expired rows. Queries share it until a key of the index changes or expires.
type memo struct {
	values sync.Map // By the prefix of their rows, or by a name that begins with one of the kinds below.
	rows   table.VisibleRows
	bytes  atomic.Int64
}

// These kinds of names in a memo are no kinds of rows.
const (
	memoHidden     = 'H' // field
	memoVisible    = 'V' // field
	memoDictionary = 'D' // the prefix of the postings
)

// memoDocsMin is the length of the shortest list that a memo is used for.
const memoDocsMin = 64

// reserve reports whether the memo may grow by that many bytes, and charges them to the cache.
func (r *Reader) reserve(bytes int) bool {
	e := r.expired
	if e.bytes()+bytes > e.bytesMax {
		return false
	}
	e.memo.bytes.Add(int64(bytes))
	r.expiredCache().Store(e, e.bytes())
	return true
}

// memoized returns the result of build, which passes a list of the given length.
func memoized[T any](r *Reader, name []byte, length int, build func() (value T, bytes int)) T {
	const overheadBytes = 256
	m := r.findExpired().memo
	if m == nil || length < memoDocsMin {
		value, _ := build()
		return value
	}
	if value, ok := m.values.Load(string(name)); ok {
		return value.(T)
	}
	value, bytes := build()
	if r.reserve(bytes + len(name) + overheadBytes) {
		m.values.Store(string(name), value)
	}
	return value
}

// memoizedDocs is like memoized for a set of documents.
func (r *Reader) memoizedDocs(name []byte, length int, build func() []uint64) []uint64 {
	return memoized(r, name, length, func() ([]uint64, int) {
		docs := build()
		return docs, 8 * cap(docs)
	})
}

// isRepeated reports whether a query with the same memo has called it with that name.
func (r *Reader) isRepeated(name []byte) bool {
	repeated := true
	r.memoizedDocs(name, memoDocsMin, func() []uint64 {
		repeated = false
		return nil
	})
	return repeated
}

// hidden returns the documents whose rows for a field don't count.
func (r *Reader) hidden(field int) []uint64 {
	e := r.findExpired()
	if len(e.fields[field]) == 0 {
		return e.docs
	}
	return r.memoizedDocs(appendField(nil, memoHidden, field), len(e.docs)+len(e.fields[field]), func() []uint64 {
		return docset.Union(r.Meter, e.docs, e.fields[field])
	})
}

// mask returns a mask that uses the memo. Each row must always get the same test.
func (r *Reader) mask(hides func(name, value []byte) bool) table.Mask {
	if m := r.findExpired().memo; m != nil {
		return table.Mask{Hides: hides, Copy: &m.rows, Reserve: r.reserve}
	}
	return table.Mask{Hides: hides}
}

// docsMask hides the rows whose names end with one of the documents.
func (r *Reader) docsMask(hidden []uint64) table.Mask {
	if len(hidden) == 0 {
		return table.Mask{}
	}
	return r.mask(func(name, _ []byte) bool { return contains(hidden, table.Number(name)) })
}

// wordsMask hides the postings whose occurrences have all expired.
func (r *Reader) wordsMask() table.Mask {
	e := r.findExpired()
	if len(e.fields) == 0 {
		return r.docsMask(e.docs)
	}
	return r.mask(func(name, value []byte) bool {
		d := decoder(value)
		d.int() // The length.
		d.int() // The frequency.
		for field := range occurrences(d) {
			r.Meter.Spend(1)
			if !e.hides(table.Number(name), field) {
				return false
			}
		}
		return true
	})
}
