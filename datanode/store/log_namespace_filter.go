package store

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"
)

// AppendNamespaceEntry appends the record of an entry as it would be if only one namespace had written: what others have changed is left out. A log of such
// entries makes of a store's rows what that namespace had at each of them, in the time that this namespace's writes take. Namespace 0 leaves nothing out.
func AppendNamespaceEntry(rec []byte, e *replog.Entry, namespace uint64) ([]byte, error) {
	if namespace == 0 || e.Kind == replog.KindEpoch {
		return append(replog.AppendHeader(rec, e), e.Payload...), nil
	}
	own := *e
	own.Deltas = slices.DeleteFunc(slices.Clone(e.Deltas), func(d replog.Delta) bool { return d.Namespace != namespace })
	if e.Kind == replog.KindPurge && e.Subject != namespace {
		own.Kind, own.Subject = replog.KindData, 0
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
		if count++; kind == pebble.InternalKeyKindDelete {
			rec = appendDelete(rec, key)
		} else {
			rec = appendRecord(rec, byte(kind), key, value)
		}
	}
	binary.LittleEndian.PutUint32(rec[at+8:], count)
	return rec, nil
}

// belongsTo reports whether a row, or a range that begins there, is of a namespace, or one of the node's own about it.
func belongsTo(key []byte, namespace uint64) bool {
	id, rest, ok := decodeNumber(key)
	if ok && id == 0 && len(rest) > 0 {
		id, _, ok = decodeNumber(rest[1:])
	}
	return ok && id == namespace
}
