package move

import (
	"errors"
	"fmt"
	"time"
)

const (
	// behindMax is how long the source goes on without gaining on the namespace's writes. It gives an operator the time
	// to raise the rate before all that has been copied is discarded. The source reports for how long it has been behind.
	// That time starts again when the rate changes, and whenever the unread part of the log has shrunk by a tenth.
	behindMax = 5 * time.Minute
	// growthSampleEvery is the interval over which the namespace's growth is compared with the rows that were sent.
	growthSampleEvery = 5 * time.Second
)

// errBehind means that the namespace changes faster than the move can transfer it.
var errBehind = errors.New("the target can't catch up with the namespace's writes (raise the rate with atoll ns move NAME --rate RATE, or reduce the writes)")

// markBehind records that the copy doesn't gain on the namespace's writes from the given time on, unless that began earlier.
func (s *sender) markBehind(at time.Time) {
	s.withLock(func() {
		if s.behindAt.IsZero() || at.Before(s.behindAt) {
			s.behindAt = at
		}
	})
}

// clearBehind records that the copy is not behind.
func (s *sender) clearBehind() {
	s.backlog = backlog{}
	s.withLock(func() { s.behindAt = time.Time{} })
}

// resetBehindTimer gives a copy that is behind the whole of behindMax again. The caller holds Worker.mu.
func (s *sender) resetBehindTimer() {
	if since(s.behindAt) > 0 {
		s.behindAt = time.Now()
	}
}

// checkBehindTimeout fails once the copy has been behind for behindMax.
func (s *sender) checkBehindTimeout() (err error) {
	s.withLock(func() {
		if since(s.behindAt) > behindMax {
			err = fmt.Errorf("%w: the copy has been behind for %v", errBehind, behindMax)
		}
	})
	return err
}

// backlog follows the number of log entries that the source has yet to read. After a burst of writes, or after the rate
// was raised, sending them may take longer than behindMax.
type backlog struct {
	peak uint64
	low  uint64 // The last number since the peak for which shrinks was true.
}

// recordSize reports whether the backlog is a tenth below its lowest since the peak. A backlog that only goes up and down
// doesn't count.
func (b *backlog) recordSize(entries uint64) bool {
	switch {
	case entries > b.peak:
		b.peak, b.low = entries, entries
	case entries < b.low-b.low/10:
		b.low = entries
		return true
	}
	return false
}

// growthSample is the start of an interval in which the namespace's growth is measured.
type growthSample struct {
	at             time.Time
	namespaceBytes int64
	rowBytes       int64 // Sent since then.
}

// sampleNamespaceGrowth records whether the namespace grows faster than its rows are sent. It is called for each batch of rows.
//
// A new row beyond the export's position is sent twice, in the log and as a row. If the namespace only appends, as a stream
// does, the copy then never reaches the last row, although the log keeps up. With scattered keys it does get there, so
// this is reported, and doesn't abort the attempt.
func (s *sender) sampleNamespaceGrowth(rowBytes int) {
	g := &s.growth
	if g.rowBytes += int64(rowBytes); time.Since(g.at) < growthSampleEvery {
		return
	}
	size := s.primary.usage(s.shard).Bytes
	s.withLock(func() {
		if g.at.IsZero() || size-g.namespaceBytes < g.rowBytes {
			s.outgrownAt = time.Time{}
		} else if s.outgrownAt.IsZero() {
			s.outgrownAt = time.Now()
		}
	})
	*g = growthSample{at: time.Now(), namespaceBytes: size}
}
