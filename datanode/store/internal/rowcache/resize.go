package rowcache

// How a shard of the row cache divides its memory.
//
// A slot spares an overwrite its read, and a value spares a read, but a value of 100 bytes takes the room of four slots. No fixed shares serve both a node that
// is mostly written and one that is mostly read. So a shard begins with the shares that it was given, and counts its misses. Before its slots overflow it takes
// twice as many, and gives up slabs for them, unless more of its recent misses have lacked a value than a slot: to wait for misses of slots would lose the rows
// first. It goes back once misses of values have prevailed for long. Either step may lose rows and values, as any eviction does, and takes some milliseconds.

const (
	// tradeAtLoad is the load, in 1,024ths, above growsAt from which slots take room from values: at 50 to 75 %, groups begin to overflow.
	tradeAtLoad = 192
	// slotsPerMiss: a shard remembers one miss for so many slots.
	slotsPerMiss = 8
)

// slotsBytes is the memory of so many groups of slots.
func slotsBytes(groups uint64) int { return int(groups) * ways * (slotBytes + tagBytes) }

// grow doubles the slots if they are loaded enough, and may be more.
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

// countMiss counts a row that had to be read: for want of a slot, or of a value.
func (s *shard) countMiss(slot bool) {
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

// resize gives the shard a table of so many groups, with the rows that it has room for.
func (s *shard) resize(groups uint64) {
	s.table, s.used = s.table.resized(groups)
	s.published.Store(s.table)
}
