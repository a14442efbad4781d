package raftfsm

import (
	"slices"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/internal/feature"
)

// keepEventBroadcast must be called when the cluster's format version has changed from formerFormat. Before
// feature.LocalEvents, every sharded namespace broadcasts its keyspace events. Its applications may subscribe on only one
// node, and would miss most events after the upgrade, so the namespace gets the setting that keeps this delivery.
func (t *txn) keepEventBroadcast(formerFormat uint64) {
	if feature.LocalEvents.EnabledAt(formerFormat) || !feature.LocalEvents.EnabledAt(t.Format()) {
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
