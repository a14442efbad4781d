// Package datatypetest checks the counts and sizes that the data types store against the rows that actually exist.
package datatypetest

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

// Recount scans all live rows of a database, and returns the counters that the database should have. For each
// collection that has a row per element, it also checks the stored count and size against those rows.
func Recount(tx *store.Tx, db store.DB) (store.Counters, error) {
	var c store.Counters
	for key, row := range tx.Keys(db, store.KeyBounds{}) {
		c.Keys++
		c.Bytes += int64(len(key) + rowSize(row))
		if row.ExpireMS != 0 {
			c.Expires++
		}
		if row.NextMS != 0 {
			c.Timed++
		}
		if !row.Spread {
			continue
		}
		c.Bytes += int64(row.Bytes)
		layout := row.Type.Layout()
		if layout == keytype.Entries {
			if err := recountEntries(tx, db, key, row); err != nil {
				return c, fmt.Errorf("%s %q: %w", row.Type.Name(), key, err)
			}
			continue
		}
		var sum uint64
		members, scores := uint64(0), uint64(0)
		for name, value := range tx.SubRows(db, key, row.Version, store.SubMember, store.Bounds{}) {
			if layout == keytype.Sequence && !bytes.Equal(name, elementName(&row, members)) {
				return c, fmt.Errorf("element %d of list %q is at %x, want %x", members, key, name, elementName(&row, members))
			}
			sum += store.SubSize(name, value)
			members++
		}
		for name, value := range tx.SubRows(db, key, row.Version, store.SubScore, store.Bounds{}) {
			sum += store.SubSize(name, value)
			scores++
		}
		times, err := recountTimes(tx, db, key, row)
		if err != nil {
			return c, fmt.Errorf("hash %q: %w", key, err)
		}
		sum += times
		if members != row.Count || sum != row.Bytes && !row.IsChargedFullSize() || layout == keytype.ScoredMembers && scores != members || layout != keytype.ScoredMembers && scores != 0 {
			return c, fmt.Errorf("%q says %d members of %d bytes, and has %d and %d scores of %d bytes", key, row.Count, row.Bytes, members, scores, sum)
		}
		if row.Count == 0 && !row.Type.IsByteArray() { // An array of only zero bytes may have no rows.
			return c, fmt.Errorf("%q is empty and there", key)
		}
	}
	return c, nil
}

// elementName returns the name of the row that holds a list's element at a position, or nil if the list is shorter.
func elementName(r *store.Row, position uint64) []byte {
	for index, count := range r.ListRuns {
		if position < count {
			return binary.BigEndian.AppendUint64(nil, index+position)
		}
		position -= count
	}
	return nil
}

// rowSize is the length of a key row's value.
func rowSize(r store.Row) int {
	n := 1
	if r.ExpireMS != 0 {
		n += 8
	}
	if r.NextMS != 0 {
		n += 8 + 1
		if r.LastMS != 0 {
			n += len(binary.AppendUvarint(nil, uint64(r.LastMS-r.NextMS)+1)) - 1
		}
	}
	if !r.Spread {
		return n + len(r.Data)
	}
	switch r.Type.Layout() {
	case keytype.Bytes, keytype.HeaderAndBytes:
		n += 1 + len(binary.AppendUvarint(nil, r.Length)) + len(r.Data)
	case keytype.Sequence:
		n += 8 + len(r.Data) // the index of the first element, and the gaps
	case keytype.Entries:
		n += len(binary.AppendUvarint(nil, r.Groups)) + len(r.Data)
	}
	if r.Timed != 0 {
		n += len(binary.AppendUvarint(nil, r.Timed))
	}
	return n + 8 + len(binary.AppendUvarint(binary.AppendUvarint(nil, r.Count), r.Bytes))
}

// Check compares a database's counters with the rows.
func Check(s *store.Store, namespace uint64, db int) error {
	var tx store.Tx
	s.Namespace(namespace).Begin(&tx, store.TxOptions{})
	defer tx.End()
	want, err := Recount(&tx, tx.DB(db))
	if err != nil {
		return err
	}
	if got := tx.Counters(tx.DB(db)); got != want {
		return fmt.Errorf("counters of database %d are %+v, and a recount says %+v", db, got, want)
	}
	return nil
}
