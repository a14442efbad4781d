package replog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// A segment is one file: a header of headerSize bytes, followed by records. A record is, in little endian:
//
//   - magic, u32
//   - length of the body, u32
//   - CRC-32C of the remaining fields, u32
//   - synced offset, u64
//   - body
//
// The magic number and the CRC's initial value come from the log's salt, a random number that every header repeats. So
// when recovery searches for records after a corrupt one, it can't mistake a tenant's value for a record. An offset
// counts record bytes, without segment headers, over the whole life of the log, so offsets are comparable across
// segments. Each process starts a new segment and never appends to an older one. A later segment supersedes earlier
// ones from its first index on, which lets one rename truncate the log.
const (
	segmentMagic   = "ATOLLLOG"
	segmentVersion = 3 // Raised together with the store's row format version, because entries hold rows.
	segmentOldest  = 2
	headerSize     = 128
	historyMax     = 40
	sumAt          = 61 + historyMax
)

type segmentHeader struct {
	seq        uint64
	firstIndex uint64
	baseOffset uint64
	synced     uint64 // The offset up to which the log was fsynced when the segment was created.
	prevEpoch  uint64 // epoch of the entry before the first
	salt       salt   // A random number that is the same in all segments of a log.
	history    string
	prevSum    *uint32 // The Checksum of the entry before the first, or nil if it is unknown.
}

// salt is a random number, chosen once for each log, that determines the magic number and the checksum seed of its
// records. A tenant therefore can't store a value that recovery would mistake for a record.
type salt uint64

func (s salt) magic() uint32            { return uint32(s) | 1 } // Never zero, which a hole in a file would match.
func (s salt) checksum(b []byte) uint32 { return crc32.Update(uint32(s>>32), castagnoli, b) }

var (
	// ErrFormat is returned for a log of another version of the format.
	ErrFormat = errors.New("log has an unknown format")
	// ErrDamaged is returned when fsynced bytes of the log are broken or missing.
	ErrDamaged = errors.New("log is damaged")
	// errHeader means that a segment's header is incomplete or corrupt.
	errHeader = errors.New("segment header is corrupt")
)

func (h *segmentHeader) encode() []byte {
	b := make([]byte, headerSize)
	copy(b, segmentMagic)
	le := binary.LittleEndian
	le.PutUint32(b[8:], segmentVersion)
	for i, v := range [...]uint64{h.seq, h.firstIndex, h.baseOffset, h.synced, h.prevEpoch, uint64(h.salt)} {
		le.PutUint64(b[12+8*i:], v)
	}
	b[60] = byte(copy(b[61:61+historyMax], h.history))
	if h.prevSum != nil { // Earlier releases ignore these bytes.
		b[sumAt] = 1
		le.PutUint32(b[sumAt+1:], *h.prevSum)
	}
	le.PutUint32(b[headerSize-4:], Checksum(b[:headerSize-4]))
	return b
}

func decodeSegmentHeader(b []byte) (segmentHeader, error) {
	var h segmentHeader
	le := binary.LittleEndian
	if len(b) < 12 || string(b[:8]) != segmentMagic {
		return h, errHeader
	}
	// Check the version before the checksum, because another version may store the checksum elsewhere. Version 0 comes
	// from a torn write.
	if v := le.Uint32(b[8:]); (v < segmentOldest || v > segmentVersion) && v != 0 {
		return h, fmt.Errorf("%w: version %d, this program reads versions %d to %d", ErrFormat, v, segmentOldest, segmentVersion)
	}
	if len(b) < headerSize || le.Uint32(b[headerSize-4:]) != Checksum(b[:headerSize-4]) || b[60] > historyMax {
		return h, errHeader
	}
	f := func(i int) uint64 { return le.Uint64(b[12+8*i:]) }
	h.seq = f(0)
	h.firstIndex = f(1)
	h.baseOffset = f(2)
	h.synced = f(3)
	h.prevEpoch = f(4)
	h.salt = salt(f(5))
	h.history = string(b[61 : 61+int(b[60])])
	if b[sumAt] == 1 {
		h.prevSum = new(le.Uint32(b[sumAt+1:]))
	}
	return h, nil
}

