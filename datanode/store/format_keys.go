package store

import (
	"encoding/binary"

	"github.com/cockroachdb/pebble/v2"
)

// The Pebble key of a tenant's row is
//
//	namespace id | keyspace number | kind | rest
//
// Both numbers are order-preserving varints (appendNumber). The rest depends on the kind, with sizes in bytes:
//
//	kindKey     user key
//	kindMember  owner | hash (4) | set member, sorted set member or hash field
//	            owner | index (8) of a list element or of a piece of a long string
//	kindScore   owner | score (8) | member
//	kindExpiry  Unix milliseconds (8) | user key
//	kindGarbage version (8)
//	kindEntry   owner | stream entry id (16), or name of a time series' chunk
//	kindGroup   owner | name of a row of a stream's consumer groups, or of a time series' labels and tags
//	kindTime    owner | TimeOf | hash (4) | field
//	            owner | TimeAt | Unix milliseconds (8) | hash (4) | field
//	kindSchema  name of a search index's definition
//	kindIndex   name of another row of a search index
//	kindTag     tag (8) | owner
//
// The user key is the Redis key, and its kindKey row is called the key row. Rows that begin with an owner are called sub rows, and
// hold the parts of a value. The owner is
//
//	length of user key (varint) | user key | version (8)
//
// The kindExpiry rows form the expiry index. A kindGarbage row is a garbage marker, which tells the sweeper to delete the
// sub rows of a version. Numbers of 8 bytes are big-endian.
//
// Namespace 0 holds the system rows, which are the store's own metadata. Their keys are 0, a sys kind, and varints.
//
// The kinds are part of the stored format, so existing numbers must never change.
const (
	kindKey     = 0x01
	kindMember  = 0x02
	kindScore   = 0x03
	kindExpiry  = 0x04
	kindGarbage = 0x05
	kindEntry   = 0x06
	kindGroup   = 0x07
	kindTime    = 0x08
	kindSchema  = 0x09 // Since format version 4, like kindIndex. The Indexer defines the names and values (index_hook.go).
	kindIndex   = 0x0a
	kindTag     = 0x0b // Since format version 4. These rows form the tag index (tags.go).

	sysPosition = 0x01 // The last log entry that is flushed to Pebble.
	sysMapping  = 0x02 // Maps (namespace, database) to a keyspace number.
	sysCounters = 0x03 // Maps (namespace, keyspace) to the counters as of the flushed position.
	// Marks a (namespace, keyspace) that no database uses any more, as after FLUSHDB, but whose rows still exist. The
	// value says how long the rows are retained.
	sysDropped = 0x04
	sysPurged  = 0x05 // Marks a namespace whose rows are permanently deleted.
	sysImport  = 0x06 // Maps (namespace, import name) to the import's progress (namespace_import.go).
	sysCopy    = 0x07 // Maps a namespace to the state of its rows in this group (namespace_copy.go).
)

// comparer returns the Pebble comparer, which orders keys bytewise. Its Split function selects the key prefix that the
// Bloom filters index. For the main row of a Redis key, that is the whole row key. For the rows that hold the parts of
// a large value, it is the prefix that these rows share. The comparer is part of the stored format.
func comparer() *pebble.Comparer {
	c := *pebble.DefaultComparer
	c.Name = "atoll.v1"
	c.Split = splitKey
	return &c
}

// isSub reports whether rows of this kind are sub rows, which hold the parts of a value and have a version in their
// key.
func isSub(kind byte) bool {
	return kind == kindMember || kind == kindScore || kind == kindEntry || kind == kindGroup || kind == kindTime
}

// ListHead is the index of a list's first element at the time the list is first stored with one row per element. It
// leaves room for 2^63 elements at each end.
const ListHead = 1 << 63

// isElement reports whether a row's key looks like that of a list element: it ends in an 8-byte index within 2^32 of
// ListHead.
//
// List elements are cached differently from the members of other collections. The list's main row already says which
// elements exist, so the in-memory Bloom filter leaves them out. Most elements are read at most once, so writes don't
// add them to a full row cache, where a busy queue would evict all other rows. A false positive is harmless, because
// readers and writers classify the row in the same way.
func isElement(key []byte) bool {
	at := len(key) - headSize
	return at > 0 && (binary.BigEndian.Uint64(key[at:])-ListHead+1<<32)>>33 == 0 && splitKey(key) == at
}

// isPiece reports whether a row's key looks like that of a piece of a long string, which is stored in several rows.
// Such a key ends in an 8-byte number below 2^32. The result only affects the row cache's admission policy.
func isPiece(key []byte) bool {
	at := len(key) - headSize
	return at > 0 && binary.BigEndian.Uint32(key[at:]) == 0 && splitKey(key) == at
}

func splitKey(k []byte) int {
	if n := subPrefixLen(k); n > 0 {
		return n
	}
	return len(k)
}

// isSubRow reports whether a row is one part of a large value.
func isSubRow(k []byte) bool { return subPrefixLen(k) > 0 }

