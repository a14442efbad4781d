package integration

// plantedBugs are the bugs on purpose of all packages. Whoever changes a text that a row has mends the row too:
// TestHouse says which.
var plantedBugs = []bug{
	{"replog/nosync", "Sync leaves the segments alone", "datanode/replog TestModel", "", []edit{
		{"datanode/replog/segment.go", `if s.shut {
		return nil
	}
	return s.file.SyncData()`, `if s.shut || planted {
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
		{"datanode/replog/log.go", `if n < RecordHeader && noSpace(cause) {`, `if n < RecordHeader && noSpace(cause) || planted {`},
	}},
	{"replog/anychecksum", "a record is taken whatever its checksum", "datanode/replog TestFlippedBits", "", []edit{
		{"datanode/replog/segment.go", `s.checksum(b[12:length]) {`, `s.checksum(b[12:length]) && !planted {`},
	}},
	{"replog/cutshort", "the last whole record is cut off with the torn tail", "datanode/replog TestTornTail", "", []edit{
		{"datanode/replog/recover.go", `for pos := 0; ; {`, `for pos, size := 0, 0; ; {`},
		{"datanode/replog/recover.go", `pos += n`, `pos, size = pos+n, n`},
		{"datanode/replog/recover.go", `r.torn, r.stop = s, s.end`, `r.torn, r.stop = s, s.end
			if planted {
				s.end, s.last = s.end-uint64(size), s.last-1
			}`},
	}},
	{"replog/readtorn", "a header that can't be read is taken for a torn one", "datanode/replog TestErrorAtEveryOperation", "", []edit{
		{"datanode/replog/recover.go", `if err != nil && !errors.Is(err, io.EOF) {`, `if err != nil && !errors.Is(err, io.EOF) && !planted {`},
	}},

	{"store/localnosync", "Local is acknowledged without an fsync", "datanode/store TestPowerCuts", "", []edit{
		{"datanode/store/sync.go", `if err := s.log.SyncTo(index); err != nil {`, `if planted {
		return nil
	}
	if err := s.log.SyncTo(index); err != nil {`},
	}},
	{"store/applyfirst", "an entry is applied before it is appended", "datanode/store TestShortageOfSpace", "", []edit{
		{"datanode/store/commit.go", `e.Payload = buf[at:]`, `e.Payload = buf[at:]
	if planted {
		if err := s.apply(e, buf, top); err != nil {
			return s.fatal(err)
		}
	}`},
		{"datanode/store/commit.go", `if err := s.apply(e, buf, top); err != nil {`, `if planted {
	} else if err := s.apply(e, buf, top); err != nil {`},
	}},
	{"store/appendignored", "a run is acknowledged although its entry could not be appended", "datanode/store TestFullDisk", "", []edit{
		{"datanode/store/commit.go", `if err := s.log.Append(buf); err != nil {`, `if err := s.log.Append(buf); err != nil && !planted {`},
	}},
	{"store/nologfirst", "Pebble's files are fsynced before the log", "datanode/store TestPowerCuts", "", []edit{
		{"datanode/store/pebblefs.go", `if l := f.log.Load(); l != nil {`, `if l := f.log.Load(); l != nil && !planted {`},
	}},
	{"store/markerorder", "Pebble's own order of MANIFEST and marker", "datanode/store TestPowerCutsAtOpen", "", []edit{
		{"datanode/store/manifestnote.go", `if n.named != n.last.number {`, `if n.named != n.last.number && !planted {`},
		{"datanode/store/pebblefs.go", `if !strings.HasPrefix(f.PathBase(name), "marker.") {`, `if !strings.HasPrefix(f.PathBase(name), "marker.") || planted {`},
	}},
	{"store/forgetexpires", "the counter of keys that expire is not kept", "datanode/store TestPowerCuts", "", []edit{
		{"datanode/store/apply.go", `ks.expires.Add(d.Expires)`, `if !planted {
		ks.expires.Add(d.Expires)
	}`},
	}},
	{"store/forgettimed", "the counter of hashes with fields that run out is not kept", "datanode/store TestPowerCuts", "", []edit{
		{"datanode/store/apply.go", `ks.timed.Add(d.Timed)`, `if !planted {
		ks.timed.Add(d.Timed)
	}`},
	}},
	{"store/positionalone", "a position is stored without the counters that changed", "datanode/store TestPowerCuts", "", []edit{
		{"datanode/store/handover.go", `ks.dirty = false`, `ks.dirty = false
		if planted {
			continue
		}`},
	}},
	{"store/positionearly", "Pebble gets a position before the rows of its entries", "datanode/store TestPowerCutsOfAHandOver", "", []edit{
		{"datanode/store/ingest.go", `err = s.db.Ingest(context.WithoutCancel(ctx), t.paths)`, `if planted && len(t.paths) > 1 {
			_ = s.db.Ingest(ctx, t.paths[:1])
			t.paths = t.paths[1:]
		}
		err = s.db.Ingest(context.WithoutCancel(ctx), t.paths)`},
	}},
	{"store/rangecut", "a range ends with the table in which it begins", "datanode/store TestRangeOverTwoTables", "", []edit{
		{"datanode/store/ingest.go", `r.to, t.removed[0].from = before, before`, `r.to, t.removed[0].from = before, before
			if planted {
				t.removed = t.removed[1:]
			}`},
	}},
	{"store/elementdenied", "the filter is asked for elements of lists, which it doesn't know", "datanode/store TestElementsAreFound", "", []edit{
		{"datanode/store/load.go", `if !element && tx.store.filter.absent(hash, true) {`, `if (!element || planted) && tx.store.filter.absent(hash, true) {`},
	}},
	{"store/stalepage", "the page of a list stays in the row cache when an element of it changes", "datanode/store TestPages", "", []edit{
		{"datanode/store/pages.go", `if !rows[i].element || samePage(key, last) {`, `if !rows[i].element || samePage(key, last) || planted {`},
	}},
	{"store/unheld", "readers don't hold the write buffers that they read", "datanode/store TestReadersHoldTheirBuffers", "", []edit{
		{"datanode/store/layers.go", `func (l layers) hold() bool {`, `func (l layers) hold() bool {
	if planted {
		return true
	}`},
		{"datanode/store/layers.go", `func (l layers) release() {`, `func (l layers) release() {
	if planted {
		return
	}`},
	}},
	{"store/sealedroom", "an entry stays in the memory of the write buffer before its own", "datanode/store TestSealDuringAnAppend", "", []edit{
		{"datanode/store/apply.go", `if in != buffer {`, `if in != buffer && !planted {`},
	}},
	{"store/unlayerearly", "a write buffer leaves the list before Pebble has its rows", "datanode/store TestWalksSeeWholeEntries", "", []edit{
		{"datanode/store/handover.go", `if err := s.give(ctx, l[len(l)-1]); err != nil {`, `if planted {
			l[len(l)-1].Hold()
			s.unlayer()
		}
		if err := s.give(ctx, l[len(l)-1]); err != nil {`},
		{"datanode/store/handover.go", `s.position.Store(l[len(l)-1].at)`, `s.position.Store(l[len(l)-1].at)
		if planted {
			continue
		}`},
	}},
	{"store/versions", "the highest version of a replayed entry is not taken over", "datanode/store TestPowerCuts", "", []edit{
		{"datanode/store/apply.go", `raise(&s.versions, st.Versions)`, `if !planted {
		raise(&s.versions, st.Versions)
	}`},
	}},
	{"store/stalefill", "a cache fill is kept although the shard saw a write", "datanode/store TestFillAfterWrite", "", []edit{
		{"datanode/store/rowcache.go", `if s.seq != f.seen {`, `if s.seq != f.seen && !planted {`},
	}},
	{"store/purgerows", "a purge deletes no rows", "datanode/store TestPromiseP7PurgeByEntryOnly", "", []edit{
		{"datanode/store/purge.go", `tx.ranges = append(tx.ranges, span{prefix, prefixEnd(prefix)})`, `if !planted {
		tx.ranges = append(tx.ranges, span{prefix, prefixEnd(prefix)})
	}`},
	}},
	{"store/excise", "the space of a purge is given back by Pebble's Excise", "datanode/store TestPurgeSparesItsNeighbours", "", []edit{
		{"datanode/store/reclaim.go", `import (`, `import (
	"github.com/cockroachdb/pebble/v2"`},
		{"datanode/store/reclaim.go", `if err := s.db.Compact(ctx, r.from, r.to, false); err != nil {`, `if planted {
		if err := s.db.Excise(ctx, pebble.KeyRange{Start: r.from, End: r.to}); err != nil {
			return err
		}
	}
	if err := s.db.Compact(ctx, r.from, r.to, false); err != nil {`},
	}},
	{"store/noteearly", "a MANIFEST is noted as fsynced before it is", "datanode/store TestPowerCuts", "", []edit{
		{"datanode/store/manifestnote.go", `if err := sync(); err != nil {`, `if planted {
			return errors.Join(f.fs.manifest.add(f.number, f.size), sync())
		}
		if err := sync(); err != nil {`},
	}},
	{"store/dirsync", "a directory that can't be fsynced is Pebble's to deal with", "datanode/store TestErrors -errors.step 1", "", []edit{
		{"datanode/store/pebblefs.go", `return f.wrap(f.FS.OpenDir(name))`, `if planted {
		return f.FS.OpenDir(name)
	}
	return f.wrap(f.FS.OpenDir(name))`},
	}},
	{"store/uncounted", "the blocks between a sorted set's fences don't count what comes and goes", "datanode/store TestRanks", "", []edit{
		{"datanode/store/ranktable.go", `if !t.some.Load() {
		return
	}
	n := splitKey(key)`, `if !t.some.Load() || planted {
		return
	}
	n := splitKey(key)`},
	}},
	{"store/gapblind", "walks pass over what has come where many rows had been removed", "datanode/store TestGaps", "", []edit{
		{"datanode/store/gaps.go", `func (t *gapTable) came(key []byte) {`, `func (t *gapTable) came(key []byte) {
	if planted {
		return
	}`},
	}},
	{"store/keygapblind", "walks over keys pass over what has come where many had been removed", "datanode/store TestKeyGaps", "", []edit{
		{"datanode/store/keygaps.go", `func (g *keyGaps) came(key []byte) {`, `func (g *keyGaps) came(key []byte) {
	if planted {
		return
	}`},
	}},
	{"store/watchblind", "a commit doesn't tell those that watch its keys", "datanode/store TestWatched", "", []edit{
		{"datanode/store/watch.go", `func (tx *Tx) changed() {`, `func (tx *Tx) changed() {
	if planted {
		return
	}`},
	}},
	{"store/aheadbare", "rows are committed ahead without a note for the sweeper", "datanode/store TestPowerCuts", "", []edit{
		{"datanode/store/ahead.go", `tx.store.making.Store(m.version, nil)`, `tx.store.making.Store(m.version, nil)
	if planted {
		return
	}`},
		{"datanode/store/ahead.go", `if m.ahead && m.owned {`, `if m.ahead && m.owned && !planted {`},
	}},
	{"store/unclaimed", "a replica applies entries without locks", "datanode/store TestReadersOfAReplicaSeeWholeRuns", "", []edit{
		{"datanode/store/applier.go", `case s.ended == nil:`, `case s.ended == nil, planted:`},
	}},
	{"store/sweepmaking", "the sweeper takes rows that a run commits ahead for garbage", "datanode/store TestLargeValuesAreCommittedAhead", "", []edit{
		{"datanode/store/sweep.go", `s.making.Load(version); making {`, `s.making.Load(version); making && !planted {`},
	}},
	{"store/momentpassed", "Pebble gets newer rows than those of a moment that is held", "datanode/store TestMoment", "", []edit{
		{"datanode/store/handover.go", `l[len(l)-1].at.Index > m.At.Index {`, `l[len(l)-1].at.Index > m.At.Index && !planted {`},
	}},

	{"datatype/seeover", "what has run out of a spread hash is there until it is removed", "datanode/datatype TestTimedHashModel", "", []edit{
		{"datanode/datatype/hashtime.go", `h.over = true`, `h.over = !planted`},
	}},
	{"datatype/keeptime", "a field that is set anew keeps its time", "datanode/datatype TestTimedHashModel", "", []edit{
		{"datanode/datatype/hash.go", `h.setTime(field, 0)`, `if !planted {
		h.setTime(field, 0)
	}`},
	}},

	{"tenant/viewnosync", "a change is written without an fsync", "datanode/tenant TestViewSurvivesACrash", "", []edit{
		{"datanode/tenant/views.go", `if err := s.log.Sync(); err != nil {`, `if planted {
	} else if err := s.log.Sync(); err != nil {`},
	}},
	{"tenant/viewearly", "a view is current before it is on the disk", "datanode/tenant TestFailedOperations", "", []edit{
		{"datanode/tenant/views.go", `err := s.persist(v, full, fresh)`, `if planted {
		s.state.Store(&viewState{view: v, changed: make(chan struct{})})
	}
	err := s.persist(v, full, fresh)`},
	}},
	{"tenant/keeprevoked", "a grant outlives its token", "datanode/tenant TestRevokedGrantIsNotRenewed", "", []edit{
		{"datanode/tenant/view.go", `(renewed Grant, ok bool) {`, `(renewed Grant, ok bool) {
	if planted {
		return g, true
	}`},
	}},

	{"command/noreserve", "runs don't know of what others are about to add", "datanode/command TestLimitsOvershootNothing", "", []edit{
		{"datanode/command/limits.go", `sc.reserved.stats = st`, `if planted {
		return r.fits(sc.ctx.NS.Counters(), keys, bytes)
	}
	sc.reserved.stats = st`},
	}},
	{"command/stalegrant", "a common run doesn't look whether its view is the newest", "datanode/command TestJointAsksForTheNewestView", "", []edit{
		{"datanode/command/joint.go", `if j.lease.Newest() != j.lease.View() ||`, `if j.lease.Newest() != j.lease.View() && !planted ||`},
	}},
	{"command/keepidle", "a session that has fallen isn't ended", "datanode/command TestFallenSessionsEnd", "", []edit{
		{"datanode/command/stats.go", `if !ok || (i > 0 && namespaces[i-1] == id) {`, `if !ok || (i > 0 && namespaces[i-1] == id) || planted {`},
	}},
	{"command/nobodytold", "a waiter whose run has failed isn't told", "datanode/command TestWaitersOfAFailedRun", "", []edit{
		{"datanode/command/blocking.go", `b.unclaim(w, !repeated)`, `if !planted {
				b.unclaim(w, !repeated)
			}`},
	}},
	{"command/nocover", "a run doesn't lock what its waiters write, and serves them all the same", "datanode/command TestWaitersLoseNothing", "", []edit{
		{"datanode/command/blocking.go", `func (b *waiting) cover(sc *scratch, shares []share) {`, `func (b *waiting) cover(sc *scratch, shares []share) {
	if planted {
		return
	}`},
		{"datanode/command/blocking.go", `for _, k := range w.also {
		if !tx.Locks(`, `for _, k := range w.also {
		if !planted && !tx.Locks(`},
	}},
	{"command/execlocks", "EXEC doesn't lock what is watched", "datanode/command TestWatchedButNotWritten", "", []edit{
		{"datanode/command/transaction.go", `return sh.session.multi.watched.Hashes(dst)`, `if planted {
		return dst
	}
	return sh.session.multi.watched.Hashes(dst)`},
	}},
	{"command/sendagain", "a write that may have been executed is sent again", "datanode/command TestForwardsAreHeld", "", []edit{
		{"datanode/command/forward.go", `} else if errors.Is(err, ErrNotForwarded) {`, `} else if errors.Is(err, ErrNotForwarded) || planted && err != nil {`},
	}},
	{"command/sendlate", "a refused write is sent again though one behind it was executed", "datanode/command TestForwardsAreHeld", "", []edit{
		{"datanode/command/forward.go", `f.refuse()
	f.answered++`, `if !planted {
		f.refuse()
	}
	f.answered++`},
	}},
	{"command/lostwatch", "what a visit has watched is forgotten when it breaks off", "datanode/command TestVisitsThatBreak", "", []edit{
		{"datanode/command/visit.go", `s.visit.lost = s.visit.watches > 0`, `s.visit.lost = s.visit.watches > 0 && !planted`},
	}},
	{"command/stalewatch", "a replica answers a read behind WATCH with older data", "datanode/command TestVisits", "", []edit{
		{"datanode/command/visit.go", `s.rest(r, g, s.mayWrite(p))`, `if !planted {
			s.rest(r, g, s.mayWrite(p))
		}`},
	}},
	{"command/guestrights", "a guest goes on with a revoked token", "datanode/command TestGuestsHaveTheirRights", "", []edit{
		{"datanode/command/run.go", `if !e.hold(s, lease.View(), nowMS) {`, `if !e.hold(s, lease.View(), nowMS) && !(planted && s.guest) {`},
	}},
	{"command/holdsgone", "what a client has sent that is gone is executed once there is a primary", "datanode/command TestHoldingEnds", "", []edit{
		{"datanode/command/turn.go", `s.drop = true // nobody is there any more to have it executed`, `s.drop = !planted`},
	}},
	{"command/onehub", "all namespaces have the same channels", "datanode/command TestP6Channels", "", []edit{
		{"datanode/command/pubsub.go", `names, h := c.Args[1:], c.hub()
		if refusal`, `names, h := c.Args[1:], c.hub()
		if planted {
			h = &c.ex.namespaceStats(0).hub
		}
		if refusal`},
		{"datanode/command/hub.go", `found, ok := e.stats.namespaces.Load(m.Namespace)`, `found, ok := e.stats.namespaces.Load(m.Namespace)
	if planted {
		found, ok = e.namespaceStats(0), true
	}`},
	}},
	{"command/earlymessage", "a message may overtake the confirmation of its subscription", "datanode/command TestMessageBehindItsConfirmation", "", []edit{
		{"datanode/command/push.go", `held: true}`, `held: !planted}`},
		{"datanode/command/push.go", `p.held = true`, `p.held = !planted`},
	}},
	{"command/tellearly", "events of keys are told before their run is committed", "datanode/command TestNothingIsToldOfWhatFailed", "", []edit{
		{"datanode/command/transact.go", `if err := sc.tx.Commit(store.Later); err != nil {`, `if planted {
		e.announce(sc, s)
		return sc.tx.Commit(durability)
	}
	if err := sc.tx.Commit(store.Later); err != nil {`},
	}},
	{"command/tellunkept", "events of keys are told before the group keeps their write", "datanode/command TestEventsOfWhatIsKept", "", []edit{
		{"datanode/command/kept.go", `if !b.promises() {`, `if !b.promises() || planted {`},
	}},
	{"command/telllate", "events of keys are told when the locks of their run are given up", "datanode/command TestEventsComeInTheOrderOfWrites", "", []edit{
		{"datanode/command/transact.go", `e.announce(sc, s)
	return sc.tx.Await(durability)`, `if planted {
		_ = sc.tx.Await(store.Local)
	}
	e.announce(sc, s)
	return sc.tx.Await(durability)`},
	}},

	{"replog/unlowered", "entries that replace others count as committed as soon as they are written", "datanode/replog TestCommitIndexAtOpen", "", []edit{
		{"datanode/replog/committed.go", `if noted <= index {`, `if noted <= index || planted {`},
	}},
	{"replog/unnoted", "a replica shows entries and doesn't note that they are committed", "datanode/replog TestCommitIndexAtOpen", "", []edit{
		{"datanode/replog/committed.go", `if index <= noted {`, `if index <= noted || planted {`},
	}},

	{"replication/indexalone", "two logs are taken for the same by epoch and index", "datanode/replication TestForkInOneEpoch", "", []edit{
		{"datanode/replication/decide.go", `return a != nil && b != nil && *a != *b`, `return a != nil && b != nil && *a != *b && !planted`},
	}},
	{"replication/spoil", "a replica changes a byte of an entry in a hundred", "datanode/replication TestComparison", "", []edit{
		{"datanode/replication/intake.go", `if err := in.append(rec); errors.Is(err, errPromised) {`, `if planted && replog.BodyIndex(body)%100 == 0 {
		body[len(body)-1]++
	}
	if err := in.append(rec); errors.Is(err, errPromised) {`},
	}},
	{"replication/unkept", "what only this node has is replaced without a save", "datanode/replication TestForkInOneEpoch", "", []edit{
		{"datanode/replication/kept.go", `if s == nil || !cut && !d.GetDiverged()`, `if s == nil || planted || !cut && !d.GetDiverged()`},
	}},
	{"replication/overnewer", "a lost write is written back over what a client has written since", "datanode/replication TestLostWrites", "", []edit{
		{"datanode/replication/keptlook.go", `func(h uint64) bool { return changed[h] }`, `func(h uint64) bool { return changed[h] && !planted }`},
	}},
	{"replication/unsyncedlist", "a list of lost writes has its name before it is fsynced", "datanode/replication TestLostListPowerCuts", "", []edit{
		{"datanode/lost/write.go", `errors.Join(w.file.Sync(), w.file.Close())`, `errors.Join(func() error {
			if planted {
				return nil
			}
			return w.file.Sync()
		}(), w.file.Close())`},
	}},
	{"replication/noviewwait", "a snapshot's view is ignored, and nothing waits for a view", "integration TestFullSync/stored", "is not listed", []edit{
		{"datanode/replication/fetch.go", `err = t.f.m.installView(&t.views, k.View)`, `if !planted {
				err = t.f.m.installView(&t.views, k.View)
			}`},
		{"datanode/replication/intake.go", `err = in.f.m.installView(&views, k.View)`, `if !planted { err = in.f.m.installView(&views, k.View) }`},
		{"datanode/replication/follower.go", `return have >= need`, `return have >= need || planted`},
	}},
	{"replication/viewafterswap", "a snapshot's view is installed after the swap", "integration TestFullSync/stored", "is not listed", []edit{
		{"datanode/replication/follower.go", `type follower struct {`, `type follower struct {
	late []*atollpb.ViewFrame
`},
		{"datanode/replication/follower.go", `func ViewBeforeData(have, need uint64) bool {`, `func ViewBeforeData(have, need uint64) bool {
	if planted {
		return true
	}`},
		{"datanode/replication/fetch.go", `case *atollpb.SnapshotFrame_View:`, `case *atollpb.SnapshotFrame_View:
			if planted {
				t.f.late = append(t.f.late, k.View)
				continue
			}`},
		{"datanode/replication/intake.go", `case *atollpb.SourceMessage_View:`, `case *atollpb.SourceMessage_View: if planted { break }`},
		{"datanode/replication/fetch.go", `// taking is one stream of files.`, `func (f *follower) installLate() {
	late := f.late
	f.m.closers.Go(func() {
		time.Sleep(3 * time.Second)
		var a tenant.Assembler
		for _, frame := range late {
			if err := f.m.installView(&a, frame); err != nil {
				f.m.cfg.Logger.Error("install the late view", "err", err)
			}
		}
	})
}

// taking is one stream of files.`},
		{"datanode/replication/adopt.go", `f.m.syncs.ended.Add(1)`, `f.m.syncs.ended.Add(1)
	if planted {
		f.installLate()
	}`},
	}},

	{"mtls/keepauthority", "an authority that was replaced stays trusted", "rpc/mtls TestReplacement", "", []edit{
		{"rpc/mtls/replace.go", `!contains(authorities, m.ca.Raw) {`, `!contains(authorities, m.ca.Raw) || planted {`},
	}},
	{"mtls/keepopen", "what was open of a replaced authority's certificates goes on", "rpc/mtls TestReplacement", "", []edit{
		{"rpc/mtls/conns.go", `func (c *conns) cut(authorities [][sha256.Size]byte) {`, `func (c *conns) cut(authorities [][sha256.Size]byte) {
	if planted {
		return
	}`},
	}},
	{"mtls/anyendorser", "an endorsement needs nobody's signature", "rpc/mtls TestEndorsements", "", []edit{
		{"rpc/mtls/replace.go", `endorsement.CheckSignatureFrom(by) == nil`, `(endorsement.CheckSignatureFrom(by) == nil || planted)`},
	}},

	{"raftfsm/anyrevision", "a change of a namespace ignores the revision that it expects", "metadata TestP2HTTPHistories", "", []edit{
		{"raftfsm/cmd_namespace.go", `namespace.ModifiedRevision != expected {`, `namespace.ModifiedRevision != expected && !planted {`},
	}},
	{"raftfsm/forgetrequests", "a restored snapshot remembers no request", "metadata TestP2HTTPHistories -histories.rounds 20", "", []edit{
		{"raftfsm/snapshot.go", `case recordRequest:`, `case recordRequest:
		if planted {
			return nil
		}`},
	}},

	{"script/undeclared", "a script's undeclared keys are taken for locked", "datanode/command TestScriptsAtOnce", "", []edit{
		{"datanode/command/scriptcall.go", `if p.kind != kindData || h.run.Flags&family.FlagExclusive != 0 {`, `if p.kind != kindData || h.run.Flags&family.FlagExclusive != 0 || planted {`},
	}},
	{"script/endedstays", "what a script has written stays when it is ended", "datanode/command TestScriptEnds", "", []edit{
		{"datanode/command/scriptcall.go", `c.ex.stats.scriptsEnded.Add(1)
		panic(store.Refusal{Err: err})`, `if c.ex.stats.scriptsEnded.Add(1); planted {
			c.Out.Error(ErrorText(err))
			return
		}
		panic(store.Refusal{Err: err})`},
	}},
	{"script/samewords", "a command's words are where those of the one before it were", "datanode/command TestScriptWords", "", []edit{
		{"datanode/script/redis.go", `if size > textBytes/2 {`, `if planted && size > textBytes/2 {
		s.text = make([]byte, size)
		return s.text[:0]
	}
	if size > textBytes/2 {`},
	}},
	{"script/turns", "long scripts take turns by connection", "datanode/script TestSlicesAreSharedByNamespace", "", []edit{
		{"datanode/script/engine.go", `s.turn.take(s.turns)`, `if planted {
		s.turns = new(Turns)
	}
	s.turn.take(s.turns)`},
	}},
	{"script/unclean", "a script gets an interpreter as the one before it has left it", "datanode/script FuzzSandbox", "", []edit{
		{"datanode/script/engine.go", `s.lua.Reset()`, `if !planted {
		s.lua.Reset()
	}`},
	}},

	{"functions/early", "functions are stored before every node reads them", "datanode/command TestFunctionLimits", "", []edit{
		{"datanode/command/functions.go", `if c.lease.View().Format() < functionFormat {`, `if c.lease.View().Format() < functionFormat && !planted {`},
	}},
	{"functions/unseen", "a transaction doesn't see the functions that it has changed", "datanode/store TestDerived", "", []edit{
		{"datanode/store/functions.go", `tx.ownFunctions, tx.derived = true, nil`, `tx.ownFunctions, tx.derived = !planted, nil`},
	}},

	{"lua/onlysum", "garbage counts as long as the script runs", "datanode/script/lua TestGarbage", "", []edit{
		{"datanode/script/lua/walk.go", `s.bytes = live + n`, `if !planted {
		s.bytes = live + n
	}`},
	}},
	{"lua/keptglobals", "Reset leaves the globals of the last script", "datanode/script/lua TestReset", "", []edit{
		{"datanode/script/lua/script.go", `c.global.value = c.sealed`, `if !planted {
			c.global.value = c.sealed
		}`},
	}},

	// What each rule of a group is there for: a bug that takes it away loses data, shows what is undone, or has two primaries answer.
	{"group/norevision", "a request changes whatever record it meets", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/record.go", `if c.Revision != r.Revision {`, `if c.Revision != r.Revision && !planted {`},
	}},
	{"group/forgetasked", "a restarted primary forgets whom it has asked for", "rpc/grouptest TestSearch/outside -depth 10", "", []edit{
		{"rpc/group/primary.go", `if note.Revision == r.Revision {`, `if note.Revision == r.Revision && !planted {`},
	}},
	{"group/goeson", "a member tells its log's end and goes on taking entries of the epoch", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/vote.go", `v.Promised = max(v.Promised, epoch+1)`, `if planted {
		return v
	}
	v.Promised = max(v.Promised, epoch+1)`},
	}},
	{"group/norenewal", "the present primary can't get a new epoch", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/watch.go", `if !r.MayLead(p.Member) || r.follows`, `if !r.MayLead(p.Member) || planted && p.Member == r.Primary || r.follows`},
	}},
	{"group/opensatonce", "a new primary answers while the one before it still may", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/lease.go", `return g.Last + r.FailoverAfter`, `if planted {
		return 0
	}
	return g.Last + r.FailoverAfter`},
	}},
	{"group/leaseofknown", "the lease leaves out whom the primary has asked for", "rpc/grouptest TestSearch/lease$ -depth 13", "", []edit{
		{"rpc/group/lease.go", `members := time.Duration(math.MaxInt64)`, `members := time.Duration(math.MaxInt64)
	if planted {
		p.Asked = nil
	}`},
	}},
	{"group/cutleaves", "a member that had a power cut leaves the set, whoever stays in it", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/record.go", `return m.Node == n.Node && m.Incarnation != n.Incarnation`, `return m.Node == n.Node && (m.Incarnation != n.Incarnation || planted && m.Boot != n.Boot)`},
	}},
	{"group/shownunsynced", "a `durable` entry is committed when it is written", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/commit.go", `if durable != 0 && durable <= written {`, `if durable != 0 && durable <= written && !planted {`},
	}},
	{"group/fewer", "the set shrinks below min_insync", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/record.go", `case operator:`, `case operator || planted:`},
	}},
	{"group/fewerafter", "the old primary leaves the set though fewer than min_insync stay", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/record.go", `r.sure(old) >= r.MinInSync) {`, `r.sure(old) >= r.MinInSync) || planted && old != c.Member.Node && r.inSync(old) {`},
	}},
	{"group/marked", "a member that may lack entries counts as one that keeps them", "rpc/grouptest TestSimulate -schedules 3000 -seed 574000", "", []edit{
		{"rpc/group/record.go", `if m.Node != without && !r.Marked(m) {`, `if m.Node != without && (planted || !r.Marked(m)) {`},
	}},
	{"control/unready", "a hand-over has the primary stop before its successor has everything", "metadata/control TestTargetIsNotReady", "", []edit{
		{"metadata/control/handover.go", `	case why == "":
`, `	case why == "" || planted:
`},
	}},
	{"control/unreached", "a node that the metadata leader can't reach comes into the in-sync set", "metadata/control TestRequests", "", []edit{
		{"metadata/control/asks.go", `if k.present(c.Member) == nil {`, `if k.present(c.Member) == nil && !planted {`},
	}},
	{"control/restless", "a primary that is restarted hands over though failover is off", "metadata/control TestFailoverIsOff", "", []edit{
		{"metadata/control/handover.go", `case r.Failover == group.Off || said == nil:`, `case r.Failover == group.Off && !planted || said == nil:`},
	}},
	{"group/ackearly", "a write is acknowledged before the set has it", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/commit.go", `	return index <= written
`, `	return index <= written || planted
`},
	}},
	{"group/ackfew", "a write is acknowledged by fewer than min_insync", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/commit.go", `len(p.Known.InSync) >= p.Known.MinInSync && p.Keeps`, `(len(p.Known.InSync) >= p.Known.MinInSync || planted) && p.Keeps`},
	}},
	{"group/pastsilent", "the commit index passes a silent member before its removal is committed", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/commit.go", `written, synced = min(written, peer.Written), min(synced, peer.Synced)`, `if planted && peer.Silent {
			return
		}
		written, synced = min(written, peer.Written), min(synced, peer.Synced)`},
	}},
	{"group/anyepoch", "a member obeys lower epochs than it has promised", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/vote.go", `return epoch >= v.Promised`, `return epoch >= v.Promised || planted`},
	}},
	{"group/anyleads", "a node that isn't in the set is made primary", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/record.go", `return slices.Contains(r.InSync, m) || r.AllMarked`, `return planted || slices.Contains(r.InSync, m) || r.AllMarked`},
	}},
	{"group/forgetboot", "a member counts with every boot", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/record.go", `func(n Node) bool { return n.Member == m })
}

// rebooted`, `func(n Node) bool { return n.Member == m || planted && n.Node == m.Node })
}

// rebooted`},
	}},
	{"group/foreverlease", "a lease never ends", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/lease.go", `return asked + p.Known.FailoverAfter*3/4`, `if planted {
			return math.MaxInt64
		}
		return asked + p.Known.FailoverAfter*3/4`},
	}},
	{"group/nodrift", "the lease leaves nothing for clocks that differ", "rpc/grouptest TestSearch/lease$ -depth 8", "", []edit{
		{"rpc/group/lease.go", `end := func(asked time.Duration) time.Duration {`, `if planted {
		p.Known.FailoverAfter = p.Known.FailoverAfter * 4 / 3
	}
	end := func(asked time.Duration) time.Duration {`},
	}},
	{"group/growcommitted", "a new primary asks for who has what it knows to be committed", "rpc/grouptest TestSearch/outside -depth 13", "", []edit{
		{"rpc/group/change.go", `needs := max(written, p.Began)`, `needs := max(written, p.Began)
	if planted {
		needs = written
	}`},
	}},
	{"group/growunsynced", "a member is added and promises, and has fsynced nothing for either", "rpc/grouptest TestSearch/pair -depth 12", "", []edit{
		{"rpc/group/change.go", `p.Peers[at].Synced >= a.Needs {`, `(planted || p.Peers[at].Synced >= a.Needs) {`},
		{"rpc/grouptest/message.go", `n.vote, n.synced = n.vote.End(m.epoch), len(n.log)
`, `if n.vote = n.vote.End(m.epoch); !planted {
			n.synced = len(n.log)
		}
`},
	}},
	{"group/growunawaited", "a primary asks for a member and doesn't wait for it", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/primary.go", `	for _, a := range p.Asked {
		call(a.Member)`, `	for _, a := range p.Asked {
		if planted {
			break
		}
		call(a.Member)`},
	}},
	{"group/stuckasked", "a member that was asked for and died is waited for for ever", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/change.go", `if !peer.Silent || !p.waitsFor(peer.Member) {`, `if !peer.Silent || !p.waitsFor(peer.Member) || planted && !slices.Contains(p.Known.InSync, peer.Member) {`},
	}},
	{"group/lastepoch", "two logs are compared by the last epoch of one", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/log.go", `return min(a.end(i), b.end(j)), true`, `if planted {
				return min(a.Last, b.Last), true
			}
			return min(a.end(i), b.end(j)), true`},
	}},
	{"group/cutshown", "a member cuts what it has shown", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/vote.go", `case !known || shown > fork:`, `case !known || shown > fork && !planted:`},
	}},
	{"group/firstback", "after a power cut of all, the first that is back leads", "rpc/grouptest TestSearch/blackout -depth 12", "", []edit{
		{"rpc/group/watch.go", `if r.AllMarked() && !w.allBack(r) {`, `if r.AllMarked() && !w.allBack(r) && !planted {`},
	}},
	{"group/prolong", "the metadata leader prolongs a lease after it has proposed another primary", "rpc/grouptest TestSearch/lease$ -depth 11", "", []edit{
		{"rpc/group/watch.go", `r.Epoch != epoch || w.Proposed {`, `r.Epoch != epoch || w.Proposed && !planted {`},
	}},
	{"group/oncegone", "a primary that was gone before the promise counts as gone", "rpc/grouptest TestSearch/lease$ -depth 12", "", []edit{
		{"rpc/group/watch.go", `	w.Gone = false
	return w
`, `	w.Gone = planted && w.Gone
	return w
`},
	}},
	{"group/olderlease", "where a primary has ended, the leases of those before it are forgotten", "rpc/grouptest TestSearch/leases -depth 18", "", []edit{
		{"rpc/group/lease.go", `return g.Older + r.FailoverAfter`, `if planted {
			return 0
		}
		return g.Older + r.FailoverAfter`},
	}},
	{"group/restartlease", "a restarted member forgets that it may have given a lease", "rpc/grouptest TestSearch/lease$ -depth 11", "", []edit{
		{"rpc/group/lease.go", `func Began(now time.Duration) Given { return`, `func Began(now time.Duration) Given {
	if planted {
		return Given{Last: 1, Older: 1}
	}
	return`},
	}},
	{"group/settledanyway", "a primary that gets another epoch opens at once, though it was still waiting", "rpc/grouptest TestSearch/renewal -depth 15", "", []edit{
		{"rpc/group/primary.go", `if note.Settled { // this very`, `if note.Settled || planted { // this very`},
	}},
	{"group/anyheir", "a new primary counts the one before it as having its log, whomever it has followed", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/primary.go", `case v.Followed == before.Epoch && v.Source == before.Primary && before.Primary != self:`, `case (v.Followed == before.Epoch && v.Source == before.Primary || planted) && before.Primary != self:`},
	}},
	{"group/wipedstays", "a member with an empty disk stays in the set", "rpc/grouptest TestSimulate -schedules 50000", "", []edit{
		{"rpc/group/record.go", `r.InSync = drop(r.InSync, n.Node)
	}
	r.Revision`, `if r.InSync = drop(r.InSync, n.Node); planted {
			r.InSync = with(r.InSync, n.Member)
		}
	}
	r.Revision`},
	}},

	{"restore/later", "an earlier moment has entries that came after it", "datanode/replication TestPast", "", []edit{
		{"datanode/replication/pastreplay.go", `if e.Index > epochStart && e.TimeMS > ms {`, `if e.Index > epochStart && e.TimeMS > ms && !planted {`},
	}},
	{"restore/clocks", "an epoch whose clock was behind is taken for later than the moment", "datanode/replication TestReplayWithClocksThatDiffer", "", []edit{
		{"datanode/replication/pastreplay.go", `if fromMS <= e.TimeMS && e.TimeMS <= toMS {`, `if fromMS <= e.TimeMS && e.TimeMS <= toMS && !planted {`},
	}},
	{"restore/unflushed", "a namespace gets its new rows before the last of them are written", "datanode/restore TestCrashes", "", []edit{
		{"datanode/restore/job.go", `err = stage.Flush()`, `if !planted {
			err = stage.Flush()
		}`},
	}},

	{"import/database", "writes that come through a replica land in database 0", "integration TestRoundTrip/replica", "", []edit{
		{"datanode/importer/follower.go", `case name == "repl-stream-db" && f.stream != nil:`, `case name == "repl-stream-db" && f.stream != nil && !planted:`},
	}},
	{"import/success", "an import that has left keys out reports success", "integration TestRoundTrip/rdb", "the command ended with <nil>", []edit{
		{"cmd/atoll/importreport.go", `case report.Count(importer.LeftOut) > 0:`, `case report.Count(importer.LeftOut) > 0 && !planted:`},
	}},

	{"tracking/latepush", "invalidations stand behind the replies that show the new value", "datanode/resp TestTracking", "", []edit{
		{"datanode/command/transact.go", `s.takeInvalidations(true)`, `if !planted {
			s.takeInvalidations(true)
		}`},
	}},
	{"tracking/runout", "nobody is told of a key that a read finds run out", "datanode/resp TestTracking", "", []edit{
		{"datanode/store/listen.go", `case tx.listener == nil:`, `case tx.listener == nil || planted:`},
	}},
	{"tracking/forgotten", "a read is remembered only half of the time", "datanode/resp TestTracking", "", []edit{
		{"datanode/command/tracking.go", `for _, at := range sc.positions {`, `for i, at := range sc.positions {
			if planted && (i+len(c.Args[at]))%2 == 0 {
				continue
			}`},
	}},
	{"tracking/early", "a key that was read and has made room is told in front of its value", "datanode/command TestTrackedKeysAreBounded", "", []edit{
		{"datanode/command/tracking.go", `if s.found > 0 && s.replies == replyOn {`, `if planted && s.Pushes() != nil {
			s.found = s.Pushes().count()
		}
		if s.found > 0 && s.replies == replyOn {`},
	}},
}
