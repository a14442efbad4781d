package datatype

import (
	"fmt"

	"github.com/atolldb/atoll/datanode/internal/value/jsondoc"
	"github.com/atolldb/atoll/datanode/store"
)

// CheckRow verifies that the data in a key's row decodes: the elements of a small collection, a small JSON document, a
// Bloom filter's header, or a stream's metadata.
func CheckRow(r store.Row) error {
	if err := checkType(r.Type); err != nil {
		return err
	}
	return operationsOf(r.Type).check(r)
}

// checkNothing is for a type whose values can be any bytes.
func checkNothing(store.Row) error { return nil }

func checkJSON(r store.Row) error {
	if err := jsondoc.Check(r.Data); err != nil {
		return fmt.Errorf("%w: %w", errCorrupt, err)
	}
	return nil
}

func checkHash(r store.Row) error {
	if r.NextMS != 0 {
		return checkTimes(r)
	}
	w := walkPairs(r.Data, false)
	for w.next() {
	}
	return w.err
}

func checkItems(r store.Row) error {
	w := walkItems(r.Data)
	for w.next() {
	}
	return w.err
}

func checkScores(r store.Row) error {
	w := walkScores(r.Data)
	for w.next() {
	}
	return w.err
}

func checkStream(r store.Row) error {
	if !r.Spread {
		return errCorrupt
	}
	_, err := readStreamInfo(r.Data)
	return err
}

// checkTimes decodes a packed hash with expiring fields, and compares their expiries with the bounds in the key row.
func checkTimes(r store.Row) error {
	next, last, err := packedTimes(r.Data)
	if err == nil && (next != r.NextMS || last != r.LastMS) {
		err = fmt.Errorf("%w: the fields' expiry bounds are %d and %d, but the key row records %d and %d", errCorrupt, next, last, r.NextMS, r.LastMS)
	}
	return err
}
