package store

import (
	"errors"

	"github.com/atolldb/atoll/datanode/store/internal/disk/compaction"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Pebble reads and writes sstables one block at a time. With blocks of 4 KiB, those system calls take half of a compaction's
// processor time, so the files here combine them.
const (
	tableWriteBytes = 128 << 10
	tableReadBytes  = 64 << 10
)

// tableFile is a new sstable. Its writes are buffered, and its fsyncs don't wait for the log.
type tableFile struct {
	logFirstFile
	output  *compaction.Output
	pending []byte
	err     error // The first failed write.
	closed  bool
}

// Write implements vfs.File.
func (f *tableFile) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0 && f.err == nil; {
		n := min(len(rest), tableWriteBytes-len(f.pending))
		f.pending = append(f.pending, rest[:n]...)
		rest = rest[n:]
		if len(f.pending) == tableWriteBytes {
			f.writePending()
		}
	}
	if f.err != nil {
		return 0, f.err
	}
	return len(p), nil
}

func (f *tableFile) writePending() {
	if len(f.pending) > 0 && f.err == nil {
		f.err = f.output.Admit(len(f.pending))
	}
	if len(f.pending) > 0 && f.err == nil {
		_, f.err = f.logFirstFile.Write(f.pending)
	}
	f.pending = f.pending[:0]
}

// Sync implements vfs.File.
func (f *tableFile) Sync() error { return f.writeAndSync(f.File.Sync) }

// SyncData implements vfs.File.
func (f *tableFile) SyncData() error { return f.writeAndSync(f.File.SyncData) }

func (f *tableFile) writeAndSync(sync func() error) error {
	f.writePending()
	if f.err != nil { // Unlike a failed fsync, this isn't fatal.
		// Pebble doesn't close a file after a failed Sync. It would keep its space after its removal.
		return f.Close()
	}
	return f.fs.checkSync(sync())
}

// Close implements vfs.File.
func (f *tableFile) Close() error {
	if f.closed {
		return f.err
	}
	f.writePending()
	f.closed = true
	return errors.Join(f.err, f.File.Close())
}

// readAheadFile is an sstable that one iterator has opened for a long sequential read. It isn't safe for concurrent use.
type readAheadFile struct {
	vfs.File
	next       int64 // The end of the last read.
	sequential int   // The bytes that were read without a gap, up to next.
	buffer     []byte
	bufferAt   int64
}

// ReadAt implements vfs.File.
func (f *readAheadFile) ReadAt(p []byte, offset int64) (int, error) {
	if offset != f.next {
		f.sequential = 0
	}
	f.next = offset + int64(len(p))
	f.sequential += len(p)
	if !f.buffered(offset) && f.sequential > tableReadBytes && len(p) < tableReadBytes/4 {
		if f.buffer == nil {
			f.buffer = make([]byte, tableReadBytes)
		}
		n, _ := f.File.ReadAt(f.buffer[:tableReadBytes], offset) // If an error concerns p, the read below gets it again.
		f.buffer = f.buffer[:n]
		f.bufferAt = offset
	}
	if f.buffered(offset) {
		return copy(p, f.buffer[offset-f.bufferAt:]), nil
	}
	return f.File.ReadAt(p, offset)
}

// buffered reports whether the buffer has the bytes from offset to f.next.
func (f *readAheadFile) buffered(offset int64) bool {
	return offset >= f.bufferAt && f.next <= f.bufferAt+int64(len(f.buffer))
}
