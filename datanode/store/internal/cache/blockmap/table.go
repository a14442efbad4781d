package blockmap

import (
	"context"
	"errors"
	"io"
	"math"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/sstable/colblk"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// errUnsupported means that an sstable has a layout that only Pebble reads, or keys that would take too much memory.
var errUnsupported = errors.New("unsupported layout of an sstable")

// An sstable isn't loaded if its separators, or its range deletions, exceed 1/keyListShare of the memory limit. With very long keys,
// they can be as large as the sstable.
const keyListShare = 4

// table is what a Map holds of one sstable. It is immutable.
type table struct {
	usable   bool // If false, loading has failed, and the other fields are empty.
	checksum block.ChecksumType
	filter   []byte // Nil on the bottom level.
	// separators has a key for each data block, which is at least the block's last key, and at most the next block's first.
	separators keyList
	// offsets has the start of each data block, and then the end of the last one.
	offsets      []uint32
	rangeDeletes spans
}

// tableOverhead is the approximate memory of a table and its place in a view, without its arrays.
const tableOverhead = 400

func (t *table) bytes() int {
	return tableOverhead + cap(t.filter) + t.separators.bytes() + 4*cap(t.offsets) + t.rangeDeletes.bounds.bytes()
}

// findBlock returns the data block that has the newest entry of key, if the sstable has any.
func (t *table) findBlock(key []byte) (handle block.Handle, ok bool) {
	i, _ := t.separators.search(key)
	if i == len(t.separators.ends) {
		return block.Handle{}, false
	}
	return block.Handle{Offset: uint64(t.offsets[i]), Length: uint64(t.offsets[i+1]-t.offsets[i]) - block.TrailerLen}, true
}

// load reads an sstable's index, and its filter if withFilter is set. After a failure it returns a table that isn't usable. Pebble then
// reads that sstable, and reports any lasting error.
func (m *Map) load(info *pebble.SSTableInfo, withFilter bool) (t *table) {
	t = new(table)
	file, err := m.opts.Open(uint64(info.BackingSSTNum))
	if err != nil {
		return t
	}
	defer func() {
		_ = recover()    // Pebble panics for an unknown key schema, and for a malformed block.
		_ = file.Close() // The file was only read.
	}()
	loaded := &table{usable: true}
	if loaded.readFrom(&chunkedFile{File: file, size: int64(info.Size)}, &m.opts, withFilter) != nil {
		return t
	}
	return loaded
}

func (t *table) readFrom(file *chunkedFile, opts *Options, withFilter bool) error {
	readable, err := sstable.NewSimpleReadable(file)
	if err != nil {
		return err
	}
	options := sstable.ReaderOptions{Comparer: opts.Comparer, KeySchemas: sstable.MakeKeySchemas(keySchema(opts.Comparer))}
	reader, err := sstable.NewReader(context.Background(), readable, options)
	if err != nil {
		return err
	}
	defer func() { _ = reader.Close() }() // It only closes the file, which can't fail.
	layout, err := reader.Layout()
	if err != nil {
		return err
	}
	separateValues := reader.Attributes.Intersects(sstable.AttributeValueBlocks | sstable.AttributeBlobValues)
	if separateValues || !layout.Format.BlockColumnar() || readable.Size() > math.MaxUint32 {
		return errUnsupported
	}
	t.checksum = reader.BlockReader().ChecksumType()
	if handle, ok := layout.FilterByName("fullfilter." + bloom.FilterPolicy(0).Name()); ok && withFilter {
		if t.filter, err = new(blockReader).readAnySize(file, t.checksum, handle); err != nil {
			return err
		}
	}
	if err := t.readIndex(file, opts, layout.Data, layout.Index); err != nil {
		return err
	}
	t.rangeDeletes, err = readRangeDeletes(reader, opts)
	return err
}

func (t *table) readIndex(file io.ReaderAt, opts *Options, dataBlocks []block.HandleWithProperties, indexBlocks []block.Handle) error {
	t.offsets = make([]uint32, 1, len(dataBlocks)+1)
	for i, handle := range dataBlocks {
		if handle.Offset != uint64(t.offsets[i]) {
			return errUnsupported
		}
		t.offsets = append(t.offsets, uint32(handle.Offset+handle.Length+block.TrailerLen))
	}
	var blocks blockReader
	var iter colblk.IndexIter
	for _, handle := range indexBlocks {
		data, err := blocks.readAnySize(file, t.checksum, handle)
		if err != nil {
			return err
		}
		if err := iter.Init(opts.Comparer, data, sstable.NoTransforms); err != nil {
			return err
		}
		for ok := iter.First(); ok; ok = iter.Next() {
			t.separators.add(iter.Separator())
		}
		if len(t.separators.suffixes) > opts.BytesMax/keyListShare {
			return errUnsupported
		}
	}
	t.separators.compact()
	return nil
}

// readRangeDeletes is no method, because every user of package store would then compile Pebble's generic types (see its pebble_interfaces.go).
func readRangeDeletes(reader *sstable.Reader, opts *Options) (deletes spans, err error) {
	iter, err := reader.NewRawRangeDelIter(context.Background(), sstable.NoFragmentTransforms, sstable.NoReadEnv)
	if iter == nil {
		return spans{}, err
	}
	defer iter.Close()
	span, err := iter.First()
	for ; span != nil; span, err = iter.Next() {
		deletes.bounds.add(span.Start)
		deletes.bounds.add(span.End)
		if len(deletes.bounds.suffixes) > opts.BytesMax/keyListShare {
			return spans{}, errUnsupported
		}
	}
	deletes.bounds.compact()
	return deletes, err
}

// chunkBytes is the least that a chunkedFile reads at a time. It covers the index and the filter of a typical sstable.
const chunkBytes = 192 << 10

// chunkedFile combines the reads of the blocks at the end of an sstable, because lookups decline while new sstables are being loaded.
// It leaves closing to the owner of File.
type chunkedFile struct {
	vfs.File
	size    int64
	chunk   []byte
	chunkAt int64
}

// ReadAt implements vfs.File.
func (f *chunkedFile) ReadAt(p []byte, offset int64) (int, error) {
	end := offset + int64(len(p))
	if end > f.size {
		return f.File.ReadAt(p, offset)
	}
	if offset < f.chunkAt || end > f.chunkAt+int64(len(f.chunk)) {
		chunkEnd := min(max(end, offset+chunkBytes), f.size)
		f.chunkAt = max(min(offset, chunkEnd-chunkBytes), 0)
		size := int(chunkEnd - f.chunkAt)
		f.chunk = slices.Grow(f.chunk[:0], size)[:size]
		if _, err := f.File.ReadAt(f.chunk, f.chunkAt); err != nil {
			f.chunk = nil
			return 0, err
		}
	}
	return copy(p, f.chunk[offset-f.chunkAt:]), nil
}

// Close implements vfs.File.
func (*chunkedFile) Close() error { return nil }
