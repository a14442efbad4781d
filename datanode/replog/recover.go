package replog

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Create makes an empty log whose first entry will follow start, durably. The directory must exist
// and hold no log.
func Create(opts Options, start Start) (*Log, error) {
	names, err := listSegments(opts)
	if err != nil {
		return nil, err
	}
	if len(names) > 0 {
		return nil, fmt.Errorf("create log: %s already holds a log", opts.Dir)
	}
	if len(start.History) > historyMax {
		return nil, fmt.Errorf("create log: the history id is %d bytes long, and the maximum is %d", len(start.History), historyMax)
	}
	var random [8]byte
	if _, err := rand.Read(random[:]); err != nil {
		return nil, fmt.Errorf("create log: %w", err)
	}
	h := segmentHeader{
		seq: 1, firstIndex: start.Index + 1, prevEpoch: start.Epoch, history: start.History,
		salt: salt(binary.LittleEndian.Uint64(random[:])), prevSum: start.Sum,
	}
	seg, err := writeSegment(opts, h)
	if err != nil {
		return nil, fmt.Errorf("create log: %w", err)
	}
	l := newLog(opts)
	l.segs = []*segment{seg}
	l.current = seg
	l.history = start.History
	l.salt = h.salt
	l.state = State{Last: start.Index, LastEpoch: start.Epoch, SyncedIndex: start.Index}
	l.rebuildEpochs()
	return l, nil
}

func newLog(opts Options) *Log {
	l := &Log{opts: opts, pins: make(map[*Pin]struct{})}
	l.committed.stored.offset = wholeLog
	l.committed.known.Store(wholeLog)
	return l
}

// writeSegment creates and fsyncs a segment file that holds only the header h.
func writeSegment(opts Options, h segmentHeader) (*segment, error) {
	path := opts.FS.PathJoin(opts.Dir, segmentName(h.seq))
	if err := diskfile.Write(opts.FS, path, h.encode()); err != nil {
		return nil, err
	}
	f, err := opts.FS.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, err
	}
	return &segment{
		segmentHeader: h, file: f, path: path, end: h.baseOffset, last: h.firstIndex - 1,
		epoch: h.prevEpoch, marks: []mark{}, writtenMS: opts.Now().UnixMilli(),
	}, nil
}

func listSegments(opts Options) ([]string, error) {
	names, err := opts.FS.List(opts.Dir)
	if err != nil {
		return nil, fmt.Errorf("list log: %w", err)
	}
	var segs []string
	for _, n := range names {
		if IsSegment(n) {
			segs = append(segs, n)
		} else if strings.HasSuffix(n, ".log.tmp") {
			if err := opts.FS.Remove(opts.FS.PathJoin(opts.Dir, n)); err != nil {
				return nil, fmt.Errorf("remove unfinished segment: %w", err)
			}
		}
	}
	slices.Sort(segs)
	return segs, nil
}

// OpenOrCreate opens the log in the directory, or creates one that starts at start if there is none.
func OpenOrCreate(opts Options, start Start) (*Log, error) {
	names, err := listSegments(opts)
	if err != nil {
		return nil, err
	}
	if len(names) == 0 {
		return Create(opts, start)
	}
	return Open(opts)
}

// Open opens an existing log. It finds the end, discards a torn tail, and fsyncs whatever the previous process left in
// the page cache. ErrDamaged means that data which was known to be fsynced is corrupt or missing.
func Open(opts Options) (*Log, error) {
	names, err := listSegments(opts)
	if err != nil {
		return nil, err
	}
	if len(names) == 0 {
		return nil, fmt.Errorf("%w: %s holds no segment", ErrDamaged, opts.Dir)
	}
	r := recovery{opts: opts, log: newLog(opts)}
	err = r.openSegments(names)
	var n watermark
	if err == nil {
		n, err = r.readWatermark()
	}
	if err == nil {
		r.dropSuperseded()
		err = r.applyWatermark(n)
	}
	if err == nil {
		err = r.findLogEnd()
	}
	if err == nil {
		err = r.cutTornTailAndSync()
	}
	if err != nil {
		for _, s := range append(r.segs, r.dropped...) {
			err = errors.Join(err, s.close())
		}
		return nil, fmt.Errorf("open log %s: %w", opts.Dir, err)
	}
	return r.log, nil
}

// recovery is the state of one Open.
type recovery struct {
	opts        Options
	log         *Log
	segs        []*segment
	dropped     []*segment        // Segments to discard. The method finish deletes their files.
	broken      map[*segment]bool // Segments with an unreadable header.
	synced      uint64            // The highest offset up to which the log is known to have been fsynced.
	commitIndex uint64            // the highest commit index in an entry that was read
	torn        *segment          // The segment with the first invalid record, if any.
	stop        uint64            // The offset of that record.
}

