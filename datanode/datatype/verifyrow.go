package datatype

import (
	"fmt"

	"github.com/atolldb/atoll/datanode/internal/jsondoc"
	"github.com/atolldb/atoll/datanode/store"
)

// CheckRow verifies that the data in a key's row decodes: the elements of a small collection, a small JSON document, or a
// stream's metadata.
func CheckRow(r store.Row) error {
	switch r.Type {
	case store.TypeString:
		return nil
	case store.TypeJSON:
		if err := jsondoc.Check(r.Data); err != nil {
			return fmt.Errorf("%w: %w", errCorrupt, err)
		}
		return nil
	case store.TypeHash:
		if r.NextMS != 0 {
			return checkTimes(r)
		}
		w := walkPairs(r.Data, false)
		for w.next() {
		}
		return w.err
	case store.TypeSet, store.TypeList:
		w := walkItems(r.Data)
		for w.next() {
		}
		return w.err
	case store.TypeZSet:
		w := walkScores(r.Data)
		for w.next() {
		}
		return w.err
	case store.TypeBloom:
		return checkBloomRow(&r)
	case store.TypeStream:
		if !r.Spread {
			return errCorrupt
		}
		_, err := readStreamInfo(r.Data)
		return err
	}
	return fmt.Errorf("%w: the value of type %d is invalid", errCorrupt, r.Type)
}

// checkTimes decodes a packed hash with expiring fields, and compares their expiries with the bounds in the key row.
func checkTimes(r store.Row) error {
	next, last, err := packedTimes(r.Data)
	if err == nil && (next != r.NextMS || last != r.LastMS) {
		err = fmt.Errorf("%w: the fields' expiry bounds are %d and %d, but the key row records %d and %d", errCorrupt, next, last, r.NextMS, r.LastMS)
	}
	return err
}
