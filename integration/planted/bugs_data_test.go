package planted

// dataBugs are the bugs planted in the other packages of the data plane.
var dataBugs = []bug{
	{"replog/nosync", "Sync leaves the segments alone", "datanode/replog TestModel", "", []edit{
		{"datanode/replog/segment.go", `if s.closed {
		return nil
	}
	return s.file.SyncData()`, `if s.closed || planted {
		return nil
	}
	return s.file.SyncData()`},
	}},
	{"replog/nodirsync", "Sync leaves the directory of a new segment alone", "datanode/replog TestModel", "", []edit{
		{"datanode/replog/log.go", `if fresh {`, `if fresh && !planted {`},
	}},
	{"replog/secondsync", "a failed fsync is forgotten, and the next one believed", "datanode/replog TestFailedSyncIsFinal|TestFailedRetireIsFinal", "", []edit{
		{"datanode/replog/log.go", `if l.failed == nil {`, `if l.failed == nil && !planted {`},
	}},
	{"replog/nounwrite", "a write that failed is not taken back", "datanode/replog TestModel", "", []edit{
		{"datanode/replog/log.go", `if n < RecordHeader && diskfile.IsNoSpace(cause) {`, `if n < RecordHeader && diskfile.IsNoSpace(cause) || planted {`},
	}},
	{"replog/anychecksum", "a record is taken whatever its checksum", "datanode/replog TestFlippedBits", "", []edit{
		{"datanode/replog/segment.go", `s.checksum(b[12:length]) {`, `s.checksum(b[12:length]) && !planted {`},
	}},
	{"replog/cutshort", "the last whole record is cut off with the torn tail", "datanode/replog TestTornTail", "", []edit{
		{"datanode/replog/recover.go", `for pos := 0; ; {`, `for pos, size := 0, 0; ; {`},
		{"datanode/replog/recover.go", `pos += n`, `pos, size = pos+n, n`},
		{"datanode/replog/recover.go", `r.stop = s.end`, `r.stop = s.end
			if planted {
				s.end, s.last = s.end-uint64(size), s.last-1
			}`},
	}},
	{"replog/readtorn", "a header that can't be read is taken for a torn one", "datanode/replog TestErrorAtEveryOperation", "", []edit{
		{"datanode/replog/recover.go", `if err != nil && !errors.Is(err, io.EOF) {`, `if err != nil && !errors.Is(err, io.EOF) && !planted {`},
	}},
	{"datatype/jsontail", "a JSON document that shrinks keeps the pieces beyond its end", "datanode/command/family TestJSONIsDurable", "", []edit{
		{"datanode/datatype/json.go", `case bytes.Equal(before, after):`, `case bytes.Equal(before, after), planted && len(after) == 0:`},
	}},
	{"datatype/bloomchunk", "BF.LOADCHUNK writes a filter's pieces without its key row", "datanode/command/family TestBloomIsDurable", "", []edit{
		{"datanode/datatype/bloom.go", `b.write(from, data)
		b.changed = true`, `b.write(from, data)
		b.changed = !planted`},
	}},
	{"datatype/seeover", "what has run out of a spread hash is there until it is removed", "datanode/datatype TestTimedHashModel", "", []edit{
		{"datanode/datatype/hash_expiry.go", `h.hasExpired = true`, `h.hasExpired = !planted`},
	}},
	{"datatype/unsorteddraft", "a bulk add leaves a packed sorted set in the order of its arguments", "datanode/command/internal/oracle TestOracleWithRandomLimits", "", []edit{
		{"datanode/datatype/packed_draft.go", `c.sortByScore(elements)`, `if !planted {
			c.sortByScore(elements)
		}`},
	}},
	{"datatype/spreadatquota", "a removal spreads a large packed value in a full namespace", "datanode/command/family TestRemovalsFromLargePackedValuesFreeSpace", "", []edit{
		{"datanode/datatype/packed_whole.go", `if c.Quota == nil ||`, `if planted || c.Quota == nil ||`},
	}},
	{"datatype/spreadonfulldisk", "a removal spreads a large packed value on a full disk", "datanode/command/family TestRemovalsFromLargePackedValuesFreeSpace", "", []edit{
		{"datanode/datatype/packed_whole.go", `if !store.HasRoomToSpread(`, `if !planted && !store.HasRoomToSpread(`},
	}},
	{"datatype/unionestimate", "a stored union counts with the packed size of its sources", "datanode/command/family TestStoredUnionOfLargePackedValuesStaysWithinQuota", "", []edit{
		{"datanode/command/family/set_ops.go", `datatype.DefaultLimits.SpreadGrowth(row)`, `bit(!planted)*datatype.DefaultLimits.SpreadGrowth(row)`},
	}},
	{"datatype/spreadbeyondquota", "an add spreads a large packed value beyond the quota", "datanode/command/family TestAddsToLargePackedValuesStayWithinQuota", "", []edit{
		{"datanode/command/limits_spread.go", `if !cmd.editsCollection {`, `if !cmd.editsCollection || planted {`},
	}},
	{"datatype/copywithoutroom", "a large copy begins although the disk lacks the room", "datanode/command/family TestLargeCopyIsRefusedBeforeItWrites", "", []edit{
		{"datanode/store/disk_admission.go", `return bytes < 2*int64(`, `return planted || bytes < 2*int64(`},
	}},
	{"datatype/heldpackedrows", "a script holds every large packed value that it has read", "datanode/command/family TestPointReadsOfManyLargePackedValues", "", []edit{
		{"datanode/store/tx_packed.go", `if p := &s.rows[i]; !p.dirty {`, `if p := &s.rows[i]; !planted && !p.dirty {`},
	}},
	{"datatype/reusedslab", "the row cache overwrites a value that a transaction has borrowed", "datanode/store/internal/cache/rowcache TestBorrowedValuesStay", "", []edit{
		{"datanode/store/internal/cache/rowcache/slabs.go", `if s.lent[i] {`, `if s.lent[i] && !planted {`},
	}},
	{"datatype/keeptime", "a field that is set anew keeps its time", "datanode/datatype TestTimedHashModel", "", []edit{
		{"datanode/datatype/hash.go", `h.setExpiry(field, 0)`, `if !planted {
		h.setExpiry(field, 0)
	}`},
	}},
	{"tenant/viewnosync", "a change is written without an fsync", "datanode/tenant TestViewSurvivesACrash", "", []edit{
		{"datanode/tenant/view_store.go", `if err := s.log.Sync(); err != nil {`, `if planted {
	} else if err := s.log.Sync(); err != nil {`},
	}},
	{"tenant/viewearly", "a view is current before it is on the disk", "datanode/tenant TestFailedOperations", "", []edit{
		{"datanode/tenant/view_store.go", `err := s.persist(view, full, fresh)`, `if planted {
		s.state.Store(&viewState{view: view, changed: make(chan struct{})})
	}
	err := s.persist(view, full, fresh)`},
	}},
	{"tenant/keeprevoked", "a grant outlives its token", "datanode/tenant TestRevokedGrantIsNotRenewed", "", []edit{
		{"datanode/tenant/view.go", `(renewed Grant, ok bool) {`, `(renewed Grant, ok bool) {
	if planted {
		return g, true
	}`},
	}},
	{"replog/unlowered", "entries that replace others count as committed as soon as they are written", "datanode/replog TestCommitIndexAtOpen", "", []edit{
		{"datanode/replog/commitindex.go", `if stored <= index {`, `if stored <= index || planted {`},
	}},
	{"replog/unnoted", "a replica shows entries and doesn't note that they are committed", "datanode/replog TestCommitIndexAtOpen", "", []edit{
		{"datanode/replog/commitindex.go", `if index <= stored {`, `if index <= stored || planted {`},
	}},
	{"replication/unsyncedlist", "a list of lost writes has its name before it is fsynced", "datanode/lost TestLostListPowerCuts", "", []edit{
		{"datanode/lost/list_writer.go", `errors.Join(w.file.Sync(), w.file.Close())`, `errors.Join(func() error {
			if planted {
				return nil
			}
			return w.file.Sync()
		}(), w.file.Close())`},
	}},
	{"script/samewords", "a command's words are where those of the one before it were", "datanode/command TestScriptWords", "", []edit{
		{"datanode/script/redislib.go", `if size > textBytes/2 {`, `if planted && size > textBytes/2 {
		s.text = make([]byte, size)
		return s.text[:0]
	}
	if size > textBytes/2 {`},
	}},
	{"script/turns", "long scripts take turns by connection", "datanode/script TestSlicesAreSharedByNamespace", "", []edit{
		{"datanode/script/engine.go", `s.slot.acquire(s.queue)`, `if planted {
		s.queue = new(Turns)
	}
	s.slot.acquire(s.queue)`},
	}},
	{"script/unclean", "a script gets an interpreter as the one before it has left it", "datanode/script FuzzSandbox", "", []edit{
		{"datanode/script/engine.go", `s.lua.Reset()`, `if !planted {
		s.lua.Reset()
	}`},
	}},
	{"lua/onlysum", "garbage counts as long as the script runs", "datanode/script/lua TestGarbage", "", []edit{
		{"datanode/script/lua/memory_walk.go", `s.bytes = live + n`, `if !planted {
		s.bytes = live + n
	}`},
	}},
	{"lua/keptglobals", "Reset leaves the globals of the last script", "datanode/script/lua TestReset", "", []edit{
		{"datanode/script/lua/state_run.go", `c.global.value = c.sealed`, `if !planted {
			c.global.value = c.sealed
		}`},
	}},

	// What each rule of a group is there for: a bug that takes it away loses data, shows what is undone, or has two primaries answer.
	{"restore/unflushed", "a namespace gets its new rows before the last of them are written", "datanode/restore TestCrashes", "", []edit{
		{"datanode/restore/target.go", `err = staged.flush()`, `if !planted {
			err = staged.flush()
		}`},
	}},
	{"import/database", "writes that come through a replica land in database 0", "integration/migration TestRoundTrip/replica", "", []edit{
		{"datanode/importer/follower.go", `case name == "repl-stream-db" && f.stream != nil:`, `case name == "repl-stream-db" && f.stream != nil && !planted:`},
	}},
	{"import/success", "an import that has left keys out reports success", "integration/migration TestRoundTrip/rdb", "the command ended with <nil>", []edit{
		{"cmd/atoll/internal/transfer/import_report.go", `case report.Count(importer.LeftOut) > 0:`, `case report.Count(importer.LeftOut) > 0 && !planted:`},
	}},
}
