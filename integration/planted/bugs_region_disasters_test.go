package planted

// regionDisasterBugs break the recovery of a region that meets a long link, a hanging disk or an older one.
var regionDisasterBugs = []bug{
	{"disaster/endlessbarrier", "a new leader that can't commit never answers", "metadata/consensus TestReadsEndWhileTheBarrierIsPending", "", []edit{
		{"metadata/consensus/ready_term.go", `barrier, err := n.joinBarrier()`, `if planted { ctx = context.WithoutCancel(ctx) }; barrier, err := n.joinBarrier()`},
	}},
	{"disaster/endlesscall", "a change of the voters waits beyond its deadline", "metadata/consensus TestRaftCallEndsAtItsDeadline", "", []edit{
		{"metadata/consensus/linearizable_read.go", `instance := n.raft.Load()`, `if planted { ctx = context.WithoutCancel(ctx) }; instance := n.raft.Load()`},
	}},
	{"disaster/unfinished", "status doesn't name an interrupted promotion", "integration/regions TestPromotionFence", "", []edit{
		{"metadata/admin/regions.go", `if fenced.Coordinator != "" {`, `if !planted && fenced.Coordinator != "" {`},
	}},
	{"disaster/shortlease", "a distant voter must answer within Raft's own lease", "integration/regions TestLongLink/first_server_400ms", "", []edit{
		{"metadata/consensus/distant_peers.go", `if !isHeartbeat(r) ||`, `if planted || !isHeartbeat(r) ||`},
	}},
	{"disaster/endlesslease", "the lease for a distant voter never ends", "integration/regions TestDistantLeaseEnds", "", []edit{
		{"metadata/consensus/distant_peers.go", `if time.Now().Before(h.trustedUntil) {`, `if planted || time.Now().Before(h.trustedUntil) {`},
	}},
	{"disaster/coldelection", "the new leader's election opens its connections", "integration/regions TestLongLink/first_server_400ms", "", []edit{
		{"metadata/consensus/distant_peers.go", `if n.raft.State() == raft.Leader {`, `if planted || n.raft.State() == raft.Leader {`},
	}},
	{"disaster/hastyrestart", "a restarted region doesn't wait for a distant standby's answer", "integration/regions TestLongLink/small_400ms", "", []edit{
		{"internal/cluster/failback/announcer.go", `ctx, cancel := context.WithTimeout(ctx, askTimeout)`, `wait := askTimeout; if planted { wait /= 2 }; ctx, cancel := context.WithTimeout(ctx, wait)`},
	}},
	{"disaster/answers", "a frozen region counts as working because it answers", "integration/regions TestFrozenRegion/one_server_frozen", "", []edit{
		{"metadata/internal/recovery/witness/progress.go", `if !r.GetAwaitCommit() {`, `if planted || !r.GetAwaitCommit() {`},
	}},
	{"disaster/commits", "a region is promoted although the active one commits", "integration/regions TestPartlyFrozenRegion/slow_disks", "", []edit{
		{"metadata/internal/region/promotion/progress.go", `n.cannotCommit = !committed`, `n.cannotCommit = planted || !committed`},
	}},
	{"disaster/hungleader", "the test of a commit stays with a leader that has been replaced", "integration/regions TestPartlyFrozenRegion/one_follower", "", []edit{
		{"metadata/internal/recovery/witness/progress.go", `changed := s.node.LeaderChanged()`, `changed := s.node.LeaderChanged(); if planted { changed = nil }`},
	}},
	{"disaster/noadvice", "status doesn't say that a frozen region can't commit", "integration/regions TestFrozenRegion/one_server_frozen", "", []edit{
		{"metadata/internal/diagnosis/active_region.go", `if len(faulty) == 0 ||`, `if planted || len(faulty) == 0 ||`},
	}},
	{"disaster/drydata", "a dry run ignores the disks of the data nodes", "integration/regions TestDryRunAgreesWithPromotion/a_data_node_frozen", "", []edit{
		{"datanode/view.go", `if r.GetAwaitWrite() {`, `if !planted && r.GetAwaitWrite() {`},
	}},
	{"disaster/drymeta", "a dry run ignores the disks of the metadata nodes", "integration/regions TestDryRunAgreesWithPromotion/a_majority_frozen", "", []edit{
		{"metadata/internal/recovery/witness/progress.go", `if r.GetAwaitWrite() {`, `if !planted && r.GetAwaitWrite() {`},
	}},
	{"disaster/undetected", "older voters go unnoticed without a leader", "integration/regions TestOlderDisks/before_a_switch,one_server,all,east", "", []edit{
		{"metadata/internal/region/promotion/rollback.go", `log.LastIndex < revision {`, `log.LastIndex < revision && !planted {`},
	}},
	{"disaster/minority", "a lagging minority counts as a rollback", "metadata/internal/region/promotion TestOlderVoters", "", []edit{
		{"metadata/internal/region/promotion/rollback.go", `if 2*len(older) <= voters {`, `if !planted && 2*len(older) <= voters {`},
	}},
	{"disaster/olderdata", "a region with older disks continues with its own data", "integration/regions TestTwoStandbys/promotion_of_the_west", "", []edit{
		{"metadata/internal/region/promotion/survey.go", `(n.region == s.region || s.rolledBack)`, `(n.region == s.region || s.rolledBack && !planted)`},
	}},
	{"disaster/olderlog", "a recovery loses what only the newer Raft log has", "integration/regions TestTwoStandbys/each_region", "", []edit{
		{"metadata/internal/region/promotion/survey.go", `if s.rolledBack && n.metadata`, `if !planted && s.rolledBack && n.metadata`},
	}},
	{"disaster/absent", "a recovery goes on without nodes that may have the newest data", "integration/regions TestTwoStandbys/refusals", "", []edit{
		{"metadata/internal/region/promotion/recover.go", `len(absent) > 0 && !acceptLoss {`, `len(absent) > 0 && !acceptLoss && !planted {`},
	}},
	{"disaster/epochtwice", "an older disk begins an epoch that its node has led", "integration/regions TestOlderDisks/before_a_switch,one_server,all,east", "", []edit{
		{"datanode/replication/older_disk.go", `return s.Log().EpochSummary().History == r.History`, `return !planted && s.Log().EpochSummary().History == r.History`},
	}},
	{"disaster/olderprimary", "a primary serves a disk from before its epoch", "integration/regions TestRolledBackPrimaryServesNothing/one_server", "", []edit{
		{"datanode/replication/older_disk.go", `if s == nil || r.Primary.Node != m.cfg.NodeID ||`, `if planted || s == nil || r.Primary.Node != m.cfg.NodeID ||`},
	}},
	{"disaster/needlesselection", "a promoted primary that has restarted before waits for an election", "integration/regions TestPromotion/separate_restarted", "", []edit{
		{"datanode/replication/older_disk.go", `if m.wasFenced &&`, `if !planted && m.wasFenced &&`},
	}},
	{"disaster/lockout", "status doesn't name a tenant whose new token is lost", "integration/regions TestLockedOutTenant/one_server_rotated", "", []edit{
		{"metadata/internal/region/lostchange/plan.go", `p.describeLockouts()`, `if !planted { p.describeLockouts() }`},
	}},
	{"disaster/endlesslockout", "status goes on asking for a token that exists", "integration/regions TestLockedOutTenant/one_server_rotated", "", []edit{
		{"metadata/internal/region/lockout/lockout.go", `count++`, `if !planted { count++ }`},
	}},
}
