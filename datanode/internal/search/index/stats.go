package index

import (
	"unsafe"

	"github.com/atolldb/atoll/datanode/internal/search/table"
)

// Stats are the totals of an index.
//
// A single row would make all writers of the index wait for each other. So the totals are sums over one row for each stripe of
// key locks, which the writer of a document holds anyway. A row's share is negative if SWAPDB has changed its keys' stripes.
type Stats struct {
	Docs     int
	Length   int // The sum of the documents' lengths.
	Scored   int // The documents whose score isn't the index's default.
	Postings int // The rows for words, stems, tags, numbers and missing values.
	Failures int // The keys that can't be indexed with their current values.
	Bytes    int // What the rows count towards the quota, without the definition and these totals.
}

// jobStripe names the row that counts the writes of the background job. No key has this stripe.
const jobStripe = 1 << 32

func (s *Stats) counts() [6]*int {
	return [...]*int{&s.Docs, &s.Length, &s.Scored, &s.Postings, &s.Failures, &s.Bytes}
}

func (s *Stats) add(other Stats, sign int) {
	from := other.counts()
	for i, n := range s.counts() {
		*n += sign * *from[i]
	}
}

func (s Stats) appendTo(b []byte) []byte {
	for _, n := range s.counts() {
		b = appendInt(b, *n)
	}
	return b
}

func (d *decoder) stats() (s Stats) {
	for _, n := range s.counts() {
		*n = d.int()
	}
	return s
}

// addStats adds change to the row of a stripe.
func addStats(t table.Table, stripe uint64, change Stats) {
	if change == (Stats{}) {
		return
	}
	var buffer [64]byte
	name := appendFixed(append(make([]byte, 0, 9), rowStats), stripe)
	old, exists := t.Get(name)
	if !exists {
		t.Insert(name, change.appendTo(buffer[:0]))
		return
	}
	d := decoder(old)
	if change.add(d.stats(), 1); change == (Stats{}) {
		t.Delete(name, len(old))
	} else {
		t.Replace(name, change.appendTo(buffer[:0]), len(old))
	}
}

func readStats(t table.Table) Stats {
	list := t.Sub(rowStats)
	return table.Cached(list, "sum", func() (sum Stats, bytes int) {
		for _, value := range list.Scan(nil, nil) {
			sum.add((*decoder)(&value).stats(), 1)
		}
		return sum, int(unsafe.Sizeof(sum))
	})
}
