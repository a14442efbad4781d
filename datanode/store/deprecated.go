package store

import (
	"context"
	"iter"

	"github.com/atolldb/atoll/datanode/internal/storage/evict"
	"github.com/atolldb/atoll/datanode/replog"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/cockroachdb/pebble/v2/batchrepr"
)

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

// Deprecated: Use WaitDurable with the durability Local.
func (s *Store) SyncTo(index uint64) error { return s.WaitDurable(index, Local) }

// Dragging returns false.
//
// Deprecated: Scans don't get slower as a transaction's write set grows.
func (tx *Tx) Dragging() bool { return false }

// DragsAfter returns false.
//
// Deprecated: Scans don't get slower as a transaction's write set grows.
func (tx *Tx) DragsAfter(int) bool { return false }

// Deprecated: Use SetCommitWaiter.
func (s *Store) KeptBy(k CommitWaiter) { s.SetCommitWaiter(k) }

// Deprecated: Use SetNextCommitWaiter.
func (s *Store) KeptNextBy(k CommitWaiter) { s.SetNextCommitWaiter(k) }

// Deprecated: Use HasWriteQuorum.
func (s *Store) Takes(d Durability) bool { return s.HasWriteQuorum(d) }

// Deprecated: Use AwaitingReplicas.
func (s *Store) Gathers(d Durability) bool { return s.AwaitingReplicas(d) }

// Deprecated: Use CheckFilesPresent.
func (s *Store) Lost() error { return s.CheckFilesPresent() }

// Deprecated: Use NewRestoreStage.
func (s *Store) Stage(namespace, versions, revision uint64) *Stage {
	return s.NewRestoreStage(namespace, versions, revision)
}

// Deprecated: Use EachChange.
func (s *Store) Edits(e *replog.Entry, yield func(Edit) bool) error { return s.EachChange(e, yield) }

// Deprecated: Use WaitDurable.
func (s *Store) Settled(index uint64, d Durability) error { return s.WaitDurable(index, d) }

// Deprecated: Use IsDurable.
func (s *Store) IsSettled(index uint64, d Durability) bool { return s.IsDurable(index, d) }

// Deprecated: Use SetCopyState.
func (s *Store) SetCopy(namespace, revision uint64, from, to placement.Copy) error {
	return s.SetCopyState(namespace, revision, from, to)
}

// Deprecated: Use CopyState.
func (s *Store) Copy(namespace uint64) placement.Copy { return s.CopyState(namespace) }

// Deprecated: Use MovedNamespaces.
func (s *Store) Copies() (ids []uint64) { return s.MovedNamespaces() }

// Deprecated: Use ImportingNamespaces.
func (s *Store) Importing() []uint64 { return s.ImportingNamespaces() }

// Deprecated: Use ReclaimedNamespaces.
func (s *Store) Purged() []uint64 { return s.ReclaimedNamespaces() }

// Deprecated: Use NewChecksumSnapshot.
func (s *Store) Look(namespace uint64, at func(index uint64) bool) (*ChecksumSnapshot, error) {
	return s.NewChecksumSnapshot(namespace, at)
}

// Deprecated: Use RoleChangeOrClosePending.
func (s *Store) Awaited() bool { return s.RoleChangeOrClosePending() }

// Deprecated: Use WatchRole.
func (s *Store) Duty() (Role, <-chan struct{}) { return s.WatchRole() }

// Deprecated: Use TotalCounters.
func (s *Store) Total() Counters { return s.TotalCounters() }

// Deprecated: Use WatchCounts.
func (s *Store) Watches(namespace uint64) (sessions, keys int) { return s.WatchCounts(namespace) }

// Deprecated: Use SetReadOnlyIfCorrupt.
func (s *Store) NoteDamage(err error) { s.SetReadOnlyIfCorrupt(err) }

// Deprecated: Use SetDurability.
func (n *Namespace) Promise(d Durability, revision uint64) { n.SetDurability(d, revision) }

// Deprecated: Use UndoableFlushDBs.
func (n *Namespace) Aside() []DetachedFlush { return n.UndoableFlushDBs() }

// Deprecated: Use CopyState.
func (n *Namespace) Copy() placement.Copy { return n.CopyState() }

// Deprecated: Use FunctionIndex.
func (n *Namespace) Derived() any { return n.FunctionIndex() }

// Deprecated: Use IsImporting.
func (n *Namespace) Held() bool { return n.IsImporting() }

