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
	writeMu  sync.Mutex // Held by Append, TruncateAfter and Close. Taken before mu.
	syncMu   sync.Mutex // Serializes fsyncs. Append doesn't take it, so entries are appended during an fsync.

	// current is the segment being written. It is guarded by writeMu. After Open it is nil until the first append or
	// truncation, because a process never writes to the segments of an earlier one.
	current *segment
	// trash holds the segments that ApplyRetention has dropped but whose files still exist, oldest first. Readers can
	// no longer find them.
	trash []*segment

	watermarkMu   sync.Mutex // Guards the next three fields.
	watermarkFile vfs.File   // Records how far the log is fsynced. It is nil until this process first writes it.
	watermarkSlot int        // Which of the file's two copies is the newer one. The next write goes to the other.
	watermark     watermark  // What this process has last recorded in the file.

	links links

	committed committed
	// needsAcks is set on a primary that needs acknowledgements from members to commit an entry. LeadWithReplicas sets
	// it, and BecomeFollower clears it. While it is set, Commit wakes the callers of CommitAdvanced, and LeadAlone has
	// no effect.
	needsAcks atomic.Bool

	free     atomic.Uint64 // Free bytes on the disk.
	scarce   atomic.Bool   // The disk is nearly full, so old segments are kept only if a reader has pinned them.
	pinLimit atomic.Uint64 // Set by LimitPins.

	mu   sync.Mutex // Guards the remaining fields. Append and SyncTo release it while they use the disk.
	segs []*segment // Oldest first.
	// state is updated only after the write or the fsync that it describes has returned, so a reader never sees an
	// entry that is partly written. Its fields First, History and Committed are not maintained here: State fills them
	// in.
	state   State
	history string
	epochs  []group.EpochStart // Ascending. The slice is replaced, never modified.
	salt    salt
	grown   chan struct{} // Closed by the next append. It is nil while there is no waiter.
	pins    map[*Pin]struct{}
	// cuts has the index of every truncation by this process, in order. New entries reuse the indexes after a
	// truncation, so a Reader can't tell from an index that it has lost its position. It remembers how many elements it
	// has seen instead, and checks the later ones.
	cuts   []uint64
	closed bool
	failed error // Set once the content of the disk is unknown. Every later write fails with it.
}

// State describes the start and the end of a log.
type State struct {
	First        uint64        // The index of the oldest entry, or Last+1 if the log is empty.
	Last         uint64        // The last entry that was written to the page cache.
	LastEpoch    uint64        // The epoch of that entry.
	SyncedIndex  uint64        // The last entry that was fsynced.
	Committed    uint64        // The commit index. It exceeds Last on a replica that is behind.
	EndOffset    uint64        // Where the last entry ends, in bytes. Offsets count records only, and continue across segments.
	SyncedOffset uint64        // Where the last fsynced entry ends.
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
	s.First = l.firstIndexLocked()
	s.History = l.history
	s.Committed = l.CommitIndexGivenLast(s.Last)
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
	state := l.state
	err = l.checkWritableLocked()
	l.mu.Unlock()
	switch {
	case err != nil:
		return err
	case index != state.Last+1 || epoch < state.LastEpoch:
		return fmt.Errorf("%w: got entry %d of epoch %d after entry %d of epoch %d", ErrOrder, index, epoch, state.Last, state.LastEpoch)
	}
	seg := l.current
	// A segment with a lastSum was full after its last entry. It stays closed even if the size limit has risen since.
	if seg == nil || seg.lastSum != nil || l.segmentFull(seg) {
		next, err := l.rollSegment(state)
		if err != nil {
			return fmt.Errorf("%w: new segment: %w", ErrFull, err)
		}
		seg = next
	}
	sealRecord(rec, l.salt, state.SyncedOffset)
	if written, err := seg.write(rec); err != nil {
		return l.undoWrite(seg, written, err)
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

// publishAppend makes a record of the given size, which was just written to seg, visible to readers.
func (l *Log) publishAppend(seg *segment, index, epoch uint64, size int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	seg.addOffsetMark(index, seg.end)
	seg.end += uint64(size)
	seg.last = index
	seg.epoch = epoch
	seg.dirty = true
	seg.writtenMS = l.opts.Now().UnixMilli()
	l.state.Last = index
	l.state.LastEpoch = epoch
	l.state.EndOffset = seg.end
	l.state.Torn = false
	l.recordEpochLocked(epoch, index)
	if l.grown != nil {
		close(l.grown)
		l.grown = nil
	}
}

// rollSegment starts a new segment. The previous segment isn't fsynced until the next Sync. A crash before that may tear a
// record in the previous segment but leave valid records in the new segment. Open then discards everything from the
// torn record on.
func (l *Log) rollSegment(state State) (*segment, error) {
	l.mu.Lock()
	header := segmentHeader{
		seq: 1, firstIndex: state.Last + 1, baseOffset: state.EndOffset, synced: state.SyncedOffset,
		prevEpoch: state.LastEpoch, salt: l.salt, history: l.history,
	}
	if n := len(l.segs); n > 0 {
		header.seq = l.segs[n-1].seq + 1
	}
	l.mu.Unlock()
	if l.current != nil && l.current.lastSum != nil {
		header.prevSum = l.current.lastSum
	} else if sum, err := l.EntryChecksum(state.Last); err == nil { // Ignore an error here. A later read reports any damage.
		header.prevSum = sum
	}
	path := l.opts.FS.PathJoin(l.opts.Dir, segmentName(header.seq))
	file, err := l.opts.FS.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, err
	}
	if _, err := file.WriteAt(header.encode(), 0); err != nil {
		return nil, errors.Join(err, file.Close(), l.opts.FS.Remove(path))
	}
	seg := &segment{
		segmentHeader: header, file: file, path: path, end: header.baseOffset, last: header.firstIndex - 1,
		epoch: header.prevEpoch, marks: []mark{}, dirty: true, fresh: true, writtenMS: l.opts.Now().UnixMilli(),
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
//
// Concurrent callers share fsyncs. Each fsync covers everything that was appended before it began, so a caller that has
// waited for syncMu often finds that its entry is already covered.
func (l *Log) SyncTo(index uint64) error {
	l.mu.Lock()
	done := l.state.SyncedIndex >= index
	err := l.failed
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
	fresh := false // Whether the directory has a new file, and so needs an fsync too.
	for _, s := range l.segs {
		if s.dirty {
			s.dirty = false // An append during the fsync sets the flag again.
			fresh = fresh || s.fresh
			dirty = append(dirty, s)
		}
	}
	// The fsync is only certain to cover what has been appended so far.
	last := l.state.Last
	end := l.state.EndOffset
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
		l.state.SyncedIndex = last
		l.state.SyncedOffset = end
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
		have := l.state.Last >= index
		closed := l.closed
		grown := l.grown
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
	l.committed.file = nil // It is the same file as watermarkFile.
	if l.watermarkFile != nil {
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