// sealRecord fills the header of the record in rec, whose body starts at RecordHeader.
func sealRecord(rec []byte, s salt, synced uint64) {
	le := binary.LittleEndian
	le.PutUint32(rec, s.magic())
	le.PutUint32(rec[4:], uint32(len(rec)-RecordHeader))
	le.PutUint64(rec[12:], synced)
	le.PutUint32(rec[8:], s.checksum(rec[12:]))
}

// recordAt verifies the record at the start of b. It returns the record's length, and the offset up to which the log
// had been fsynced when the record was written.
func recordAt(b []byte, s salt) (length int, synced uint64, ok bool) {
	le := binary.LittleEndian
	if len(b) < RecordHeader+bodyFixed || le.Uint32(b) != s.magic() {
		return 0, 0, false
	}
	n := le.Uint32(b[4:])
	if n < bodyFixed || n > MaxBody || int(n) > len(b)-RecordHeader {
		return 0, 0, false
	}
	length = RecordHeader + int(n)
	if le.Uint32(b[8:]) != s.checksum(b[12:length]) {
		return 0, 0, false
	}
	return length, le.Uint64(b[12:]), true
}

// segment is an open segment file. The log's mutex guards the fields that change as it is written: end, last and marks.
type segment struct {
	segmentHeader
	using     sync.RWMutex // held shared while the file is read or fsynced, exclusively to close it
	closed    bool
	file      vfs.File
	path      string
	end       uint64 // offset after the last valid record
	last      uint64 // index of the last record; firstIndex-1 if there is none
	epoch     uint64 // The epoch of the last record, or prevEpoch if there is none.
	marks     []mark // A sparse index of the records. For a segment of an earlier process, it is built on demand.
	dirty     bool   // holds bytes that no fsync has covered
	fresh     bool   // The segment's directory entry isn't fsynced yet.
	writtenMS int64  // Unix milliseconds of the last write, for retention by age

	uncached uint64 // The offset up to which the file was evicted from the page cache.

	lastSum *uint32 // The checksum of the last entry, set once the segment is full. Guarded by Log.writeMu.
}

// mark is an entry of a segment's sparse index. There is one about every markEvery bytes.
type mark struct{ index, offset uint64 }

const markEvery = 64 << 10

// errSegmentClosed is returned for a segment that retention or a truncation has closed.
var errSegmentClosed = errors.New("log segment is closed")

func (s *segment) readAt(b []byte, offset uint64) (int, error) {
	s.using.RLock()
	defer s.using.RUnlock()
	if s.closed {
		return 0, errSegmentClosed
	}
	return s.file.ReadAt(b, s.fileOffset(offset))
}

// writeStep is the maximum size of one write call. For a larger write, the kernel searches for that much contiguous
// memory, which can take milliseconds: 4 MiB took up to 4 ms in one call, and 0.6 ms in four.
const writeStep = 1 << 20

// write appends a record, and returns the number of bytes written.
func (s *segment) write(rec []byte) (n int, err error) {
	for n < len(rec) && err == nil {
		var took int
		took, err = s.file.WriteAt(rec[n:min(len(rec), n+writeStep)], s.fileOffset(s.end)+int64(n))
		n += took
	}
	return n, err
}

// sync fsyncs the segment, unless it has been dropped and its content is no longer needed.
func (s *segment) sync() error {
	s.using.RLock()
	defer s.using.RUnlock()
	if s.closed {
		return nil
	}
	return s.file.SyncData()
}

func (s *segment) close() error {
	s.using.Lock()
	defer s.using.Unlock()
	if s.closed {
		return nil
	}
	s.closed = true
	return s.file.Close()
}

func (s *segment) fileOffset(offset uint64) int64 { return int64(offset-s.baseOffset) + headerSize }

func (s *segment) addOffsetMark(index, offset uint64) {
	if n := len(s.marks); n == 0 || offset-s.marks[n-1].offset >= markEvery {
		s.marks = append(s.marks, mark{index, offset})
	}
}

// readAll returns the record bytes of the file, from its header's end to the file's end.
func readAll(f vfs.File) ([]byte, error) {
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if info.Size() <= headerSize {
		return nil, nil
	}
	b := make([]byte, info.Size()-headerSize)
	n, err := f.ReadAt(b, headerSize)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return b[:n], nil
}
