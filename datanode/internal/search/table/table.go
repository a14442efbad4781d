// Package table gives each part of a search index its own range of the store's index rows, and counts the work of reading them.
package table

import (
	"encoding/binary"
	"fmt"
	"iter"
	"slices"

	"github.com/atolldb/atoll/datanode/internal/search"
	"github.com/atolldb/atoll/datanode/internal/storage/liverows"
	"github.com/atolldb/atoll/datanode/store"
)

// The cost of reading and writing rows, in steps of a search.Meter.
const (
	seekSteps    = 16
	writeSteps   = 2
	bytesPerStep = 512
)

// nameBytes is the size of the buffers on the stack in which the names of most rows are put together.
const nameBytes = 96

// Table is the index rows with one prefix, in one transaction. The names in its methods don't include the prefix.
type Table struct {
	Meter    *search.Meter
	rows     store.IndexRows
	prefix   []byte
	reversed bool
}

// New returns the table of all index rows of a database.
func New(rows store.IndexRows, m *search.Meter) Table { return Table{Meter: m, rows: rows} }

// Sub returns the rows whose names start with prefix.
func (t Table) Sub(prefix ...byte) Table {
	t.prefix = slices.Concat(t.prefix, prefix)
	return t
}

func (t Table) fullName(buffer *[nameBytes]byte, name []byte) []byte {
	return append(append(buffer[:0], t.prefix...), name...)
}

// Get returns the value of a row. It is valid until the transaction gets another row or loads a document.
func (t Table) Get(name []byte) ([]byte, bool) {
	value, ok := t.rows.Get(t.fullName(new([nameBytes]byte), name))
	t.Meter.Spend(seekSteps + len(value)/bytesPerStep)
	return value, ok
}

// Scan yields the rows whose names are in [from, to). A nil bound is unlimited. The slices are valid until the next row.
func (t Table) Scan(from, to []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(name, value []byte) bool) {
		span := t.span(from, to)
		t.Meter.Spend(seekSteps)
		t.rows.Scan(span.From, span.To)(func(name, value []byte) bool {
			t.Meter.Spend(1 + len(value)/bytesPerStep)
			return yield(name[len(t.prefix):], value)
		})
	}
}

// span returns the full names for the bounds of a scan.
func (t Table) span(from, to []byte) liverows.Range {
	upper := slices.Concat(t.prefix, to)
	if to == nil {
		upper = End(upper)
	}
	return liverows.Range{From: slices.Concat(t.prefix, from), To: upper}
}

// Reversed returns the same rows, which Scan yields in descending order.
func (t Table) Reversed() Table {
	t.rows = t.rows.Reversed()
	t.reversed = true
	return t
}

// End returns the first name after all names with a prefix, or nil if there is none.
func End(prefix []byte) []byte {
	for i, c := range slices.Backward(prefix) {
		if c != 0xff {
			return append(prefix[:i:i], c+1)
		}
	}
	return nil
}

// Insert writes a row that doesn't exist.
func (t Table) Insert(name, value []byte) { t.Replace(name, value, store.NoRow) }

// Replace writes a row whose value has oldSize bytes, or that doesn't exist if oldSize is store.NoRow.
func (t Table) Replace(name, value []byte, oldSize int) {
	t.Meter.Spend(writeSteps)
	t.rows.Put(t.fullName(new([nameBytes]byte), name), value, oldSize)
}

// Delete deletes a row whose value has oldSize bytes.
func (t Table) Delete(name []byte, oldSize int) {
	t.Meter.Spend(writeSteps)
	t.rows.Delete(t.fullName(new([nameBytes]byte), name), oldSize)
}

// Set writes a row of unknown size, which costs a read. A nil value deletes the row.
func (t Table) Set(name, value []byte) {
	switch old, exists := t.Get(name); {
	case exists && value == nil:
		t.Delete(name, len(old))
	case exists:
		t.Replace(name, value, len(old))
	case value != nil:
		t.Insert(name, value)
	}
}

// NewNumber returns a number that is higher than all earlier ones. Transactions don't commit in the order of their numbers.
func (t Table) NewNumber() uint64 { return t.rows.NewNumber() }

// Settled returns a bound for a background step: each row with a lower NewNumber is in the step's snapshot, or will never be committed.
func (t Table) Settled() uint64 { return t.rows.Settled() }

// Cached returns what build makes of a list, which is a table whose names all have 8 bytes. In a snapshot, the node caches the result
// until a row of the list changes, so it must not be modified. variant names the function build, and bytes is the result's memory.
func Cached[T any](list Table, variant string, build func() (value T, bytes int)) T {
	return Patched(list, variant, build, nil)
}

// Patched is like Cached, but after a few changes it calls patch instead of build. patch gets the result for another snapshot, and
// the ascending numbers of the rows that may differ.
func Patched[T any](list Table, variant string, build func() (T, int), patch func(old T, changed []uint64) (T, int)) T {
	list.Meter.Spend(1)
	return store.CachedList(list.rows, list.prefix, variant, build, patch)
}

// CanCache reports whether Cached would cache a result of about that size for this list.
func (t Table) CanCache(bytes int) bool { return t.rows.CanCache(t.prefix, bytes) }

// Name returns the name of a list's row. Names sort like their numbers.
func Name(number uint64) []byte { return binary.BigEndian.AppendUint64(make([]byte, 0, 8), number) }

// Number returns the number in the last 8 bytes of a name.
func Number(name []byte) uint64 {
	if len(name) < 8 {
		Damaged("a row's name")
	}
	return binary.BigEndian.Uint64(name[len(name)-8:])
}

// Damaged reports that a part of an index can't be decoded. It panics, as the store does with its own rows.
func Damaged(what string) {
	panic(store.Damage{Err: fmt.Errorf("%w: %s of a search index is invalid", store.ErrDamage, what)})
}
