package store

import (
	"slices"

	"github.com/atolldb/atoll/datanode/store/internal/disk/diskshare"
)

// On a full disk, the store refuses by tenant, since a tenant with many shards would otherwise get many shares of the reserve.
//
// A write that adds no data is exempt from the limit on growth: a deletion always, and an overwrite while any tenant may still grow.
// But it can take space too: an expiry adds a row to an index, and a row that a save holds stays beside its successor. The counters
// show neither. These bytes are therefore counted as spent, and have a limit of their own. That is a multiple of the limit on
// growth, so it shrinks with the space that is left.
const (
	exemptFactor = 2
	// Deletions get more, because they are how a tenant that has spent its allowance makes room.
	deletionFactor = 8
	// 1/spendingMinShare of the reserve may always be spent.
	spendingMinShare = 64
)

// tenant returns the id of the tenant that the shard belongs to. While that is unknown, it returns the shard's id.
func (n *Namespace) tenant() uint64 {
	if id := n.tenantID.Load(); id != 0 {
		return id
	}
	if n.store.opts.TenantOf == nil {
		return n.id
	}
	id := n.store.opts.TenantOf(n.id)
	if id == 0 {
		return n.id
	}
	n.tenantID.Store(id)
	return id
}

// refusesGrowth reports whether the disk is too full for a shard's tenant to add this many bytes.
func (d *diskSpace) refusesGrowth(n *Namespace, bytes int64) bool {
	return d.full.Load() && d.growth.Of(n.tenant())+bytes >= d.growthMax.Load()
}

// refusesSpending reports whether an exempt write that takes this many bytes exceeds the allowance of a shard's tenant.
func (d *diskSpace) refusesSpending(n *Namespace, bytes, factor int64) bool {
	limit := max(factor*d.growthMax.Load(), int64(d.reserveBytes.Load()/spendingMinShare))
	return bytes > 0 && d.growth.Spent(n.tenant())+bytes > limit
}

// pausesSweep reports whether the tombstones for a keyspace's expired keys and garbage would take too much space, because a save
// holds their rows.
func (d *diskSpace) pausesSweep(ks *keyspace) bool {
	return d.full.Load() && d.refusesSpending(ks.ns, 1, deletionFactor) && d.held.overlaps(ks.prefix)
}

// admit reports whether the disk has room for an encoded transaction.
func (d *diskSpace) admit(tx *Tx) bool {
	if !d.full.Load() {
		return true
	}
	var growth, expiries int64
	for _, delta := range tx.entry.deltas {
		growth += delta.Bytes
		expiries += delta.Expires + delta.Timed
	}
	size := int64(len(tx.entry.records))
	cost := d.lastingCost(tx, growth)
	onlyOverwrites := growth == 0 && !tx.opts.spillStep && !tx.opts.anyCopy && d.growthMax.Load() > 0
	exempt := growth < 0 || tx.opts.Frees || onlyOverwrites
	addsRows := growth > tx.opts.spreadGrowth || growth >= 0 && expiries > 0
	refused := false
	switch {
	case exempt && addsRows && float64(d.expected.Load()) < newExpiryFloor*float64(d.reserveBytes.Load()):
		refused = true
	// Expiry pauses by itself, since a refusal would stop the sweeper for all tenants. Eviction stops with the writes that need it.
	case exempt && tx.opts.unpaced:
	case exempt && -growth >= size/2: // It mostly deletes.
		refused = d.refusesSpending(tx.ns, cost.SpentBytes, deletionFactor)
	case exempt:
		refused = d.refusesSpending(tx.ns, cost.SpentBytes, exemptFactor)
	case tx.opts.anyCopy: // A move must not take the reserve from the tenants that are here.
		refused = true
	default:
		refused = d.refusesGrowth(tx.ns, max(growth, size, int64(tx.opts.Bytes)))
		cost.SpentBytes -= growth // The applier counts that part.
	}
	if !tx.opts.Frees {
		tx.ns.lastWriteShrank.Store(exempt && !refused)
	}
	if refused || !d.takeAllowance(int(size)) {
		return false
	}
	d.growth.Spend(tx.ns.tenant(), tx.ns.id, cost)
	return true
}

