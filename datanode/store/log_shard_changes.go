package store

import (
	"slices"

	"github.com/atolldb/atoll/datanode/replog"
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"
)

// mayHaveEdits reports whether an entry has rows, and belongs neither to a move nor to a purge.
func mayHaveEdits(e *replog.Entry) bool {
	return e.Kind == replog.KindData && e.Subject == 0 && len(e.Payload) > batchHeader
}

// DatabaseMap is a snapshot of the keyspaces that a namespace's databases point at.
type DatabaseMap struct {
	namespace  uint64
	keyspaces  [Databases]uint64
	lastChange uint64
}

// LastChange returns an index after which no entry has a change of the namespace, up to the entry that the map describes.
func (m *DatabaseMap) LastChange() uint64 { return m.lastChange }

// DatabaseMap returns the last applied entry, and the namespace's databases as of exactly that entry.
func (n *Namespace) DatabaseMap() (Applied, DatabaseMap) {
	n.store.applier.mu.Lock()
	defer n.store.applier.mu.Unlock()
	m := DatabaseMap{namespace: n.id, lastChange: n.lastChange()}
	for i := range m.keyspaces {
		m.keyspaces[i] = uint64(i)
		if ks := n.dbs[i].Load(); ks != nil {
			m.keyspaces[i] = ks.number
		}
	}
	return n.store.Applied(), m
}

func (m *DatabaseMap) databaseOf(k rowKey) int { return slices.Index(m.keyspaces[:], k.ks) }

// EachChangeFrom is like Store.EachChange for one namespace, but it also reports the deletion of expired keys, and can
// resume within an entry. offset is 0 or an earlier result for the same entry. The result is the offset of the change for which
// yield has returned false, or 0 at the end of the entry. The entry must not be newer than the map.
func (m *DatabaseMap) EachChangeFrom(e *replog.Entry, offset int, yield func(Edit) bool) (stoppedAt int, err error) {
	if !mayHaveEdits(e) || offset >= len(e.Payload) {
		return 0, nil
	}
	for r := batchrepr.Reader(e.Payload[max(offset, batchHeader):]); ; {
		offset = len(e.Payload) - len(r)
		kind, key, _, ok, err := r.Next()
		if err != nil || !ok {
			return 0, err
		}
		if kind == pebble.InternalKeyKindRangeDelete || !belongsTo(key, m.namespace) {
			continue
		}
		row, ok := parseRowKey(key)
		if !ok {
			continue
		}
		edit, ok := changeOf(row, kind == pebble.InternalKeyKindSet, m.databaseOf)
		if ok && !yield(edit) {
			return offset, nil
		}
	}
}
