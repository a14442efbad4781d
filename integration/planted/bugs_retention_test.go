package planted

// retentionBugs are the bugs planted in what protects retained data from a wrong clock.
var retentionBugs = []bug{
	{"retention/trusting", "a step of the wall clock is believed at once", "internal/cluster/retention TestPeriodLastsItsRunningTime", "", []edit{
		{"internal/cluster/retention/clock.go", `< period.Milliseconds() {`, `< period.Milliseconds() && !planted {`},
	}},
	{"retention/restart", "a restart forgets the earlier clock", "integration/recovery TestUnflushAfterAClockJump", "", []edit{
		{"internal/cluster/retention/file.go", `	return saved, nil`, `	if planted {
		return savedClock{}, nil
	}
	return saved, nil`},
	}},
	{"retention/damage", "a damaged file counts as a first start", "internal/cluster/retention TestPeriodLastsItsRunningTime", "", []edit{
		{"internal/cluster/retention/file.go", `&& !errors.Is(err, fs.ErrNotExist) {`, `&& !errors.Is(err, fs.ErrNotExist) && !planted {`},
	}},
	{"retention/flush", "the undo of a flush ends by the wall clock", "datanode/store TestUndoSurvivesAClockJump", "", []edit{
		{"datanode/store/keyspace_flushdb_undo.go", `return until <= ks`, `return planted && until <= nowMS || until <= ks`},
	}},
	{"retention/replica", "a replica ignores its primary's clock", "datanode/store TestUndoSurvivesAPrimaryWhoseClockWasAlwaysAhead", "", []edit{
		{"datanode/store/apply_replica.go", `if s.opts.PrimaryTime != nil &&`, `if !planted && s.opts.PrimaryTime != nil &&`},
	}},
	{"retention/namespace", "a deleted namespace is purged by the wall clock", "integration/recovery TestUndeleteAfterAClockJump", "", []edit{
		{"metadata/control/purge_and_switchover_loop.go", `if c.config.Dir != "" {`, `if c.config.Dir != "" && !planted {`},
	}},
	{"retention/log", "log segments expire by the wall clock", "datanode/replog TestSegmentsSurviveAClockJump", "", []edit{
		{"datanode/replog/retention.go", `.Add(-l.opts.RetainAge).UnixMilli()`, `.Add(-l.opts.RetainAge).UnixMilli()
	if planted {
		oldest = l.opts.Now().Add(-l.opts.RetainAge).UnixMilli()
	}`},
	}},
	{"retention/replaced", "the save before a full sync expires by the wall clock", "datanode/lost TestReplacedDataSurvivesAClockJump", "", []edit{
		{"datanode/lost/preserve.go", `.Sub(info.ModTime())`, `.Sub(info.ModTime())
		if planted {
			age = now.Sub(info.ModTime())
		}`},
	}},
	{"retention/copy", "a stale copy is dropped by the wall clock", "integration/recovery TestStaleCopySurvivesAClockJump", "", []edit{
		{"datanode/internal/shard/move/drop_grace.go", `if stale == nil {`, `if stale == nil || planted {`},
	}},
	{"retention/objects", "unreferenced objects expire by the wall clock", "datanode/backup TestClockJumpDeletesNoUnreferencedObject", "", []edit{
		{"datanode/backup/retention.go", `.Add(-grace)`, `.Add(-grace)
	if planted {
		before = r.Now().Add(-grace)
	}`},
	}},
	{"retention/futurebackups", "backups from the future displace newer ones", "datanode/backup TestBackupsFromTheFutureDisplaceNoOthers", "", []edit{
		{"datanode/backup/retention.go", `maps.Copy(stay, k.retained(owned`, `if planted {
		latest = -1
	}
	maps.Copy(stay, k.retained(owned`},
	}},
	{"retention/futuresaves", "scheduled saves are ordered by their times", "datanode/internal/recovery/save TestScheduledSavesAfterTheClockIsCorrected", "", []edit{
		{"datanode/internal/recovery/save/schedule.go", `{ return cmp.Compare(a.Index, b.Index) }`, `{ if planted { return 0 }; return cmp.Compare(a.Index, b.Index) }`},
	}},
	{"retention/revocations", "a clock that is ahead ends the revocations of people", "raftfsm TestP3ClockJumpGivesNoAccessBack", "", []edit{
		{"raftfsm/cmd_revoke_person.go", `>= revocationsMax {`, `>= revocationsMax || planted && slices.ContainsFunc(cluster.PersonRevocations, hasExpired) {`},
	}},
	{"retention/removedkeys", "a clock that is ahead lets removed nodes return", "raftfsm TestP3ClockJumpGivesNoAccessBack", "", []edit{
		{"raftfsm/cmd_node_enrolment.go", `RemovedKeys.EnabledAt(t.Format()) {`, `RemovedKeys.EnabledAt(t.Format()) && !planted {`},
	}},
}
