package store

// How a shard of the row cache divides its memory.
//
// A slot spares an overwrite its read, and a value spares a read, but a value of 100 bytes takes the room of four slots. No fixed shares serve both a node that
// is mostly written and one that is mostly read. So a shard begins with the shares that it was given, and counts its misses. Before its slots overflow it takes
// twice as many, and gives up slabs for them, unless more of its recent misses have lacked a value than a slot: to wait for misses of slots would lose the rows
// first. It goes back once misses of values have prevailed for long. Either step may lose rows and values, as any eviction does, and takes some milliseconds.

const (
	// crowdedAt is the load, in 1,024ths, above growsAt from which slots take room from values: at 50 to 75 %, groups begin to overflow.
	crowdedAt = 192
	// leanShare: a shard remembers one miss for so many slots.
	leanShare = 8
)

// slotsBytes is the memory of so many groups of slots.
func slotsBytes(groups uint64) int { return int(groups) * rowWays * (rowSlotBytes + rowTagBytes) }

// grow doubles the slots if they are loaded enough, and may be more.
func (s *rowShard) grow() {
	groups := s.table.groups()
	load := s.taken << 10 / (groups * rowWays)
	switch {
	case groups < s.limit && load > s.growsAt:
	case groups == s.limit && s.trade > 0 && s.lean >= 0 && load > s.growsAt+crowdedAt:
		s.lean = s.leanMax()
		s.slabs.shrink(s.slabs.limit-s.trade, s)
	default:
		return
	}
	s.resize(2 * groups)
}

func (s *rowShard) leanMax() int { return int(s.limit) * rowWays / leanShare }

// missed counts a row that had to be read: for want of a slot, or of a value.
func (s *rowShard) missed(slot bool) {
	if slot {
		s.lean = min(s.lean+1, s.leanMax())
		return
	}
	s.lean = max(s.lean-1, -s.leanMax())
	if s.lean == -s.leanMax() && s.table.groups() > s.limit {
		s.resize(s.limit)
		s.slabs.limit += s.trade
	}
}

// resize gives the shard a table of so many groups, with the rows that it has room for.
func (s *rowShard) resize(groups uint64) {
	s.table, s.taken = s.table.resized(groups)
	s.shown.Store(s.table)
}
