package store

import (
	"sync"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/diskfile"
)

// When free space falls below Options.ReserveBytes, the store accepts only writes that free space and, on a replica,
// the primary's entries. Even these stop at a fraction of the reserve, because they also grow the log, and Pebble needs
// room to compact.
const (
	reserveFloorShare = 4 // All writes stop when only 1/reserveFloorShare of the reserve is free.
	// spaceFactor is the number of copies of an entry's data that may be on disk at once: in the log, in an sstable,
	// and in the output of a compaction of that sstable.
	spaceFactor = 3
	// Disk space counts as low below lowSpaceFactor times the reserve. The log is then no longer retained for
	// disconnected replicas, and the space of deleted rows is reclaimed sooner.
	lowSpaceFactor = 2
)

// diskSpace holds the results of the last call of checkSpace.
type diskSpace struct {
	mu          sync.Mutex    // Serializes checkSpace.
	full        atomic.Bool   // Free space is below the reserve.
	low         atomic.Bool   // Free space is below lowSpaceFactor times the reserve.
	free        atomic.Uint64 // Free space in bytes.
	allowance   atomic.Int64  // While full is set: the log bytes that may still be written before the next check.
	earlyExpiry earlyExpiry
}

// checkSpace measures the free disk space. It makes the store reject writes before the disk is completely full, and
// accept them again once there is room.
func (s *Store) checkSpace() {
	s.disk.mu.Lock()
	defer s.disk.mu.Unlock()
	if s.checkDirs() != nil {
		return
	}
	u, err := diskfile.Usage(s.opts.FS, s.opts.Dir)
	// If the free space is unknown, as on an in-memory filesystem, assume that there is room. A store that a failed
	// append has marked as full then tries to write again.
	full := err == nil && u.AvailBytes < s.opts.ReserveBytes
	if err == nil {
		s.disk.free.Store(u.AvailBytes)
		low := u.AvailBytes < lowSpaceFactor*s.opts.ReserveBytes
		s.disk.low.Store(low)
		if low && s.Role() == Primary {
			s.expireDetachedForSpace(int64(lowSpaceFactor*s.opts.ReserveBytes - u.AvailBytes))
		}
		s.log.SetFreeBytes(u.AvailBytes, low)
	}
	// Count the log segments that applyLogRetention is about to delete as free, unless space is so low that the deletion might
	// come too late.
	if full && u.AvailBytes >= s.opts.ReserveBytes/lowSpaceFactor {
		full = u.AvailBytes+s.log.DroppableBytes(s.flusher.position.Load().Index) < s.opts.ReserveBytes
	}
	if full { // Set the allowance first, because diskSpace.reserve reads it as soon as s.disk.full is true.
		s.disk.allowance.Store(int64((u.AvailBytes - min(u.AvailBytes, s.opts.ReserveBytes/reserveFloorShare)) / spaceFactor))
	}
	if s.disk.full.Swap(full) != full {
		s.opts.Logger.Warn("free disk space changed", "writes_refused", full, "available_bytes", u.AvailBytes,
			"reserve_bytes", s.opts.ReserveBytes)
	}
}

// reserve reports whether the given number of bytes may be appended to the log. It is called for the writes that are
// still allowed on a nearly full disk: deletions, and a replica's entries from the primary. While the disk is nearly
// full, reserve deducts the bytes from d.allowance.
func (d *diskSpace) reserve(bytes int) bool {
	n := int64(bytes)
	return !d.full.Load() || d.allowance.Load() >= n && d.allowance.Add(-n) >= 0
}

// markFull rejects all writes until the next checkSpace. It is called after a log append has failed for lack of space.
func (d *diskSpace) markFull() {
	d.allowance.Store(0)
	d.full.Store(true)
}