// Deprecated: Use SetEvictionTracker.
func (n *Namespace) Track(t *evict.Tracker) { n.SetEvictionTracker(t) }

// Deprecated: Use BeginSnapshot.
func (n *Namespace) Still(tx *Tx) error { return n.BeginSnapshot(tx) }

// Deprecated: Use DependencyIndex.
func (tx *Tx) RestsOn() uint64 { return tx.DependencyIndex() }

// Deprecated: Use UndoableFlushDBs.
func (tx *Tx) Aside() []DetachedFlush { return tx.UndoableFlushDBs() }

// Deprecated: Use AttachKeyspaces.
func (tx *Tx) Adopt(list []DetachedDatabase) error { return tx.AttachKeyspaces(list) }

// Deprecated: Use AttachRestoreStage.
func (tx *Tx) AdoptStage(g *Stage) error { return tx.AttachRestoreStage(g) }

// Deprecated: SubRows caches ranges by itself.
const PageElements = 32

// Deprecated: SubRows caches ranges by itself.
func (tx *Tx) CanUseListPageCache(db DB, key []byte) bool { return false }

// Deprecated: Use SubRows. EachCachedListElement finds no page, and leaves all elements to the caller's scan.
func (tx *Tx) EachCachedListElement(db DB, key []byte, version, from uint64, n int64, fn func(value []byte) bool) {
}

// Deprecated: SubRows caches ranges by itself.
func (tx *Tx) Paged(db DB, key []byte) bool { return tx.CanUseListPageCache(db, key) }

// Deprecated: Use SubRows.
func (tx *Tx) Elements(db DB, key []byte, version, from uint64, n int64, fn func(value []byte) bool) {
	tx.EachCachedListElement(db, key, version, from, n, fn)
}

// Deprecated: Use PlacementError.
func (tx *Tx) Refused() error { return tx.PlacementError() }

// Deprecated: Use FunctionsDB.
func (tx *Tx) Functions() DB { return tx.FunctionsDB() }

// Deprecated: Use FunctionIndex.
func (tx *Tx) Derived() any { return tx.FunctionIndex() }

// Deprecated: Use SetFunctionIndex.
func (tx *Tx) Derive(v any) { tx.SetFunctionIndex(v) }

// Deprecated: Use MarkImport.
func (tx *Tx) Imports(still bool) { tx.MarkImport(still) }

// Deprecated: Use ExpirySuspended.
func (tx *Tx) Still() bool { return tx.ExpirySuspended() }

// Deprecated: Use LockReleased.
func (tx *Tx) Freed() <-chan struct{} { return tx.LockReleased() }

// Deprecated: Use HoldsExclusive.
func (tx *Tx) Locks(hash uint64) bool { return tx.HoldsExclusive(hash) }

// Deprecated: Use HoldsLock.
func (tx *Tx) Holds(hash uint64) bool { return tx.HoldsLock(hash) }

// Deprecated: Use BlocksKey.
func (tx *Tx) Bars(hash uint64, write bool) bool { return tx.BlocksKey(hash, write) }

// Deprecated: Use ShouldEndSoon.
func (tx *Tx) Awaited() bool { return tx.ShouldEndSoon() }

// Deprecated: Use IsExclusive.
func (tx *Tx) Alone() bool { return tx.IsExclusive() }

// Deprecated: Use AllowGrowth.
func (tx *Tx) Adds() { tx.AllowGrowth() }

// Deprecated: Use StartTime.
func (tx *Tx) Clock() int64 { return tx.StartTime() }

// Deprecated: Use SetEvictionTracker.
func (tx *Tx) Track(t *evict.Tracker) { tx.SetEvictionTracker(t) }

// Deprecated: Use ChargeBuffer.
func (tx *Tx) Hold(n int) { tx.ChargeBuffer(n) }

// Deprecated: Use ChargeWorking.
func (tx *Tx) Use(n int) { tx.ChargeWorking(n) }

// Deprecated: Use ChargeUntilEnd.
func (tx *Tx) Keep(n int) { tx.ChargeUntilEnd(n) }

// Deprecated: Use AddSize.
func (tx *Tx) Count(n int) { tx.AddSize(n) }

// Deprecated: Use RetainedBytes.
func (tx *Tx) Held() int { return tx.RetainedBytes() }

// Deprecated: Use QueuePrefetch.
func (tx *Tx) Expect(db DB, key []byte) { tx.QueuePrefetch(db, key) }

// Deprecated: Use QueueMemberPrefetch.
func (tx *Tx) ExpectMember(db DB, key []byte, version uint64, name []byte) {
	tx.QueueMemberPrefetch(db, key, version, name)
}

