package store

import (
	"errors"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// yieldBytes is the number of sstable bytes that are built, or written, between two calls of Options.Yield.
const yieldBytes = 64 << 10

// yieldSkipRatio makes a flush or compaction run for as long as its last yield took, before it yields again. Beside many
// busy loaders, compactions would otherwise hardly run, and the growing L0 would slow the loaders further.
const yieldSkipRatio = 1

// yieldReads is the number of sequential block reads between two calls of Options.Yield.
const yieldReads = 16

// yieldingReader yields the CPU after every yieldReads reads. Yielding on writes isn't enough, because a compaction of
// deleted rows may write nothing for many milliseconds.
type yieldingReader struct {
	vfs.File
	yield func()
	reads atomic.Uint32
}

// ReadAt implements vfs.File.
func (f *yieldingReader) ReadAt(p []byte, offset int64) (int, error) {
	if f.reads.Add(1)%yieldReads == 0 {
		f.yield()
	}
	return f.File.ReadAt(p, offset)
}

// yielder is a block property collector that collects nothing. It is only a hook that makes flushes and compactions
// yield the CPU after every few blocks that they fill. They would otherwise run for many milliseconds without a pause,
// because another goroutine does their file writes.
type yielder struct {
	yield  func()
	blocks int
}

// Name implements pebble.BlockPropertyCollector, as do the methods below.
func (*yielder) Name() string { return "atoll.yielder" }

// AddPointKey does nothing.
func (*yielder) AddPointKey(pebble.InternalKey, []byte) error { return nil }

// AddRangeKeys does nothing.
func (*yielder) AddRangeKeys(sstable.Span) error { return nil }

// AddCollectedWithSuffixReplacement is never called: keys have no suffixes.
func (*yielder) AddCollectedWithSuffixReplacement(_, _, _ []byte) error { return errors.ErrUnsupported }

// SupportsSuffixReplacement returns false.
func (*yielder) SupportsSuffixReplacement() bool { return false }

// FinishDataBlock yields the CPU once per yieldBytes of blocks.
func (y *yielder) FinishDataBlock(buf []byte) ([]byte, error) {
	y.blocks++
	if y.blocks%(yieldBytes/blockBytes) == 0 {
		y.yield()
	}
	return buf, nil
}

// AddPrevDataBlockToIndexBlock does nothing.
func (*yielder) AddPrevDataBlockToIndexBlock() {}

// FinishIndexBlock adds nothing.
func (*yielder) FinishIndexBlock(buf []byte) ([]byte, error) { return buf, nil }

// FinishTable adds nothing.
func (*yielder) FinishTable(buf []byte) ([]byte, error) { return buf, nil }
