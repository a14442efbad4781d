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
	// tradeAtLoad is added to shard.growsAt to give the load factor, in 1,024ths, at which the slot table takes memory
	// from the values. The sum is 50 to 75%, where slot groups begin to overflow.
	tradeAtLoad = 192
	// slotsPerMiss bounds shard.missBalance: its magnitude is at most the configured number of slots divided by
	// slotsPerMiss.
	slotsPerMiss = 8
)

// slotsBytes returns the memory of a slot table with the given number of groups.
func slotsBytes(groups uint64) int { return int(groups) * ways * (slotBytes + tagBytes) }

// grow doubles the slot table if its load factor is high enough and the memory is available, or can be taken from the
// slabs.
func (s *shard) grow() {
	groups := s.table.groups()
	load := s.used << 10 / (groups * ways)
	switch {
	case groups < s.limit && load > s.growsAt:
	case groups == s.limit && s.tradableSlabs > 0 && s.missBalance >= 0 && load > s.growsAt+tradeAtLoad:
		s.missBalance = s.missBalanceMax()
		s.slabs.shrink(s.slabs.limit-s.tradableSlabs, s)
	default:
		return
	}
	s.resize(2 * groups)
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
	if s.missBalance == -s.missBalanceMax() && s.table.groups() > s.limit {
		s.resize(s.limit)
		s.slabs.limit += s.tradableSlabs
	}
}

// resize replaces the shard's slot table by one with the given number of groups. Rows that don't fit are evicted.
func (s *shard) resize(groups uint64) {
	s.table, s.used = s.table.resized(groups)
	s.published.Store(s.table)
}
