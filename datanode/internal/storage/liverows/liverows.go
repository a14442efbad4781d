// Package liverows holds in memory all live rows of some key ranges, so that scans needn't step over the tombstones between them.
//
// The rows are in pages. A Map and its copies share the pages until one of them changes, so a copy is a cheap snapshot.
package liverows

import (
	"bytes"
	"slices"
	"sort"
)

const (
	pageRowsMax = 64
	// The approximate memory of a row and of a page, without their keys and values.
	rowOverhead  = 96
	pageOverhead = 128
)

// Row is a key and its value. Their bytes are never modified.
type Row struct{ Key, Value []byte }

// NewRow copies a key and its value.
func NewRow(key, value []byte) Row {
	both := slices.Concat(key, value)
	return Row{Key: both[:len(key):len(key)], Value: both[len(key):]}
}

// Bytes returns the approximate memory of the row.
func (r Row) Bytes() int { return len(r.Key) + len(r.Value) + rowOverhead }

// Range is the keys in [From, To).
type Range struct{ From, To []byte }

// IsEmpty reports whether no key is in the range.
func (r Range) IsEmpty() bool { return bytes.Compare(r.From, r.To) >= 0 }

// Contains reports whether the key is in the range.
func (r Range) Contains(key []byte) bool {
	return bytes.Compare(r.From, key) <= 0 && bytes.Compare(key, r.To) < 0
}

func (r Range) intersect(other Range) Range {
	if bytes.Compare(other.From, r.From) > 0 {
		r.From = other.From
	}
	if bytes.Compare(other.To, r.To) < 0 {
		r.To = other.To
	}
	return r
}

// page has all live rows of its range, in order.
type page struct {
	Range
	rows  []Row
	owner *owner
}

// owner identifies the only Map that may modify a page. It has a size, so that each has its own address.
type owner struct{ _ byte }

func (p *page) search(key []byte) (i int, found bool) {
	return slices.BinarySearchFunc(p.rows, key, func(r Row, key []byte) int { return bytes.Compare(r.Key, key) })
}

func (p *page) overhead() int { return len(p.From) + len(p.To) + pageOverhead }

// Map has the live rows of the ranges that it covers. The zero value covers nothing. It isn't safe for concurrent use, but
// its copies are independent of it.
type Map struct {
	pages []*page // In order, and without overlaps.
	owner *owner  // Nil while the slice of pages is shared.
	bytes int
}

// Copy returns a snapshot, which may be modified too.
func (m *Map) Copy() Map {
	m.owner = nil
	return *m
}

// Bytes returns the approximate memory of the map.
func (m *Map) Bytes() int { return m.bytes }

// firstEndingAfter returns the index of the first page that has the key or comes after it.
func (m *Map) firstEndingAfter(key []byte) int {
	return sort.Search(len(m.pages), func(i int) bool { return bytes.Compare(m.pages[i].To, key) > 0 })
}

// Next returns the first covered part of r with its rows, or the last part if reverse is set.
func (m *Map) Next(r Range, reverse bool) (part Range, rows []Row, ok bool) {
	i := m.firstEndingAfter(r.From)
	if reverse {
		i = sort.Search(len(m.pages), func(i int) bool { return bytes.Compare(m.pages[i].From, r.To) >= 0 }) - 1
	}
	if i < 0 || i == len(m.pages) {
		return Range{}, nil, false
	}
	p := m.pages[i]
	part = r.intersect(p.Range)
	if part.IsEmpty() {
		return Range{}, nil, false
	}
	first, _ := p.search(part.From)
	end, _ := p.search(part.To)
	return part, p.rows[first:end], true
}

// Scan yields the rows of the covered parts of a range, and calls scanStored for the parts between them. It ends when either returns false.
func (m *Map) Scan(rest Range, reverse bool, scanStored func(Range) bool, yield func(key, value []byte) bool) {
	for !rest.IsEmpty() {
		part, rows, covered := m.Next(rest, reverse)
		stored := rest
		if covered && reverse {
			stored.From = part.To
			rest.To = part.From
		} else if covered {
			stored.To = part.From
			rest.From = part.To
		}
		if !stored.IsEmpty() && !scanStored(stored) {
			return
		}
		if !covered {
			return
		}
		for i := range rows {
			if reverse {
				i = len(rows) - 1 - i
			}
			if !yield(rows[i].Key, rows[i].Value) {
				return
			}
		}
	}
}

// Cover adds a range with all its live rows, in ascending order. No part of it may be covered yet.
func (m *Map) Cover(r Range, rows []Row) {
	for _, row := range rows {
		m.bytes += row.Bytes()
	}
	i := m.firstEndingAfter(r.From)
	m.replace(i, i, r, rows)
	m.mergeWithNext(i)
	m.mergeWithNext(i - 1)
}

// Apply writes or deletes a row, if its key is covered.
func (m *Map) Apply(key, value []byte, exists bool) {
	i := m.firstEndingAfter(key)
	if i == len(m.pages) || !m.pages[i].Contains(key) {
		return
	}
	p := m.writablePage(i)
	at, found := p.search(key)
	if found {
		m.bytes -= p.rows[at].Bytes()
		p.rows = slices.Delete(p.rows, at, at+1)
	}
	if !exists {
		m.mergeWithNext(i)
		m.mergeWithNext(i - 1)
		return
	}
	row := NewRow(key, value)
	m.bytes += row.Bytes()
	p.rows = slices.Insert(p.rows, at, row)
	if len(p.rows) > pageRowsMax {
		m.replace(i, i+1, p.Range, p.rows)
	}
}

func (m *Map) unshare() {
	if m.owner == nil {
		m.owner = new(owner)
		m.pages = slices.Clone(m.pages)
	}
}

func (m *Map) writablePage(i int) *page {
	m.unshare()
	if p := m.pages[i]; p.owner != m.owner {
		m.pages[i] = &page{Range: p.Range, rows: slices.Clone(p.rows), owner: m.owner}
	}
	return m.pages[i]
}

// mergeWithNext joins page i and the next, if they are adjacent and nearly empty.
func (m *Map) mergeWithNext(i int) {
	if i < 0 || i+1 >= len(m.pages) {
		return
	}
	left, right := m.pages[i], m.pages[i+1]
	if len(left.rows)+len(right.rows) <= pageRowsMax/2 && bytes.Equal(left.To, right.From) {
		m.replace(i, i+2, Range{left.From, right.To}, slices.Concat(left.rows, right.rows))
	}
}

// replace puts new pages for the rows of r in the place of m.pages[first:end].
func (m *Map) replace(first, end int, r Range, rows []Row) {
	m.unshare()
	var pages []*page
	for len(rows) > pageRowsMax {
		const half = pageRowsMax / 2
		boundary := bytes.Clone(rows[half].Key) // The key itself would keep its value alive.
		pages = append(pages, &page{Range: Range{r.From, boundary}, rows: slices.Clone(rows[:half]), owner: m.owner})
		r.From = boundary
		rows = rows[half:]
	}
	pages = append(pages, &page{Range: r, rows: slices.Clone(rows), owner: m.owner})
	for _, p := range m.pages[first:end] {
		m.bytes -= p.overhead()
	}
	for _, p := range pages {
		m.bytes += p.overhead()
	}
	m.pages = slices.Replace(m.pages, first, end, pages...)
}
