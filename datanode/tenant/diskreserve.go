package tenant

import (
	"math/rand/v2"

	"github.com/atolldb/atoll/datanode/diskfile"
)

// The reserve file only occupies disk space. It is deleted when a view can't be written because the disk is full.
// Without it, a change of a single token would stop the process on a full disk, and the process could not start again.
const (
	reserveName     = "view.spare"
	reserveExtra    = 256 << 10 // Space for the change itself.
	reserveWriteMin = 4 << 10   // A smaller write isn't worth retrying.
)

// reserveBytes returns the space that a new base may need. That is the size of the current base and log, which stay
// until the new base is complete, plus the change.
func (s *Views) reserveBytes() int64 { return 2*max(s.baseBytes, logBytesMin) + reserveExtra }

// HoldRoom reserves disk space for future views, and keeps the reserve filled from then on.
func (s *Views) HoldRoom() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.reserves = true; s.log != nil {
		s.fillReserve()
	}
}

// fillReserve grows the reserve file to its target size, or as far as the disk allows. The next call tries again. The
// content is meaningless, so it isn't fsynced and errors are ignored. It is random so that a filesystem can't compress
// it.
func (s *Views) fillReserve() {
	if s.reserved >= s.reserveBytes() {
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
	for b := make([]byte, 768<<10); s.reserved < s.reserveBytes(); {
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

// releaseReserve deletes the reserve file if err means that the disk is full, and reports whether a retry may succeed.
func (s *Views) releaseReserve(err error) bool {
	if !diskfile.IsNoSpace(err) {
		return false
	}
	s.reserved = 0
	return s.fs.Remove(s.fs.PathJoin(s.dir, reserveName)) == nil
}
