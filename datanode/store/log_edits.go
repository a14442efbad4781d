package store

import (
	"encoding/binary"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"
)

// Edit is a key that an entry of the log has written or removed, or, where Whole is set, a database of which that is true as a whole: it was
// emptied, or has changed places with another one.
type Edit struct {
	Namespace uint64
	DB        int // FunctionsDB: Key is the name of a library of functions
	Key       []byte
	Whole     bool
}

// FunctionsDB stands for the database that holds a namespace's functions.
const FunctionsDB = functionsDB

// Hash stands for an edit where many are compared, also by other nodes. A key's is never that of a database.
func (e *Edit) Hash() uint64 {
	b := make([]byte, 0, 64)
	b = binary.LittleEndian.AppendUint64(b, e.Namespace)
	if e.Whole {
		return xxhash.Sum64(append(b, 0x80|byte(e.DB)))
	}
	return xxhash.Sum64(append(append(b, byte(e.DB)), e.Key...))
}

// Edits calls yield for what an entry has changed, perhaps more than once for a key, until that returns false. Keys point into the entry. What has
// run out and was removed for that is no edit: nobody has made it, and every copy does the same. Rows of a database that has been emptied since
// are left out, since a later entry has the edit of all of it.
func (s *Store) Edits(e *replog.Entry, yield func(Edit) bool) error {
	if e.Kind != replog.KindData || len(e.Payload) <= batchHeader {
		return nil
	}
	over, err := expiredKeyRows(e)
	if err != nil {
		return err
	}
	for r := batchrepr.Read(e.Payload); ; {
		kind, key, _, ok, err := r.Next()
		if err != nil || !ok {
			return err
		}
		k, good := parseRowKey(key)
		if !good || kind == pebble.InternalKeyKindRangeDelete {
			continue
		}
		c, edited := s.editOf(k, kind == pebble.InternalKeyKindSet)
		if !edited || over[string(key)] && kind != pebble.InternalKeyKindSet {
			continue
		}
		if !yield(c) {
			return nil
		}
	}
}

// editOf says what a row tells of. Whoever removes a sub row changes the key row too, and the sweeper removes some of keys that stay as they are.
func (s *Store) editOf(k rowKey, set bool) (c Edit, ok bool) {
	switch {
	case k.ns == 0 && k.kind == sysMapping && set:
		ns, rest, _ := decodeNumber(k.rest)
		db, _, ok := decodeNumber(rest)
		return Edit{Namespace: ns, DB: int(db), Whole: true}, ok && db < Databases
	case k.ns == 0:
		return c, false
	case k.kind == kindKey:
		c.Key = k.rest
	case isSub(k.kind) && set:
		if c.Key, _ = k.userKey(); c.Key == nil {
			return c, false
		}
	default:
		return c, false
	}
	c.Namespace, c.DB = k.ns, functionsDB
	if k.ks != functionsDB {
		c.DB = s.Namespace(k.ns).databaseOf(k.ks)
	}
	return c, c.DB >= 0
}

// expiredKeyRows returns the rows of the keys whose time was over when the entry was made. Their places in the expiry index go with them.
func expiredKeyRows(e *replog.Entry) (rows map[string]bool, err error) {
	for r := batchrepr.Read(e.Payload); ; {
		kind, key, _, ok, err := r.Next()
		if err != nil || !ok {
			return rows, err
		}
		k, good := parseRowKey(key)
		if !good || k.ns == 0 || k.kind != kindExpiry || len(k.rest) < 8 || kind != pebble.InternalKeyKindDelete {
			continue
		}
		if int64(binary.BigEndian.Uint64(k.rest)) > e.TimeMS {
			continue
		}
		if rows == nil {
			rows = make(map[string]bool)
		}
		rows[string(appendKeyRow(nil, k.prefix, k.rest[8:]))] = true
	}
}
