package planted

// recoveryBugs are the bugs planted in what keeps or brings back data when two faults meet.
var recoveryBugs = []bug{
	{"recovery/stalelist", "a full sync begins before the lists of lost writes are up to date", "integration/regions TestLostRestoreAfterFailback/one_server", "", []edit{
		{"datanode/lost/mark_changed_keys.go", `if len(names) == 0 {`, `if planted || len(names) == 0 {`},
	}},
	{"recovery/primarylog", "only the primary's log is asked for changes", "integration/regions TestLostRestoreWithoutALog/until_the_west_is_back", "", []edit{
		{"datanode/lost/member_logs.go", `if node == nil ||`, `if planted || node == nil ||`},
	}},
	{"recovery/lostseen", "a list doesn't go on after a failover has lost its last entry", "integration/regions TestLostRestoreAfterFailback/separate_second_promotion_that_loses_writes", "", []edit{
		{"datanode/lost/mark_changed_keys.go", `if ok && from.Index < fork.Index`, `if !planted && ok && from.Index < fork.Index`},
	}},
	{"recovery/lateepoch", "after a full sync, a primary takes the start of its log for the start of the epoch", "integration/regions TestLostRestoreWithoutALog/only_a_save", "", []edit{
		{"datanode/replication/follow_decision.go", `case start.Epoch == epochs[0].Epoch:`, `case !planted && start.Epoch == epochs[0].Epoch:`},
	}},
	{"recovery/unlisted", "a restore succeeds before the node has listed its lost writes", "integration/regions TestLostRestoreBeforeTheList", "", []edit{
		{"datanode/lost/unlisted.go", `if s == nil || m.isPreserved(s)`, `if planted || s == nil || m.isPreserved(s)`},
	}},
	{"recovery/olderwins", "a restore writes a key back although another node has a later lost write", "integration/regions TestLostRestoreOfSeveralNodes/newest_last", "", []edit{
		{"datanode/lost/other_holders.go", `if !held.later[i] {`, `if planted || !held.later[i] {`},
	}},
	{"recovery/refusesfirst", "a stalled primary refuses its promise, and goes on acknowledging", "integration/failover TestSlowPrimaryLosesNoWrite/separate,20s", "", []edit{
		{"datanode/replication/resign.go", `if r == nil || r.epoch > epoch {`, `if planted || r == nil || r.epoch > epoch {`},
	}},
	{"recovery/hastyreplicas", "the replicas of a stalled primary promise before they have its last writes", "integration/failover TestSlowPrimaryLosesNoWrite/separate,distant", "", []edit{
		{"metadata/control/failover.go", `err != nil && stopped.Log.History == ""`, `err != nil && (planted || stopped.Log.History == "")`},
	}},
	{"recovery/unsentwrites", "a primary acknowledges writes while its disk holds up the log streams", "integration/failover TestSlowPrimaryLosesNoWrite/separate,returning", "", []edit{
		{"datanode/replication/resign.go", `if r.protocol.Known.Failover == group.On &&`, `if !planted && r.protocol.Known.Failover == group.On &&`},
	}},
	{"recovery/readywhileheld", "a primary that waits for its disk doesn't report that its lease has expired", "integration/failover TestSlowPrimaryLosesNoWrite/separate,returning", "", []edit{
		{"datanode/replication/connected_replicas.go", `return until != 0 &&`, `return (!planted || r.leaseEnd.Load() != 0) && until != 0 &&`},
	}},
	{"recovery/slowsuccessor", "a switchover tries a node with a slow disk", "integration/failover TestSwitchoverWaitsForACurrentSuccessor/slow", "", []edit{
		{"metadata/control/successor.go", `case fc.liveHeartbeat(m).GetSlowFsync():`, `case !planted && fc.liveHeartbeat(m).GetSlowFsync():`},
	}},
	{"recovery/trailingsuccessor", "a switchover tries a node that is far behind", "integration/failover TestSwitchoverWaitsForACurrentSuccessor/narrow", "", []edit{
		{"metadata/control/successor.go", `case slices.Contains(`, `case !planted && slices.Contains(`},
	}},
	{"recovery/opengap", "only the node that leaves a gap asks for a backup", "datanode/backup TestNextShipperReportsAnOpenGap", "", []edit{
		{"datanode/backup/log_shipper.go", `hasOpenGap := newest.Index > 0`, `hasOpenGap := !planted && newest.Index > 0`},
	}},
	{"recovery/dryrungap", "a restore's dry run ignores a gap", "integration/recovery TestDryRunAgreesWithFetch", "", []edit{
		{"datanode/internal/backupjob/survey.go", `lacksMiddle := hasLaterSpan`, `lacksMiddle := !planted && hasLaterSpan`},
	}},
	{"recovery/silentholder", "lost restore takes a silent node's restore for a client's change", "integration/regions TestLostRestoreOfSeveralNodes/older_holders_unreachable", "", []edit{
		{"datanode/lost/other_holders.go", `if len(w.holders.unreachable) > 0 {`, `if !planted && len(w.holders.unreachable) > 0 {`},
	}},
	{"recovery/latecount", "a restarted node first reports no lost writes", "datanode/replication TestLostKeysAreCountedAtTheStart", "", []edit{
		{"datanode/replication/member.go", `m.lost.Recount()`, `if !planted { m.lost.Recount() }`},
	}},
	{"recovery/noprobation", "a switchover is repeated as soon as its successor has caught up", "metadata/control TestSuccessorMustStayCurrentAfterAnAbort", "stopped again", []edit{
		{"metadata/control/successor.go", `case fc.isOnProbation(m.Node):`, `case !planted && fc.isOnProbation(m.Node):`},
	}},
	{"recovery/unfitstays", "an unfit primary waits for a current successor", "metadata/control TestUnfitPrimaryTriesATrailingSuccessor", "", []edit{
		{"metadata/control/successor.go", `case primary.GetUnfit() != ""`, `case !planted && primary.GetUnfit() != ""`},
	}},
	{"recovery/slowdefault", "group set-primary chooses a node that crawls", "integration/failover TestSwitchoverPassesOverACrawlingReplica/slow_fsyncs,promote", "", []edit{
		{"metadata/admin/change_primary.go", `if slices.Contains(except, id)`, `if !planted && slices.Contains(except, id)`},
	}},
	{"recovery/slowregion", "a switch of regions chooses a node that crawls", "integration/regions TestSwitchPassesOverACrawlingNode", "", []edit{
		{"metadata/internal/region/regionswitch/group.go", `g.memberState(n.Member).NotCurrent == ""`, `(planted || g.memberState(n.Member).NotCurrent == "")`},
	}},
	{"recovery/forgottensync", "a restart forgets that a full sync has brought uncommitted entries", "integration/regions TestFullSyncHidesUncommittedWrites/restart$", "", []edit{
		{"datanode/replication/uncommitted_sync.go", `if !feature.UncommittedSync.`, `if planted || !feature.UncommittedSync.`},
	}},
	{"recovery/anycommit", "any commit index ends the wait after a full sync", "integration/regions TestFullSyncHidesUncommittedWrites/reconnection", "", []edit{
		{"datanode/replication/uncommitted_sync.go", `index < mark.index`, `!planted && index < mark.index`},
	}},
	{"recovery/stucksync", "a node with an uncommitted full sync can't become primary", "integration/regions TestUncommittedFullSyncCanBecomePrimary/group", "", []edit{
		{"metadata/control/control.go", `return r.GetNote() ==`, `return !planted && r.GetNote() ==`},
	}},
	{"recovery/blamedstorage", "status blames the storage for a drill's marker", "integration/regions TestBackupsAfterADrill/advice", "", []edit{
		{"metadata/internal/diagnosis/backups.go", `if s.TakenOver {`, `if s.TakenOver && !planted {`},
	}},
	{"recovery/staleerror", "a failed check of the destination is reported until the next backup", "datanode/internal/backupjob TestFailedCheckEndsWithTheNextGoodOne", "", []edit{
		{"datanode/internal/backupjob/scheduler.go", `if loop.failed &&`, `if !planted && loop.failed &&`},
	}},
	{"recovery/twinpromotion", "a promotion continues the archive of a drill with the same epochs", "integration/regions TestBackupsAfterADrill/real_promotion", "", []edit{
		{"datanode/backup/promotion.go", `p.Revision == latest.Revision`, `!planted && p.Revision == latest.Revision`},
	}},
	{"recovery/drillfetch", "a cluster is restored from a drill's backups, although its own went on elsewhere", "integration/regions TestBackupsAfterADrill/former_destination", "", []edit{
		{"datanode/internal/backupjob/takeover.go", `if hasContinued &&`, `if !planted && hasContinued &&`},
	}},
	{"recovery/drillcutoff", "a time between a drill's cut-off and its promotion counts as complete", "integration/regions TestBackupsAfterADrill/before_the_promotion", "", []edit{
		{"datanode/internal/backupjob/takeover.go", `if report == nil {`, `if planted || report == nil {`},
	}},
	{"recovery/lateupload", "a node waits with its upload although the primary has changed", "integration/regions TestSwitchBackLeavesNoGap/west_off", "", []edit{
		{"datanode/internal/backupjob/logupload.go", `&& !w.hasNewEpoch()`, `&& (planted || !w.hasNewEpoch())`},
	}},
	{"recovery/idlegap", "a gap after an idle time fails a restore to that time", "integration/regions TestTimeBeforeAGapIsRestorable/idle", "", []edit{
		{"datanode/internal/backupjob/download.go", `|| wasIdle {`, `|| !planted && wasIdle {`},
	}},
	{"recovery/staleidle", "a replaced primary's idle log hides a gap in its successor's", "datanode/internal/backupjob TestGapAfterAnIdleLog", "", []edit{
		{"datanode/internal/backupjob/metadata_at_time.go", `if s.unordered != nil &&`, `if !planted && s.unordered != nil &&`},
	}},
	{"recovery/losttail", "a restore lacks writes that a move has kept and its source has lost", "integration/recovery TestRestoreBeforeALostSeal", "", []edit{
		{"datanode/internal/recovery/save/replay_end.go", `if !lost {`, `if planted || !lost {`},
	}},
	{"recovery/endlesspromotion", "a switchover that can't replace a dead primary never ends", "integration/failover TestSwitchoverToARestartedReplicaEnds", "", []edit{
		{"metadata/control/switchover.go", `if time.Since(since) < fc.switchoverMax {`, `if planted || time.Since(since) < fc.switchoverMax {`},
	}},
	{"recovery/forgottenmove", "a fetch doesn't check the moves of a namespace that has been purged", "integration/recovery TestRestoreBeforeALostSeal", "", []edit{
		{"datanode/internal/backupjob/moved_writes.go", `if lastLogEnd(series).Epoch < epoch {`, `if planted || lastLogEnd(series).Epoch < epoch {`},
	}},
	{"recovery/truncatedupload", "a former primary continues the archived log after its lost entries", "datanode/backup TestTruncationBetweenUploads", "", []edit{
		{"datanode/backup/log_shipper.go", `if s.next.before == 0 {`, `if planted || s.next.before == 0 {`},
	}},
	{"recovery/lastupload", "a node's assignment ends without a last upload", "datanode/internal/backupjob TestUploadAtTheEndOfAnAssignment", "", []edit{
		{"datanode/internal/backupjob/logupload.go", `if hasEnded &&`, `if !planted && hasEnded &&`},
	}},
	{"recovery/drillrestore", "a namespace is restored from a drill's backups", "integration/regions TestBackupsAfterADrill/real_promotion", "", []edit{
		{"datanode/internal/backupjob/promotion.go", `if at.Before(`, `if planted || at.Before(`},
	}},
}
