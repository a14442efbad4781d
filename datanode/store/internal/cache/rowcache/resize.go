package rowcache

// This file divides a shard's memory between slots, which hold row metadata, and slabs, which hold values.
//
// A slot saves an overwrite from reading the old row, and a cached value saves a read. A value of 100 bytes takes as
// much memory as four slots, so no fixed split suits both write-heavy and read-heavy nodes. A shard therefore starts
// with the configured split, and counts which of the two its misses lacked.
//
// Shortly before the slot table overflows, the shard doubles it and gives up slabs in exchange, unless most recent
// misses lacked a value. It doesn't wait for slot misses, because by then the rows would already be evicted. It reverts
// to the configured split once value misses have dominated for a long time. Either step may evict rows and values, and
// takes a few milliseconds.

const (
	// tradeAtLoad is added to half of shard.growsAt to give the load factor, in 1,024ths, at which the slot table takes
	// memory from the values. The sum is 50 to 62%, where slot groups begin to overflow.
	tradeAtLoad = 352
	// excessLoadMax is how far the load factor may rise, in 1,024ths, while the table waits for Prefault to double it.
	excessLoadMax = 32
	// slotsPerMiss bounds shard.missBalance: its magnitude is at most the configured number of slots divided by
	// slotsPerMiss.
	slotsPerMiss = 8
)

// slotsBytes returns the memory of a slot table with the given number of groups.
func slotsBytes(groups uint64) int { return int(groups) * ways * (slotBytes + tagBytes) }

// excessLoad returns by how many 1,024ths the load factor exceeds that at which the slot table doubles. The result is
// positive only if the memory is available, or can be taken from the slabs.
func (s *shard) excessLoad() int {
	groups := s.table.groupCount()
	load := int(s.used << 10 / (groups * ways))
	switch {
	case groups < s.limit:
		return load - s.growsAt
	case groups == s.limit && s.tradableSlabs > 0 && s.missBalance >= 0:
		return load - (s.growsAt/2 + tradeAtLoad)
	}
	return 0
}

// grow has Prefault double a crowded slot table, or doubles the table itself if that takes too long.
func (s *shard) grow() {
	switch excess := s.excessLoad(); {
	case excess > excessLoadMax:
		s.growTo(newSlotTable(2*s.table.groupCount(), nil))
	case excess > 0 && !s.growthQueued:
		s.growthQueued = true
		s.spare.growthQueue <- s
	}
}

// growTo replaces the slot table by one of twice its size. Beyond the configured size, it gives up slabs in exchange.
func (s *shard) growTo(next *slotTable) {
	if next.groupCount() > s.limit {
		s.missBalance = s.missBalanceMax()
		s.slabs.shrink(s.slabs.limit-s.tradableSlabs, s)
	}
	s.replaceTable(next)
}

func (s *shard) missBalanceMax() int { return int(s.limit) * ways / slotsPerMiss }

// rebalanceOnMiss records a cache miss. slot is true if a slot alone would have avoided the miss, and false if the value was
// needed. Once value misses dominate, the shard returns the memory that its slot table took from the slabs.
func (s *shard) rebalanceOnMiss(slot bool) {
	if slot {
		s.missBalance = min(s.missBalance+1, s.missBalanceMax())
		return
	}
	s.missBalance = max(s.missBalance-1, -s.missBalanceMax())
	if s.missBalance == -s.missBalanceMax() && s.table.groupCount() > s.limit {
		s.replaceTable(newSlotTable(s.limit, nil))
		s.slabs.limit += s.tradableSlabs
	}
}

// replaceTable moves the shard's rows to an empty slot table. Rows that don't fit are evicted.
func (s *shard) replaceTable(next *slotTable) {
	s.table, s.used = next, s.table.copyTo(next)
	s.published.Store(next)
}