// Deprecated: Use Prefetch.
func (tx *Tx) Gather() { tx.Prefetch() }

// Deprecated: Use RecordExpiredFields.
func (tx *Tx) FieldsEnded(n int) { tx.RecordExpiredFields(n) }

// Deprecated: Use ReleaseWorking.
func (tx *Tx) Release(n int) { tx.ReleaseWorking(n) }

// Deprecated: Use SubRows.
func (tx *Tx) Subs(db DB, key []byte, version uint64, s Sub, b Bounds) iter.Seq2[[]byte, []byte] {
	return tx.SubRows(db, key, version, s, b)
}

// Deprecated: Use StoreClosing.
func (tx *Tx) Over() bool { return tx.StoreClosing() }

// Deprecated: Use SnapshotDependency.
func (tx *Tx) Shown() (index uint64, d Durability) { return tx.SnapshotDependency() }

// Deprecated: Use SnapshotCounters.
func (tx *Tx) Then(db int) Counters { return tx.SnapshotCounters(db) }

// Deprecated: Use SnapshotKeys.
func (tx *Tx) Visit(db DB) iter.Seq2[[]byte, Row] { return tx.SnapshotKeys(db) }

// Deprecated: Use FreeReadRows.
func (tx *Tx) Forget() { tx.FreeReadRows() }

// Deprecated: Use ReleaseBudget.
func (tx *Tx) Rest() { tx.ReleaseBudget() }

// Deprecated: Use PutMemberNoCopy.
func (tx *Tx) LendMember(db DB, key []byte, version uint64, name, value []byte) {
	tx.PutMemberNoCopy(db, key, version, name, value)
}

// Deprecated: Use MemberSize.
func (tx *Tx) SizeMember(db DB, key []byte, version uint64, name []byte) (int, bool) {
	return tx.MemberSize(db, key, version, name)
}

// Deprecated: Use WaitDurable.
func (tx *Tx) Await(d Durability) error { return tx.WaitDurable(d) }

// Deprecated: Use NextRowBatch.
func (x *Export) Rows() (batch []byte, err error) { return x.NextRowBatch() }

// Deprecated: Use NextLogBatch.
func (x *Export) Log() ([]byte, error) { return x.NextLogBatch() }

// Deprecated: Use RowCount.
func (p *Preload) Rows() int { return p.RowCount() }

// Deprecated: Use AddKey.
func (p *Preload) Key(db int, key []byte, metaOnly bool) { p.AddKey(db, key, metaOnly) }

// Deprecated: Use AddMember.
func (p *Preload) Member(db int, key []byte, version uint64, name []byte, metaOnly bool) {
	p.AddMember(db, key, version, name, metaOnly)
}

// Deprecated: Use CountBelow.
func (r *Ranks) Below(name []byte) int64 { return r.CountBelow(name) }

// Deprecated: Use SetListener.
func (tx *Tx) Listen(l Listener) { tx.SetListener(l) }

// Deprecated: Use UseStoreListeners.
func (tx *Tx) ListenForAll() (done func()) { return tx.UseStoreListeners() }

// Deprecated: Use PutWithoutNotify.
func (tx *Tx) PutQuiet(db DB, key []byte, r Row) { tx.PutWithoutNotify(db, key, r) }

// Deprecated: Use KeyState.
func (tx *Tx) State(db DB, key []byte) State { return tx.KeyState(db, key) }

// Deprecated: Use CounterGrowth.
func (tx *Tx) Growth() Counters { return tx.CounterGrowth() }

// Deprecated: Use LikelyNeedsNoDisk.
func (e *Evictor) InMemory() bool { return e.LikelyNeedsNoDisk() }

// Deprecated: Use CheckWritable.
func (s *Store) Writable() error { return s.CheckWritable() }

// Deprecated: Use StopWrites.
func (s *Store) Stop(to Role) { s.StopWrites(to) }

// Deprecated: Use WriteMoveBatch.
func (s *Store) WriteBatch(namespace, move uint64, batch []byte) error {
	return s.WriteMoveBatch(namespace, move, batch)
}

// Deprecated: Use SyncMoveBatches.
func (s *Store) SyncBatches(namespace, move uint64) error { return s.SyncMoveBatches(namespace, move) }

// Deprecated: Use RecoverFromUnreadableEntry.
func (s *Store) LogUnreadable(ctx context.Context, index uint64, why error) {
	s.RecoverFromUnreadableEntry(ctx, index, why)
}

