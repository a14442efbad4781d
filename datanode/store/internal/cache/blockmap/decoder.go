package blockmap

import (
	"bytes"
	"errors"
	"io"
	"math"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/sstable/colblk"
)

// blockBytesMax is the size of the largest data block that a lookup reads, both before and after decompression.
const blockBytesMax = 16 << 10

// errLargeBlock means that a block would exceed its limit after decompression.
var errLargeBlock = errors.New("the block is too large")

// keySchema returns the layout of keys in data blocks that Pebble uses by default. An sstable names its schema, and one with
// another name isn't loaded.
func keySchema(comparer *pebble.Comparer) *colblk.KeySchema {
	const bundleSize = 16
	return new(colblk.DefaultKeySchema(comparer, bundleSize))
}

// blockReader reads blocks into buffers that it reuses.
type blockReader struct {
	stored, decompressed []byte
}

// read returns a block's contents, which are valid until the next call, and have at most bytesMax bytes if they were compressed.
func (r *blockReader) read(file io.ReaderAt, checksum block.ChecksumType, handle block.Handle, bytesMax int) ([]byte, error) {
	size := int(handle.Length) + block.TrailerLen
	r.stored = slices.Grow(r.stored[:0], size)[:size]
	if _, err := file.ReadAt(r.stored, int64(handle.Offset)); err != nil {
		return nil, err
	}
	if err := block.ValidateChecksum(checksum, r.stored, handle); err != nil {
		return nil, err
	}
	data := r.stored[:handle.Length]
	compression := block.CompressionIndicator(r.stored[handle.Length])
	if compression == block.NoCompressionIndicator {
		return data, nil
	}
	size, err := block.DecompressedLen(compression, data)
	if err != nil {
		return nil, err
	}
	if size > bytesMax {
		return nil, errLargeBlock
	}
	r.decompressed = slices.Grow(r.decompressed[:0], size)[:size]
	return r.decompressed, block.DecompressInto(compression, data, r.decompressed)
}

// readAnySize is like read, without a limit.
func (r *blockReader) readAnySize(file io.ReaderAt, checksum block.ChecksumType, handle block.Handle) ([]byte, error) {
	return r.read(file, checksum, handle, math.MaxInt)
}

// finding is what a data block says about a key.
type finding uint8

const (
	rowUnknown finding = iota // The block can't be read, or its entry needs Pebble.
	rowNotInBlock
	rowDeleted
	rowSet
)

// decoder finds rows in data blocks.
type decoder struct {
	blocks  blockReader
	schema  *colblk.KeySchema
	columns colblk.DataBlockDecoder
	iter    colblk.DataBlockIter
}

func newDecoder(comparer *pebble.Comparer) *decoder {
	d := &decoder{schema: keySchema(comparer)}
	d.iter.InitOnce(d.schema, comparer, nil) // The sstables that are loaded have all values in their data blocks.
	return d
}

// readRow finds the newest entry of a key in a data block, and gives the file back. The value is valid until the next call.
func (d *decoder) readRow(file *sharedFile, checksum block.ChecksumType, handle block.Handle, key []byte) ([]byte, finding) {
	defer file.giveBack()
	data, err := d.blocks.read(file.File, checksum, handle, blockBytesMax)
	if err != nil {
		return nil, rowUnknown
	}
	d.columns.Init(d.schema, data)
	if err := d.iter.Init(&d.columns, sstable.NoTransforms); err != nil {
		return nil, rowUnknown
	}
	entry := d.iter.SeekGE(key, 0)
	if entry == nil || !bytes.Equal(entry.K.UserKey, key) {
		return nil, rowNotInBlock
	}
	switch entry.Kind() {
	case pebble.InternalKeyKindSet, pebble.InternalKeyKindSetWithDelete:
		return entry.InPlaceValue(), rowSet
	case pebble.InternalKeyKindDelete, pebble.InternalKeyKindDeleteSized:
		return nil, rowDeleted
	}
	return nil, rowUnknown
}