func (r *recovery) openSegments(names []string) error {
	r.broken = make(map[*segment]bool)
	for _, name := range names {
		path := r.opts.FS.PathJoin(r.opts.Dir, name)
		f, err := r.opts.FS.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
		if err != nil {
			return err
		}
		s := &segment{file: f, path: path, writtenMS: r.opts.Now().UnixMilli()}
		r.segs = append(r.segs, s)
		if info, err := f.Stat(); err == nil {
			s.writtenMS = info.ModTime().UnixMilli()
		}
		b := make([]byte, headerSize)
		n, err := f.ReadAt(b, 0)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		h, err := decodeSegmentHeader(b[:n])
		switch {
		case errors.Is(err, ErrFormat):
			return err
		case err != nil:
			r.broken[s] = true
			s.seq = segmentSeq(name)
		default:
			s.segmentHeader = h
			r.log.salt = h.salt
			s.end = h.baseOffset
			s.last = h.firstIndex - 1
			s.epoch = h.prevEpoch
		}
	}
	return nil
}

// dropSuperseded drops each segment whose entries are all replaced by a later segment. Such a segment is either empty, or
// was left behind by an interrupted truncation.
func (r *recovery) dropSuperseded() {
	var kept []*segment
	for _, s := range r.segs {
		for n := len(kept); n > 0 && !r.broken[s] && !r.broken[kept[n-1]] && kept[n-1].firstIndex >= s.firstIndex; n-- {
			r.dropped = append(r.dropped, kept[n-1])
			kept = kept[:n-1]
		}
		kept = append(kept, s)
	}
	for _, s := range kept {
		r.synced = max(r.synced, s.synced) // Ignore the dropped segments, because later segments have reused their offsets.
	}
	r.segs = kept
}

// findLogEnd finds the end of the log. It doesn't read segments that are known to be completely fsynced: readers verify their
// records later.
func (r *recovery) findLogEnd() error {
	for i, s := range r.segs {
		var next *segment
		if i+1 < len(r.segs) && !r.broken[r.segs[i+1]] {
			next = r.segs[i+1]
		}
		switch {
		case r.torn != nil:
			if err := r.raiseSyncedFromSegment(s); err != nil {
				return err
			}
		case r.broken[s]:
			r.torn = s
			if i > 0 {
				r.stop = r.segs[i-1].end
			}
			if err := r.raiseSyncedFromSegment(s); err != nil {
				return err
			}
		case i > 0 && (s.firstIndex > r.segs[i-1].last+1 || s.baseOffset > r.segs[i-1].end):
			return &Damage{s.path, 0, fmt.Sprintf("entries %d to %d are missing before this segment", r.segs[i-1].last+1, s.firstIndex-1)}
		case next != nil && next.baseOffset <= r.synced:
			if err := r.setEndFromNext(s, next); err != nil {
				return err
			}
		default:
			if err := r.scanSegment(s, next); err != nil {
				return err
			}
		}
	}
	if last := r.segs[len(r.segs)-1]; r.torn == nil && r.synced > last.end {
		return &Damage{last.path, last.fileOffset(last.end), fmt.Sprintf("the log ends at offset %d, although it was fsynced up to offset %d", last.end, r.synced)}
	}
	if r.torn != nil && r.synced > r.stop {
		return &Damage{r.torn.path, r.tornOffset(), fmt.Sprintf("the log is corrupt at offset %d, although it was fsynced up to offset %d", r.stop, r.synced)}
	}
	return nil
}

// tornOffset returns the file offset at which the log is torn, which is 0 for a broken header.
func (r *recovery) tornOffset() int64 {
	if r.broken[r.torn] {
		return 0
	}
	return r.torn.fileOffset(r.stop)
}

// setEndFromNext sets the end of s from the next segment's header, without reading the records of s.
func (r *recovery) setEndFromNext(s, next *segment) error {
	info, err := s.file.Stat()
	if err != nil {
		return err
	}
	if next.baseOffset < s.baseOffset || info.Size() < s.fileOffset(next.baseOffset) {
		return &Damage{s.path, info.Size(), "it is truncated"}
	}
	s.end = next.baseOffset
	s.last = next.firstIndex - 1
	s.epoch = next.prevEpoch
	return nil
}

