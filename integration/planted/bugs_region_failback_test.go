package planted

// failbackBugs are the bugs planted in the return of a region after the promotion of another.
var failbackBugs = []bug{
	{"region/resumes", "a restarted node forgets that it has met a promoted lineage", "datanode/internal/region/adoption TestRestartDoesNotResume", "", []edit{
		{"datanode/internal/region/adoption/adoption.go", `a.observe(stored)`, `if !planted { a.observe(stored) }`},
	}},
	{"region/unreportedview", "a data node installs a view from before its report", "datanode/internal/region/adoption TestInstall", "", []edit{
		{"datanode/internal/region/adoption/adoption.go", `next.Revision >= r.answer.Revision`, `(planted || next.Revision >= r.answer.Revision)`},
	}},
	{"region/lostgroup", "the node of a lost group gives up the view that names its rows", "datanode/internal/region/adoption TestInstall", "", []edit{
		{"datanode/internal/region/adoption/adoption.go", `if failback.WasAbandoned(`, `if !planted && failback.WasAbandoned(`},
	}},
	{"region/changedtoken", "a token that was changed since the promotion isn't revoked again", "metadata/internal/region/lostchange TestMerge", "", []edit{
		{"raftfsm/txn.go", `if token.FirstRevision == 0`, `if !planted && token.FirstRevision == 0`},
	}},
	{"region/tokenclock", "a slow clock makes a new token look revoked", "metadata/internal/region/lostchange TestMerge", "", []edit{
		{"metadata/internal/recovery/branchdiff/branchdiff.go", `s.Cause != lineage.Promotion`, `(planted || s.Cause != lineage.Promotion)`},
	}},
	{"region/lostrotation", "an earlier expiry isn't repeated", "metadata/internal/region/lostchange TestMerge", "", []edit{
		{"metadata/internal/region/lostchange/plan.go", `if branchdiff.ExpiresEarlier(`, `if !planted && branchdiff.ExpiresEarlier(`},
	}},
	{"region/partialreport", "the tokens that a broken report lacks count as revoked", "metadata/internal/region/lostchange TestViewMustBeWhole", "", []edit{
		{"metadata/internal/region/lostchange/service.go", `for !view.Last`, `for !planted && !view.Last`},
	}},
	{"region/unreportedstate", "a metadata node checks tokens before its report", "integration/regions TestFailbackKeepsRevocations", "", []edit{
		{"metadata/internal/region/lostchange/service.go", `|| !needsReport(`, `|| planted || !needsReport(`},
	}},
	{"region/unannounced", "only ordinary calls tell of a promotion", "integration/regions TestFailbackStopsOverAnyLink", "", []edit{
		{"internal/cluster/failback/announcer.go", `if lineage.Promoted(`, `if !planted && lineage.Promoted(`},
	}},
	{"region/haltinggroup", "a returning node halts its group for the writes that were given up", "integration/regions TestFailbackAfterEvents", "", []edit{
		{"datanode/replication/older_disk.go", `if predatesPromotion(`, `if !planted && predatesPromotion(`},
	}},
	{"region/hastyrestart", "a restarted region chooses primaries before it has asked the standby", "integration/regions TestFailbackWithoutLoss", "", []edit{
		{"metadata/internal/region/lostchange/service.go", `announcer.AskStandbys(ctx)`, `if !planted { announcer.AskStandbys(ctx) }`},
	}},
	{"region/syncstorm", "returning nodes take their full syncs at once", "integration/regions TestFailbackSyncsOneNodeAtATime", "", []edit{
		{"datanode/replication/fullsync_source.go", `if r.GetFailback()`, `if !planted && r.GetFailback()`},
	}},
}
