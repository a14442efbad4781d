package planted

// replicationBugs are the bugs planted in replication.
var replicationBugs = []bug{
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
	{"restore/later", "an earlier moment has entries that came after it", "datanode/replication TestPast", "", []edit{
		{"datanode/replication/pastreplay.go", `if e.Index > epochStart && e.TimeMS > ms {`, `if e.Index > epochStart && e.TimeMS > ms && !planted {`},
	}},
	{"restore/clocks", "an epoch whose clock was behind is taken for later than the moment", "datanode/replication TestReplayWithClocksThatDiffer", "", []edit{
		{"datanode/replication/pastreplay.go", `if fromMS <= e.TimeMS && e.TimeMS <= toMS {`, `if fromMS <= e.TimeMS && e.TimeMS <= toMS && !planted {`},
	}},
}
