package raftfsm

import (
	"iter"
	"maps"
	"slices"

	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// UnconfirmedNamespaces iterates in id order over the namespaces with a move or split that a region may not have received yet.
func (r reader) UnconfirmedNamespaces() iter.Seq[*atollpb.Namespace] {
	return all[*atollpb.Namespace](r, tableNamespaces, indexArrival)
}

func awaitsArrivals(n *atollpb.Namespace) bool { return !isTombstone(n) && placement.HasUnconfirmed(n) }

// holdForStandbys holds the copy that a switch has left in its source, if the cluster has a standby region.
func (r reader) holdForStandbys(switched *atollpb.Placement, source uint32) *atollpb.Placement {
	if len(r.Regions()) < 2 {
		return switched
	}
	return placement.Hold(switched, source)
}

// Arrival names the complete copy of a shard in its owner.
type Arrival struct {
	Shard    uint64
	PlacedBy uint64
}

// ConfirmArrivals records that every region has some copies, so that the copies which they replace may be dropped. The children of a split
// must be in one command. It skips shards that have moved on.
type ConfirmArrivals struct {
	Arrivals []Arrival
}

func (c *ConfirmArrivals) encodeOrDecode(f *fields) {
	list(f, &c.Arrivals, func(a *Arrival) {
		f.u64(&a.Shard)
		f.u64(&a.PlacedBy)
	})
}

func (c *ConfirmArrivals) apply(t *txn) (Result, *Error) {
	arrived := map[placement.ShardID]uint64{}
	namespaces := map[uint64]bool{}
	for _, arrival := range c.Arrivals {
		if s := t.Shard(placement.ShardID(arrival.Shard)); s.Tenant != nil {
			arrived[s.ID] = arrival.PlacedBy
			namespaces[s.Namespace] = true
		}
	}
	for _, id := range slices.Sorted(maps.Keys(namespaces)) {
		n := clone(t.Namespace(id))
		if placement.Release(n, arrived) {
			t.putNamespace(n)
		}
	}
	return t.result(), nil
}
