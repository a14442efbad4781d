package store

import (
	"bytes"
	"encoding/binary"

	"github.com/cockroachdb/pebble/v2"
)

// checkFieldExpiries checks the rows that store the expiry times of a hash's fields. Each expiring field must exist, and must
// have two matching rows: TimeOf, which is keyed by field, and TimeAt, which is keyed by time. r.NextMS must be the
// earliest expiry time. r.LastMS must be the latest expiry time if every field expires, and otherwise 0.
func (a *keyspaceAudit) checkFieldExpiries(key []byte, r Row) {
	rows, _ := a.sumSubRows(kindTime, key, r.Version)
	if rows != 2*r.Timed {
		a.reportProblem("%s records %d expiring fields, but has %d expiry rows", quote(key), r.Timed, rows)
		return
	}
	prefix := appendSubPrefix(nil, a.ks.prefix, kindTime, key, r.Version)
	members := appendSubPrefix(nil, a.ks.prefix, kindMember, key, r.Version)
	n := len(prefix)
	at := append(prefix[:n:n], TimeAt)
	it, err := a.v.store.db.NewIter(pebble.IterOptions{LowerBound: at, UpperBound: prefixEnd(at)})
	if err != nil {
		return
	}
	defer func() { _ = it.Close() }() // The main scan in verifyRange reports read errors.
	var first, last int64
	for ok := it.First(); ok; ok = it.Next() {
		name := it.Key()[n+1:]
		if len(name) < 8 {
			a.reportProblem("%s has a field expiry row that can't be read: %x", quote(key), it.Key())
			return
		}
		ms, field := name[:8], name[8:]
		if v, ok := a.get(append(append(prefix[:n:n], TimeOf), field...)); !ok || !bytes.Equal(v, ms) {
			a.reportProblem("%s lists %s as expiring at %x, but the field records %x", quote(key), quote(field), ms, v)
		}
		if _, ok := a.get(append(members[:len(members):len(members)], field...)); !ok {
			a.reportProblem("%s has an expiry time for %s, but no such field", quote(key), quote(field))
		}
		last = int64(binary.BigEndian.Uint64(ms))
		if first == 0 {
			first = last
		}
	}
	if r.Timed < r.Count {
		last = 0
	}
	if first != r.NextMS || last != r.LastMS {
		a.reportProblem("%s records that its first field expires at %d and its last at %d, but their actual times are %d and %d", quote(key), r.NextMS, r.LastMS, first, last)
	}
}
