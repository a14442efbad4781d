package store

// A disk with less room than its reserve takes only what frees some, and a replica its primary's entries, down to a part of the
// reserve: these write to the log too, and Pebble needs room to compact.
const (
	reserveFloorShare = 4 // the part that nothing is written into is a quarter
	// spaceFactor is how many times an entry's bytes may be on the disk at once: in the log, in a table, and in one that a compaction makes
	// of that.
	spaceFactor = 3
	// lowSpaceFactor times the reserve is so little that the log is kept for no replica that is away, and removed rows are given back sooner.
	lowSpaceFactor = 2
)

// checkSpace refuses writes before the disk is full, and takes them again when there is room.
func (s *Store) checkSpace() {
	s.checking.Lock()
	defer s.checking.Unlock()
	if s.checkPlaces() != nil {
		return
	}
	u, err := s.opts.FS.GetDiskUsage(s.opts.Dir)
	// An in-memory filesystem can't say; a failed append has set the flag, and the next one may try again.
	full := err == nil && u.AvailBytes < s.opts.ReserveBytes
	if err == nil {
		s.free.Store(u.AvailBytes)
		scarce := u.AvailBytes < lowSpaceFactor*s.opts.ReserveBytes
		s.scarce.Store(scarce)
		if scarce && s.Role() == Primary {
			s.expireDetachedForSpace(int64(lowSpaceFactor*s.opts.ReserveBytes - u.AvailBytes))
		}
		s.log.SetFree(u.AvailBytes, scarce)
	}
	if full && u.AvailBytes >= s.opts.ReserveBytes/lowSpaceFactor { // else retireLog may come too late
		full = u.AvailBytes+s.log.DroppableBytes(s.position.Load().Index) < s.opts.ReserveBytes
	}
	if full { // before anyone may ask for it
		s.spare.Store(int64((u.AvailBytes - min(u.AvailBytes, s.opts.ReserveBytes/reserveFloorShare)) / spaceFactor))
	}
	if s.diskFull.Swap(full) != full {
		s.opts.Logger.Warn("free disk space changed", "writes_refused", full, "available_bytes", u.AvailBytes,
			"reserve_bytes", s.opts.ReserveBytes)
	}
}

// takes reports whether the disk has room for so many bytes of the log, which free space or must be taken in their order.
func (s *Store) takes(bytes int) bool {
	n := int64(bytes)
	return !s.diskFull.Load() || s.spare.Load() >= n && s.spare.Add(-n) >= 0
}

// noteFull refuses everything until the space is looked at again: an append found none.
func (s *Store) noteFull() {
	s.spare.Store(0)
	s.diskFull.Store(true)
}
