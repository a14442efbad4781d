package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"sort"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"
)

// A split reads its parent once, with one Export, and divides each batch among the children. A row goes to the child
// that has the slot of its Redis key, and gets that child's id. Records that belong to no key go to every child:
//
//   - System rows, which map databases to keyspaces, and detach or drop keyspaces.
//   - Functions, although they look like keys.
//   - Deletions of garbage markers. Only a marker's value names its key.
//   - Range deletions. The deletion of a keyspace is cut at arbitrary rows, so a piece may look as if it covered one key.
//
// The definition of a search index fails the split. Any other index row is then left over from a dropped index, and goes to no child.
// A value with TagCrossSlot fails it too.
//
// The log's changes to the counters are sums over many keys, and can't be divided. So a child counts its own rows while it
// writes them (split_count.go), which takes a read of each row that it replaces. To spare most of these reads, the
// export leaves out the log's records of rows that its scan has yet to reach. The scan finds such a row in that state or a
// later one. The rows of a range are therefore always new to the child.

// ErrSplitDuringImport means that a shard can't be split because it has the progress record of an import, which is
// committed with the imported data and can't be divided.
var ErrSplitDuringImport = errors.New("an import into the namespace is in progress: finish or abort it first")

// ErrSplitWithIndexes means that a shard can't be split because a search index can't be divided.
var ErrSplitWithIndexes = errors.New("a namespace with several shards can't have search indexes: drop them with FT.DROPINDEX first; " +
	"an index also counts as long as UNFLUSH can bring it back")

// The Note of a split's batch tells the child how to count. A move's batches have no Note.
const (
	noteNewRows = "new"
	noteChanges = "changes"
)

// childBatchBytes is the size at which Divide ends a child's batch, as when a large collection fills the parent's.
const childBatchBytes = 2 * exportRowsBytes

// exportChild collects the records of one child of a split.
type exportChild struct {
	slots  hashslot.Range
	prefix []byte
	batch  txEntry
}

func newExportChildren(shards []placement.Shard) (children []exportChild) {
	for _, s := range shards {
		children = append(children, exportChild{slots: s.Slots, prefix: namespacePrefix(uint64(s.ID))})
	}
	return children
}

func (x *Export) isSplit() bool { return len(x.children) > 0 }

// isAheadOfScan reports whether a later range of rows will cover a key.
func (x *Export) isAheadOfScan(key []byte) bool {
	return x.nextRow != nil && bytes.Compare(key, x.nextRow) >= 0 && bytes.Compare(key, x.endRow) < 0
}

// Divide passes each child's part of one of the export's batches to send, in any number of batches, which send may
// retain. If there are no children, the whole batch goes to the target 0. The Export is unusable after an error.
func (x *Export) Divide(batch []byte, send func(target int, batch []byte) error) error {
	if !x.isSplit() {
		return send(0, batch)
	}
	var e replog.Entry
	if err := e.Decode(batch); err != nil {
		return fmt.Errorf("decode a batch: %w", err)
	}
	sendFrom := func(i, leastBytes int) error {
		if b := &x.children[i].batch; len(b.records) >= leastBytes {
			return send(i, x.appendBatch(nil, b, string(e.Note)))
		}
		return nil
	}
	for r := batchrepr.Read(e.Payload); len(r) > 0; {
		kind, key, value, _, err := r.Next()
		if err != nil {
			return fmt.Errorf("decode a batch: %w", err)
		}
		first, end, err := x.childrenOf(kind, key, value)
		for i := first; i < end && err == nil; i++ {
			x.children[i].add(kind, key, value)
			err = sendFrom(i, childBatchBytes)
		}
		if err != nil {
			return err
		}
	}
	for i := range x.children {
		if err := sendFrom(i, 1); err != nil {
			return err
		}
	}
	return nil
}

// childrenOf returns the range of the children that get a record.
func (x *Export) childrenOf(kind pebble.InternalKeyKind, key, value []byte) (first, end int, err error) {
	k, ok := parseRowKey(key)
	var name []byte
	switch {
	case kind == pebble.InternalKeyKindRangeDelete:
		return 0, len(x.children), nil
	case !ok:
		return 0, 0, fmt.Errorf("%w: row %x is malformed", ErrDamage, key)
	case k.ns == 0 && k.kind == sysImport:
		return 0, 0, ErrSplitDuringImport
	case k.ns == 0, k.ks == functionsDB, k.kind == kindGarbage && kind == pebble.InternalKeyKindDelete:
		return 0, len(x.children), nil
	case isIndexKind(k.kind):
		if ks := x.ns.findKeyspace(k.ks); k.kind == kindSchema && kind == pebble.InternalKeyKindSet && ks != nil && !ks.dropped.Load() {
			return 0, 0, ErrSplitWithIndexes
		}
		return 0, 0, nil
	case k.kind == kindGarbage:
		_, w := binary.Uvarint(value)
		name = value[max(w, 0):]
	case k.kind == kindTag && kind == pebble.InternalKeyKindSet:
		if err := x.checkTag(k, key[len(k.prefix):]); err != nil {
			return 0, 0, err
		}
		fallthrough
	default:
		name = KeyOfRow(key[len(k.prefix):])
	}
	slot := hashslot.Of(name)
	i := sort.Search(len(x.children)-1, func(i int) bool { return x.children[i].slots.Last >= slot })
	if !x.children[i].slots.Contains(slot) {
		return 0, 0, fmt.Errorf("%w: %s is in slot %d, which doesn't belong to its shard", ErrDamage, quote(name), slot)
	}
	return i, i + 1, nil
}

// checkTag returns ErrCrossSlotRule if a row of the tag index forbids the split.
func (x *Export) checkTag(k rowKey, row []byte) (err error) {
	if CheckRowDivisible(row) == nil {
		return nil
	}
	in := x.ns.store.Enter()
	if in == nil {
		return ErrClosed
	}
	defer in.Leave()
	defer x.ns.store.recoverAsError(&err)
	return x.ns.findKeyspace(k.ks).checkRowDivisible(row)
}

// add adds one of the parent's records to the child's batch.
func (c *exportChild) add(kind pebble.InternalKeyKind, key, value []byte) {
	b := c.appendKey(append(c.batch.records, byte(kind)), key)
	switch kind {
	case pebble.InternalKeyKindSet:
		b = append(binary.AppendUvarint(b, uint64(len(value))), value...)
	case pebble.InternalKeyKindRangeDelete: // No exported range extends beyond its keyspace.
		b = c.appendKey(b, value)
	}
	c.batch.records = b
	c.batch.count++
}

// appendKey appends a key and its length, with the child's id in place of the parent's.
func (c *exportChild) appendKey(b, key []byte) []byte {
	at := 0
	if key[0] == 0 { // In a system row, the id follows the kind.
		at = 2
	}
	rest, _ := skipNumber(key[at:])
	b = binary.AppendUvarint(b, uint64(at+len(c.prefix)+len(rest)))
	return append(append(append(b, key[:at]...), c.prefix...), rest...)
}
