package replog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/atolldb/atoll/internal/cluster/retention"
	"github.com/atolldb/atoll/rpc/group"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Options configure a log; every field must be set.
type Options struct {
	FS           vfs.FS
	Dir          string
	SegmentBytes int64         // A new segment is started once the current one has this size.
	RetainBytes  int64         // Segments beyond this total size are removed, oldest first, once nothing needs them.
	RetainAge    time.Duration // Segments older than this are removed too, once nothing needs them.
	Now          func() time.Time
	Retention    *retention.Clock // If it is not nil, it keeps a jump of Now from ending RetainAge early.
	Logger       *slog.Logger
	// NeededAfter, if not nil, returns the index after which absent replicas need a log that begins at first. It has the effect of a
	// yielding Pin. It is called with the log's lock held.
	NeededAfter func(first uint64) uint64
}

// Start is the position of an empty log. Its first entry follows the entry with this Index and Epoch. Sum is the
// checksum of that entry's body, or nil if it is unknown.
type Start struct {
	History string
	Epoch   uint64
	Index   uint64
	Sum     *uint32
}

var (
	// ErrOrder is returned for an entry that doesn't follow the last one.
	ErrOrder = errors.New("the entry does not directly follow the log's last entry")
	// ErrFull is returned when an entry could not be written completely. Nothing was appended.
	ErrFull = errors.New("log could not be written")
	// ErrGone is returned for an entry that retention or a truncation has removed.
	ErrGone = errors.New("the log no longer has the requested entries")
	// ErrClosed is returned after Close.
	ErrClosed = errors.New("log is closed")
)

// Log is a sequence of segments. One writer appends; any number of readers read what was appended.
type Log struct {
	opts Options

	retireMu sync.Mutex // Held by ApplyRetention, which may be slow, and by TruncateAfter and Close. Taken before writeMu.
	writeMu  sync.Mutex // held by Append and TruncateAfter
	syncMu   sync.Mutex // Serializes fsyncs.
	current  *segment   // The segment being written. It is nil until this process appends.
	trash    []*segment // Segments that ApplyRetention has dropped but whose files still exist, oldest first.

	watermarkMu   sync.Mutex // Guards the next three fields.
	watermarkFile vfs.File   // Records how far the log is fsynced. It is nil until this process first writes it.
	watermarkSlot int
	watermark     watermark

	links links

	committed committed
	needsAcks atomic.Bool // Set on a primary that needs acknowledgements from members to commit an entry.

	free     atomic.Uint64 // Free bytes on the disk.
	scarce   atomic.Bool   // The disk is nearly full, so old segments are kept only if a reader has pinned them.
	pinLimit atomic.Uint64 // Set by LimitPins.

	mu      sync.Mutex // Guards the remaining fields.
	segs    []*segment
	state   State
	history string
	epochs  []group.EpochStart // Ascending. The slice is replaced, never modified.
	salt    salt
	grown   chan struct{} // Closed by the next append. It is nil while there is no waiter.
	pins    map[*Pin]struct{}
	cuts    []uint64 // The index of every truncation, so that a Reader can detect that it has lost its position.
	closed  bool
	failed  error // Set once the content of the disk is unknown. Every later write fails with it.
}

// State describes the start and the end of a log.
type State struct {
	First        uint64 // The index of the oldest entry, or Last+1 if the log is empty.
	Last         uint64
	LastEpoch    uint64
	SyncedIndex  uint64
	Committed    uint64 // The commit index. It exceeds Last on a replica that is behind.
	EndOffset    uint64
	SyncedOffset uint64
	Syncs        uint64        // The number of fsyncs by this process.
	SyncTime     time.Duration // Their total duration.
	History      string
	// Torn is true if Open discarded an incomplete record at the end of the log, and nothing was appended since. Either
	// the previous process was killed during a write, or unsynced data was lost. A replica may have read the discarded
	// entries, whose indexes will now be reused.
	Torn bool
}

// State returns the current state of the log.
func (l *Log) State() State {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.state
	s.First, s.History, s.Committed = l.firstIndexLocked(), l.history, l.CommitIndexGivenLast(s.Last)
	return s
}

