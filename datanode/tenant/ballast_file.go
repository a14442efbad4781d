package tenant

import (
	"math/rand/v2"

	"github.com/atolldb/atoll/datanode/diskfile"
)

// The reserve file is a ballast file: it only occupies disk space. It is deleted to make room when a view can't be
// written because the disk is full. Without a reserve, any metadata change on a full disk would stop the process and
// keep it from restarting.
const (
	reserveName     = "view.spare"
	reserveExtra    = 256 << 10 // Space for the change itself.
	reserveWriteMin = 4 << 10   // A smaller write isn't worth retrying.
)

// ballastTargetBytes returns the space needed to rewrite view.base, the file with the full view. The new file may be as large
// as the current view.base and view.log together, plus the new change.
func (s *Views) ballastTargetBytes() int64 { return 2*max(s.baseBytes, logBytesMin) + reserveExtra }

// ReserveDiskSpace creates a ballast file that reserves disk space for future views, and keeps the file filled from then on.
func (s *Views) ReserveDiskSpace() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.reserves = true; s.log != nil {
		s.growBallastFile()
	}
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
		n, err := f.WriteAt(b, s.reserved)
		if s.reserved += int64(n); err == nil {
			continue
		}
		if b = b[:len(b)/2]; len(b) < reserveWriteMin { // ext4 may reject the whole write if only a part fits.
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
