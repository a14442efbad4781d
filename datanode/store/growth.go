package store

// Growth is how the namespace's counters would change if the transaction were committed now, databases that it has
// emptied or adopted included. It walks over the rows that the transaction has read.
func (tx *Tx) Growth() Counters {
	var c Counters
	for i := range tx.keys.rows {
		if p := &tx.keys.rows[i]; p.dirty {
			k, _ := parseRowKey(p.key)
			keys := c.Keys
			c.add(p.old, -1)
			c.add(p.currentMeta(len(k.rest)), 1)
			if k.ks == functionsDB { // functions are no keys
				c.Keys = keys
			}
		}
	}
	for _, r := range tx.remap {
		now, before := r.ks.counters(), tx.ns.database(r.db).counters()
		c.Keys, c.Bytes = c.Keys+now.Keys-before.Keys, c.Bytes+now.Bytes-before.Bytes
		c.Expires, c.Timed = c.Expires+now.Expires-before.Expires, c.Timed+now.Timed-before.Timed
	}
	return c
}

// Usage returns a namespace's counters; zero of one that has none. Unlike Namespace it makes nothing.
func (s *Store) Usage(id uint64) Counters {
	if n, ok := s.namespaces.Load(id); ok {
		return n.(*Namespace).Counters()
	}
	return Counters{}
}