// Append writes one record, which is the output of AppendHeader followed by the payload. When it returns nil, the entry
// is in the page cache. After ErrFull, ErrOrder, ErrCorrupt or ErrClosed, nothing was appended. Any other error leaves
// the end of the log unknown, and the process must exit.
func (l *Log) Append(rec []byte) error {
	if len(rec) < RecordHeader+bodyFixed || len(rec)-RecordHeader > MaxBody {
		return fmt.Errorf("%w: the record is %d bytes long, and must be %d to %d", ErrCorrupt, len(rec), RecordHeader+bodyFixed, RecordHeader+MaxBody)
	}
	body := rec[RecordHeader:]
	history, startsEpoch, err := epochHistory(body)
	if err != nil {
		return err
	}
	index, epoch := BodyIndex(body), BodyEpoch(body)
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	l.mu.Lock()
	st, err := l.state, l.checkWritableLocked()
	l.mu.Unlock()
	switch {
	case err != nil:
		return err
	case index != st.Last+1 || epoch < st.LastEpoch:
		return fmt.Errorf("%w: got entry %d of epoch %d after entry %d of epoch %d", ErrOrder, index, epoch, st.Last, st.LastEpoch)
	}
	seg := l.current
	if seg == nil || seg.lastSum != nil || l.segmentFull(seg) {
		next, err := l.rollSegment(st)
		if err != nil {
			return fmt.Errorf("%w: new segment: %w", ErrFull, err)
		}
		seg = next
	}
	sealRecord(rec, l.salt, st.SyncedOffset)
	if n, err := seg.write(rec); err != nil {
		return l.undoWrite(seg, n, err)
	}
	if startsEpoch {
		l.setHistory(history)
	}
	l.publishAppend(seg, index, epoch, len(rec))
	if l.segmentFull(seg) { // The next segment's header needs the checksum. Computing it now avoids reading a large entry back.
		seg.lastSum = new(Checksum(body))
	}
	return nil
}

// segmentFull reports whether the next entry must start a new segment.
func (l *Log) segmentFull(seg *segment) bool {
	limit := l.opts.SegmentBytes
	if l.scarce.Load() {
		limit = min(limit, scarceSegmentBytes)
	}
	return seg.end-seg.baseOffset >= uint64(limit)
}

// checkWritableLocked returns the reason why the log accepts no more writes, or nil. l.mu must be held.
func (l *Log) checkWritableLocked() error {
	if l.closed {
		return ErrClosed
	}
	return l.failed
}

// fail makes every later append and fsync fail with err. Retrying would be unsafe: after a failed fsync the kernel may
// mark the pages as clean, so a second fsync would succeed without writing them.
func (l *Log) fail(err error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failed == nil {
		l.failed = err
	}
	return err
}

// undoWrite invalidates a record of which n bytes were written, so that recovery can't accept it. A partial header is
// already invalid, and overwriting it could need a block that a full disk can't allocate.
func (l *Log) undoWrite(seg *segment, n int, cause error) error {
	if n < RecordHeader && diskfile.IsNoSpace(cause) {
		return fmt.Errorf("%w: %w", ErrFull, cause)
	}
	var zero [RecordHeader]byte
	if _, err := seg.file.WriteAt(zero[:], seg.fileOffset(seg.end)); err != nil {
		return l.fail(fmt.Errorf("write log: %w; removing the partial write failed too: %w", cause, err))
	}
	return fmt.Errorf("%w: %w", ErrFull, cause)
}

func (l *Log) publishAppend(seg *segment, index, epoch uint64, size int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	seg.addOffsetMark(index, seg.end)
	seg.end += uint64(size)
	seg.last, seg.epoch, seg.dirty = index, epoch, true
	seg.writtenMS = l.opts.Now().UnixMilli()
	l.state.Last, l.state.LastEpoch, l.state.EndOffset, l.state.Torn = index, epoch, seg.end, false
	l.recordEpochLocked(epoch, index)
	if l.grown != nil {
		close(l.grown)
		l.grown = nil
	}
}

// rollSegment starts a new segment. The previous segment isn't fsynced until the next Sync. A crash before that may tear a
// record in the previous segment but leave valid records in the new segment. Open then discards everything from the
// torn record on.
func (l *Log) rollSegment(st State) (*segment, error) {
	l.mu.Lock()
	h := segmentHeader{
		seq: 1, firstIndex: st.Last + 1, baseOffset: st.EndOffset, synced: st.SyncedOffset,
		prevEpoch: st.LastEpoch, salt: l.salt, history: l.history,
	}
	if n := len(l.segs); n > 0 {
		h.seq = l.segs[n-1].seq + 1
	}
	l.mu.Unlock()
	if l.current != nil && l.current.lastSum != nil {
		h.prevSum = l.current.lastSum
	} else if sum, err := l.EntryChecksum(st.Last); err == nil { // Ignore an error here. A later read reports any damage.
		h.prevSum = sum
	}
	path := l.opts.FS.PathJoin(l.opts.Dir, segmentName(h.seq))
	f, err := l.opts.FS.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, err
	}
	if _, err := f.WriteAt(h.encode(), 0); err != nil {
		return nil, errors.Join(err, f.Close(), l.opts.FS.Remove(path))
	}
	seg := &segment{
		segmentHeader: h, file: f, path: path, end: h.baseOffset, last: h.firstIndex - 1,
		epoch: h.prevEpoch, marks: []mark{}, dirty: true, fresh: true, writtenMS: l.opts.Now().UnixMilli(),
	}
	l.mu.Lock()
	l.segs = append(l.segs, seg)
	l.mu.Unlock()
	l.current = seg
	return seg, nil
}

