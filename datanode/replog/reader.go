package replog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// Reader reads entries in order, including those appended after it was created. It is not safe for concurrent use. It
// has no file of its own, so it needs no Close.
//
// Followers read from the files, in steps of 256 KiB. There is no in-memory tail: it would duplicate the page cache, and a
// slow follower would fall off it onto a rarely exercised path. pagecache.go evicts the entries that no follower needs any
// more.
type Reader struct {
	log  *Log
	next uint64 // index of the entry that Next returns
	off  uint64 // The log offset of that entry. It is valid only if seg is set.
	seg  *segment
	buf  []byte // Bytes read ahead from seg, starting at the log offset in the field from.
	from uint64
	cuts int // The number of truncations that the reader has checked.
}

const readAhead = 256 << 10

// NewReader returns a reader whose first entry is index. It fails with ErrGone if the log doesn't
// reach back to it; an index one past the end is allowed.
func (l *Log) NewReader(index uint64) (*Reader, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if index < l.firstIndexLocked() || index == 0 {
		return nil, fmt.Errorf("%w: entry %d was requested, and the oldest entry is %d", ErrGone, index, l.firstIndexLocked())
	}
	if index > l.state.Last+1 {
		return nil, fmt.Errorf("%w: entry %d was requested, and the last entry is %d", ErrOrder, index, l.state.Last)
	}
	return &Reader{log: l, next: index, cuts: len(l.cuts)}, nil
}

// Next returns the body of the next entry, which is valid until the next call. It returns io.EOF at the current end of
// the log, ErrGone if retention or a truncation has removed the reader's position, and ErrDamaged for a corrupt record.
func (r *Reader) Next() ([]byte, error) {
	end, err := r.seekNextEntry()
	if err != nil {
		return nil, err
	}
	size, err := r.recordSize(end)
	if err != nil {
		return nil, err
	}
	rec, err := r.peek(size, end)
	if err != nil {
		return nil, err
	}
	if _, _, ok := recordAt(rec, r.log.salt); !ok {
		return nil, r.corruptionError("its checksum doesn't match")
	}
	if got := BodyIndex(rec[RecordHeader:]); got != r.next {
		return nil, r.corruptionError(fmt.Sprintf("it has the wrong index, %d", got))
	}
	r.next++
	r.off += size
	return rec[RecordHeader:], nil
}

// Skip advances past the next entry, whose body the caller already has. It reads nothing.
func (r *Reader) Skip(body []byte) {
	r.next++
	r.off += RecordHeader + uint64(len(body)) // If the entry is not in r.seg, Next finds its position anew.
}

// recordSize returns the size of the record at r.off, including its header. end is the end offset of the segment.
func (r *Reader) recordSize(end uint64) (uint64, error) {
	head, err := r.peek(RecordHeader, end)
	if err != nil {
		return 0, err
	}
	size := uint64(binary.LittleEndian.Uint32(head[4:])) + RecordHeader
	if binary.LittleEndian.Uint32(head) != r.log.salt.magic() || size > end-r.off {
		return 0, r.corruptionError("its header is corrupt")
	}
	return size, nil
}

func (r *Reader) corruptionError(what string) error {
	return &Damage{r.seg.path, r.seg.fileOffset(r.off), fmt.Sprintf("entry %d: %s", r.next, what)}
}

// seekNextEntry positions r.seg and r.off at the next entry, and returns the end offset of that segment.
func (r *Reader) seekNextEntry() (end uint64, err error) {
	l := r.log
	l.mu.Lock()
	if err := r.checkPositionLocked(); err != nil {
		l.mu.Unlock()
		return 0, err
	}
	if r.next > l.state.Last {
		l.mu.Unlock()
		return 0, io.EOF
	}
	i := len(l.segs) - 1
	for l.segs[i].firstIndex > r.next { // checkPositionLocked has made sure that the first segment ends the search.
		i--
	}
	seg := l.segs[i]
	end = seg.end
	if seg == r.seg {
		l.mu.Unlock()
		return end, nil
	}
	at := mark{seg.firstIndex, seg.baseOffset}
	for _, m := range seg.marks {
		if m.index > r.next {
			break
		}
		at = m
	}
	l.mu.Unlock()
	want := r.next
	r.seg = seg
	r.off = at.offset
	r.buf = nil
	for r.next = at.index; r.next < want; {
		if err := r.skip(end); err != nil {
			r.seg = nil
			r.next = want
			return 0, err
		}
	}
	return end, nil
}

// skip advances past one record without verifying its checksum. It also extends the segment's sparse index, which
// starts out empty for the segments of earlier processes.
func (r *Reader) skip(end uint64) error {
	size, err := r.recordSize(end)
	if err != nil {
		return err
	}
	r.log.mu.Lock()
	if n := len(r.seg.marks); n == 0 || r.seg.marks[n-1].offset < r.off {
		r.seg.addOffsetMark(r.next, r.off)
	}
	r.log.mu.Unlock()
	r.off += size
	r.next++
	return nil
}

// peek returns n bytes at off, reading ahead up to end.
func (r *Reader) peek(n, end uint64) ([]byte, error) {
	if r.off < r.from || r.buf == nil || r.off+n > r.from+uint64(len(r.buf)) {
		if n > end-r.off {
			return nil, r.corruptionError("it is truncated")
		}
		size := min(max(n, readAhead), end-r.off)
		if uint64(cap(r.buf)) < size {
			r.buf = make([]byte, size)
		}
		r.buf = r.buf[:size]
		r.from = r.off
		got, err := r.seg.readAt(r.buf, r.off)
		if uint64(got) < size {
			r.buf = nil
			return nil, r.readError(err)
		}
	}
	at := r.off - r.from
	return r.buf[at : at+n], nil
}

// checkPositionLocked returns ErrClosed if the log is closed, and ErrGone if the reader has lost its position. That happens if
// retention has removed the next entry to read, or if a truncation has removed the last entry that was read. The log's
// mutex must be held.
func (r *Reader) checkPositionLocked() error {
	l := r.log
	if l.closed {
		return ErrClosed
	}
	for _, index := range l.cuts[r.cuts:] {
		if r.next > index+1 {
			return fmt.Errorf("%w: entry %d was removed by a truncation of the log", ErrGone, r.next-1)
		}
	}
	r.cuts = len(l.cuts)
	if r.next < l.firstIndexLocked() {
		return fmt.Errorf("%w: entry %d was requested, and the oldest entry is %d", ErrGone, r.next, l.firstIndexLocked())
	}
	return nil
}

// readError classifies a short read: the segment was closed, or its file is damaged.
func (r *Reader) readError(err error) error {
	r.log.mu.Lock()
	defer r.log.mu.Unlock()
	if err := r.checkPositionLocked(); err != nil {
		return err
	}
	if errors.Is(err, errSegmentClosed) {
		return fmt.Errorf("%w: entry %d has been removed", ErrGone, r.next)
	}
	if err == nil || errors.Is(err, io.EOF) {
		return r.corruptionError("the file is truncated")
	}
	return fmt.Errorf("read log %s: %w", r.seg.path, err)
}
