package store

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/datanode/store/internal/txn/arena"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"
)

const (
	// ExportBatchBytes is the size at which an Export ends a batch of the log. A batch exceeds it by at most one row.
	ExportBatchBytes = 128 << 10
	// exportRowsBytes is the same for a range of rows. Reading or writing a batch delays other tenants' commands, so it
	// should take about as long as one of those.
	exportRowsBytes = 16 << 10
	// exportScanBytes limits the log that one call of Export.NextLogBatch reads, which may all belong to other namespaces.
	exportScanBytes = 1 << 20
)

// Export reads one namespace for a move to another group. It produces batches, which the other group passes to
// Store.WriteMoveBatch in the order in which they were produced. An Export is not safe for concurrent use.
//
// The simple way would be to send a snapshot and then the log. But a snapshot pins write buffers and sstables for as
// long as the copy takes, which may be hours, and the log of all that time has to be retained too.
//
// So only the counters and the system rows are read as of one log entry. They form the first batch. Each later batch is
// either the next range of rows as they are at that moment (NextRowBatch), or the next part of the log after that entry (NextLogBatch).
// The caller may mix the two as it likes. A range of rows is never older than the log that was sent before it, and
// entries contain rows, not commands. So once all ranges and the whole log have been written, every row has the value
// of the last entry that changed it, or the value that it had all along. The counters are exact, because they are the
// first batch's plus the changes that the entries carry. Until then the target's rows are inconsistent, and nothing
// reads them.
//
// Keys, keyspace numbers and versions are copied verbatim. Functions, detached keyspaces, the progress of imports and
// half-written large values therefore need no code of their own.
type Export struct {
	ns  *Namespace
	pin *replog.Pin
	log *replog.Reader

	nextRow []byte           // The key at which the next range of rows starts, or nil after the last range.
	endRow  []byte           // The end of the keyspaces that existed at the start. The log has all rows of later ones.
	index   uint64           // The last log entry that was read.
	pending batchrepr.Reader // The records of that entry that are not in a batch yet.
	batch   txEntry
	header  []byte // Scratch space for the start of a batch.

	children []exportChild // Empty unless the export is for a split (split_export.go).
	spare    []byte        // The memory of a split's previous batch, which Divide has copied.
}

// Export starts an export of a namespace, and returns its first batch. The caller must close the Export.
func (s *Store) Export(namespace uint64) (x *Export, first []byte, err error) {
	return NewExport(s.Namespace(namespace), nil)
}

// NewExport is like Store.Export. For a split, children are the new shards in the order of their slots, and each batch
// must go through Divide before the next is read.
func NewExport(n *Namespace, children []placement.Shard) (x *Export, first []byte, err error) {
	s, namespace := n.store, n.id
	in := s.Enter()
	if in == nil {
		return nil, nil, ErrClosed
	}
	defer in.Leave()
	defer s.recoverAsError(&err)
	tx := new(Tx)
	n.Begin(tx, TxOptions{Exclusive: true, Patient: true})
	defer tx.End()
	if tx.purged {
		return nil, nil, ErrPurged
	}
	x = &Export{ns: n, nextRow: namespacePrefix(namespace), index: s.applied.Load().Index, children: newExportChildren(children)}
	for _, kind := range [...]byte{sysMapping, sysDropped, sysImport} {
		prefix := systemRow(kind, namespace)
		for k, v := range s.scanRows(prefix, prefixEnd(prefix)) {
			x.batch.set(k, v)
		}
	}
	last := uint64(functionsDB)
	for _, ks := range n.keyspaces() {
		last = max(last, ks.number)
		c := ks.counters()
		x.batch.deltas = append(x.batch.deltas, replog.Delta{
			Namespace: namespace, Keyspace: ks.number, Keys: c.Keys, Bytes: c.Bytes, Expires: c.Expires, Timed: c.Timed, Garbage: ks.garbage.Load(),
		})
	}
	x.endRow = prefixEnd(keyspacePrefix(namespace, last))
	x.log, err = s.log.NewReader(x.index + 1)
	if err == nil {
		x.pin, err = s.log.Pin(x.index)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("retain the log: %w", err)
	}
	return x, x.endBatch(noteNewRows), nil
}

// Close releases the log that the export has retained.
func (x *Export) Close() { x.pin.Release() }

// endBatch returns the collected records and counter changes, and starts a new batch.
func (x *Export) endBatch(splitNote string) []byte {
	batch := x.appendBatch(x.spare, &x.batch, splitNote)
	if x.isSplit() && cap(batch) <= arena.RetainMax {
		x.spare = batch[:0]
	}
	return batch
}

// appendBatch appends b to dst as the body of a log entry, and empties b.
func (x *Export) appendBatch(dst []byte, b *txEntry, splitNote string) []byte {
	e := replog.Entry{Kind: replog.KindData, Index: x.index, Versions: x.ns.store.versions.Load(), Deltas: b.deltas}
	if x.isSplit() {
		e.Note = []byte(splitNote)
	}
	x.header = append(replog.AppendHeader(x.header[:0], &e), make([]byte, batchHeader)...)
	binary.LittleEndian.PutUint32(x.header[len(x.header)-4:], b.count)
	dst = slices.Grow(dst, len(x.header)+len(b.records))
	dst = append(append(dst, x.header[replog.RecordHeader:]...), b.records...)
	b.reset()
	return dst
}

