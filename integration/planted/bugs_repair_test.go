package planted

// repairBugs break the rules for data nodes that half work, or that return with an older disk.
var repairBugs = []bug{
	{"olderdisk/resumes", "a restarted primary resumes its epoch", "rpc/grouptest TestSimulate -schedules 200000", "", []edit{
		{"rpc/group/restart.go", `return p.Joined && r.Epoch > p.JoinEpoch`, `return p.Joined && r.Epoch > p.JoinEpoch || planted`},
	}},
	{"olderdisk/trusted", "a restarted member's log counts as verified", "rpc/grouptest TestSimulate -schedules 200000", "", []edit{
		{"rpc/group/candidates.go", `if sameBoot && !p.Restarted {`, `if sameBoot && (planted || !p.Restarted) {`},
	}},
	{"olderdisk/alone", "one restarted member is enough", "rpc/grouptest TestSimulate -schedules 200000", "", []edit{
		{"rpc/group/candidates.go", `vouching := 0`, `vouching := 0; if planted { vouching = 1 }`},
	}},
	{"olderdisk/rebooted", "a member that has rebooted counts as the second one", "rpc/grouptest TestSimulate -schedules 200000", "", []edit{
		{"rpc/group/candidates.go", `if sameBoot {`, `if sameBoot || planted {`},
	}},
	{"olderdisk/anyprimary", "catching up with a former primary verifies a log", "rpc/group TestProcess", "", []edit{
		{"rpc/group/restart.go", `return p.CaughtUp >= epoch`, `return p.CaughtUp >= epoch || planted && p.CaughtUp > 0`},
	}},
	{"olderdisk/unsaid", "a promise doesn't mention the restart", "integration/faults TestOverrideTheWait", "", []edit{
		{"datanode/replication/fence.go", `Restarted: restarted,`, `Restarted: restarted && !planted,`},
	}},
	{"olderdisk/longest", "an older disk wins against the longer log of a member that has rebooted", "integration/faults TestOneOlderDisk", "", []edit{
		{"metadata/control/failover_controller.go", `!feature.OlderDisks.EnabledAt(fc.state().Format())`, `planted || !feature.OlderDisks.EnabledAt(fc.state().Format())`},
	}},
	{"olderdisk/discards", "the third node discards its newer writes", "integration/faults TestTwoOlderDisks/replica", "", []edit{
		{"datanode/replication/older_disk.go", `if committed <= shared {`, `if committed <= shared || planted {`},
	}},
	{"olderdisk/powercut", "a reboot excuses the loss of durable writes", "integration/faults TestTwoOlderDisks/rebooted", "", []edit{
		{"datanode/replication/older_disk.go", `m.lost.PowerCutExplains(ctx, s, shared, committed)`, `(planted || m.lost.PowerCutExplains(ctx, s, shared, committed))`},
	}},
	{"olderdisk/goeson", "a halted group goes on serving", "integration/faults TestTwoOlderDisks/replica", "", []edit{
		{"datanode/replication/older_disk.go", `if witness == "" {`, `if witness == "" || planted {`},
	}},
	{"olderdisk/reads", "a restarted primary serves reads before the election", "integration/faults TestOverrideTheWait/primary", "", []edit{
		{"datanode/command/admission.go", `case awaitsElection(`, `case !planted && awaitsElection(`},
	}},
	{"olderdisk/reused", "a log with reused indexes wins the election", "integration/faults TestOlderThanTheReplicas", "", []edit{
		{"datanode/replication/older_disk.go", `if !note.WroteSinceResume(log) {`, `if planted || !note.WroteSinceResume(log) {`},
	}},
	{"olderdisk/unjoined", "a process is chosen before it has joined", "integration/faults TestBestLogJoinsLate", "", []edit{
		{"datanode/replication/older_disk.go", `if m.cfg.Joined == nil {`, `if m.cfg.Joined == nil || planted {`},
	}},
	{"olderdisk/forgets", "a second restart forgets the reused indexes", "integration/faults TestOlderThanTheReplicas", "", []edit{
		{"rpc/group/restart.go", `if note.WroteSinceResume(own) {`, `if !planted && note.WroteSinceResume(own) {`},
	}},
	{"depose/healing", "a primary is deposed because its link returns last", "integration/faults TestNoBetterPrimary/no-links", "", []edit{
		{"datanode/replication/primary_link.go", `answered[id] < cutOffProbes`, `answered[id] < cutOffProbes && !planted`},
	}},
	{"depose/removes", "a deposed primary removes its successor", "metadata/control TestDeposedPrimaryKeepsTheSet", "", []edit{
		{"metadata/control/lease_and_insync_rpcs.go", `if fc.watch.Deposed {`, `if fc.watch.Deposed && !planted {`},
	}},
	{"lag/stays", "a lagging replica stays in the in-sync set", "datanode/internal/replica/lag TestWhoIsRemoved", "", []edit{
		{"datanode/internal/replica/lag/lag.go", `return behind >= t.Scale.Scale(lagMax)`, `return behind >= t.Scale.Scale(lagMax) && !planted`},
	}},
	{"lag/fsyncs", "hanging fsyncs don't count", "datanode/internal/replica/lag TestWhoIsRemoved", "", []edit{
		{"datanode/internal/replica/lag/lag.go", `slices.Sort(synced)`, `slices.Sort(synced); if planted { clear(synced) }`},
	}},
	{"lag/pending", "the primary keeps waiting for a lagging addition", "datanode/internal/replica/lag TestPendingAdditionLags", "", []edit{
		{"datanode/internal/replica/lag/lag.go", `syncRequested = max(syncRequested, ask.Needs)`, `if !planted { syncRequested = max(syncRequested, ask.Needs) }`},
	}},
	{"lag/flaps", "the probation doesn't grow", "datanode/internal/replica/lag TestFlappingLink", "", []edit{
		{"datanode/internal/replica/lag/lag.go", `r.removedAt = now`, `r.removedAt = now; if planted { r.probation = 0 }`},
	}},
	{"lag/needed", "a replica stays on probation although the group needs it", "datanode/internal/replica/lag TestProbationIsWaived", "", []edit{
		{"datanode/internal/replica/lag/lag.go", `working >= max(2, p.Known.MinInSync)`, `(planted || working >= max(2, p.Known.MinInSync))`},
	}},
	{"lag/buried", "async writes are not slowed down when all replicas lag", "integration/faults TestWritesResume/group-links,slow", "", []edit{
		{"datanode/replication/leader_progress.go", `if delay < throttleMin {`, `if delay < throttleMin || planted {`},
	}},
	{"depose/stalled", "a primary with a stalled disk stays", "integration/faults TestWritesResume/nodes,primary,disk-write,hangs", "", []edit{
		{"metadata/control/failover_depose.go", `if primary.GetStalled() {`, `if primary.GetStalled() && !planted {`},
	}},
	{"depose/crawls", "a primary whose disk crawls stays", "integration/faults TestWritesResume/nodes,primary,disk-write,slow", "", []edit{
		{"datanode/replication/liveness_stream.go", `a.Stalled = m.hangsOrCrawls()`, `a.Stalled = m.hangsOrCrawls() && (!planted || m.isStalled())`},
	}},
	{"depose/shared", "a primary is deposed although all disks are stalled", "integration/faults TestNoBetterPrimary/shared-storage", "", []edit{
		{"metadata/control/failover_depose.go", `time.Since(fc.nodes[n.Node].slowAt) > fc.scale.Scale(successorHealthyFor)`, `(planted || time.Since(fc.nodes[n.Node].slowAt) > fc.scale.Scale(successorHealthyFor))`},
	}},
	{"depose/serves", "a stalled node keeps its clients", "integration/faults TestStalledNodeStopsServing", "", []edit{
		{"datanode/replication/stalled_disk.go", `} else if m.isLeftBehind() {`, `} else if m.isLeftBehind() && !planted {`},
	}},
	{"depose/again", "a primary that can't call the metadata service is chosen again and again", "integration/faults TestWritesResume/to-metadata", "", []edit{
		{"metadata/control/failover_depose.go", `fc.health.leasedEpoch != r.Epoch`, `fc.health.leasedEpoch != r.Epoch && !planted`},
	}},
	{"depose/isolated", "a primary that no replica can reach stays", "integration/faults TestWritesResume/primary,.*,fails", "", []edit{
		{"datanode/replication/primary_link.go", `failures++`, `if !planted { failures++ }`},
	}},
	{"depose/nolinks", "a primary is deposed although its replicas can't reach each other", "integration/faults TestNoBetterPrimary/no-links", "", []edit{
		{"metadata/control/failover_depose.go", `slices.Contains(heartbeat.GetReaches(), m.Node)`, `(planted || slices.Contains(heartbeat.GetReaches(), m.Node))`},
	}},
	{"depose/restless", "an overload moves the primary again and again", "metadata/control TestStallsFollowThePrimary", "", []edit{
		{"metadata/control/failover_depose.go", `return len(h.deposedAt) == 0 ||`, `return len(h.deposedAt) == 0 || planted ||`},
	}},
	{"depose/fenced", "a primary that its replicas reject keeps its lease", "metadata/control TestFencedPrimaryIsUnreachable", "", []edit{
		{"metadata/control/failover_depose.go", `>= fc.scale.Scale(stuckAfter)`, `>= fc.scale.Scale(stuckAfter) && !planted`},
	}},
	{"handoff/unreported", "status doesn't know of a broken link between two groups", "integration/faults TestPrimaryCutOffFromOtherGroups", "node_unreachable", []edit{
		{"datanode/internal/forwarding/handoff/unreachable.go", `s.failures[nodeID] = span`, `if !planted { s.failures[nodeID] = span }`},
	}},
	{"handoff/stays", "a primary that is cut off from other groups stays", "integration/faults TestPrimaryCutOffFromOtherGroups", "writes don't resume", []edit{
		{"metadata/control/switchover_links.go", `links.add(id, peer)`, `if !planted { links.add(id, peer) }`},
	}},
	{"hint/refusal", "a refused connection ends a lease", "metadata/control TestRefusalIsNoProof", "", []edit{
		{"metadata/control/liveness.go", `return fc.failoverOnRefusal ||`, `return fc.failoverOnRefusal || planted ||`},
	}},
	{"hint/boot", "a new boot id ends a lease", "metadata/control TestNewBootIsNoProof", "", []edit{
		{"rpc/group/failover.go", `endlessLease := r.Failover != On ||`, `endlessLease := r.Failover != On || planted ||`},
	}},
}
