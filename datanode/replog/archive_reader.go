package replog

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"

	"github.com/atolldb/atoll/datanode/diskfile"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Files gives read access to segment files that no Log has open: the hard links that HardLinkSegments made, or copies of them. The
// last segment may still be growing.
type Files struct {
	fs   vfs.FS
	segs []segmentFile // Ascending, without the segments that a later one supersedes.
}

type segmentFile struct {
	segmentHeader
	path       string
	superseded []string // The paths of the earlier segments that this one hides, such as those left by a truncation.
}

// Span is a contiguous range of entries.
type Span struct {
	History     string // The ID of the log's history as of the entry before First.
	First, Last uint64 // Entry indexes, inclusive.
	FromMS      int64  // The time of the first entry, in Unix milliseconds on its primary.
	ToMS        int64  // The time of the last entry.
}

// OpenFiles reads the headers of the segments in dir. It skips segments with an incomplete header, which have no
// entries.
func OpenFiles(f vfs.FS, dir string) (*Files, error) {
	names, err := f.List(dir)
	if err != nil {
		return nil, fmt.Errorf("list log segments: %w", err)
	}
	slices.Sort(names)
	l := &Files{fs: f}
	for _, name := range names {
		if !IsSegment(name) {
			continue
		}
		s := segmentFile{path: f.PathJoin(dir, name)}
		s.segmentHeader, err = readHeader(f, s.path)
		if errors.Is(err, errHeader) || errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", s.path, err)
		}
		for n := len(l.segs); n > 0 && l.segs[n-1].firstIndex >= s.firstIndex; n-- {
			old := l.segs[n-1]
			s.superseded = append(append(s.superseded, old.superseded...), old.path)
			l.segs = l.segs[:n-1]
		}
		l.segs = append(l.segs, s)
	}
	return l, nil
}

func readHeader(f vfs.FS, path string) (segmentHeader, error) {
	file, err := f.Open(path)
	if err != nil {
		return segmentHeader{}, err
	}
	b := make([]byte, headerSize)
	n, err := file.ReadAt(b, 0)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	err = errors.Join(err, file.Close())
	if err != nil {
		return segmentHeader{}, err
	}
	return decodeSegmentHeader(b[:n])
}

// Spans returns the contiguous ranges of entries, oldest first. It reads the first entry of most segments. It reads a
// segment completely if it is one of the last two, or is followed by a gap.
func (l *Files) Spans(ctx context.Context) ([]Span, error) {
	var list []Span
	var e Entry
	joined := false // Whether this segment continues the previous one.
	for i, s := range l.segs {
		if !joined {
			list = append(list, Span{History: s.history, First: s.firstIndex, Last: s.firstIndex - 1})
		}
		span := &list[len(list)-1]
		whole, err := l.reachesNextSegment(i)
		if err != nil {
			return nil, err
		}
		err = s.read(ctx, l.fs, l.lastIndexOf(i), func(body []byte) error {
			if err := e.Decode(body); err != nil {
				return err
			}
			if span.Last < span.First {
				span.FromMS = e.TimeMS
			}
			// The last two segments are always read to the end, because the very last segment may be empty.
			span.Last = e.Index
			span.ToMS = e.TimeMS
			if whole && i+2 < len(l.segs) {
				return errStopReading
			}
			return nil
		})
		if err != nil && !errors.Is(err, errStopReading) {
			return nil, err
		}
		joined = whole
		if whole {
			span.Last = l.segs[i+1].firstIndex - 1
		} else if i+1 < len(l.segs) {
			joined = span.Last+1 == l.segs[i+1].firstIndex
		}
	}
	return slices.DeleteFunc(list, func(s Span) bool { return s.Last < s.First }), nil
}

// errStopReading is returned by a callback to end a read early.
var errStopReading = errors.New("stop reading")

// lastIndexOf returns the highest entry index that is valid in segment i. Any later entries in its file were truncated, and the
// next segment replaces them.
func (l *Files) lastIndexOf(i int) uint64 {
	if i+1 < len(l.segs) {
		return l.segs[i+1].firstIndex - 1
	}
	return ^uint64(0)
}

