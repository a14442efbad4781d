package store

// On a full disk, the store refuses by tenant, since a tenant with many shards would otherwise get many shares of the reserve.
//
// A write that deletes, shrinks or sets an expiry is exempt from the limit on growth, because it is how a refused tenant makes room.
// But it can take space too: an expiry adds a row to an index, and a row that a save holds stays beside its tombstone. The
// counters show neither. These bytes are therefore counted as spent, and have a limit of their own.
const (
	// Exempt writes may spend exemptFactor times the limit on growth, within these parts of the reserve.
	exemptFactor   = 2
	exemptMinShare = 64
	exemptMaxShare = 12
	// The sweeper leaves a tenant's expired keys in place once the tenant has spent 1/sweepShare of the reserve. That is more
	// than clients can spend, so that it can delete the keys to which they have given an expiry.
	sweepShare = 8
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

// refusesSpending reports whether a shard's tenant has no allowance left for an exempt write that takes this many bytes.
func (d *diskSpace) refusesSpending(n *Namespace, bytes int64) bool {
	reserve := int64(d.reserveBytes.Load())
	limit := min(max(exemptFactor*d.growthMax.Load(), reserve/exemptMinShare), reserve/exemptMaxShare)
	return bytes > 0 && d.growth.Spent(n.tenant())+bytes > limit
}

// pausesExpiry reports whether deleting a shard's expired keys has taken more space than it has freed, and too much of it.
func (d *diskSpace) pausesExpiry(n *Namespace) bool {
	return d.full.Load() && d.growth.Spent(n.tenant()) > int64(d.reserveBytes.Load()/sweepShare)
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
	exempt := growth < 0 || tx.opts.Frees
	addsRows := growth > 0 || growth == 0 && expiries > 0
	refused := false
	switch {
	case exempt && addsRows && float64(d.expected.Load()) < newExpiryFloor*float64(d.reserveBytes.Load()):
		refused = true
	case exempt:
		refused = !tx.opts.unpaced && d.refusesSpending(tx.ns, cost)
	case tx.opts.anyCopy: // A move must not take the reserve from the tenants that are here.
		refused = true
	default:
		refused = d.refusesGrowth(tx.ns, max(growth, size, int64(tx.opts.Bytes)))
		cost -= growth // The applier counts that part.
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

// lastingCost estimates the space that a transaction still takes after all compactions. It is negative if space is freed.
func (d *diskSpace) lastingCost(tx *Tx, growth int64) int64 {
	if tx.opts.Exclusive && !anyDirty(&tx.keys) { // FLUSHDB, a purge and the like write only a few system rows.
		return min(growth, 0)
	}
	net := growth + expiryIndexGrowth(tx)
	held := d.held.share(namespacePrefix(tx.ns.id))
	// A save can't hold much more than the shard has, however often a small shard overwrites its rows.
	if held == 0 || d.growth.SpentIn(tx.ns.id) >= tx.ns.Counters().Bytes {
		return net
	}
	return int64((1-held)*float64(net) + held*float64(len(tx.entry.records)))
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