// Deprecated: Use FirstCorruption.
func (s *Store) Damaged() error { return s.FirstCorruption() }

// Deprecated: Use FreezeFlushesAtApplied.
func (s *Store) Freeze() (*FreezePoint, error) { return s.FreezeFlushesAtApplied() }

// Deprecated: Use SizeExceeds.
func (tx *Tx) Full(bytes int) bool { return tx.SizeExceeds(bytes) }

// Deprecated: Use CachedCollectionVersion.
func (tx *Tx) CachedVersion(db DB, key []byte) (version uint64, ok bool) {
	return tx.CachedCollectionVersion(db, key)
}

// Deprecated: Use NewCollectionVersion.
func (tx *Tx) NewVersion() uint64 { return tx.NewCollectionVersion() }

// Deprecated: Use AbandonCollectionVersion.
func (tx *Tx) DropVersion(version uint64) { tx.AbandonCollectionVersion(version) }

// Deprecated: Use IdleSeconds.
func (tx *Tx) Idle(db DB, key []byte) (seconds int64, ok bool) { return tx.IdleSeconds(db, key) }

// Deprecated: Use SetIdleSeconds.
func (tx *Tx) SetIdle(db DB, key []byte, seconds int64) { tx.SetIdleSeconds(db, key, seconds) }

// Deprecated: Use LogIndex.
func (tx *Tx) Index() uint64 { return tx.LogIndex() }

// Deprecated: Use CollectionVersion.
func (p *Preload) Version(db int, key []byte) (version uint64, ok bool) {
	return p.CollectionVersion(db, key)
}

// Deprecated: Use ReadAndWait.
func (p *Preload) Wait() { p.ReadAndWait() }

// Deprecated: Use AppendHashes.
func (w *Watched) Hashes(dst []uint64) []uint64 { return w.AppendHashes(dst) }

// Deprecated: Use AppendFromPrimary.
func (s *Store) Append(rec []byte) error { return s.AppendFromPrimary(rec) }

// Deprecated: Use ResumeAsPrimary.
func (s *Store) Resume() { s.ResumeAsPrimary() }

// Deprecated: Use ReadStats.
func (s *Store) Read() (r Stats, ok bool) { return s.ReadStats() }

// Deprecated: Use BeginAccessTracking.
func (tx *Tx) BeginAccess() { tx.BeginAccessTracking() }

// Deprecated: Use EndAccessTracking.
func (tx *Tx) EndAccess() { tx.EndAccessTracking() }

// Deprecated: Use ResetWorkingMemory.
func (tx *Tx) EndCommand() { tx.ResetWorkingMemory() }

// Deprecated: Use GetSubRow.
func (tx *Tx) GetSub(db DB, key []byte, version uint64, s Sub, name []byte) ([]byte, bool) {
	return tx.GetSubRow(db, key, version, s, name)
}

// Deprecated: Use PutSubRow.
func (tx *Tx) PutSub(db DB, key []byte, version uint64, s Sub, name, value []byte) {
	tx.PutSubRow(db, key, version, s, name, value)
}

// Deprecated: Use DeleteSubRow.
func (tx *Tx) DeleteSub(db DB, key []byte, version uint64, s Sub, name []byte) {
	tx.DeleteSubRow(db, key, version, s, name)
}

// Deprecated: Use DeleteSubRowRange.
func (tx *Tx) DeleteSubs(db DB, key []byte, version uint64, s Sub, from, to []byte) {
	tx.DeleteSubRowRange(db, key, version, s, from, to)
}

// Deprecated: Use SignalModifiedKey.
func (tx *Tx) Touch(db DB, key []byte) { tx.SignalModifiedKey(db, key) }

// EachWrittenNamespace calls visit at least once for each namespace that may have changes in a log entry. It allocates nothing.
//
// Deprecated: Use DatabaseMap.LastChange.
func EachWrittenNamespace(e *replog.Entry, visit func(namespace uint64)) error {
	if !mayHaveEdits(e) {
		return nil
	}
	var previous uint64
	for r := batchrepr.Read(e.Payload); ; {
		_, key, _, ok, err := r.Next()
		if err != nil || !ok {
			return err
		}
		id, ok := namespaceOfRow(key)
		if ok && id != previous {
			visit(id)
			previous = id
		}
	}
}

// The format versions that features need.
//
// Deprecated: Atoll's own code reads them from its table of features.
const (
	ListGapsFormat = 4
	ReservedFormat = 4
)
