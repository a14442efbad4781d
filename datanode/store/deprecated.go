package store

import "github.com/atolldb/atoll/datanode/replog"

// Keeper is the former name of [CommitWaiter].
//
// Deprecated: Use CommitWaiter.
//
//go:fix inline
type Keeper = CommitWaiter

// ErrUnheard is the former name of [ErrPrimaryUnconfirmed].
//
// Deprecated: Use ErrPrimaryUnconfirmed.
var ErrUnheard = ErrPrimaryUnconfirmed

// Moment is the former name of [FreezePoint].
//
// Deprecated: Use FreezePoint.
//
//go:fix inline
type Moment = FreezePoint

// Look is the former name of [ChecksumSnapshot].
//
// Deprecated: Use ChecksumSnapshot.
//
//go:fix inline
type Look = ChecksumSnapshot

// PlaceOf is the former name of [DescribeRow].
//
// Deprecated: Use DescribeRow.
//
//go:fix inline
func PlaceOf(row []byte) (namespace uint64, text string) { return DescribeRow(row) }

// ErrNotAside is the former name of [ErrNotDetached].
//
// Deprecated: Use ErrNotDetached.
var ErrNotAside = ErrNotDetached

// Aside is the former name of [DetachedFlush].
//
// Deprecated: Use DetachedFlush.
//
//go:fix inline
type Aside = DetachedFlush

// AsideDatabase is the former name of [DetachedDatabase].
//
// Deprecated: Use DetachedDatabase.
//
//go:fix inline
type AsideDatabase = DetachedDatabase

// MaxAheadBytes is the former name of [MaxSpillBytes].
//
// Deprecated: Use MaxSpillBytes.
//
//go:fix inline
const MaxAheadBytes = MaxSpillBytes

// ExpectedNameMax is the former name of [PrefetchNameMax].
//
// Deprecated: Use PrefetchNameMax.
//
//go:fix inline
const ExpectedNameMax = PrefetchNameMax

// Door is the former name of [ReaderEpoch].
//
// Deprecated: Use ReaderEpoch.
//
//go:fix inline
type Door = ReaderEpoch

// Run is the former name of [TxOptions].
//
// Deprecated: Use TxOptions.
//
//go:fix inline
type Run = TxOptions

// MaxRunBytes is the former name of [MaxTxBytes].
//
// Deprecated: Use MaxTxBytes.
//
//go:fix inline
const MaxRunBytes = MaxTxBytes

// Reading is the former name of [Stats].
//
// Deprecated: Use Stats.
//
//go:fix inline
type Reading = Stats

// AppendOnly is the former name of [AppendNamespaceEntry].
//
// Deprecated: Use AppendNamespaceEntry.
//
//go:fix inline
func AppendOnly(rec []byte, e *replog.Entry, namespace uint64) ([]byte, error) {
	return AppendNamespaceEntry(rec, e, namespace)
}

// ErrHeld is the former name of [ErrImporting].
//
// Deprecated: Use ErrImporting.
var ErrHeld = ErrImporting