// NextRowBatch returns a batch with the next range of rows, or nil if all rows have been returned.
func (x *Export) NextRowBatch() (batch []byte, err error) {
	if x.nextRow == nil {
		return nil, nil
	}
	s := x.ns.store
	if !s.life.tryHoldOpen() {
		return nil, ErrClosed
	}
	defer s.life.users.Done()
	defer s.recoverAsError(&err)
	var next []byte
	work := yieldBudget{yield: s.opts.Yield}
	for k, v := range s.scanRows(x.nextRow, x.endRow) {
		if len(x.batch.records) >= exportRowsBytes*max(len(x.children), 1) {
			next = bytes.Clone(k)
			break
		}
		x.batch.set(k, v)
		work.countRowAndYield(len(k) + len(v))
	}
	x.nextRow = next
	return x.endBatch(noteNewRows), nil
}

// Reached reports whether the batches so far include all log entries up to index.
func (x *Export) Reached(index uint64) bool {
	return x.index > index || x.index == index && len(x.pending) == 0
}

// Backlog returns the number of applied log entries, of all namespaces, that the export hasn't read yet.
func (x *Export) Backlog() uint64 { return x.ns.store.applied.Load().Index - x.index }

// NextLogBatch returns a batch with the namespace's next changes in the applied part of the log. The batch is nil if the part
// that NextLogBatch has read has none. The error wraps replog.ErrGone if the log has grown beyond what a pin retains.
func (x *Export) NextLogBatch() ([]byte, error) {
	s := x.ns.store
	work, last := yieldBudget{yield: s.opts.Yield}, s.applied.Load().Index
	for read := 0; !x.Reached(last) && len(x.batch.records) < ExportBatchBytes && read < exportScanBytes; {
		step := x.addNextRecordToBatch
		if len(x.pending) == 0 {
			step = x.loadNextEntry
		}
		size, err := step()
		if err != nil {
			return nil, err
		}
		read += size
		work.countRowAndYield(size)
	}
	x.pin.Advance(x.index)
	if x.batch.count == 0 && len(x.batch.deltas) == 0 {
		return nil, nil
	}
	return x.endBatch(noteChanges), nil
}

// loadNextEntry reads a log entry, adds its changes of the namespace's counters to the batch, and returns the size of the
// part that is not left pending.
func (x *Export) loadNextEntry() (int, error) {
	var e replog.Entry
	body, err := x.log.Next()
	if err == nil {
		err = e.Decode(body)
	}
	if err != nil {
		return 0, fmt.Errorf("read entry %d: %w", x.index+1, err)
	}
	if e.Kind == replog.KindPurge && e.Subject == x.ns.id {
		return 0, ErrPurged
	}
	if e.Subject != 0 && e.Subject != x.ns.id { // Such as the batch of a child that stays in this group.
		x.index = e.Index
		return len(body), nil
	}
	for i, d := range e.Deltas {
		if d.Namespace == x.ns.id {
			x.batch.deltas = mergeDeltas(x.batch.deltas, e.Deltas[i:i+1])
		}
	}
	x.index = e.Index
	x.pending = batchrepr.Read(e.Payload)
	return len(body) - len(e.Payload), nil
}

// addNextRecordToBatch adds the next pending record to the batch if it belongs to the namespace, and returns its size.
func (x *Export) addNextRecordToBatch() (int, error) {
	rest := x.pending
	kind, key, value, _, err := x.pending.Next()
	if err != nil {
		return 0, fmt.Errorf("read entry %d: %w", x.index, err)
	}
	record := rest[:len(rest)-len(x.pending)]
	switch {
	case !belongsTo(key, x.ns.id):
	case key[0] == 0 && key[1] == sysCopy: // Each group has its own state.
		if c, err := decodeCopy(value); err != nil || c.Phase != placement.Complete {
			return 0, ErrCopyChanged
		}
	case x.isSplit() && kind != pebble.InternalKeyKindRangeDelete && x.isAheadOfScan(key):
	default:
		x.batch.records = append(x.batch.records, record...)
		x.batch.count++
	}
	return len(record), nil
}

// exportable reports whether a record may be part of a batch of the namespace's export.
func exportable(kind pebble.InternalKeyKind, key, value []byte, namespace uint64) bool {
	switch {
	case !belongsTo(key, namespace):
		return false
	case kind == pebble.InternalKeyKindRangeDelete:
		return key[0] != 0 && bytes.Compare(key, value) < 0 && bytes.Compare(value, prefixEnd(namespacePrefix(namespace))) <= 0
	case kind != pebble.InternalKeyKindSet && kind != pebble.InternalKeyKindDelete:
		return false
	}
	return key[0] != 0 || key[1] == sysMapping || key[1] == sysDropped || key[1] == sysImport
}