// reachesNextSegment reports whether the file of segment i is large enough to reach the start of the next segment.
func (l *Files) reachesNextSegment(i int) (bool, error) {
	if i+1 == len(l.segs) {
		return false, nil
	}
	info, err := l.fs.Stat(l.segs[i].path)
	if err != nil {
		return false, fmt.Errorf("stat log segment: %w", err)
	}
	next := l.segs[i+1].baseOffset
	return next >= l.segs[i].baseOffset && uint64(info.Size()) >= next-l.segs[i].baseOffset+headerSize, nil
}

// ReadEntries calls take with the body of each entry after the given index, in order. take must not retain the body. Read
// returns nil at the end of the files, ErrGone at a gap, *Damage if an entry fails its checksum, or the error of take.
func (l *Files) ReadEntries(ctx context.Context, after uint64, take func(body []byte) error) error {
	next := after + 1
	for i, s := range l.segs {
		if l.lastIndexOf(i) < next {
			continue
		}
		if s.firstIndex > next {
			return fmt.Errorf("%w: entry %d is missing, the next available entry is %d", ErrGone, next, s.firstIndex)
		}
		whole, err := l.reachesNextSegment(i)
		if err != nil {
			return err
		}
		err = s.read(ctx, l.fs, l.lastIndexOf(i), func(body []byte) error {
			if BodyIndex(body) < next {
				return nil
			}
			next++
			return take(body)
		})
		if err != nil {
			return err
		}
		if whole && next != l.lastIndexOf(i)+1 {
			return &Damage{s.path, -1, fmt.Sprintf("entry %d can't be read", next)}
		}
	}
	return nil
}

// read calls take for the segment's entries up to index last. It stops without an error at the first invalid record.
func (s *segmentFile) read(ctx context.Context, f vfs.FS, last uint64, take func(body []byte) error) (err error) {
	file, err := f.Open(s.path, vfs.SequentialReadsOption)
	if err != nil {
		return fmt.Errorf("open log segment: %w", err)
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	info, err := file.Stat()
	if err != nil {
		return fmt.Errorf("read log segment: %w", err)
	}
	in := bufio.NewReaderSize(io.NewSectionReader(file, headerSize, max(info.Size()-headerSize, 0)), readAhead)
	left := info.Size() - headerSize
	var rec []byte
	for next := s.firstIndex; next <= last; next++ {
		if next%1024 == 0 && ctx.Err() != nil {
			return ctx.Err()
		}
		rec = slices.Grow(rec[:0], RecordHeader)[:RecordHeader]
		if _, err := io.ReadFull(in, rec); err != nil {
			return ignoreEOF(err)
		}
		size := int64(binary.LittleEndian.Uint32(rec[4:])) + RecordHeader
		left -= size
		if left < 0 || size > RecordHeader+MaxBody {
			return nil
		}
		rec = slices.Grow(rec, int(size)-RecordHeader)[:size]
		if _, err := io.ReadFull(in, rec[RecordHeader:]); err != nil {
			return ignoreEOF(err)
		}
		if _, _, ok := recordAt(rec, s.salt); !ok || BodyIndex(rec[RecordHeader:]) != next {
			return nil
		}
		if err := take(rec[RecordHeader:]); err != nil {
			return err
		}
	}
	return nil
}

// ignoreEOF returns nil for the end of a file, and wraps any other read error.
func ignoreEOF(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return nil
	}
	return fmt.Errorf("read log segment: %w", err)
}

// Prune removes the segments whose entries are all at or below an index, oldest first. Before it removes a segment, it
// durably removes the segments that this one supersedes. Otherwise the next OpenFiles would serve their truncated
// entries.
func (l *Files) Prune(index uint64) error {
	for len(l.segs) > 1 && l.segs[1].firstIndex <= index+1 {
		s := l.segs[0]
		if len(s.superseded) > 0 {
			if err := l.remove(s.superseded...); err != nil {
				return err
			}
			if err := diskfile.SyncDir(l.fs, l.fs.PathDir(s.path)); err != nil {
				return err
			}
		}
		if err := l.remove(s.path); err != nil {
			return err
		}
		l.segs = l.segs[1:]
	}
	return nil
}

func (l *Files) remove(paths ...string) error {
	for _, path := range paths {
		if err := l.fs.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove log segment: %w", err)
		}
	}
	return nil
}
