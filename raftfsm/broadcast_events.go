package raftfsm

import (
	"slices"

	"github.com/atolldb/atoll/internal/cluster/placement"
)

// keepEventBroadcast must be called when the cluster's format version has changed from formerFormat. Before
// placement.LocalEventsFormat, every sharded namespace broadcasts its keyspace events. Its applications may subscribe on only one
// node, and would miss most events after the upgrade, so the namespace gets the setting that keeps this delivery.
func (t *txn) keepEventBroadcast(formerFormat uint64) {
	if formerFormat >= placement.LocalEventsFormat || t.Format() < placement.LocalEventsFormat {
		return
	}
	for _, namespace := range slices.Collect(t.AllNamespaces()) {
		if isTombstone(namespace) || !placement.Sharded(namespace) {
			continue
		}
		namespace = clone(namespace)
		namespace.BroadcastEvents = true
		t.putNamespace(namespace)
	}
}