// subPrefixLen returns the length of the prefix that a sub row shares with the other parts of its value, or 0 for other rows.
func subPrefixLen(k []byte) int {
	rest, ok := skipNumber(k)
	if !ok || len(k) == 0 || k[0] == 0 {
		return 0
	}
	rest, ok = skipNumber(rest)
	if !ok || len(rest) == 0 {
		return 0
	}
	if !isSub(rest[0]) {
		return 0
	}
	at := len(k) - len(rest) + 1
	n, w := binary.Uvarint(rest[1:])
	if w <= 0 || n > uint64(len(rest)) {
		return 0
	}
	end := uint64(at+w) + n + 8
	if end > uint64(len(k)) {
		return 0
	}
	return int(end)
}

// appendNumber appends v as an SQLite 4 varint, an encoding whose bytewise order equals the numeric order.
func appendNumber(b []byte, v uint64) []byte {
	switch {
	case v <= 240:
		return append(b, byte(v))
	case v <= 2287:
		return append(b, byte((v-240)>>8+241), byte(v-240))
	case v <= 67823:
		return append(b, 249, byte((v-2288)>>8), byte(v-2288))
	}
	var be [8]byte
	binary.BigEndian.PutUint64(be[:], v)
	n := 8
	for be[8-n] == 0 {
		n--
	}
	return append(append(b, byte(247+n)), be[8-n:]...)
}

// decodeNumber decodes a number written by appendNumber from the start of b, and returns the remaining bytes.
func decodeNumber(b []byte) (v uint64, rest []byte, ok bool) {
	if len(b) == 0 {
		return 0, nil, false
	}
	switch a := b[0]; {
	case a <= 240:
		return uint64(a), b[1:], true
	case a <= 248:
		if len(b) < 2 {
			return 0, nil, false
		}
		return 240 + uint64(a-241)<<8 + uint64(b[1]), b[2:], true
	case a == 249:
		if len(b) < 3 {
			return 0, nil, false
		}
		return 2288 + uint64(b[1])<<8 + uint64(b[2]), b[3:], true
	default:
		n := int(a) - 247
		if len(b) < 1+n {
			return 0, nil, false
		}
		for _, c := range b[1 : 1+n] {
			v = v<<8 | uint64(c)
		}
		return v, b[1+n:], true
	}
}

func skipNumber(b []byte) ([]byte, bool) {
	_, rest, ok := decodeNumber(b)
	return rest, ok
}

// keyspacePrefix returns the key prefix of all rows in keyspace ks of namespace ns. A keyspace holds the rows of one
// Redis database.
func keyspacePrefix(ns, ks uint64) []byte {
	return appendNumber(appendNumber(nil, ns), ks)
}

func namespacePrefix(ns uint64) []byte { return appendNumber(nil, ns) }

// prefixEnd returns the smallest key that is greater than all keys with the prefix p, or nil if there is none.
func prefixEnd(p []byte) []byte {
	end := append([]byte(nil), p...)
	for i := len(end) - 1; i >= 0; i-- {
		end[i]++
		if end[i] != 0 {
			return end[:i+1]
		}
	}
	return nil
}

func appendKeyRow(b, prefix, key []byte) []byte {
	return append(append(append(b, prefix...), kindKey), key...)
}

func appendSubPrefix(b, prefix []byte, kind byte, key []byte, version uint64) []byte {
	return appendOwner(append(append(b, prefix...), kind), key, version)
}

func appendOwner(b, key []byte, version uint64) []byte {
	b = binary.AppendUvarint(b, uint64(len(key)))
	b = append(b, key...)
	return binary.BigEndian.AppendUint64(b, version)
}

func appendExpiryRow(b, prefix []byte, ms int64, key []byte) []byte {
	b = append(append(b, prefix...), kindExpiry)
	b = binary.BigEndian.AppendUint64(b, uint64(ms))
	return append(b, key...)
}

func appendGarbageRow(b, prefix []byte, version uint64) []byte {
	b = append(append(b, prefix...), kindGarbage)
	return binary.BigEndian.AppendUint64(b, version)
}

// rowKey is a parsed row key. Its field rest holds the bytes after the kind. For a system row, ns and ks are 0.
type rowKey struct {
	ns, ks uint64
	kind   byte
	prefix []byte // The bytes before the kind: the encoded namespace id and keyspace number.
	rest   []byte
}

func parseRowKey(k []byte) (r rowKey, ok bool) {
	var rest []byte
	r.ns, rest, ok = decodeNumber(k)
	if !ok {
		return r, false
	}
	if r.ns != 0 {
		r.ks, rest, ok = decodeNumber(rest)
		if !ok {
			return r, false
		}
	}
	if len(rest) == 0 {
		return r, false
	}
	r.prefix = k[:len(k)-len(rest)]
	r.kind = rest[0]
	r.rest = rest[1:]
	return r, true
}

// isExpiryRow reports whether a row belongs to the expiry index. Except in a move, such a row must only be set while it doesn't
// exist, because the write buffer relies on that to omit tombstones.
func isExpiryRow(key []byte) bool {
	k, ok := parseRowKey(key)
	return ok && k.ns != 0 && k.kind == kindExpiry
}

// systemRow returns the key of a system row, which is a row in namespace 0 that holds the store's own metadata.
func systemRow(kind byte, numbers ...uint64) []byte {
	b := []byte{0, kind}
	for _, n := range numbers {
		b = appendNumber(b, n)
	}
	return b
}
