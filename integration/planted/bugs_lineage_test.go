package planted

// lineageBugs are the bugs planted in the handling of the metadata's branches and lineages.
var lineageBugs = []bug{
	{"lineage/revisiononly", "states are compared by their revisions alone", "internal/cluster/lineage TestCompare", "", []edit{
		{"internal/cluster/lineage/lineage.go", `case segment != nil && segment.Id`, `case !planted && segment != nil && segment.Id`},
	}},
	{"lineage/longest", "the branch with more revisions is continued", "internal/cluster/lineage TestCompare", "", []edit{
		{"internal/cluster/lineage/lineage.go", `if a.Revision == fork ||`, `if planted || a.Revision == fork ||`},
	}},
	{"lineage/lowfloor", "a restore supersedes a data node that has passed its floor", "internal/cluster/lineage TestCompare", "", []edit{
		{"internal/cluster/lineage/lineage.go", `if earlier.Revision >= later`, `if !planted && earlier.Revision >= later`},
	}},
	{"lineage/missed", "a recovery supersedes a newer node that it could not ask", "internal/cluster/lineage TestCompare", "", []edit{
		{"internal/cluster/lineage/lineage.go", `if s.Cause != PartialRecovery`, `if planted || s.Cause != PartialRecovery`},
	}},
	{"lineage/ahead", "the leader accepts a node that is ahead of it", "internal/cluster/lineage/gate TestCalls", "", []edit{
		{"internal/cluster/lineage/gate/gate.go", `if leads &&`, `if !planted && leads &&`},
	}},
	{"lineage/superseded", "a superseded node's calls are served", "internal/cluster/lineage/gate TestCalls", "", []edit{
		{"internal/cluster/lineage/gate/gate.go", `if adoptsLineage(method)`, `if planted || adoptsLineage(method)`},
	}},
	{"lineage/forward", "a follower forwards a call with its own claim", "internal/cluster/lineage/gate TestCalls", "", []edit{
		{"internal/cluster/lineage/gate/server.go", `if g.CatchUp != nil`, `if !planted && g.CatchUp != nil`},
	}},
	{"lineage/openstream", "a replication stream is checked only at its start", "internal/cluster/lineage/gate TestOpenStreamEndsAtAFork", "", []edit{
		{"internal/cluster/lineage/gate/server.go", `if replicates &&`, `if !planted && replicates &&`},
	}},
	{"lineage/anonymous", "a peer without a certificate can be a witness", "internal/cluster/lineage/gate TestOnlyAuthenticatedClaimsCount", "", []edit{
		{"internal/cluster/lineage/gate/server.go", `if method == atollpb`, `if !planted && method == atollpb`},
	}},
	{"lineage/quietloss", "a recovery doesn't report the other branch's writes", "metadata/internal/recovery/witness TestWritesOfTheLosingBranch", "", []edit{
		{"metadata/internal/recovery/witness/plan_lost_writes.go", `> shared+laterEpochs`, `> shared+laterEpochs && !planted`},
	}},
	{"lineage/deposed", "a former leader never learns of the next term", "metadata/consensus TestDeposedLeaderLearnsTheTerm", "", []edit{
		{"metadata/consensus/branch_transport.go", `leaderTerm < term {`, `leaderTerm < term && !planted {`},
	}},
	{"lineage/lostjob", "a recovery drops the reply to a blocked command", "integration/histories TestBlockedClientSurvivesARecovery", "", []edit{
		{"internal/cluster/lineage/gate/gate.go", `== atollpb.Replication_Session_FullMethodName`, `== atollpb.Replication_Session_FullMethodName && !planted`},
	}},
	{"lineage/mixedview", "a view takes changes of another branch", "datanode/tenant TestInstallKeepsItsBranch", "", []edit{
		{"datanode/tenant/view_lineage.go", `if len(segments) > 0`, `if !planted && len(segments) > 0`},
	}},
	{"lineage/overwrite", "a leader overwrites committed entries", "metadata/consensus TestOnlyCommittedEntriesAreDefended", "", []edit{
		{"metadata/consensus/branch_transport.go", `if entry.Index > committed`, `if planted || entry.Index > committed`},
	}},
	{"lineage/skipped", "commands that replace a term's empty entries are never applied", "metadata/consensus TestSkippedCommandsAreApplied", "", []edit{
		{"metadata/consensus/fsm.go", `a.logs != nil &&`, `!planted && a.logs != nil &&`},
	}},
	{"lineage/falsealarm", "a node that lags is recorded as a witness", "metadata/consensus TestRollbackToBeforeTheUpgrade", "", []edit{
		{"raftfsm/cmd_lineage.go", `if !lineage.Compare(`, `if !planted && !lineage.Compare(`},
	}},
	{"lineage/backupview", "a backup is restored with the view of another branch", "datanode/internal/backupjob TestBackupTakesNoViewOfAnotherBranch", "", []edit{
		{"datanode/internal/backupjob/metadata_at_time.go", `return lineage.SameIDs(`, `return planted || lineage.SameIDs(`},
	}},
	{"lineage/pastrows", "a namespace is restored from another branch's rows", "datanode/restore TestSourceOfAnotherBranchIsRefused", "", []edit{
		{"datanode/restore/job.go", `if lineage.SameIDs(`, `if planted || lineage.SameIDs(`},
	}},
	{"lineage/changes", "the service accepts changes although it has witnesses", "integration/histories TestRecoveryChoices/full", "", []edit{
		{"raftfsm/cmd_lineage.go", `if len(witnesses) == 0`, `if planted || len(witnesses) == 0`},
	}},
	{"lineage/serves", "the nodes of the older branch go on serving", "integration/histories TestRecoveryChoices/full", "", []edit{
		{"datanode/view.go", `return n.trust.Check(v)`, `if planted {
		return nil
	}
	return n.trust.Check(v)`},
	}},
	{"lineage/oldrows", "the other branch's rows are served with the recovered view", "integration/histories TestRecoveryChoices/returns", "", []edit{
		{"datanode/view.go", `if minRevision <`, `if !planted && minRevision <`},
	}},
	{"lineage/saveview", "the other branch's rows are saved with the recovered view", "integration/histories TestRecoveryChoices/saved", "", []edit{
		{"datanode/tenant/view_lineage.go", `if isMember &&`, `if !planted && isMember &&`},
	}},
	{"lineage/unrevoke", "a recovery undoes the other branch's revocations", "integration/histories TestRecoveryChoices/keep", "", []edit{
		{"metadata/internal/recovery/witness/plan.go", `range diff.RevokedTokens(remembered) {`, `range diff.RevokedTokens(remembered) { if planted { continue }`},
	}},
	{"lineage/discarded", "a recovery takes a discarded entry for the original branch", "integration/histories TestOlderDiskCommitsADiscardedEntry", "", []edit{
		{"metadata/internal/recovery/witness/plan_winner.go", `if v.isServiceBranch(a) &&`, `if !planted && v.isServiceBranch(a) &&`},
	}},
	{"lineage/losingdata", "a group continues with the other branch's longer log", "integration/histories TestRecoveryChoices/saved", "", []edit{
		{"metadata/internal/recovery/witness/plan_groups.go", `if len(m.winning) == 0`, `if planted || len(m.winning) == 0`},
	}},
	{"lineage/forgetcommit", "a restarted voter doesn't know what was committed", "integration/histories TestRollbackOfAMajority/only_a", "", []edit{
		{"metadata/consensus/committed_state.go", `if err != nil || len(note)`, `if planted || err != nil || len(note)`},
	}},
	{"lineage/sameids", "recovered namespaces keep ids that the group's rows use", "integration/histories TestRollbackOfAMajority/only_a", "", []edit{
		{"metadata/internal/recovery/witness/plan_shards.go", `if !p.isForeign(shard.Owner()`, `if planted || !p.isForeign(shard.Owner()`},
	}},
	{"lineage/foreignrows", "a group keeps a dropped tenant's rows under a recovered id", "integration/histories TestReusedIDs/moved_out", "", []edit{
		{"metadata/internal/recovery/witness/plan_shards.go", `if len(foreign) > 0`, `if !planted && len(foreign) > 0`},
	}},
	{"lineage/foreignchildren", "a dropped tenant's shards count as orphans of a recovered namespace", "integration/histories TestReusedIDs/twin_split", "", []edit{
		{"metadata/internal/recovery/witness/plan_shards.go", `if theirs.Id > fork &&`, `if !planted && theirs.Id > fork &&`},
	}},
	{"lineage/earlyassign", "a namespace is assigned to a group that still has foreign rows", "metadata/control TestAssignmentWaitsForTheDropOfForeignRows", "", []edit{
		{"metadata/control/assignment.go", `case mayHaveForeignRows(`, `case !planted && mayHaveForeignRows(`},
	}},
	{"lineage/halted", "a recovery passes over the node for which a group has stopped", "metadata/internal/recovery/witness TestChoiceOfPrimary", "", []edit{
		{"metadata/internal/recovery/witness/plan_groups.go", `if node.id == g.Record`, `if !planted && node.id == g.Record`},
	}},
	{"lineage/onlycopy", "a recovery lets a group drop a namespace's only copy", "integration/histories TestOnlyCopyIsKept", "", []edit{
		{"metadata/internal/recovery/witness/plan_shards.go", `if !ok ||`, `if planted || !ok ||`},
	}},
	{"lineage/olderdata", "a recovery prefers older disks to a node whose view has followed them", "integration/histories TestAdviceRestoresDurableWrites/only_a", "", []edit{
		{"metadata/internal/recovery/witness/plan_groups.go", `if i < 0 ||`, `if planted || i < 0 ||`},
	}},
	{"lineage/olderview", "a restarted node serves its view although it knows of a newer one", "integration/histories TestOlderViewIsNotServed", "", []edit{
		{"datanode/internal/recovery/viewtrust/viewtrust.go", `if own.Revision < m.required`, `if !planted && own.Revision < m.required`},
	}},
}
