package index

import (
	"unsafe"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/search/docset"
	"github.com/atolldb/atoll/datanode/internal/search/table"
)

// rowsPerSeek is the number of rows that a scan passes in the time of one lookup.
const rowsPerSeek = 16

// List is the decoded rows of a list that is named by documents. It may be shared with other queries, and must not be modified.
type List[T any] struct {
	Docs    []uint64
	Entries []T // One for each document.

	data    []byte // The entries' parts of variable length. Entries have no pointers, so the garbage collector skips them.
	patches int    // The rows that have changed since the list was read. Their old parts remain in data.
}

// entryDecoder returns the entry for a row's value.
type entryDecoder[T any] func(m *search.Meter, l *List[T], value decoder) T

// storeValue is the entryDecoder of a list whose entries are the offsets of the rows' whole values.
func storeValue(m *search.Meter, l *List[int], value decoder) int { return l.store(m, value) }

// decodeNothing is the entryDecoder of a list whose rows have no values.
func decodeNothing(*search.Meter, *List[struct{}], decoder) struct{} { return struct{}{} }

// cachedList returns the rows of t from the node's cache.
func cachedList[T any](t table.Table, decode entryDecoder[T]) *List[T] {
	build := func() (*List[T], int) { return readList(t, decode) }
	return table.Patched(t, "list", build, func(old *List[T], changed []uint64) (*List[T], int) {
		if len(changed)*rowsPerSeek+old.patches > len(old.Docs) {
			return build()
		}
		return old.patch(t, changed, decode)
	})
}

func readList[T any](t table.Table, decode entryDecoder[T]) (l *List[T], bytes int) {
	l = new(List[T])
	for name, value := range t.Scan(nil, nil) {
		l.add(t.Meter, table.Number(name), decode(t.Meter, l, value))
	}
	return l, l.bytes()
}

// patch returns a copy of l with the current rows of the changed documents.
func (l *List[T]) patch(t table.Table, changed []uint64, decode entryDecoder[T]) (next *List[T], bytes int) {
	next = l.replace(t.Meter, changed, func(next *List[T], doc uint64, _ int) {
		if value, ok := t.Get(table.Name(doc)); ok {
			next.add(t.Meter, doc, decode(t.Meter, next, value))
		}
	})
	return next, next.bytes()
}

// replace returns a copy of l without the given documents. It calls insert in the place of each, with its position in l.
func (l *List[T]) replace(m *search.Meter, docs []uint64, insert func(next *List[T], doc uint64, at int)) *List[T] {
	const spareBytes = 16 // For the data of an inserted entry.
	m.Spend(len(l.Docs) / 32)
	next := &List[T]{
		Docs:    search.Grow(m, []uint64(nil), len(l.Docs)+len(docs)),
		Entries: search.Grow(m, []T(nil), len(l.Docs)+len(docs)),
		data:    append(search.Grow(m, []byte(nil), len(l.data)+spareBytes*len(docs)), l.data...),
		patches: l.patches + len(docs),
	}
	from := 0
	for _, doc := range docs {
		at := docset.Seek(l.Docs, from, doc)
		next.Docs, next.Entries = append(next.Docs, l.Docs[from:at]...), append(next.Entries, l.Entries[from:at]...)
		insert(next, doc, at)
		from = docset.Seek(l.Docs, at, doc+1)
	}
	next.Docs, next.Entries = append(next.Docs, l.Docs[from:]...), append(next.Entries, l.Entries[from:]...)
	return next
}

func (l *List[T]) add(m *search.Meter, doc uint64, entry T) {
	l.Docs, l.Entries = append(search.Grow(m, l.Docs, 1), doc), append(search.Grow(m, l.Entries, 1), entry)
}

// store copies b into the list, and returns the offset from which load reads it.
func (l *List[T]) store(m *search.Meter, b []byte) (offset int) {
	offset = len(l.data)
	l.data = appendString(search.Grow(m, l.data, len(b)+4), b)
	return offset
}

func (l *List[T]) load(offset int) decoder {
	d := decoder(l.data[offset:])
	return d.string()
}

func (l *List[T]) bytes() int {
	var entry T
	return 8*cap(l.Docs) + int(unsafe.Sizeof(entry))*cap(l.Entries) + cap(l.data)
}
