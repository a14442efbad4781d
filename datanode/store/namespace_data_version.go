package store

import (
	"encoding/binary"

	"github.com/cespare/xxhash/v2"
)

// DataVersion returns a number that changes when this node applies a write to the namespace's keys, functions or index
// definitions. The expiry of keys doesn't change it, and it reveals nothing about other namespaces. It is not stored, and
// starts at the time of the first call, so that a number from before a restart doesn't come again.
func (n *Namespace) DataVersion() uint64 {
	n.dataVersion.CompareAndSwap(0, uint64(n.store.opts.Now().UnixMicro())|1)
	return n.dataVersion.Load()
}

func (n *Namespace) advanceDataVersion() {
	if n.dataVersion.Load() != 0 {
		n.dataVersion.Add(1)
	}
}

// writeDetector advances the data versions of the namespaces that one log entry writes to. It follows the rules of
// Store.EachChange, but allocates nothing. It also sets their changeMarks, for which the expiry of a key is a change.
type writeDetector struct {
	store   *Store
	index   uint64     // The entry's index.
	timeMS  int64      // The entry's time.
	ns      *Namespace // The namespace of the last row. The fields below describe its rows.
	written bool
	changed bool
	// unexpired is the sum of the hashes of the deleted keys, minus those of the expired keys. It is 0 if they are the same keys.
	unexpired uint64
}

// observe takes a tenant's row that the entry sets or deletes, and returns its namespace.
func (d *writeDetector) observe(k *rowKey, set bool) *Namespace {
	if d.ns == nil || d.ns.id != k.ns {
		d.finish()
		d.ns = d.store.Namespace(k.ns)
	}
	if !d.changed && k.ks != functionsDB {
		d.changed = k.kind == kindKey || set && isSub(k.kind)
	}
	switch {
	case d.written:
	case k.kind == kindSchema:
		d.written = true
	case set:
		d.written = k.kind == kindKey || isSub(k.kind)
	case k.kind == kindKey:
		d.unexpired += xxhash.Sum64(k.rest)
	case k.kind == kindExpiry && len(k.rest) >= 8:
		if int64(binary.BigEndian.Uint64(k.rest)) <= d.timeMS {
			d.unexpired -= xxhash.Sum64(k.rest[8:])
		}
	}
	return d.ns
}

// observeSystemRow takes one of the node's own rows that the entry sets or deletes.
func (d *writeDetector) observeSystemRow(k *rowKey, set bool) {
	if !set || k.kind != sysMapping && k.kind != sysCopy {
		return
	}
	if id, _, ok := decodeNumber(k.rest); ok {
		d.store.Namespace(id).marks.noteChange(d.index)
	}
}

// finish must be called after the entry's last row.
func (d *writeDetector) finish() {
	if d.written || d.unexpired != 0 {
		d.ns.advanceDataVersion()
	}
	if d.changed {
		d.ns.marks.noteChange(d.index)
	}
	d.changed = false
	d.written = false
	d.unexpired = 0
}