// hasRoomFor reports whether the disk is likely to admit a transaction after it has written this many more bytes of rows.
func (d *diskSpace) hasRoomFor(tx *Tx, bytes int64) bool {
	if !d.full.Load() {
		reserve := d.reserveBytes.Load()
		firstAllowance := reserve / sharedFloorShare / growthShare
		return uint64(bytes) <= excess(d.expected.Load(), reserve+d.owedBytes())+firstAllowance
	}
	bytes += bytes/2 + int64(tx.Size()) // The allowance shrinks while the rows are written.
	switch {
	case d.allowance.Load() < bytes:
		return false
	case tx.opts.Frees:
		return !d.refusesSpending(tx.ns, bytes, exemptFactor)
	}
	return !d.refusesGrowth(tx.ns, bytes)
}

// HasRoomToCopy reports whether a transaction should begin to write a new value of this many bytes. A large one is committed in steps.
// If the disk refused a later step, the first ones would have used up the tenant's allowance for nothing.
func HasRoomToCopy(tx *Tx, bytes int64) bool {
	return bytes < 2*int64(tx.store.spillStepBytes()) || tx.store.disk.hasRoomFor(tx, bytes)
}

// HasRoomToSpread reports whether the disk has room for the sub rows of a packed collection, which take this many bytes.
func HasRoomToSpread(tx *Tx, bytes int64) bool { return tx.store.disk.hasRoomFor(tx, bytes) }

// NoteSpreading records that spreading a packed collection adds up to this many bytes to the counters. That growth is admitted as long as
// deletions are. Otherwise each removal from the collection would write its whole row again.
func NoteSpreading(tx *Tx, growth int64) { tx.opts.spreadGrowth += growth }

// lastingCost estimates the space that a transaction may still take after all compactions.
func (d *diskSpace) lastingCost(tx *Tx, growth int64) diskshare.Cost {
	if tx.opts.Exclusive && !anyDirty(&tx.keys) { // FLUSHDB, a purge and the like write only a few system rows.
		return diskshare.Cost{SpentBytes: min(growth, 0)}
	}
	if tx.opts.spillStep { // The counters show these rows only if the last step succeeds, and never for a RENAME.
		return diskshare.Cost{SpentBytes: int64(len(tx.entry.records))}
	}
	if !d.held.overlaps(namespacePrefix(tx.ns.id)) || !mayReplaceSavedRows(tx) {
		return diskshare.Cost{SpentBytes: growth + expiryIndexGrowth(tx)}
	}
	cost := diskshare.Cost{SpentBytes: int64(unbufferedBytes(tx))}
	if cost.SpentBytes > 0 {
		cost.KeptBytes = max(-growth, 0)
	}
	return cost
}

// mayReplaceSavedRows is false once a shard's clients have spent as much as the shard has, as a small shard soon does. The sweeper
// deletes rows that the shard's size no longer includes.
func mayReplaceSavedRows(tx *Tx) bool {
	return tx.opts.unpaced || tx.store.disk.growth.SpentIn(tx.ns.id) < tx.ns.Counters().Bytes
}

// unbufferedBytes returns the size of a transaction's rows that are in no write buffer yet. The others replace a row that no save has.
func unbufferedBytes(tx *Tx) (bytes int) {
	buffers := tx.store.buffers.pinAll()
	defer buffers.unpin()
	for _, row := range tx.entry.order {
		isBuffered := func(b *writeBuffer) bool {
			value, _, known := b.Get(b.Hash(row.key), row.key)
			return known && len(value) >= len(row.value)
		}
		if !slices.ContainsFunc(*buffers, isBuffered) {
			bytes += len(row.key) + len(row.value)
		}
	}
	return bytes
}

// expiryIndexGrowth returns the net size of the rows that a transaction adds to the expiry indexes of keys and of hash fields.
func expiryIndexGrowth(tx *Tx) (bytes int64) {
	for _, row := range tx.entry.order {
		k, ok := parseRowKey(row.key)
		switch {
		case !ok || k.ns == 0 || k.kind != kindExpiry && k.kind != kindTime:
		case row.exists:
			bytes += int64(len(row.key))
		default:
			bytes -= int64(len(row.key))
		}
	}
	return bytes
}
