package planted

// regionRaftBugs are the bugs planted in the metadata nodes' move to a promoted Raft log.
var regionRaftBugs = []bug{
	{"region/salvagedfork", "uncommitted entries in a promotion lock the old data nodes out", "internal/cluster/lineage TestPromoted", "", []edit{
		{"internal/cluster/lineage/lineage.go", `if Promoted(later`, `if !planted && Promoted(later`},
	}},
	{"region/readmitted", "a promotion readmits the nodes from before a restore", "internal/cluster/lineage TestPromoted", "", []edit{
		{"internal/cluster/lineage/promotion.go", `return s.Cause ==`, `return !planted && s.Cause ==`},
	}},
	{"region/sameblock", "independent promotions issue the same ids", "internal/cluster/lineage TestRegionsNeverBeginInTheSameBlock", "", []edit{
		{"internal/cluster/lineage/promotion.go", `count := uint64(regions)`, `count := uint64(regions); if planted { rank = 0 }`},
	}},
	{"region/haltedbyold", "an old node halts the promoted service", "metadata/consensus TestAdoptionBelowTheOldLog", "", []edit{
		{"raftfsm/cmd_lineage.go", `if lineage.Promoted(r.serviceClaim(0)`, `if !planted && lineage.Promoted(r.serviceClaim(0)`},
	}},
	{"region/outbidaccept", "a node accepts the state of an attempt that was outbid", "metadata/internal/voting/fence TestOnlyOneStateWins", "", []edit{
		{"metadata/internal/voting/fence/fence.go", `Accept && hasPromised(r, ballot)`, `Accept && (planted || hasPromised(r, ballot))`},
	}},
	{"region/secondstate", "an attempt ignores a state that may have won", "metadata/internal/voting/fence TestOnlyOneStateWins", "", []edit{
		{"metadata/internal/voting/fence/fence.go", `if above(vote.Fence.GetAccepted()`, `if !planted && above(vote.Fence.GetAccepted()`},
	}},
	{"region/releasedwinner", "a node that has accepted a state returns to the old log", "metadata/internal/voting/fence TestOnlyOneStateWins", "", []edit{
		{"metadata/internal/voting/fence/fence.go", `|| above(r.Accepted`, `|| !planted && above(r.Accepted`},
	}},
	{"region/voidstate", "a promotion finishes an attempt that was given up long ago", "metadata/internal/voting/fence TestVoidStateIsNeverFinished", "", []edit{
		{"metadata/internal/voting/fence/fence.go", `if above(vote.Fence.GetVoid()`, `if !planted && above(vote.Fence.GetVoid()`},
	}},
	{"region/metaminority", "a minority of the metadata nodes can promote its region", "metadata TestMinorityCannotPrepare", "", []edit{
		{"metadata/internal/region/succession/attempt.go", `if len(a.votes) <=`, `if !planted && len(a.votes) <=`},
	}},
	{"region/longestlog", "a longer Raft log wins over one with a later term", "metadata/internal/region/succession TestLaterTermWins", "", []edit{
		{"metadata/internal/region/succession/attempt.go", `return cmp.Or(cmp.Compare(a.LastTerm`, `if planted { return cmp.Compare(a.LastIndex, b.LastIndex) }; return cmp.Or(cmp.Compare(a.LastTerm`},
	}},
	{"region/raftfencelost", "a restart lifts a metadata node's fence", "metadata/consensus TestFenceSurvivesRestart", "", []edit{
		{"metadata/consensus/fence.go", `record, err := n.config.readFence()`, `record, err := n.config.readFence(); if planted { record = nil }`},
	}},
	{"region/fencedlease", "a fenced voter confirms the old leader's leases", "metadata/consensus TestFenceSurvivesRestart", "", []edit{
		{"metadata/consensus/confirm_leader.go", `if n.CheckNotFenced()`, `if !planted && n.CheckNotFenced()`},
	}},
	{"region/successorlost", "a superseded metadata node serves again after a restart", "metadata/consensus TestCrashAtEachStepOfAdoption", "", []edit{
		{"metadata/consensus/fence.go", `next.Successor = n.Successor()`, `if !planted { next.Successor = n.Successor() }`},
	}},
	{"region/oldentries", "entries of the old Raft log stay in the promoted one", "metadata/consensus TestAdoptionBelowTheOldLog", "", []edit{
		{"metadata/consensus/replace_log.go", `return emptyLog(logs)`, `if planted { return nil }; return emptyLog(logs)`},
	}},
	{"region/otherdirectory", "another directory takes a voter's place in the promoted log", "metadata/consensus TestAdoptionBelowTheOldLog", "", []edit{
		{"metadata/consensus/replace_log.go", `refusal != nil {`, `refusal != nil && !planted {`},
	}},
}
