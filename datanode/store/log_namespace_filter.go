package store

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"
)

// AppendNamespaceEntry appends to rec the log record of e, with the changes of all other namespaces removed. Replaying
// a log of such records reproduces the namespace's state at each entry, without the cost of replaying other tenants'
// writes. If namespace is 0, nothing is removed.
func AppendNamespaceEntry(rec []byte, e *replog.Entry, namespace uint64) ([]byte, error) {
	if namespace == 0 || e.Kind == replog.KindEpoch {
		return append(replog.AppendHeader(rec, e), e.Payload...), nil
	}
	own := *e
	own.Deltas = slices.DeleteFunc(slices.Clone(e.Deltas), func(d replog.Delta) bool { return d.Namespace != namespace })
	if e.Subject != namespace {
		own.Kind = replog.KindData
		own.Subject = 0
	}
	rec = replog.AppendHeader(rec, &own)
	if len(e.Payload) <= batchHeader {
		return rec, nil
	}
	at, count := len(rec), uint32(0)
	rec = append(rec, make([]byte, batchHeader)...)
	for r := batchrepr.Read(e.Payload); ; {
		kind, key, value, ok, err := r.Next()
		if err != nil {
			return nil, fmt.Errorf("read entry %d: %w", e.Index, err)
		}
		if !ok {
			break
		}
		if !belongsTo(key, namespace) {
			continue
		}
		count++
		if kind == pebble.InternalKeyKindDelete {
			rec = appendDelete(rec, key)
		} else {
			rec = appendRecord(rec, byte(kind), key, value)
		}
	}
	binary.LittleEndian.PutUint32(rec[at+8:], count)
	return rec, nil
}

// belongsTo reports whether a Pebble key belongs to the namespace. That includes the store's own metadata rows about
// the namespace.
func belongsTo(key []byte, namespace uint64) bool {
	id, ok := namespaceOfRow(key)
	return ok && id == namespace
}

func namespaceOfRow(key []byte) (id uint64, ok bool) {
	id, rest, ok := decodeNumber(key)
	if ok && id == 0 && len(rest) > 0 {
		id, _, ok = decodeNumber(rest[1:])
	}
	return id, ok
}
