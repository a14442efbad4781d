package store

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"

	"github.com/cespare/xxhash/v2"
)

// ChecksumSnapshot is a snapshot of all rows at one log entry, used to compare the replicas of a group. Entries carry
// rows rather than commands, so at the same entry all nodes have byte-identical rows. The rows that store the flushed
// log position and the counters are left out, because each node writes them whenever it flushes.
type ChecksumSnapshot struct {
	Index    uint64
	Counters Counters // Counters of the namespace that was passed to NewChecksumSnapshot.

	store    *Store
	snapshot *snapshot
}

// Digest is the checksum of a range of rows.
type Digest struct {
	Sum   uint64
	Rows  uint64
	First []byte // Key of the first row in the range.
	To    []byte // Key at which the next range begins, or empty if this is the last range.
}

// checksumKeyMax limits the length of the keys in a Digest. If the next range would begin at a longer key, it begins
// after all keys that share that key's first checksumKeyMax bytes, and those rows aren't compared.
const checksumKeyMax = 4096

func nextRangeStart(key []byte) []byte {
	if len(key) > checksumKeyMax {
		return prefixEnd(key[:checksumKeyMax])
	}
	return bytes.Clone(key)
}

// checksumSpans are the key ranges that replicas compare. The first two hold the store's metadata about databases,
// deleted data, imports and moves. The third holds the rows of all namespaces.
var checksumSpans = [...]span{
	{[]byte{0, sysMapping}, []byte{0, sysMapping + 1}},
	{[]byte{0, sysDropped}, []byte{0, sysCopy + 1}},
	{[]byte{1}, []byte{0xff}},
}

// NewChecksumSnapshot takes a snapshot at the last applied entry, for comparing replicas. It first passes that entry's index to the
// callback at, which must be quick because no entry can be applied in the meantime. NewChecksumSnapshot returns nil if the callback
// returns false or the store is closed. The caller should close the snapshot soon, because it pins write buffers and
// sstables.
func (s *Store) NewChecksumSnapshot(namespace uint64, at func(index uint64) bool) (*ChecksumSnapshot, error) {
	if !s.life.tryHoldOpen() {
		return nil, nil
	}
	s.applier.mu.Lock()
	defer s.applier.mu.Unlock()
	l := &ChecksumSnapshot{store: s, Index: s.applied.Load().Index}
	if !at(l.Index) {
		s.life.users.Done()
		return nil, nil
	}
	v, err := s.openSnapshot()
	if err != nil {
		s.life.users.Done()
		return nil, fmt.Errorf("open a snapshot for checksums: %w", err)
	}
	l.snapshot = v
	if namespace != 0 {
		l.Counters = s.Usage(namespace)
	}
	return l, nil
}

// Close releases the snapshot.
func (l *ChecksumSnapshot) Close() {
	l.snapshot.close()
	l.store.life.users.Done()
}

// Digest computes the checksum of the range that begins at the key from. Pass an empty key for the first range, and the
// previous Digest's To after that. The range ends after the given number of rows or after size bytes, whichever comes
// first, so two nodes with the same rows end it at the same key. An error is either a failed read or the context's
// error.
func (l *ChecksumSnapshot) Digest(ctx context.Context, from []byte, rows, size uint64) (d Digest, err error) {
	sum := xxhash.New()
	var lengths [16]byte
	for i, within := range checksumSpans {
		if bytes.Compare(from, within.to) >= 0 {
			continue
		}
		lower := within.from
		if bytes.Compare(from, lower) > 0 {
			lower = from
		}
		read, work := uint64(0), yieldBudget{yield: l.store.opts.Yield}
		v := l.snapshot
		for v.seek(lower, within.to, false); ; v.next() {
			r := v.row()
			if v.pebble.err != nil {
				err := fmt.Errorf("read rows to compare them: %w", v.pebble.err)
				l.store.SetReadOnlyIfCorrupt(err)
				return d, err
			}
			if r == nil {
				break
			}
			if work.countRowAndYield(len(r.Key)+len(r.Value)) && ctx.Err() != nil {
				return d, ctx.Err()
			}
			if !r.Here || v.layer > 0 && v.rangeDeleted(r.Key, v.layer) {
				continue
			}
			if d.Rows == rows || read >= size {
				d.To = nextRangeStart(r.Key)
				d.Sum = sum.Sum64()
				return d, nil
			}
			if d.Rows == 0 {
				d.First = bytes.Clone(r.Key[:min(len(r.Key), checksumKeyMax)])
			}
			binary.LittleEndian.PutUint64(lengths[:], uint64(len(r.Key)))
			binary.LittleEndian.PutUint64(lengths[8:], uint64(len(r.Value)))
			_, _ = sum.Write(lengths[:]) // Writing to a hash never fails.
			_, _ = sum.Write(r.Key)
			_, _ = sum.Write(r.Value)
			d.Rows++
			read += uint64(len(r.Key) + len(r.Value))
		}
		if i < len(checksumSpans)-1 && d.Rows > 0 {
			d.To = checksumSpans[i+1].from
			break
		}
	}
	d.Sum = sum.Sum64()
	return d, nil
}

// DescribeRow returns the namespace of a row key, and a description for operators that includes the start of the Redis
// key.
func DescribeRow(row []byte) (namespace uint64, text string) {
	k, ok := parseRowKey(row)
	switch {
	case len(row) == 0:
		return 0, "the end"
	case !ok:
		return 0, fmt.Sprintf("row %x", row[:min(len(row), 32)])
	case k.ns == 0:
		return 0, fmt.Sprintf("system row %x", row[:min(len(row), 32)])
	case isIndexKind(k.kind):
		return k.ns, fmt.Sprintf("keyspace %d, kind %d, row %x of a search index", k.ks, k.kind, k.rest[:min(len(k.rest), 32)])
	}
	key := k.rest
	if name, _ := k.userKey(); name != nil {
		key = name
	} else if k.kind == kindExpiry && len(key) >= 8 {
		key = key[8:]
	}
	return k.ns, fmt.Sprintf("keyspace %d, kind %d, %s", k.ks, k.kind, quote(key))
}
