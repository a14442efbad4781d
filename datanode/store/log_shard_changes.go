package store

import (
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"
)

// mayHaveEdits reports whether an entry has rows, and belongs neither to a move nor to a purge.
func mayHaveEdits(e *replog.Entry) bool {
	return e.Kind == replog.KindData && e.Subject == 0 && len(e.Payload) > batchHeader
}

// EachWrittenNamespace calls visit at least once for each namespace that may have changes in a log entry. It allocates nothing.
func EachWrittenNamespace(e *replog.Entry, visit func(namespace uint64)) error {
	if !mayHaveEdits(e) {
		return nil
	}
	var previous uint64
	for r := batchrepr.Read(e.Payload); ; {
		_, key, _, ok, err := r.Next()
		if err != nil || !ok {
			return err
		}
		id, ok := namespaceOfRow(key)
		if ok && id != previous {
			visit(id)
			previous = id
		}
	}
}

// EachChangeFrom is like Store.EachChange for one namespace, but it also reports the deletion of expired keys, and can
// resume within an entry. offset is 0 or an earlier result for the same entry. The result is the offset of the change for which
// yield has returned false, or 0 at the end of the entry. The store need not be open.
func (n *Namespace) EachChangeFrom(e *replog.Entry, offset int, yield func(Edit) bool) (stoppedAt int, err error) {
	if !mayHaveEdits(e) || offset >= len(e.Payload) {
		return 0, nil
	}
	for r := batchrepr.Reader(e.Payload[max(offset, batchHeader):]); ; {
		offset = len(e.Payload) - len(r)
		kind, key, _, ok, err := r.Next()
		if err != nil || !ok {
			return 0, err
		}
		if kind == pebble.InternalKeyKindRangeDelete || !belongsTo(key, n.id) {
			continue
		}
		row, ok := parseRowKey(key)
		if !ok {
			continue
		}
		edit, ok := n.store.changeOf(row, kind == pebble.InternalKeyKindSet)
		if ok && !yield(edit) {
			return offset, nil
		}
	}
}
