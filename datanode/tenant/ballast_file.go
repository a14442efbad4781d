package tenant

import (
	"math"
	"math/rand/v2"

	"github.com/atolldb/atoll/datanode/diskfile"
)

// The reserve file is a ballast file: it only occupies disk space. It is deleted to make room when a view can't be
// written because the disk is full. Without a reserve, any metadata change on a full disk would stop the process and
// keep it from restarting. A node that starts on a full disk also gives up half of the file, because its store writes a new
// MANIFEST when it opens.
const (
	reserveName     = "view.spare"
	reserveExtra    = 256 << 10 // Space for the change itself.
	reserveWriteMin = 4 << 10   // A smaller write isn't worth retrying.
	// A MANIFEST lists all sstables, so the file grows by 1/reserveDataShare of their size, up to reserveDataMax.
	reserveDataShare = 512
	reserveDataMax   = 128 << 20
)

// ballastTargetBytes returns the space needed to rewrite view.base, the file with the full view. The new file may be as large
// as the current view.base and view.log together, plus the new change.
func (s *Views) ballastTargetBytes() int64 {
	return min(2*max(s.baseBytes, logBytesMin)+reserveExtra+s.storeReserve, s.reserveMax)
}

// ReserveDiskSpace creates a ballast file that reserves disk space for future views, and keeps the file filled from then on.
// Call it before the store is opened.
func (s *Views) ReserveDiskSpace() { s.ReserveDiskSpaceFor(0) }

// ReserveDiskSpaceFor is like ReserveDiskSpace, and adds the space that a store of the given size needs to open. Call it
// periodically, so that the file grows again when the disk has room.
func (s *Views) ReserveDiskSpaceFor(storeBytes uint64) {
	s.diskMu.Lock()
	defer s.diskMu.Unlock()
	s.storeReserve = int64(min(storeBytes/reserveDataShare, reserveDataMax))
	s.reserved = s.ballastFileBytes()
	half := int64(math.MaxInt64)
	if usage, err := diskfile.Usage(s.fs, s.dir); err == nil {
		half = (int64(usage.AvailBytes) + s.reserved) / 2
	}
	s.reserveMax = max(s.reserveMax, half)
	if !s.reserves && s.reserved > s.reserveMax && s.fs.Remove(s.fs.PathJoin(s.dir, reserveName)) == nil { // A vfs.File can't be truncated.
		s.reserved = 0
	}
	s.reserves = true
	if s.log != nil {
		s.growBallastFile()
	}
}

// ballastFileBytes returns the size of the ballast file, or 0 if it is missing.
func (s *Views) ballastFileBytes() int64 {
	info, err := s.fs.Stat(s.fs.PathJoin(s.dir, reserveName))
	if err != nil {
		return 0
	}
	return info.Size()
}

// growBallastFile grows the ballast file to its target size, or as far as the disk allows. Errors are ignored, because the
// next call tries again. The content is meaningless and isn't fsynced. Random bytes keep a filesystem from compressing
// the file.
func (s *Views) growBallastFile() {
	if s.reserved >= s.ballastTargetBytes() {
		return
	}
	f, err := s.fs.OpenReadWrite(s.fs.PathJoin(s.dir, reserveName), diskCategory)
	if err != nil {
		return
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return
	}
	s.reserved = st.Size()
	random := rand.NewChaCha8([32]byte{})
	for b := make([]byte, 768<<10); s.reserved < s.ballastTargetBytes(); {
		_, _ = random.Read(b) // This never fails.
		n, err := f.WriteAt(b[:min(int64(len(b)), s.ballastTargetBytes()-s.reserved)], s.reserved)
		s.reserved += int64(n)
		if err == nil {
			continue
		}
		b = b[:len(b)/2]
		if len(b) < reserveWriteMin { // ext4 may reject the whole write if only a part fits.
			return
		}
	}
}

// deleteBallastIfDiskFull deletes the ballast file if err means that the disk is full, and reports whether a retry may succeed.
func (s *Views) deleteBallastIfDiskFull(err error) bool {
	if !diskfile.IsNoSpace(err) {
		return false
	}
	s.reserved = 0
	return s.fs.Remove(s.fs.PathJoin(s.dir, reserveName)) == nil
}
