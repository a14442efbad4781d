package store

import (
	"context"
	"io"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// The interfaces in this file have one implementation each, and exist to save compile time. When a package mentions a type, Go
// compiles the methods of every generic type that can be reached from it, also through unexported fields and the signatures of
// unexported methods. pebble.DB reaches about 900 such functions, and some 70 packages mention Store or Tx. So no field or method of
// these may name Pebble's DB, Iterator, caches or sstable writer. TestGenericsStayInside checks that.

// database is the part of pebble.DB that the store uses.
type database interface {
	Get(key []byte) ([]byte, io.Closer, error)
	// NewIter takes the options by value, because a pointer that is passed through an interface would be allocated.
	NewIter(pebble.IterOptions) (iterator, error)
	NewSnapshot() io.Closer
	// NewTableWriter returns a writer of an sstable for Ingest. Closing it closes f.
	NewTableWriter(f vfs.File) sstableWriter
	Ingest(ctx context.Context, paths []string) error
	AsyncFlush() (<-chan struct{}, error)
	Compact(ctx context.Context, start, end []byte, parallelize bool) error
	Checkpoint(dir string, opts ...pebble.CheckpointOption) error
	SSTables(opts ...pebble.SSTablesOption) ([][]pebble.SSTableInfo, error)
	EstimateDiskUsage(start, end []byte) (uint64, error)
	Metrics() *pebble.Metrics
	Close() error
}

// iterator is the part of pebble.Iterator that the store uses.
type iterator interface {
	SetBounds(lower, upper []byte)
	SeekGE(key []byte) bool
	SeekPrefixGE(key []byte) bool
	First() bool
	Last() bool
	Next() bool
	Prev() bool
	Key() []byte
	Value() []byte
	ValueAndErr() ([]byte, error)
	LazyValue() pebble.LazyValue
	Error() error
	Stats() pebble.IteratorStats
	Clone() (iterator, error)
	Close() error
}

// sstableWriter is the part of sstable.Writer that the store uses.
type sstableWriter interface {
	Set(key, value []byte) error
	Delete(key []byte) error
	DeleteRange(start, end []byte) error
	EstimatedSize() uint64
	Close() error
}

// blockCache is the part of pebble.Cache from which the store's own caches borrow memory.
type blockCache interface {
	MaxSize() int64
	Reserve(bytes int) (release func())
}

type pebbleDB struct {
	*pebble.DB
	tableOptions sstable.WriterOptions
}

func (db *pebbleDB) NewIter(o pebble.IterOptions) (iterator, error) {
	return wrapIterator(db.DB.NewIter(&o))
}

func (db *pebbleDB) NewSnapshot() io.Closer { return db.DB.NewSnapshot() }

func (db *pebbleDB) NewTableWriter(f vfs.File) sstableWriter {
	return pebbleWriter{sstable.NewWriter(objstorageprovider.NewFileWritable(f), db.tableOptions)}
}

// pebbleIterator consists of one pointer, so storing it in an interface allocates nothing.
type pebbleIterator struct{ *pebble.Iterator }

func wrapIterator(it *pebble.Iterator, err error) (iterator, error) {
	if err != nil {
		return nil, err
	}
	return pebbleIterator{it}, nil
}

func (it pebbleIterator) Clone() (iterator, error) {
	return wrapIterator(it.Iterator.Clone(pebble.CloneOptions{}))
}

type pebbleWriter struct{ *sstable.Writer }

func (w pebbleWriter) EstimatedSize() uint64 { return w.Raw().EstimatedSize() }
