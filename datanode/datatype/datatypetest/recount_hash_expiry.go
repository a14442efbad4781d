package datatypetest

import (
	"encoding/binary"
	"fmt"

	"github.com/atolldb/atoll/datanode/store"
)

// recountTimes checks a hash's field expiry rows against the key's row and against each other, and returns their total
// size.
func recountTimes(tx *store.Tx, db store.DB, key []byte, row store.Row) (size uint64, err error) {
	of := map[string]int64{}
	var at, first, last int64
	for name, value := range tx.SubRows(db, key, row.Version, store.SubTime, store.Bounds{}) {
		size += store.SubSize(name, value)
		if name[0] == store.TimeOf {
			of[string(name[1:])] = int64(binary.BigEndian.Uint64(value))
			continue
		}
		ms, field := int64(binary.BigEndian.Uint64(name[1:])), string(name[9:])
		if of[field] != ms {
			return size, fmt.Errorf("field %q is among those of %d, and runs out at %d", field, ms, of[field])
		}
		if at++; first == 0 {
			first = ms
		}
		last = ms
	}
	for field := range of {
		if _, ok := tx.GetSubRow(db, key, row.Version, store.SubMember, []byte(field)); !ok {
			return size, fmt.Errorf("field %q has a time, and isn't there", field)
		}
	}
	if row.Timed < row.Count {
		last = 0
	}
	if n := uint64(len(of)); n != row.Timed || uint64(at) != n || first != row.NextMS || last != row.LastMS {
		return size, fmt.Errorf("the key row records %d expiring fields with expiry bounds %d and %d, but the actual values are %d, %d and %d", row.Timed, row.NextMS, row.LastMS, n, first, last)
	}
	return size, nil
}
