package backup

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/atolldb/atoll/datanode/replog"
)

// Shipper uploads a log's entries. It is not safe for concurrent use.
type Shipper struct {
	repo    *Repo
	log     *replog.Log
	applied func() uint64
	pin     *replog.Pin
	next    part // The next part to upload. Only first and before are set; before is 0 if it is unknown.
	began   bool
}

// NewShipper returns a Shipper that uploads the entries of l up to the index that applied returns. Until Close, it pins the
// entries that aren't uploaded yet, so that log retention doesn't delete them. replog.Pin limits how much can be
// pinned.
func (r *Repo) NewShipper(l *replog.Log, applied func() uint64) *Shipper {
	return &Shipper{repo: r, log: l, applied: applied}
}

// BehindArchive reports whether the last UploadNewEntries stored nothing because the archived log is ahead of this node's.
func (s *Shipper) BehindArchive() bool { return !s.began }

// lastStorableIndex is the last entry that may be stored.
func (s *Shipper) lastStorableIndex() uint64 {
	applied := s.applied() // Read this first, so that the log has that entry.
	return min(s.log.State().SyncedIndex, applied)
}

// Close releases the pin on the log.
func (s *Shipper) Close() {
	if s.pin != nil {
		s.pin.Release()
	}
}

// UploadNewEntries uploads the entries that were applied since the last call. gap reports that the archived log doesn't lead
// from the newest backup to them, so point-in-time restores are only possible again from the next backup on.
func (s *Shipper) UploadNewEntries(ctx context.Context) (gap bool, err error) {
	if s.wasTruncated() {
		s.began = false
	}
	if !s.began {
		waits := false
		if gap, waits, err = s.seekToResumePoint(ctx); err != nil || waits {
			return false, err
		}
		s.began = true
	}
	for limit := s.lastStorableIndex(); s.next.first <= limit; { // read once, or steady writes would never let the step end
		if err := s.uploadPart(ctx, limit); err != nil {
			if errors.Is(err, replog.ErrGone) {
				s.began = false // Begin again, because retention or a truncation has removed the entries.
			}
			return gap, err
		}
	}
	return gap, nil
}

// wasTruncated reports whether another epoch has replaced the entry that the next part continues. A former primary still has its lost
// entries when it resumes the upload, and drops them only when it follows the new primary.
func (s *Shipper) wasTruncated() bool {
	if s.next.before == 0 {
		return false
	}
	epoch := s.epochAt(s.next.first - 1)
	return epoch != 0 && epoch != s.next.before
}

// seekToResumePoint finds where the archived log and the local log diverge. It reports waits if the archived log is ahead of the
// local one.
func (s *Shipper) seekToResumePoint(ctx context.Context) (gap, waits bool, err error) {
	parts, err := s.repo.listLogParts(ctx)
	if err != nil {
		return false, false, err
	}
	newest, err := s.repo.Find(ctx, "")
	if err != nil && !errors.Is(err, ErrNotFound) {
		return false, false, err
	}
	st := s.log.State()
	after, found := s.lastStorableIndex(), false
	forked := false // the newest backup may have entries that this log doesn't have
	s.next = part{}
	if len(parts) > 0 {
		after = st.First - 1
		s.next.before = s.epochAt(after) // Another node may yet upload the entries up to there.
	} else if newest.Index > 0 {
		// No log is archived yet, so start at the newest backup. Include that backup's last entry, so that a restore
		// can check that this log continues the backup.
		after = min(after, max(newest.Index, st.First)-1)
	}
	for _, p := range slices.Backward(parts) {
		if st.LastEpoch < p.epoch || st.LastEpoch == p.epoch && st.Last < p.last {
			return false, true, nil
		}
		sum, err := s.log.EntryChecksum(p.last)
		if err != nil {
			return false, false, err
		}
		if sum != nil && uint64(*sum) == p.sum {
			after = p.last
			found = true
			s.next.before = p.epoch
			break
		}
		if p.last < st.First {
			break
		}
		forked = forked || st.LastEpoch == p.epoch || newest.Index >= p.first
	}
	s.Close()
	if s.pin, err = s.log.Pin(after); err != nil {
		return false, false, err
	}
	s.next.first = after + 1
	// The node that has left a gap may have failed to make the backup after it.
	hasOpenGap := newest.Index > 0 && len(gapsAfter(spansOf(parts), newest.Index, newest.Made.UnixMilli())) > 0
	return !found || forked || hasOpenGap, false, nil
}

// epochAt returns the epoch of an entry, or 0 if the log doesn't know it.
func (s *Shipper) epochAt(index uint64) uint64 {
	for _, start := range slices.Backward(s.log.EpochSummary().Epochs) {
		if start.Index <= index {
			return start.Epoch
		}
	}
	return 0
}

// uploadPart uploads one part, with entries up to at most limit.
func (s *Shipper) uploadPart(ctx context.Context, limit uint64) error {
	r, err := s.log.NewReader(s.next.first)
	if err != nil {
		return err
	}
	if s.wasTruncated() { // The reader notices only later truncations.
		return replog.ErrGone
	}
	le := binary.LittleEndian
	p := s.next
	data := make([]byte, partHeader)
	for i := p.first; i <= limit && len(data) < partBytes; i++ {
		body, err := r.Next()
		if err != nil {
			return err
		}
		var e replog.Entry
		if err := e.Decode(body); err != nil {
			return err
		}
		if i == p.first {
			p.from = e.TimeMS
			p.before = cmp.Or(p.before, e.Epoch)
		}
		p.last = e.Index
		p.epoch = e.Epoch
		p.to = e.TimeMS
		p.sum = uint64(replog.Checksum(body))
		data = le.AppendUint32(data, uint32(len(body)))
		data = le.AppendUint32(data, uint32(p.sum))
		data = append(data, body...)
	}
	copy(data, partMagic)
	le.PutUint32(data[8:], partVersion)
	le.PutUint64(data[12:], p.first)
	le.PutUint64(data[20:], p.last)
	le.PutUint32(data[partHeader-4:], replog.Checksum(data[:partHeader-4]))
	_, err = s.repo.writeIfAbsent(ctx, p.name()+s.repo.Key.suffix(), int64(len(data)), content(data))
	if err != nil {
		return err
	}
	s.pin.Advance(p.last)
	s.next = part{first: p.last + 1, before: p.epoch}
	return nil
}
