package replog

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// watermarkSlots is the file format of the sync watermark, a durable record of how far the log has been fsynced.
//
// Each log record also says how far the log was fsynced when that record was written. But no later record covers the
// last few records, and Pebble's files may already depend on them. If these records were damaged, Open would discard
// them as a torn tail, and Pebble would hold rows of entries that the log no longer has. So the watermark is written
// before every fsync of a Pebble file.
//
// A slot holds three numbers: the log's random salt, the number of the newest fsynced segment, and the fsynced offset.
// The same file also holds the commit index.
var watermarkSlots = diskfile.Slots{Name: "synced", Magic: "ATOLSYNC", Numbers: 3}

// watermark records that the log was fsynced up to offset, and that seq was the newest segment with an fsynced header.
// A later segment may be lost in a power failure, and its number is then reused.
type watermark struct {
	seq, offset uint64
}

// max returns the newer of two watermarks. It compares the segment numbers first, because after a truncation the
// newer watermark may have the lower offset.
func (n watermark) max(other watermark) watermark {
	if other.seq > n.seq || other.seq == n.seq && other.offset > n.offset {
		return other
	}
	return n
}

// readWatermark reads the file that records how far the log was fsynced. It returns the zero value if there is no such
// file. It also loads the commit index, which is stored in the same file.
func (r *recovery) readWatermark() (_ watermark, err error) {
	info, err := r.opts.FS.Stat(r.opts.FS.PathJoin(r.opts.Dir, watermarkSlots.Name))
	if errors.Is(err, fs.ErrNotExist) {
		return watermark{}, nil
	}
	if err != nil {
		return watermark{}, err
	}
	if info.Size() > int64(commitSlots.At) {
		r.log.committed.stored, err = r.newestSlot(commitSlots)
		if err != nil {
			return watermark{}, err
		}
	}
	return r.newestSlot(watermarkSlots)
}

// newestSlot reads both copies of a record from the watermark file, and returns the newer valid copy.
func (r *recovery) newestSlot(format diskfile.Slots) (newest watermark, err error) {
	slots, err := format.Read(r.opts.FS, r.opts.Dir)
	if errors.Is(err, diskfile.ErrVersion) {
		err = fmt.Errorf("%w: %w", ErrFormat, err)
	}
	if err != nil {
		return watermark{}, err
	}
	valid := 0
	for _, s := range slots {
		if s != nil && salt(s[0]) == r.log.salt {
			valid++
			newest = newest.max(watermark{s[1], s[2]})
		}
	}
	if valid == 0 {
		return watermark{}, &Damage{r.opts.FS.PathJoin(r.opts.Dir, format.Name), int64(format.At), "both copies of the record of the log's fsynced position are invalid"}
	}
	return newest, nil
}

// applyWatermark raises r.synced to the offset in mark, the stored record of how far the log was fsynced. It fails if the
// segment that mark names is missing, because a truncation may have created that segment, and the truncated entries would
// reappear. The offset is ignored if the log was truncated below it after mark was written.
func (r *recovery) applyWatermark(mark watermark) error {
	var newest uint64
	truncated := false
	for _, s := range append(r.segs, r.dropped...) {
		switch {
		case !r.broken[s]:
			newest = max(newest, s.seq)
			if s.seq > mark.seq && s.baseOffset < mark.offset {
				truncated = true
			}
		case s.seq <= mark.seq:
			return &Damage{s.path, 0, "the segment's header is corrupt, although it was fsynced"}
		}
	}
	if newest < mark.seq {
		return &Damage{r.opts.FS.PathJoin(r.opts.Dir, segmentName(mark.seq)), 0, "the segment is missing, although it was fsynced"}
	}
	if !truncated {
		r.synced = max(r.synced, mark.offset)
	}
	return nil
}

// PersistSyncWatermark durably records how far the log is fsynced, so that recovery never mistakes damage below that offset for a
// torn tail. It also fsyncs the stored commit index. A failed write is ignored. An error is a failed fsync, and the
// process must exit.
func (l *Log) PersistSyncWatermark() error {
	l.watermarkMu.Lock()
	defer l.watermarkMu.Unlock()
	l.mu.Lock()
	mark := watermark{offset: l.state.SyncedOffset}
	for _, s := range l.segs {
		if !s.fresh {
			mark.seq = s.seq
		}
	}
	closed := l.closed
	l.mu.Unlock()
	if closed {
		return nil
	}
	if mark == l.watermark {
		return l.SyncStoredCommitIndex()
	}
	var err error
	if l.watermarkFile == nil {
		err = l.createWatermarkFile(mark)
	} else {
		err = l.writeWatermark(mark)
	}
	if errors.Is(err, diskfile.ErrNoSync) {
		return l.SyncStoredCommitIndex() // A full disk or too many open files is tolerated. The next call retries.
	}
	if err != nil {
		return l.fail(fmt.Errorf("record how far the log is fsynced: %w", err))
	}
	l.watermark = mark
	return nil
}

// writeWatermark records mark, the fsynced end of the log, by overwriting the older of the file's two copies.
func (l *Log) writeWatermark(mark watermark) error {
	l.watermarkSlot = 1 - l.watermarkSlot
	commitSeq := l.committed.lastWrittenSeq()
	err := watermarkSlots.Overwrite(l.watermarkFile, l.watermarkSlot, uint64(l.salt), mark.seq, mark.offset)
	if errors.Is(err, diskfile.ErrNoSync) {
		l.watermarkSlot = 1 - l.watermarkSlot // The slot's content is unknown, so the next write must use it again.
	}
	if err == nil {
		l.committed.markSynced(commitSeq) // The commit index is in the same file, so it was fsynced too.
	}
	return err
}

// createWatermarkFile creates the file that records how far the log is fsynced, with mark in both of its slots. It
// replaces the file that the previous process left.
func (l *Log) createWatermarkFile(mark watermark) (err error) {
	fs := l.opts.FS
	path := fs.PathJoin(l.opts.Dir, watermarkSlots.Name)
	c := &l.committed
	c.mu.Lock()
	defer c.mu.Unlock()
	content := watermarkSlots.EncodeFile(nil, uint64(l.salt), mark.seq, mark.offset)
	content = commitSlots.EncodeFile(content, uint64(l.salt), c.stored.seq, c.stored.offset)
	if err := diskfile.Write(fs, path, content); err != nil {
		return err
	}
	l.watermarkFile, err = fs.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return diskfile.Before(err)
	}
	c.file = l.watermarkFile
	c.synced = c.stored.seq
	return nil
}
