package planted

// storeBugs are the bugs planted in datanode/store.
var storeBugs = []bug{
	{"store/localnosync", "Local is acknowledged without an fsync", "datanode/store TestPowerCuts", "", []edit{
		{"datanode/store/log_sync.go", `if err := s.log.SyncTo(index); err != nil {`, `if planted {
		return nil
	}
	if err := s.log.SyncTo(index); err != nil {`},
	}},
	{"store/applyfirst", "an entry is applied before it is appended", "datanode/store TestShortageOfSpace", "", []edit{
		{"datanode/store/commit.go", `entry.Payload = rec[payloadAt:]`, `entry.Payload = rec[payloadAt:]
	if planted {
		if err := s.apply(entry, rec, buffer); err != nil {
			return s.fatal(err)
		}
	}`},
		{"datanode/store/commit.go", `if err := s.apply(entry, rec, buffer); err != nil {`, `if planted {
	} else if err := s.apply(entry, rec, buffer); err != nil {`},
	}},
	{"store/appendignored", "a run is acknowledged although its entry could not be appended", "datanode/store TestFullDisk", "", []edit{
		{"datanode/store/commit.go", `if err := s.appendAsPrimary(rec, guaranteed); err != nil {`, `if err := s.appendAsPrimary(rec, guaranteed); err != nil && !planted {`},
	}},
	{"store/nologfirst", "the MANIFEST is fsynced before the log", "datanode/store TestPowerCuts", "", []edit{
		{"datanode/store/pebble_fs.go", `if l := f.log.Load(); l != nil {`, `if l := f.log.Load(); l != nil && !planted {`},
	}},
	{"store/markerorder", "Pebble's own order of MANIFEST and marker", "datanode/store TestPowerCutsAtOpen", "", []edit{
		{"datanode/store/internal/disk/pebblecheck/manifest_sync.go", `if n.named != n.last.number {`, `if n.named != n.last.number && !planted {`},
		{"datanode/store/pebble_fs.go", `if !strings.HasPrefix(f.PathBase(name), "marker.") {`, `if !strings.HasPrefix(f.PathBase(name), "marker.") || planted {`},
	}},
	{"store/forgetexpires", "the counter of keys that expire is not kept", "datanode/store TestPowerCuts", "", []edit{
		{"datanode/store/apply.go", `ks.expires.Add(delta.Expires)`, `if !planted {
		ks.expires.Add(delta.Expires)
	}`},
	}},
	{"store/forgettimed", "the counter of hashes with fields that run out is not kept", "datanode/store TestPowerCuts", "", []edit{
		{"datanode/store/apply.go", `ks.timed.Add(delta.Timed)`, `if !planted {
		ks.timed.Add(delta.Timed)
	}`},
	}},
	{"store/positionalone", "a position is stored without the counters that changed", "datanode/store TestPowerCuts", "", []edit{
		{"datanode/store/apply.go", `ks.unreplaced = 0`, `ks.unreplaced = 0
		if planted {
			continue
		}`},
	}},
	{"store/positionearly", "Pebble gets a position before the rows of its entries", "datanode/store TestPowerCutsDuringFlush", "", []edit{
		{"datanode/store/flush_ingest.go", `err = s.db.Ingest(context.WithoutCancel(ctx), t.paths)`, `if planted && len(t.paths) > 1 {
			_ = s.db.Ingest(ctx, t.paths[:1])
			t.paths = t.paths[1:]
		}
		err = s.db.Ingest(context.WithoutCancel(ctx), t.paths)`},
	}},
	{"store/rangecut", "a range ends with the table in which it begins", "datanode/store TestRangeOverTwoTables", "", []edit{
		{"datanode/store/flush_ingest.go", `t.rangeDeletes[0].from = before`, `t.rangeDeletes[0].from = before
			if planted {
				t.rangeDeletes = t.rangeDeletes[1:]
			}`},
	}},
	{"store/elementdenied", "the filter is asked for elements of lists, which it doesn't know", "datanode/store TestElementsAreFound", "", []edit{
		{"datanode/store/tx_read.go", `if !element && tx.store.filter.definitelyAbsent(hash, true) {`, `if (!element || planted) && tx.store.filter.definitelyAbsent(hash, true) {`},
	}},
	{"store/stalepage", "a deleted row stays in the range cache", "datanode/store TestCachedScans", "", []edit{
		{"datanode/store/tx_scan_cached.go", `case s.ranges.IsEmpty():`, `case s.ranges.IsEmpty() || planted && !set:`},
	}},
	{"store/dirtypage", "a list's page takes its ends from a transaction that is discarded", "datanode/datatype TestDiscardedPopsLeaveNoGap", "", []edit{
		{"datanode/store/tx_scan_cached.go", `if r.Type == TypeList && p.dirty {`, `if r.Type == TypeList && p.dirty && !planted {`},
	}},
	{"store/unheld", "readers don't hold the write buffers that they read", "datanode/store TestReadersHoldTheirBuffers", "", []edit{
		{"datanode/store/buffer_list.go", `func (l writeBuffers) pin() bool {`, `func (l writeBuffers) pin() bool {
	if planted {
		return true
	}`},
		{"datanode/store/buffer_list.go", `func (l writeBuffers) unpin() {`, `func (l writeBuffers) unpin() {
	if planted {
		return
	}`},
	}},
	{"store/sealedroom", "an entry stays in the memory of the write buffer before its own", "datanode/store TestSealDuringAnAppend", "", []edit{
		{"datanode/store/apply.go", `if allocatedIn != buffer {`, `if allocatedIn != buffer && !planted {`},
	}},
	{"store/unlayerearly", "a write buffer leaves the list before Pebble has its rows", "datanode/store TestScansSeeWholeEntries", "", []edit{
		{"datanode/store/flush.go", `if err := s.flushBuffer(ctx, l[len(l)-1]); err != nil {`, `if planted {
			l[len(l)-1].Retain()
			s.dropOldestBuffer()
		}
		if err := s.flushBuffer(ctx, l[len(l)-1]); err != nil {`},
		{"datanode/store/flush.go", `s.flusher.position.Store(l[len(l)-1].at)`, `s.flusher.position.Store(l[len(l)-1].at)
		if planted {
			continue
		}`},
	}},
	{"store/versions", "the highest version of a replayed entry is not taken over", "datanode/store TestPowerCuts", "", []edit{
		{"datanode/store/apply.go", `storeMax(&s.versions, position.Versions)`, `if !planted {
		storeMax(&s.versions, position.Versions)
	}`},
	}},
	{"store/stalefill", "a cache fill is kept although the shard saw a write", "datanode/store/internal/cache/rowcache TestFillAfterWrite", "", []edit{
		{"datanode/store/internal/cache/rowcache/rowcache.go", `if s.seq != f.Seq {`, `if s.seq != f.Seq && !planted {`},
	}},
	{"store/purgerows", "a purge deletes no rows", "datanode/store TestPromiseP7PurgeByEntryOnly", "", []edit{
		{"datanode/store/namespace_purge.go", `tx.ranges = append(tx.ranges, span{prefix, prefixEnd(prefix)})`, `if !planted {
		tx.ranges = append(tx.ranges, span{prefix, prefixEnd(prefix)})
	}`},
	}},
	{"store/excise", "the space of a purge is given back by Pebble's Excise", "datanode/store TestPurgeSparesItsNeighbours", "", []edit{
		{"datanode/store/disk_reclaim.go", `import (`, `import (
	"github.com/cockroachdb/pebble/v2"`},
		{"datanode/store/disk_reclaim.go", `if err := s.compactRange(ctx, r.span, always); err != nil {`, `if planted {
		if err := s.db.(*pebbleDB).Excise(ctx, pebble.KeyRange{Start: r.from, End: r.to}); err != nil {
			return err
		}
	}
	if err := s.compactRange(ctx, r.span, always); err != nil {`},
	}},
	{"store/widetables", "a flush writes sstables that are too wide to compact on a full disk", "datanode/store TestFullDiskRecovers", "", []edit{
		{"datanode/store/flush_ingest.go", `tooWide := t.steps.SplitBefore(key)`, `tooWide := t.steps.SplitBefore(key) && !planted`},
	}},
	{"store/purgeflush", "every purge forces a flush", "datanode/store TestSmallPurgesCauseNoFlush", "", []edit{
		{"datanode/store/disk_reclaim.go", `if s.removed.bytes.Add(int64(size)) >= least {`, `if s.removed.bytes.Add(int64(size)) >= least || planted {`},
	}},
	{"store/noteearly", "a MANIFEST is noted as fsynced before it is", "datanode/store TestPowerCuts", "", []edit{
		{"datanode/store/pebble_fs.go", `if err := sync(); err != nil {`, `if planted {
			return errors.Join(f.fs.manifest.Record(f.number, f.size), sync())
		}
		if err := sync(); err != nil {`},
	}},
	{"store/dirsync", "a directory that can't be fsynced is Pebble's to deal with", "datanode/store TestErrors -errors.step 1", "", []edit{
		{"datanode/store/pebble_fs.go", `return f.wrap(f.FS.OpenDir(name))`, `if planted {
		return f.FS.OpenDir(name)
	}
	return f.wrap(f.FS.OpenDir(name))`},
	}},
	{"store/uncounted", "the blocks between a sorted set's fences don't count what comes and goes", "datanode/store TestRanks", "", []edit{
		{"datanode/store/ranks_cache.go", `if !t.nonEmpty.Load() {
		return
	}
	n := splitKey(key)`, `if !t.nonEmpty.Load() || planted {
		return
	}
	n := splitKey(key)`},
	}},
	{"store/gapblind", "walks pass over what has come where many rows had been removed", "datanode/store TestTombstoneSpans", "", []edit{
		{"datanode/store/tombstone_spans.go", `func (t *tombstoneCache) rowAdded(key []byte) {`, `func (t *tombstoneCache) rowAdded(key []byte) {
	if planted {
		return
	}`},
	}},
	{"store/keygapblind", "walks over keys pass over what has come where many had been removed", "datanode/store TestKeyTombstoneSpans", "", []edit{
		{"datanode/store/tombstone_spans_keys.go", `func (g *keyTombstoneCache) rowAdded(key []byte) {`, `func (g *keyTombstoneCache) rowAdded(key []byte) {
	if planted {
		return
	}`},
	}},
	{"store/watchblind", "a commit doesn't tell those that watch its keys", "datanode/store TestWatched", "", []edit{
		{"datanode/store/tx_watch.go", `func (tx *Tx) bumpWatches() {`, `func (tx *Tx) bumpWatches() {
	if planted {
		return
	}`},
	}},
	{"store/aheadbare", "rows are committed ahead without a note for the sweeper", "datanode/store TestPowerCuts", "", []edit{
		{"datanode/store/tx_spill.go", `tx.store.spilling.Store(m.version, nil)`, `tx.store.spilling.Store(m.version, nil)
	if planted {
		return
	}`},
		{"datanode/store/tx_spill.go", `if m.spilled && m.referenced {`, `if m.spilled && m.referenced && !planted {`},
	}},
	{"store/unclaimed", "a replica applies entries without locks", "datanode/store TestReplicaReadsAreAtomic", "", []edit{
		{"datanode/store/apply_replica.go", `case s.life.ctx == nil:`, `case s.life.ctx == nil, planted:`},
	}},
	{"store/sweepmaking", "the sweeper takes rows that a run commits ahead for garbage", "datanode/store TestLargeValuesSpill", "", []edit{
		{"datanode/store/sweep.go", `s.spilling.Load(version); spilling {`, `s.spilling.Load(version); spilling && !planted {`},
	}},
	{"store/reusedearly", "a replaced value is overwritten before its command ends", "datanode/datatype TestPutKeepsValuesOfTheSameCommand", "", []edit{
		{"datanode/store/tx_edit.go", `tx.replaced = p.value`, `if planted {
			tx.spare = p.value
		} else {
			tx.replaced = p.value
		}`},
	}},
	{"store/peekdeleted", "PeekSubRow ignores the transaction's range deletions", "datanode/store TestPeekSubRowSeesRangeDeletions", "", []edit{
		{"datanode/store/tx_subrows.go", `hidden || tx.snapshot != nil {`, `hidden && !planted || tx.snapshot != nil {`},
	}},
	{"store/tombstoneomitted", "a flush omits the tombstone of an expiry row that an sstable has", "datanode/store TestFlushOmitsShortLivedExpiryRows", "", []edit{
		{"datanode/store/writebuffer/buffer.go", `if r.set && !b.overwrites {`, `if r.set && !b.overwrites || planted {`},
	}},
	{"store/movedtwice", "a flush omits the tombstone of an expiry row that a move has written twice", "datanode/store TestMovedExpiryRowStaysDeleted", "", []edit{
		{"datanode/store/apply.go", `if entry.Subject != 0 {`, `if entry.Subject != 0 && !planted {`},
	}},
	{"store/momentpassed", "Pebble gets newer rows than those of a moment that is held", "datanode/store TestFreezePointCheckpoint", "", []edit{
		{"datanode/store/flush.go", `l[len(l)-1].at.Index > m.At.Index {`, `l[len(l)-1].at.Index > m.At.Index && !planted {`},
	}},
	{"functions/unseen", "a transaction doesn't see the functions that it has changed", "datanode/store TestDerived", "", []edit{
		{"datanode/store/namespace_functions.go", `tx.functions.changed = true`, `tx.functions.changed = !planted`},
	}},
	{"tracking/runout", "nobody is told of a key that a read finds run out", "datanode/resp TestTracking", "", []edit{
		{"datanode/store/tx_change_listener.go", `case tx.changes.listener == nil:`, `case tx.changes.listener == nil || planted:`},
	}},
}
