package store

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"

	"github.com/cespare/xxhash/v2"
)

// ChecksumSnapshot is every row as it was at one entry. Entries carry rows, and not commands: so at the same entry two nodes have the same rows, byte for
// byte, expiry and versions among them. Only the node's own position and counters are stored at other moments; Look leaves them out.
type ChecksumSnapshot struct {
	Index    uint64
	Counters Counters // of the namespace that was asked for

	store    *Store
	snapshot *snapshot
}

// Digest stands for the rows of a range.
type Digest struct {
	Sum   uint64
	Rows  uint64
	First []byte // row of the range
	To    []byte // where what is behind it begins; empty: there is nothing
}

// checksumKeyMax bounds what is said of a row's key. Where a range ends at a longer one, the next begins behind all that begin alike: these rows
// are left out.
const checksumKeyMax = 4096

func nextRangeStart(key []byte) []byte {
	if len(key) > checksumKeyMax {
		return prefixEnd(key[:checksumKeyMax])
	}
	return bytes.Clone(key)
}

// checksumSpans are the keys that Look has: mappings, and what was dropped, purged and is imported; then all of the namespaces.
var checksumSpans = [...]span{
	{[]byte{0, sysMapping}, []byte{0, sysMapping + 1}},
	{[]byte{0, sysDropped}, []byte{0, sysImport + 1}},
	{[]byte{1}, []byte{0xff}},
}

// Look returns the rows at the last entry that is shown, unless at refuses that one's index. No entry is applied meanwhile, so at must be short.
// Close must follow soon: what a look holds can't be given back. It returns nil once the store is closed, and if at has refused.
func (s *Store) Look(namespace uint64, at func(index uint64) bool) (*ChecksumSnapshot, error) {
	if !s.life.addUser() {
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
		return nil, fmt.Errorf("look at rows: %w", err)
	}
	l.snapshot = v
	if namespace != 0 {
		l.Counters = s.Namespace(namespace).Counters()
	}
	return l, nil
}

// Close lets go of the rows.
func (l *ChecksumSnapshot) Close() {
	l.snapshot.close()
	l.store.life.users.Done()
}

// Digest reads the rows from a key on, which is empty at first: so many, or bytes of them, whichever ends sooner. Two nodes that have the same
// rows stop at the same one. An error is damage, or the context's end.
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
		for v.seek(new(writeCursor), lower, within.to, false); ; v.next() {
			r := v.row()
			if v.pebble.err != nil {
				err := fmt.Errorf("read rows to compare them: %w", v.pebble.err)
				l.store.NoteDamage(err)
				return d, err
			}
			if r == nil {
				break
			}
			if work.add(len(r.Key)+len(r.Value)) && ctx.Err() != nil {
				return d, ctx.Err()
			}
			if !r.Here || v.layer > 0 && v.rangeDeleted(r.Key, v.layer) {
				continue
			}
			if d.Rows == rows || read >= size {
				d.To, d.Sum = nextRangeStart(r.Key), sum.Sum64()
				return d, nil
			}
			if d.Rows == 0 {
				d.First = bytes.Clone(r.Key[:min(len(r.Key), checksumKeyMax)])
			}
			binary.LittleEndian.PutUint64(lengths[:], uint64(len(r.Key)))
			binary.LittleEndian.PutUint64(lengths[8:], uint64(len(r.Value)))
			_, _ = sum.Write(lengths[:]) // which never fails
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

// DescribeRow says in words where a row is, for an operator: its namespace, and the start of its key.
func DescribeRow(row []byte) (namespace uint64, text string) {
	k, ok := parseRowKey(row)
	switch {
	case len(row) == 0:
		return 0, "the end"
	case !ok:
		return 0, fmt.Sprintf("row %x", row[:min(len(row), 32)])
	case k.ns == 0:
		return 0, fmt.Sprintf("the node's row %x", row[:min(len(row), 32)])
	}
	key := k.rest
	switch {
	case isSub(k.kind):
		if n, w := binary.Uvarint(key); w > 0 && n <= uint64(len(key)-w) {
			key = key[w : w+int(n)]
		}
	case k.kind == kindExpiry && len(key) >= 8:
		key = key[8:]
	}
	return k.ns, fmt.Sprintf("keyspace %d, kind %d, %s", k.ks, k.kind, quote(key))
}
