package store

import "github.com/atolldb/atoll/datanode/replog"

// Deprecated: Use CommitWaiter.
//
//go:fix inline
type Keeper = CommitWaiter

// Deprecated: Use ErrPrimaryUnconfirmed.
var ErrUnheard = ErrPrimaryUnconfirmed

// Deprecated: Use FreezePoint.
//
//go:fix inline
type Moment = FreezePoint

// Deprecated: Use ChecksumSnapshot.
//
//go:fix inline
type Look = ChecksumSnapshot

// Deprecated: Use DescribeRow.
//
//go:fix inline
func PlaceOf(row []byte) (namespace uint64, text string) { return DescribeRow(row) }

// Deprecated: Use ErrNotDetached.
var ErrNotAside = ErrNotDetached

// Deprecated: Use DetachedFlush.
//
//go:fix inline
type Aside = DetachedFlush

// Deprecated: Use DetachedDatabase.
//
//go:fix inline
type AsideDatabase = DetachedDatabase

// Deprecated: Use MaxSpillBytes.
//
//go:fix inline
const MaxAheadBytes = MaxSpillBytes

// Deprecated: Use PrefetchNameMax.
//
//go:fix inline
const ExpectedNameMax = PrefetchNameMax

// Deprecated: Use ReaderEpoch.
//
//go:fix inline
type Door = ReaderEpoch

// Deprecated: Use TxOptions.
//
//go:fix inline
type Run = TxOptions

// Deprecated: Use MaxTxBytes.
//
//go:fix inline
const MaxRunBytes = MaxTxBytes

// Deprecated: Use Stats.
//
//go:fix inline
type Reading = Stats

// Deprecated: Use AppendNamespaceEntry.
//
//go:fix inline
func AppendOnly(rec []byte, e *replog.Entry, namespace uint64) ([]byte, error) {
	return AppendNamespaceEntry(rec, e, namespace)
}

// Deprecated: Use ErrImporting.
var ErrHeld = ErrImporting

// MemTablesBytes returns the memory that Pebble's memtables may take from the block cache.
//
// Deprecated: Rows bypass the memtables, so the result is small and doesn't depend on the write buffer.
func MemTablesBytes(int) int64 { return 2 * memTableBytes }

// Deprecated: Use Settled with the durability Local.
func (s *Store) SyncTo(index uint64) error { return s.Settled(index, Local) }

// Dragging returns false.
//
// Deprecated: Scans don't get slower as a transaction's write set grows.
func (tx *Tx) Dragging() bool { return false }

// DragsAfter returns false.
//
// Deprecated: Scans don't get slower as a transaction's write set grows.
func (tx *Tx) DragsAfter(int) bool { return false }