// scanSegment reads every record of s, up to the start of next if there is one.
func (r *recovery) scanSegment(s, next *segment) error {
	b, err := readAll(s.file)
	if err != nil {
		return err
	}
	s.marks = []mark{}
	r.log.history = s.history
	for pos := 0; ; {
		if next != nil && s.end == next.baseOffset {
			return nil
		}
		if pos == len(b) && next == nil {
			return nil
		}
		n, synced, ok := recordAt(b[pos:], r.log.salt)
		if ok {
			body := b[pos+RecordHeader : pos+n]
			ok = BodyIndex(body) == s.last+1 && BodyEpoch(body) >= s.epoch
		}
		if !ok {
			r.torn = s
			r.stop = s.end
			r.raiseSyncedFromRecords(b[pos:])
			return nil
		}
		body := b[pos+RecordHeader : pos+n]
		history, startsEpoch, err := epochHistory(body)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrDamaged, err)
		}
		if startsEpoch {
			r.log.history = history
		}
		r.synced = max(r.synced, synced)
		r.commitIndex = max(r.commitIndex, bodyCommitIndex(body))
		s.addOffsetMark(s.last+1, s.end)
		s.last = BodyIndex(body)
		s.epoch = BodyEpoch(body)
		s.end += uint64(n)
		pos += n
	}
}

// raiseSyncedFromSegment scans a segment that lies beyond the first invalid record. Each valid record there says how far the log
// had been fsynced, which tells corruption apart from a torn tail.
func (r *recovery) raiseSyncedFromSegment(s *segment) error {
	b, err := readAll(s.file)
	if err != nil {
		return err
	}
	r.raiseSyncedFromRecords(b)
	return nil
}

func (r *recovery) raiseSyncedFromRecords(b []byte) {
	magic := binary.LittleEndian.AppendUint32(nil, r.log.salt.magic())
	for {
		i := bytes.Index(b, magic)
		if i < 0 {
			return
		}
		if n, synced, ok := recordAt(b[i:], r.log.salt); ok {
			r.synced = max(r.synced, synced)
			b = b[i+n:]
		} else {
			b = b[i+1:]
		}
	}
}

// cutTornTailAndSync discards everything after the first invalid record, and fsyncs the rest.
func (r *recovery) cutTornTailAndSync() error {
	keep := len(r.segs)
	if r.torn != nil {
		keep = slices.Index(r.segs, r.torn) + 1
		if r.broken[r.torn] {
			keep--
		}
		if keep == 0 {
			return fmt.Errorf("%w: no segment has a valid header", ErrDamaged)
		}
		r.opts.Logger.Warn("cut the torn tail of the log", "file", r.torn.path, "offset", r.stop,
			"synced_offset", r.synced, "last_index", r.segs[keep-1].last)
	}
	r.dropped = append(r.dropped, r.segs[keep:]...)
	r.segs = r.segs[:keep]
	for _, s := range r.segs {
		if s.end > r.synced || s == r.segs[keep-1] {
			if err := errors.Join(r.rewriteUnsynced(s), s.file.Sync()); err != nil {
				return fmt.Errorf("sync log: %w", err)
			}
		}
	}
	for _, s := range r.dropped {
		if err := errors.Join(s.close(), r.opts.FS.Remove(s.path)); err != nil {
			return err
		}
	}
	if err := diskfile.SyncDir(r.opts.FS, r.opts.Dir); err != nil {
		return err
	}
	l, last := r.log, r.segs[keep-1]
	l.segs = r.segs
	if l.history == "" {
		l.history = last.history
	}
	l.state = State{
		Last: last.last, LastEpoch: last.epoch, SyncedIndex: last.last,
		EndOffset: last.end, SyncedOffset: last.end, Torn: r.torn != nil,
	}
	l.committed.fromEntries = min(r.commitIndex, last.last)
	if noted := l.committed.stored.offset; noted != wholeLog {
		l.committed.known.Store(min(max(noted, r.commitIndex), last.last))
	}
	l.rebuildEpochs()
	return nil
}

// rewriteUnsynced rewrites the bytes that no fsync is known to have covered. If an fsync failed in the previous process, the
// kernel considers those pages clean, and the next fsync would succeed without writing them.
func (r *recovery) rewriteUnsynced(s *segment) error {
	from, to := int64(0), s.fileOffset(s.end) // Offset 0 includes the segment's header.
	if r.synced > s.baseOffset {
		from = s.fileOffset(min(r.synced, s.end))
	}
	for b := make([]byte, min(writeStep, to-from)); from < to; from += int64(len(b)) {
		b = b[:min(int64(len(b)), to-from)]
		if _, err := s.file.ReadAt(b, from); err != nil {
			return err
		}
		if _, err := s.file.WriteAt(b, from); err != nil {
			return unlessFull(err)
		}
	}
	return nil
}

// unlessFull returns nil if err means that the disk is full, and otherwise err. Some filesystems can't even overwrite
// data on a full disk, but a node must still be able to start.
func unlessFull(err error) error {
	if diskfile.IsNoSpace(err) {
		return nil
	}
	return err
}
