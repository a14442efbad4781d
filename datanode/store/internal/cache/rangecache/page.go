package rangecache

import (
	"bytes"
	"container/list"
	"slices"
	"sort"
	"unsafe"
)

const (
	// RowBytesMax is the size of the largest name and value that a page holds. It leaves out the pieces of long strings.
	RowBytesMax = 4000
	// A page is loaded with up to this many rows and bytes, and is split when it has grown to twice that.
	pageRows  = 128
	pageBytes = 6 << 10
	// overheadBytes is the approximate memory for the bookkeeping of a page.
	overheadBytes = 384
)

// Page holds all rows of a collection whose keys are in [From, To). A row's name is its key without the collection's prefix.
type Page struct {
	From, To []byte
	// TooLarge means that the page has no rows, and only records that a row in its range is too large to be cached.
	TooLarge bool

	prefixLen int
	rows      []row  // In the order of their names.
	data      []byte // Names and values, in no order, among them those of deleted rows.
	liveBytes int    // The part of data that rows refer to.

	// The Cache's mutex guards the remaining fields.
	of           *collection
	element      *list.Element
	countedBytes int
	period       uint64 // When the page was last read.
	unreadWrites int
}

// row locates a name, and the value that follows it, in Page.data.
type row struct {
	offset            uint32
	nameLen, valueLen uint16
}

func (r row) size() int { return int(r.nameLen) + int(r.valueLen) }

// Len returns the number of rows.
func (p *Page) Len() int { return len(p.rows) }

// Row returns the name and the value of row i, which must not be modified.
func (p *Page) Row(i int) (name, value []byte) {
	r := p.rows[i]
	end := int(r.offset) + r.size()
	both := p.data[r.offset:end:end]
	return both[:r.nameLen:r.nameLen], both[r.nameLen:]
}

// Search returns the number of the page's rows that precede key.
func (p *Page) Search(key []byte) int {
	if bytes.Compare(key, p.From) <= 0 {
		return 0
	}
	if bytes.Compare(key, p.To) >= 0 {
		return len(p.rows)
	}
	i, _ := p.find(key[p.prefixLen:])
	return i
}

func (p *Page) find(name []byte) (i int, found bool) {
	return sort.Find(len(p.rows), func(i int) int {
		other, _ := p.Row(i)
		return bytes.Compare(name, other)
	})
}

// set inserts or replaces a row.
func (p *Page) set(name, value []byte) {
	i, found := p.find(name)
	if found {
		if _, old := p.Row(i); len(old) == len(value) {
			copy(old, value)
			return
		}
		p.deleteRows(i, i+1)
	}
	if size := len(name) + len(value); len(p.data)+size > cap(p.data) {
		p.compact(size + p.liveBytes/2)
	}
	p.rows = slices.Insert(p.rows, i, p.appendData(name, value))
}

func (p *Page) appendData(name, value []byte) row {
	r := row{offset: uint32(len(p.data)), nameLen: uint16(len(name)), valueLen: uint16(len(value))}
	p.data = append(p.data, name...)
	p.data = append(p.data, value...)
	p.liveBytes += r.size()
	return r
}

// deleteRows deletes the rows [from, to).
func (p *Page) deleteRows(from, to int) {
	for _, r := range p.rows[from:to] {
		p.liveBytes -= r.size()
	}
	p.rows = slices.Delete(p.rows, from, to)
}

// compact moves the rows to new memory, which has room for spareBytes more.
func (p *Page) compact(spareBytes int) {
	data := slices.Grow([]byte{}, p.liveBytes+spareBytes)
	for i := range p.rows {
		r := &p.rows[i]
		both := p.data[r.offset:][:r.size()]
		r.offset = uint32(len(data))
		data = append(data, both...)
	}
	p.data = data
}

func (p *Page) mustSplit() bool { return len(p.rows) > 2*pageRows || p.liveBytes > 2*pageBytes }

// split moves the upper half of the rows to a new page.
func (p *Page) split() (upper *Page) {
	half := len(p.rows) / 2
	name, _ := p.Row(half)
	upper = &Page{From: slices.Concat(p.From[:p.prefixLen], name), To: p.To, prefixLen: p.prefixLen, unreadWrites: p.unreadWrites}
	upper.rows = slices.Clone(p.rows[half:])
	upper.data = p.data
	upper.liveBytes = p.liveBytes
	p.deleteRows(half, len(p.rows))
	upper.liveBytes -= p.liveBytes
	upper.compact(0)
	p.compact(0)
	p.To = upper.From
	return upper
}

// mayJoin reports whether two pages are adjacent, and small enough to be one.
func mayJoin(lower, upper *Page) bool {
	if lower.TooLarge || upper.TooLarge || !bytes.Equal(lower.To, upper.From) {
		return false
	}
	if len(lower.rows) == 0 || len(upper.rows) == 0 {
		return true
	}
	return len(lower.rows)+len(upper.rows) <= pageRows && lower.liveBytes+upper.liveBytes <= pageBytes
}

// join returns a new page with the rows of two adjacent ones, which readers may still be using.
func join(lower, upper *Page) *Page {
	p := &Page{From: lower.From, To: upper.To, prefixLen: lower.prefixLen, unreadWrites: min(lower.unreadWrites, upper.unreadWrites)}
	p.rows = make([]row, 0, len(lower.rows)+len(upper.rows))
	p.data = make([]byte, 0, lower.liveBytes+upper.liveBytes)
	for _, half := range [...]*Page{lower, upper} {
		for i := range half.rows {
			p.rows = append(p.rows, p.appendData(half.Row(i)))
		}
	}
	return p
}

func (p *Page) memoryBytes() int {
	return overheadBytes + p.prefixLen + len(p.From) + len(p.To) + cap(p.data) + cap(p.rows)*int(unsafe.Sizeof(row{}))
}

// Builder collects the rows of a new page. The zero value is ready to use.
type Builder struct{ page Page }

// Add adds the next row of a scan. It returns false, and adds nothing, if the row doesn't fit.
func (b *Builder) Add(name, value []byte) bool {
	p := &b.page
	if len(name)+len(value) > RowBytesMax || len(p.rows) >= pageRows || p.liveBytes >= pageBytes {
		return false
	}
	p.rows = append(p.rows, p.appendData(name, value))
	return true
}

// Finish returns the page for the keys in [from, to), and empties the Builder. reverse is the direction of the scan.
func (b *Builder) Finish(prefixLen int, from, to []byte, reverse bool) *Page {
	p := &Page{From: bytes.Clone(from), To: bytes.Clone(to), prefixLen: prefixLen, liveBytes: b.page.liveBytes}
	p.rows = append(p.rows, b.page.rows...)
	p.data = append([]byte{}, b.page.data...)
	if reverse {
		slices.Reverse(p.rows)
	}
	b.page = Page{rows: b.page.rows[:0], data: b.page.data[:0]}
	return p
}