// Sync fsyncs everything that was appended before the call. After an error the content of the disk is unknown, and the
// process must exit.
func (l *Log) Sync() error { return l.SyncTo(^uint64(0)) }

// SyncTo returns once entries up to index, or all that were appended, are fsynced.
func (l *Log) SyncTo(index uint64) error {
	l.mu.Lock()
	done, err := l.state.SyncedIndex >= index, l.failed
	l.mu.Unlock()
	if done || err != nil {
		return err
	}
	l.syncMu.Lock()
	defer l.syncMu.Unlock()
	l.mu.Lock()
	if l.failed != nil || l.state.SyncedIndex >= min(index, l.state.Last) {
		defer l.mu.Unlock()
		return l.failed
	}
	var dirty []*segment
	fresh := false
	for _, s := range l.segs {
		if s.dirty {
			s.dirty = false // An append during the fsync sets the flag again.
			fresh = fresh || s.fresh
			dirty = append(dirty, s)
		}
	}
	last, end := l.state.Last, l.state.EndOffset
	l.mu.Unlock()
	began := time.Now()
	for _, s := range dirty {
		if err := s.sync(); err != nil {
			return l.fail(fmt.Errorf("sync log %s: %w", s.path, err))
		}
	}
	if fresh {
		if err := diskfile.SyncDir(l.opts.FS, l.opts.Dir); err != nil {
			return l.fail(err)
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range dirty {
		s.fresh = false
	}
	l.state.Syncs++
	l.state.SyncTime += time.Since(began)
	if end > l.state.SyncedOffset {
		l.state.SyncedIndex, l.state.SyncedOffset = last, end
	}
	return nil
}

// WaitForDisk returns once the append and the fsync that are running have ended.
func (l *Log) WaitForDisk() {
	for _, mu := range [...]*sync.Mutex{&l.writeMu, &l.syncMu} {
		mu.Lock()
		mu.Unlock() //nolint:staticcheck // Getting the lock is the purpose.
	}
}

// Wait blocks until the log has the entry with the given index. It returns ErrClosed if the log is closed first, or the
// context's error.
func (l *Log) Wait(ctx context.Context, index uint64) error {
	for {
		l.mu.Lock()
		if l.grown == nil {
			l.grown = make(chan struct{})
		}
		have, closed, grown := l.state.Last >= index, l.closed, l.grown
		l.mu.Unlock()
		if closed {
			return ErrClosed
		}
		if have {
			return nil
		}
		select {
		case <-grown:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Close fsyncs and closes the log. Readers end with ErrClosed.
func (l *Log) Close() error {
	err := l.Sync()
	l.watermarkMu.Lock()
	defer l.watermarkMu.Unlock()
	l.committed.mu.Lock()
	defer l.committed.mu.Unlock()
	l.retireMu.Lock()
	defer l.retireMu.Unlock()
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return err
	}
	l.closed = true
	if l.grown != nil {
		close(l.grown)
	}
	for _, s := range append(l.trash, l.segs...) {
		err = errors.Join(err, s.close())
	}
	if l.committed.file = nil; l.watermarkFile != nil {
		err = errors.Join(err, l.watermarkFile.Close())
	}
	return err
}

func segmentName(seq uint64) string { return fmt.Sprintf("%016x.log", seq) }

// IsSegment reports whether a file in a log's directory is one of its segments, by the name.
func IsSegment(name string) bool { return name == segmentName(segmentSeq(name)) }

// segmentSeq returns the sequence number in a segment's file name, or 0 for any other name.
func segmentSeq(name string) uint64 {
	n, _ := strconv.ParseUint(strings.TrimSuffix(name, ".log"), 16, 64)
	return n
}

// Appended returns a channel that is closed once the log holds entries beyond index.
func (l *Log) Appended(index uint64) <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.state.Last > index || l.closed {
		done := make(chan struct{})
		close(done)
		return done
	}
	if l.grown == nil {
		l.grown = make(chan struct{})
	}
	return l.grown
}
