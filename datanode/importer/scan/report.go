package scan

import (
	"cmp"
	"context"
	"fmt"
	"hash/maphash"

	"github.com/atolldb/atoll/datanode/importer"
)

// Left is a key that was left out, or converted to another type.
type Left struct {
	DB   int
	Key  string
	Type string // The type as TYPE returns it, or a description of the part of the value that is missing.
	// As is the type that the key has in the target. It is empty if the key, or that part of it, was left out.
	As string
}

// typeNames are the plain names of types.
var typeNames = map[string]string{
	"ReJSON-RL": "JSON document", "sortedint": "sorted integers", "MBbloom--": "Bloom filter", "hyperloglog": "HyperLogLog", "TDIS-TYPE": "t-digest",
	"timeseries": "time series", "bitmap": "bitmap above the source's max-bitmap-to-string-mb",
}

// Kind returns the name under which the key is counted in the import's report.
func (l Left) Kind() string {
	kind := cmp.Or(typeNames[l.Type], l.Type)
	if l.As != "" {
		kind += " as " + l.As
	}
	return kind
}

// Tally collects the keys that were left out or converted, for a target's report. A key is counted once, however often
// it is read.
type Tally struct {
	seed    maphash.Seed
	seen    map[uint64]struct{} // hashes, since a namespace may have millions of JSON documents
	pending []Left
}

// Add records a key, unless it was recorded before.
func (t *Tally) Add(l Left) {
	if t.seen == nil {
		t.seed, t.seen = maphash.MakeSeed(), map[uint64]struct{}{}
	}
	hash := maphash.Comparable(t.seed, l)
	if _, noted := t.seen[hash]; !noted {
		t.seen[hash], t.pending = struct{}{}, append(t.pending, l)
	}
}

// Report adds the keys recorded since the last call to the target's report.
func (t *Tally) Report(target *importer.Target) {
	for _, l := range t.pending {
		if l.As == "" {
			target.NoteLeftOut(l.Kind(), l.Key)
		} else {
			target.NoteConverted(l.Kind(), l.Key)
		}
	}
	t.pending = t.pending[:0]
}

// Extras holds a source's data other than keys: function libraries and search indexes.
type Extras struct {
	libraries [][]byte
	hidden    string // the error with which the source refused FUNCTION LIST
	indexes   []string
}

// ReadExtras asks for the function libraries and search indexes that a connection sees.
func ReadExtras(ctx context.Context, c *importer.Conn) (e Extras, err error) {
	v, err := c.Do(ctx, "FUNCTION", "LIST", "WITHCODE")
	switch {
	case noCommand(err):
	case forbidden(err):
		e.hidden = err.Error()
	case err != nil:
		return e, fmt.Errorf("FUNCTION LIST: %w", err)
	}
	libraries, _ := v.([]any)
	for _, one := range libraries {
		library, err := tableOf(one)
		if err != nil {
			return e, fmt.Errorf("FUNCTION LIST: %w", err)
		}
		code, _ := library["library_code"].([]byte)
		e.libraries = append(e.libraries, code)
	}
	if v, err = c.Do(ctx, "FT._LIST"); err != nil && !forbidden(err) {
		return e, fmt.Errorf("FT._LIST: %w", err)
	}
	indexes, _ := v.([]any)
	for _, name := range indexes {
		e.indexes = append(e.indexes, fmt.Sprintf("%s", name))
	}
	return e, nil
}

// Give loads the function libraries into a target, and adds to its report what can't be imported.
func (e Extras) Give(ctx context.Context, t *importer.Target) error {
	if e.hidden != "" {
		t.NoteLeftOut("any function libraries, since the source refuses FUNCTION LIST", e.hidden)
	}
	for _, name := range e.indexes {
		t.NoteLeftOut("search index", name)
	}
	for _, code := range e.libraries {
		if err := t.Apply(ctx, false, importer.Command{Args: [][]byte{[]byte("FUNCTION"), []byte("LOAD"), []byte("REPLACE"), code}}); err != nil {
			return err
		}
	}
	return t.Flush(ctx)
}
