package store

import (
	"bytes"
	"encoding/binary"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"
)

// Edit identifies a key that a log entry has written or deleted. If Whole is set, it identifies a whole database
// instead, which the entry has emptied or mapped to another keyspace.
type Edit struct {
	Namespace uint64
	DB        int // If DB is FunctionsDB, Key is the name of a function library.
	Key       []byte
	Whole     bool
}

// FunctionsDB is the number of the hidden database that holds a namespace's Redis functions.
const FunctionsDB = functionsDB

// Hash returns a hash of the edit, for comparing large sets of edits. It is the same on every node. Edits of keys and
// edits of whole databases are hashed from different inputs.
func (e *Edit) Hash() uint64 {
	b := make([]byte, 0, 64)
	b = binary.LittleEndian.AppendUint64(b, e.Namespace)
	if e.Whole {
		return xxhash.Sum64(append(b, 0x80|byte(e.DB)))
	}
	return xxhash.Sum64(append(append(b, byte(e.DB)), e.Key...))
}

// EachChange calls yield for each key or database that a log entry has changed, until yield returns false. A key may be
// reported more than once, and its bytes alias the entry.
//
// The deletion of an expired key is not reported, because no client requested it, and the key expires in the same way
// on every node. Keys of a database that a later entry has emptied aren't reported either, because that later entry
// reports the whole database. The entries of a move have no edits, because no client of this group made them. So the
// edits cover all of a namespace's changes only while it stays in this group.
func (s *Store) EachChange(e *replog.Entry, yield func(Edit) bool) error {
	if !mayHaveEdits(e) {
		return nil
	}
	expired, err := expiredKeyRows(e)
	if err != nil {
		return err
	}
	databaseOf := func(k rowKey) int { return s.Namespace(k.ns).databaseOf(k.ks) }
	for r := batchrepr.Read(e.Payload); ; {
		kind, key, _, ok, err := r.Next()
		if err != nil || !ok {
			return err
		}
		k, good := parseRowKey(key)
		if !good || kind == pebble.InternalKeyKindRangeDelete {
			continue
		}
		c, edited := changeOf(k, kind == pebble.InternalKeyKindSet, databaseOf)
		if !edited || expired[string(key)] && kind != pebble.InternalKeyKindSet {
			continue
		}
		if !yield(c) {
			return nil
		}
	}
}

// CopySetBy returns the state that a log entry gives this group's copy of the namespace e.Subject. ok is false if the
// entry doesn't set that state.
func CopySetBy(e *replog.Entry) (c placement.Copy, ok bool, err error) {
	if e.Subject == 0 || len(e.Payload) <= batchHeader {
		return c, false, nil
	}
	row := systemRow(sysCopy, e.Subject)
	for r := batchrepr.Read(e.Payload); ; {
		kind, key, value, ok, err := r.Next()
		if err != nil || !ok {
			return c, false, err
		}
		if kind == pebble.InternalKeyKindSet && bytes.Equal(key, row) {
			c, err = decodeCopy(value)
			return c, err == nil, err
		}
	}
}

// changeOf returns the change to a key or database that a row in a log entry stands for, if any. set tells a write from a
// deletion. The deletion of a part of a large value, such as a hash field, is ignored. If a command deleted that part,
// the key's main row changes too. If the background cleanup deleted it, the key hasn't changed.
// databaseOf returns -1 for a row whose keyspace belongs to no database.
func changeOf(k rowKey, set bool, databaseOf func(rowKey) int) (c Edit, ok bool) {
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
		c.Key, _ = k.userKey()
		if c.Key == nil {
			return c, false
		}
	default:
		return c, false
	}
	c.Namespace = k.ns
	c.DB = functionsDB
	if k.ks != functionsDB {
		c.DB = databaseOf(k)
	}
	return c, c.DB >= 0
}

// expiredKeyRows returns the row keys of the Redis keys that had already expired when the entry was written. It finds
// these keys through the rows that the entry deletes from the expiry index.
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
