package planted

// consensusBugs are the bugs planted in the handling of faulty metadata disks and of cloned voters.
var consensusBugs = []bug{
	{"consensus/heartbeats", "a leader with a stalled disk keeps its Raft connections", "integration/failover TestMetadataNodeWithFaultyDiskWithdraws/fsyncs-hang,writing-leader", "", []edit{
		{"metadata/consensus/withdrawal.go", `n.stream.setDisconnected(n.isWithdrawn())`, `n.stream.setDisconnected(n.isWithdrawn() && !planted)`},
	}},
	{"consensus/noreturn", "a node stays withdrawn after its disk has recovered", "integration/failover TestMetadataNodeWithFaultyDiskWithdraws/fsyncs-hang,follower", "", []edit{
		{"metadata/consensus/withdrawal.go", `withdraw := replaceable && fault != nil`, `withdraw := replaceable && fault != nil || planted && n.withdrawn.Load()`},
	}},
	{"consensus/noprobe", "an idle leader doesn't notice a frozen disk", "integration/failover TestMetadataNodeWithFaultyDiskWithdraws/writes-hang,idle-leader", "", []edit{
		{"metadata/consensus/disk_health.go", `detector.ProbeDisk(ctx, n.config.Machine, n.config.Dir)`, `if !planted { detector.ProbeDisk(ctx, n.config.Machine, n.config.Dir) }`},
	}},
	{"consensus/unreadable", "a node that can't read its log goes on leading", "integration/failover TestMetadataNodeWithFaultyDiskWithdraws/reads-fail,idle-leader", "", []edit{
		{"metadata/consensus/disk_health.go", `if h.readErr == nil {`, `if h.readErr == nil || planted {`},
	}},
	{"consensus/badentry", "the probe forgets an unreadable entry", "metadata/consensus TestUnreadableEntryIsAFaultUntilItIsRead", "", []edit{
		{"metadata/consensus/disk_health.go", `if repeated && err == nil {`, `if repeated && (err == nil || planted) {`},
	}},
	{"consensus/stalewatch", "a stalled follower tells its watchers that they are current", "integration/failover TestMetadataNodeWithFaultyDiskWithdraws/fsyncs-hang,follower", "", []edit{
		{"metadata/consensus/status.go", `return leads &&`, `return planted || leads &&`},
	}},
	{"consensus/nosuccessor", "a leader withdraws although no other can be elected", "integration/failover TestStalledMetadataLeaderStaysWithoutASuccessor", "", []edit{
		{"metadata/consensus/withdrawal.go", `return healthy > voters/2`, `return healthy > voters/2 || planted`},
	}},
	{"consensus/sharedstall", "the first voter to notice a shared stall takes the others for healthy", "integration/failover TestStalledMetadataLeaderStaysWithoutASuccessor", "", []edit{
		{"metadata/consensus/confirm_leader.go", `n.health.isSuspect()`, `n.health.isSuspect() && (!planted || n.health.fault() != nil)`},
	}},
	{"consensus/watchdog", "a write that takes long stops the node", "metadata/consensus TestHangingOperationIsAFault", "", []edit{
		{"metadata/consensus/store.go", `	defer end()`, `	defer end()
	if planted {
		defer time.AfterFunc(20*time.Second, func() { d.fatal(ErrStopped) }).Stop()
	}`},
		{"metadata/consensus/store.go", `"syscall"`, `"syscall"; "time"`},
	}},
	{"consensus/clonestarts", "a node doesn't look for its original at the start", "integration/failover TestCopyOfAVoter/server,clone-of-follower", "", []edit{
		{"metadata/consensus/node.go", `if existing {`, `if existing && !planted {`},
	}},
	{"consensus/clonemoves", "the leader gives a running voter's id to its clone", "integration/failover TestCopyOfAVoter/meta,clone-cut-off-from-follower", "", []edit{
		{"metadata/consensus/clones.go", `if caller != holder {`, `if caller != holder && !planted {`},
	}},
	{"consensus/cloneleads", "the leader gives its own id to its clone", "integration/failover TestCopyOfAVoter/meta,clone-cut-off-from-leader", "", []edit{
		{"metadata/consensus/clones.go", `if r.ClusterAddr != n.config.ClusterAddr {`, `if r.ClusterAddr != n.config.ClusterAddr && !planted {`},
	}},
	{"consensus/clonehurries", "a clone takes the id of a voter that is restarting", "integration/failover TestCopyOfAVoter/meta,clone-during-restart", "", []edit{
		{"metadata/consensus/clones.go", `Scale(movedSilenceMin) {`, `Scale(movedSilenceMin) && !planted {`},
	}},
	{"consensus/originalstays", "an original that a copy has replaced keeps running", "integration/failover TestCopyOfAVoter/meta,moved-and-original-returns", "", []edit{
		{"metadata/consensus/clones.go", `if registered != "" &&`, `if !planted && registered != "" &&`},
	}},
	{"consensus/cutoff", "a stalled leader that is cut off tells its watchers that they are current", "metadata/consensus TestStalledLeaderThatIsCutOffIsNotCurrent", "", []edit{
		{"metadata/consensus/withdrawal.go", `return voters-len(`, `return planted || voters-len(`},
	}},
	{"consensus/withdrawnproposes", "a withdrawn leader takes forwarded proposals", "metadata/consensus TestWithdrawnLeaderTakesNoProposal", "", []edit{
		{"metadata/consensus/propose.go", `n.isWithdrawn()`, `n.isWithdrawn() && !planted`},
	}},
	{"consensus/anyearlier", "any node of an earlier release counts as the original", "metadata/consensus TestEarlierReleaseHoldsAnIDOnlyInItsOwnLineage", "", []edit{
		{"metadata/consensus/process_query.go", `return s.identifyEarlierRelease(`, `if planted { return processAnswer{Process: earlierRelease}, nil }; return s.identifyEarlierRelease(`},
	}},
}
