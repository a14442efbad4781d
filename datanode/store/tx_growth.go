package store

import "slices"

// txGrowth holds the changes that a transaction's writes make to the counters of each keyspace. Quotas may ask for them
// before every command. They are computed at the first request, and kept up to date from then on.
type txGrowth struct {
	active bool
	spaces []keyspaceGrowth
}

type keyspaceGrowth struct {
	number uint64
	Counters
}

// forKeyspace returns the changes to the keyspace with the given number.
func (g *txGrowth) forKeyspace(number uint64) *Counters {
	for i := range g.spaces {
		if g.spaces[i].number == number {
			return &g.spaces[i].Counters
		}
	}
	g.spaces = append(g.spaces, keyspaceGrowth{number: number})
	return &g.spaces[len(g.spaces)-1].Counters
}

// addRowDelta adds the change that the main row of a Redis key makes, or subtracts it if sign is -1.
func (g *txGrowth) addRowDelta(p *txRow, sign int64) {
	if p.dirty {
		k, _ := parseRowKey(p.key)
		c := g.forKeyspace(k.ks)
		c.add(p.old, -sign)
		c.add(p.currentMeta(len(k.rest)), sign)
	}
}

// discardKeyspace forgets the changes to a keyspace.
func (g *txGrowth) discardKeyspace(number uint64) {
	g.spaces = slices.DeleteFunc(g.spaces, func(k keyspaceGrowth) bool { return k.number == number })
}

// counterChanges returns the transaction's changes to the counters.
func (tx *Tx) counterChanges() *txGrowth {
	if g := &tx.growth; !g.active {
		g.active = true
		tx.reader.writesScanned += len(tx.keys.rows)
		for i := range tx.keys.rows {
			g.addRowDelta(&tx.keys.rows[i], 1)
		}
	}
	return &tx.growth
}

// setKeyRow changes the main row of a Redis key. A nil value deletes the row.
func (tx *Tx) setKeyRow(p *txRow, value []byte, quiet bool) {
	tx.keys.markChanged(p)
	if tx.growth.active {
		tx.growth.addRowDelta(p, -1)
	}
	p.value = value
	p.exists = value != nil
	p.loaded = true
	p.dirty = true
	p.quiet = quiet
	p.reusable = false
	p.cached = notCached
	if tx.growth.active {
		tx.growth.addRowDelta(p, 1)
	}
}

// Counters returns a database's counters, the transaction's own writes included.
func (tx *Tx) Counters(db DB) Counters {
	c := db.ks.counters()
	c.merge(*tx.counterChanges().forKeyspace(db.ks.number))
	return c
}

// CounterGrowth returns how the namespace's counters would change if the transaction were committed now. The result includes
// the effect of emptying or replacing whole databases. Only a transaction's first call takes longer with more keys.
// It includes the rows of search indexes as of the last call of UpdateIndexes.
func (tx *Tx) CounterGrowth() Counters {
	var c Counters
	for _, k := range tx.counterChanges().spaces {
		if k.number == functionsDB { // Stored functions count as bytes, but not as keys.
			k.Keys = 0
		}
		c.merge(k.Counters)
	}
	c.Bytes += tx.indexes.bytes
	for _, r := range tx.remap {
		now, before := r.ks.counters(), tx.ns.database(r.db).counters()
		c.merge(Counters{now.Keys - before.Keys, now.Bytes - before.Bytes, now.Expires - before.Expires, now.Timed - before.Timed})
	}
	return c
}
