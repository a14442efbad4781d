package store

import (
	"sync"
	"sync/atomic"
)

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

// diskSpace is what checkSpace last found out about the free space.
type diskSpace struct {
	mu          sync.Mutex    // Serializes checkSpace.
	full        atomic.Bool   // Free space is below the reserve.
	low         atomic.Bool   // Free space is below lowSpaceFactor times the reserve.
	free        atomic.Uint64 // In bytes.
	allowance   atomic.Int64  // While full is set: the log bytes that may still be written before the next check.
	earlyExpiry earlyExpiry
}

// checkSpace refuses writes before the disk is full, and takes them again when there is room.
func (s *Store) checkSpace() {
	s.disk.mu.Lock()
	defer s.disk.mu.Unlock()
	if s.checkDirs() != nil {
		return
	}
	u, err := s.opts.FS.GetDiskUsage(s.opts.Dir)
	// An in-memory filesystem can't say; a failed append has set the flag, and the next one may try again.
	full := err == nil && u.AvailBytes < s.opts.ReserveBytes
	if err == nil {
		s.disk.free.Store(u.AvailBytes)
		scarce := u.AvailBytes < lowSpaceFactor*s.opts.ReserveBytes
		s.disk.low.Store(scarce)
		if scarce && s.Role() == Primary {
			s.expireDetachedForSpace(int64(lowSpaceFactor*s.opts.ReserveBytes - u.AvailBytes))
		}
		s.log.SetFree(u.AvailBytes, scarce)
	}
	if full && u.AvailBytes >= s.opts.ReserveBytes/lowSpaceFactor { // else retireLog may come too late
		full = u.AvailBytes+s.log.DroppableBytes(s.flusher.position.Load().Index) < s.opts.ReserveBytes
	}
	if full { // before anyone may ask for it
		s.disk.allowance.Store(int64((u.AvailBytes - min(u.AvailBytes, s.opts.ReserveBytes/reserveFloorShare)) / spaceFactor))
	}
	if s.disk.full.Swap(full) != full {
		s.opts.Logger.Warn("free disk space changed", "writes_refused", full, "available_bytes", u.AvailBytes,
			"reserve_bytes", s.opts.ReserveBytes)
	}
}

// reserve reports whether the disk has room for so many bytes of the log, which free space or must be taken in their order.
func (d *diskSpace) reserve(bytes int) bool {
	n := int64(bytes)
	return !d.full.Load() || d.allowance.Load() >= n && d.allowance.Add(-n) >= 0
}

// markFull refuses everything until the space is looked at again: an append found none.
func (d *diskSpace) markFull() {
	d.allowance.Store(0)
	d.full.Store(true)
}
