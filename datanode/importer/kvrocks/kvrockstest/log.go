package kvrockstest

import (
	"encoding/binary"
	"slices"

	"github.com/atolldb/atoll/internal/redis/hashslot"
)

// batch is a RocksDB write batch: its first sequence number, its number of writes, and its encoded records.
type batch struct {
	sequence uint64
	count    uint32
	records  []byte
}

func (b *batch) bytes() []byte {
	head := binary.LittleEndian.AppendUint64(nil, b.sequence)
	return append(binary.LittleEndian.AppendUint32(head, b.count), b.records...)
}

// RocksDB's record tags, and Kvrocks' column families.
const (
	tagPut         = 5
	tagDelete      = 4
	tagDeleteRange = 14
	tagLog         = 3

	familyMembers  = 0
	familyKeys     = 1
	familyMessages = 3
	familyStreams  = 5
)

func appendString(b []byte, s []byte) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// appendRecord appends a put or delete record for a column family.
func (b *batch) appendRecord(tag byte, family uint64, parts ...[]byte) {
	if b.records = append(b.records, tag); family != 0 {
		b.records = binary.AppendUvarint(b.records, family)
	} else {
		b.records[len(b.records)-1] = map[byte]byte{tagPut: 1, tagDelete: 0, tagDeleteRange: 15}[tag]
	}
	for _, p := range parts {
		b.records = appendString(b.records, p)
	}
	b.count++
}

// appendLogData appends a log data record, which doesn't count as a write.
func (b *batch) appendLogData(text string) {
	b.records = appendString(append(b.records, tagLog), []byte(text))
}

func namespacePrefix(namespace string) []byte {
	return append([]byte{byte(len(namespace))}, namespace...)
}

// keyPrefix returns what all RocksDB keys of a Redis key begin with. In a cluster it ends with the slot.
func (s *Server) keyPrefix(namespace, key string) []byte {
	if s.setting("cluster-enabled") == "yes" {
		return binary.BigEndian.AppendUint16(namespacePrefix(namespace), uint16(hashslot.Of([]byte(key))))
	}
	return namespacePrefix(namespace)
}

// rowKey returns the RocksDB key of a Redis key in familyKeys.
func (s *Server) rowKey(namespace, key string) []byte {
	return append(s.keyPrefix(namespace, key), key...)
}

// memberKey returns the RocksDB key of a collection's member in familyMembers or familyStreams.
func (s *Server) memberKey(namespace, key, member string) []byte {
	b := s.keyPrefix(namespace, key)
	b = binary.BigEndian.AppendUint32(b, uint32(len(key)))
	return append(binary.BigEndian.AppendUint64(append(b, key...), 7), member...)
}

// logWrite appends to the log the batch that Kvrocks writes for a changed value. The argument known is true if only
// existing members changed.
func (s *Server) logWrite(namespace, key string, v *Value, expireMS int64, known bool) {
	b, row := &batch{}, binary.BigEndian.AppendUint64([]byte{0x80 + v.typeCode()}, uint64(expireMS))
	if v.kind == "string" {
		b.appendLogData("1")
		b.appendRecord(tagPut, familyKeys, s.rowKey(namespace, key), append(row, v.text...))
		s.appendToLog(b)
		return
	}
	b.appendLogData(string('0' + rune(v.typeCode())))
	family := uint64(familyMembers)
	if v.kind == "stream" {
		family = familyStreams
	}
	b.appendRecord(tagPut, family, s.memberKey(namespace, key, "member"), []byte("value"))
	if !known { // Updating an existing member leaves the key's metadata row unchanged.
		b.appendRecord(tagPut, familyKeys, s.rowKey(namespace, key), append(row, make([]byte, 16)...))
	}
	s.appendToLog(b)
}

func (s *Server) appendToLog(b *batch) {
	if b.sequence = s.sequence + 1; s.Logs != 0 && len(s.log) >= s.Logs {
		s.log = slices.Delete(s.log, 0, len(s.log)-s.Logs+1)
	}
	s.sequence += uint64(b.count)
	s.log = append(s.log, b)
}

// batchesSince returns the batches after a sequence number, limited to the count in most. On failure it returns the text of
// Kvrocks' error reply.
func (s *Server) batchesSince(after uint64, most int, strict bool) ([]*batch, string) {
	next := after + 1
	switch {
	case next == s.sequence+1:
		return nil, ""
	case next > s.sequence+1:
		return nil, "ERR next sequence is out of range"
	}
	i, _ := slices.BinarySearchFunc(s.log, next, func(b *batch, next uint64) int {
		if b.sequence+uint64(b.count) <= next {
			return -1
		}
		return 1
	})
	if i == len(s.log) {
		return nil, "ERR iterator is not valid"
	}
	if got := s.log[i].sequence; strict && got != next {
		return nil, "ERR mismatched sequence number, expected " + u64(next) + " but got " + u64(got)
	}
	return s.log[i:min(len(s.log), i+most)], ""
}
