package planted

const searchTestsFolder = "datanode/internal/search/blackbox"

// searchBugs are the bugs planted in the search indexes.
var searchBugs = []bug{
	{"search/keyrowsonly", "a key is indexed only if its key row has changed", searchTestsFolder + " TestVectorOverwrittenInPlace", "", []edit{
		{"datanode/store/index_hook.go", `p != nil && p.search&searchListed == 0 {`, `p != nil && p.search&searchListed == 0 && (p.dirty || !planted) {`},
	}},
	{"search/alwaysnew", "a key that a transaction creates is indexed as new at each of its writes", searchTestsFolder + " TestQueriesMatchScan", "", []edit{
		{"datanode/store/index_hook.go", `p.search&searchUpdated == 0`, `(p.search&searchUpdated == 0 || planted)`},
	}},
	{"search/cachedownwrites", "a query uses a cached list that its transaction has changed", searchTestsFolder + " TestQueriesMatchScan", "", []edit{
		{"datanode/store/index_snapshot.go", `|| r.wroteRowsWith(prefix) {`, `|| r.wroteRowsWith(prefix) && !planted {`},
	}},
	{"search/expiryfloor", "queries skip new rows of the expiry index", searchTestsFolder + " TestQueriesMatchScan", "", []edit{
		{"datanode/store/apply_caches.go", `ks.indexes.expiry.rowAdded(ms)`, `if !planted {
			ks.indexes.expiry.rowAdded(ms)
		}`},
	}},
	{"search/newerdocument", "a query loads a cached document that is newer than its snapshot", searchTestsFolder + " TestSnapshotIgnoresNewerCachedDocument", "", []edit{
		{"datanode/store/index_snapshot.go", `db.ks.indexes.lastWrite.Load() <= q.view.index`, `(db.ks.indexes.lastWrite.Load() <= q.view.index || planted)`},
	}},
	{"search/backfillskips", "a backfill skips the key at its cursor", searchTestsFolder + " TestBackfillUnderWrites", "", []edit{
		{"datanode/internal/search/index/backfill.go", `b.after.cursor = string(key)`, `if b.after.cursor = string(key); planted {
					b.after.cursor += "\x00"
				}`},
	}},
	{"search/sharedpages", "a write changes the live rows that a snapshot has", "datanode/store TestIndexScansAmongTombstones", "", []edit{
		{"datanode/internal/storage/liverows/liverows.go", `p.owner != m.owner {`, `p.owner != m.owner && !planted {`},
	}},
	{"search/missedchanges", "a range that is copied misses the writes meanwhile", "datanode/store TestIndexRangeIsCopiedDuringWrites", "", []edit{
		{"datanode/store/index_live_rows.go", `load != nil && load.Contains(key) {`, `load != nil && load.Contains(key) && !planted {`},
	}},
	{"search/cursorskips", "a discarded batch advances its cursors", "datanode/command/internal/handler/searchcmd TestSearchCursorInRestartedBatch", "", []edit{
		{"datanode/command/internal/handler/searchcmd/cursor_table.go", `if succeeded {`, `if succeeded || planted {`},
	}},
}
