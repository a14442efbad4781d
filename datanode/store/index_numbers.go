package store

import "sync"

// openNumbers lists the running transactions of a namespace that have called NewNumber, each with its first number.
type openNumbers struct {
	mu    sync.Mutex
	first map[*Tx]uint64
}

// NewNumber returns a number that is higher than all that the database's rows contain, also after a failover, a move or a restore.
// Transactions don't commit in the order of their numbers.
func (r IndexRows) NewNumber() uint64 {
	tx, open := r.tx, &r.tx.ns.numbers
	if tx.indexes.numbered {
		return tx.store.versions.Add(1)
	}
	open.mu.Lock()
	defer open.mu.Unlock()
	if open.first == nil {
		open.first = map[*Tx]uint64{}
	}
	number := tx.store.versions.Add(1)
	open.first[tx] = number
	tx.indexes.numbered = true
	return number
}

// Settled returns a bound for a write transaction's Snapshot: every transaction with a lower number is either in the snapshot, or
// will never commit. Once the caller has committed a write, that also holds for later primaries.
func (r IndexRows) Settled() uint64 { return r.tx.indexes.snapshot.settled }

// lowest returns the lowest number that a transaction may still commit.
func (o *openNumbers) lowest(s *Store) uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	lowest := s.versions.Load() + 1
	for _, first := range o.first {
		lowest = min(lowest, first)
	}
	return lowest
}

func (o *openNumbers) remove(tx *Tx) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.first, tx)
	tx.indexes.numbered = false
}
