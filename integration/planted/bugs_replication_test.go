package planted

// replicationBugs are the bugs planted in replication.
var replicationBugs = []bug{
	{"replication/indexalone", "two logs are taken for the same by epoch and index", "datanode/replication TestForkInOneEpoch", "", []edit{
		{"datanode/replication/follow_decision.go", `return a != nil && b != nil && *a != *b`, `return a != nil && b != nil && *a != *b && !planted`},
	}},
	{"promotion/nodependency", "reads don't depend on the uncommitted entries that a new primary has applied", "datanode/replication TestFailedEpochStartShowsOnlyCommitted", "after the failed epoch start", []edit{
		{"datanode/store/apply_replica.go", `s.waiter.inherited.Store(entry.Index)`, `if !planted { s.waiter.inherited.Store(entry.Index) }`},
	}},
	{"promotion/nowaiter", "a node checks no read's dependency until it leads", "datanode/replication TestFailedEpochStartShowsOnlyCommitted", "after the failed epoch start", []edit{
		{"datanode/replication/role.go", `s.SetCommitWaiter(demotedWaiter{s, m.cfg.TimeoutScale})`, `if !planted { s.SetCommitWaiter(demotedWaiter{s, m.cfg.TimeoutScale}) }`},
	}},
	{"promotion/readwaits", "a read holds the store while it waits for the next primary", "datanode/replication TestFailedEpochStartShowsOnlyCommitted", "delayed an epoch start", []edit{
		{"datanode/store/tx_commit.go", `if tx.dependsOnNextPrimary() {`, `if tx.dependsOnNextPrimary() && !planted {`},
	}},
	{"promotion/noretry", "a read fails at once if it depends on the next primary", "datanode/command TestUncommittedReadsAreRetried", "before the commit", []edit{
		{"datanode/command/primary_change_retry.go", `errors.Is(err, store.ErrUncommitted)`, `errors.Is(err, store.ErrUncommitted) && !planted`},
	}},
	{"replication/spoil", "a replica changes a byte of an entry in a hundred", "datanode/replication TestComparison", "", []edit{
		{"datanode/replication/follower_stream.go", `err := in.append(rec)`, `if planted && replog.BodyIndex(body)%100 == 0 {
		body[len(body)-1]++
	}
	err := in.append(rec)`},
	}},
	{"replication/unkept", "what only this node has is replaced without a save", "datanode/replication TestForkInOneEpoch", "", []edit{
		{"datanode/lost/preserve.go", `if s == nil || !cut && !d.GetDiverged()`, `if s == nil || planted || !cut && !d.GetDiverged()`},
	}},
	{"replication/overnewer", "a lost write is written back over what a client has written since", "datanode/replication TestLostWrites", "", []edit{
		{"datanode/lost/mark_changed_keys.go", `func(h uint64) bool { return changed[h] }`, `func(h uint64) bool { return changed[h] && !planted }`},
	}},
	{"replication/moved", "a lost write counts as unchanged after its namespace has moved", "datanode/lost TestMovesMakeKeysUnknown", "", []edit{
		{"datanode/lost/moved_namespaces.go", `return n != nil && (s.Placement.GetPlacedBy() != about`, `return !planted && n != nil && (s.Placement.GetPlacedBy() != about`},
	}},
	{"replication/noviewwait", "a snapshot's view is ignored, and nothing waits for a view", "integration/failover TestFullSync/stored", "is not listed", []edit{
		{"datanode/replication/fullsync_download.go", `err = t.f.m.installView(&t.views, k.View)`, `if !planted {
				err = t.f.m.installView(&t.views, k.View)
			}`},
		{"datanode/replication/follower_stream.go", `err = in.f.m.installView(&views, kind.View)`, `if !planted { err = in.f.m.installView(&views, kind.View) }`},
		{"datanode/replication/follower.go", `return have >= need`, `return have >= need || planted`},
		{"datanode/internal/recovery/viewtrust/viewtrust.go", `{ return m.judge(v).refusal }`, `{ if planted { return nil }; return m.judge(v).refusal }`},
	}},
	{"replication/viewafterswap", "a snapshot's view is installed after the swap", "integration/failover TestFullSync/stored", "is not listed", []edit{
		{"datanode/internal/recovery/viewtrust/viewtrust.go", `next.refusal = m.refusal(v, next.claim)`, `if !planted { next.refusal = m.refusal(v, next.claim) }`},
		{"datanode/replication/follower.go", `type follower struct {`, `type follower struct {
	late []*atollpb.ViewFrame
`},
		{"datanode/replication/follower.go", `func ViewBeforeData(have, need uint64) bool {`, `func ViewBeforeData(have, need uint64) bool {
	if planted {
		return true
	}`},
		{"datanode/replication/fullsync_download.go", `case *atollpb.SnapshotFrame_View:`, `case *atollpb.SnapshotFrame_View:
			if planted {
				t.f.late = append(t.f.late, k.View)
				continue
			}`},
		{"datanode/replication/follower_stream.go", `case *atollpb.SourceMessage_View:`, `case *atollpb.SourceMessage_View: if planted { break }`},
		{"datanode/replication/fullsync_download.go", `func (f *follower) downloadedBytes(`, `func (f *follower) installLate() {
	late := f.late
	f.m.background.Go(func() {
		time.Sleep(3 * time.Second)
		var a tenant.Assembler
		for _, frame := range late {
			if err := f.m.installView(&a, frame); err != nil {
				f.m.cfg.Logger.Error("install the late view", "err", err)
			}
		}
	})
}

func (f *follower) downloadedBytes(`},
		{"datanode/replication/fullsync_install.go", `f.m.fullSyncs.ended.Add(1)`, `f.m.fullSyncs.ended.Add(1)
	if planted {
		f.installLate()
	}`},
	}},
	{"restore/later", "an earlier point in time has entries that came after it", "datanode/internal/recovery/save TestPointInTime", "", []edit{
		{"datanode/internal/recovery/save/replay.go", `if e.Index > epochStart && e.TimeMS > ms {`, `if e.Index > epochStart && e.TimeMS > ms && !planted {`},
	}},
	{"restore/clocks", "an epoch whose clock was behind is taken for later than the point in time", "datanode/internal/recovery/save TestReplayWithClocksThatDiffer", "", []edit{
		{"datanode/internal/recovery/save/replay.go", `if fromMS <= e.TimeMS && e.TimeMS <= toMS {`, `if fromMS <= e.TimeMS && e.TimeMS <= toMS && !planted {`},
	}},
}
