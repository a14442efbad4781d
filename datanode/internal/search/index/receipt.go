package index

import (
	"bytes"

	"github.com/zeebo/xxh3"

	"github.com/atolldb/atoll/datanode/internal/search/table"
	"github.com/atolldb/atoll/datanode/store"
)

// receipt lists all rows that an index has for one key. With it, a write changes only the rows that differ, and needs neither the
// key's old value nor a read of these rows.
type receipt struct {
	state   state
	number  uint64
	digest  uint64 // Of all values that were indexed, or of the failure.
	fields  int    // The number of fields that the index had.
	rowSize int    // Of the value of the Record or the Failure.

	textSize
	textDigest   uint64
	text, values written
	vectors      []vectorReceipt // By field, for the fields that have vectors.
}

type vectorReceipt struct {
	field   int
	digest  uint64
	receipt []byte
}

func (r vectorReceipt) sameVectors(other vectorReceipt) bool {
	return r.field == other.field && r.digest == other.digest
}

// state says whether a key is in an index. The values are part of the stored format.
type state int

const (
	absent state = iota
	failed
	indexed
	scored // It is indexed, with a score other than the default.
)

// readReceipt returns the receipt of a key, and the size of its row or store.NoRow.
func readReceipt(t table.Table, key []byte) (receipt, int) {
	value, ok := t.Get(receiptName(key))
	if !ok {
		return receipt{}, store.NoRow
	}
	return decodeReceipt(bytes.Clone(value)), len(value)
}

func receiptName(key []byte) []byte { return append([]byte{rowReceipt}, key...) }

func (r *receipt) encode() []byte {
	b := make([]byte, 0, 96+len(r.text.list)+len(r.values.list))
	b = appendFixed(appendFixed(appendFixed(b, r.number), r.digest), r.textDigest)
	for _, n := range [...]int{int(r.state), r.fields, r.rowSize, r.Length, r.FrequencyMax, r.text.count, r.values.count} {
		b = appendInt(b, n)
	}
	b = appendString(appendString(b, r.text.list), r.values.list)
	for _, v := range r.vectors {
		b = appendString(appendFixed(appendInt(b, v.field), v.digest), v.receipt)
	}
	return b
}

func decodeReceipt(d decoder) (r receipt) {
	r.number, r.digest, r.textDigest = d.fixed(), d.fixed(), d.fixed()
	r.state, r.fields, r.rowSize = state(d.int()), d.int(), d.int()
	r.Length, r.FrequencyMax, r.text.count, r.values.count = d.int(), d.int(), d.int(), d.int()
	r.text.list, r.values.list = d.string(), d.string()
	for len(d) > 0 {
		r.vectors = append(r.vectors, vectorReceipt{d.int(), d.fixed(), d.string()})
	}
	return r
}

// rowName returns the name of the Record or the Failure. The latest failure sorts first.
func (r *receipt) rowName() []byte {
	if r.state == failed {
		return appendFixed([]byte{rowFailure}, ^r.number)
	}
	return appendFixed([]byte{rowRecord}, r.number)
}

// stats returns the key's share of the index's totals, except for the bytes.
func (r *receipt) stats() Stats {
	s := Stats{Length: r.Length, Postings: r.text.count + r.values.count}
	switch r.state {
	case absent:
	case failed:
		s.Failures = 1
	case indexed:
		s.Docs = 1
	case scored:
		s.Docs, s.Scored = 1, 1
	}
	return s
}

// statsSince returns the change to the index's totals if r replaces old, and the rows grow by the given bytes.
func (r *receipt) statsSince(old *receipt, growth int64) Stats {
	change := r.stats()
	change.add(old.stats(), -1)
	change.Bytes = int(growth)
	return change
}

// digest returns a hash of the field's values, which is 0 only if the field is missing.
func (f fieldValues) digest() (sum uint64) {
	if f.present {
		sum = 1
	}
	for _, v := range f.values {
		sum = combine(sum, xxh3.Hash(v))
	}
	return sum
}

func combine(a, b uint64) uint64 {
	return xxh3.Hash(appendFixed(appendFixed(make([]byte, 0, 16), a), b))
}
