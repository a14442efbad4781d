package rowcache

import "context"

// Prefault allocates the memory of a growing cache ahead of its use, until ctx is canceled. It calls yield regularly while it
// allocates a large slot table. The cache works without Prefault, but then takes the page faults while a log entry is applied,
// which delays all tenants: on a virtual machine by 0.3 ms for a slab, and by several milliseconds for a shard's slot table.
func (c *Cache) Prefault(ctx context.Context, yield func()) {
	for slab := newSlab(); ; {
		select {
		case <-ctx.Done():
			return
		case s := <-c.spare.growthQueue:
			s.growInBackground(yield)
		case c.spare.slabs <- slab:
			slab = newSlab()
		}
	}
}

// spareMemory connects the shards with Prefault.
type spareMemory struct {
	slabs       chan *[slabBytes]byte
	growthQueue chan *shard // The shards whose slot table should grow. It has room for all shards.
}

func (m *spareMemory) takeSlab() *[slabBytes]byte {
	select {
	case slab := <-m.slabs:
		return slab
	default:
		return new([slabBytes]byte)
	}
}

// newSlab returns a slab whose pages are mapped.
func newSlab() *[slabBytes]byte {
	const pageBytes = 4 << 10
	slab := new([slabBytes]byte)
	for at := 0; at < slabBytes; at += pageBytes {
		slab[at] = 0
	}
	return slab
}

// growInBackground doubles the slot table if it is still crowded. It allocates the new table without the shard's lock.
func (s *shard) growInBackground(yield func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if table := s.table; s.excessLoad() > 0 {
		s.mu.Unlock()
		next := newSlotTable(2*table.groupCount(), yield)
		s.mu.Lock()
		if s.table == table && s.excessLoad() > 0 {
			s.growTo(next)
		}
	}
	s.growthQueued = false
}
