package planted

// regionPromotionBugs break the promotion of a standby region.
var regionPromotionBugs = []bug{
	{"region/shortlog", "any standby may lead", "rpc/grouptest TestRegionPromotion", "", []edit{
		{"rpc/group/region_promotion.go", `return slices.MaxFunc(promises, compareLogs)`, `if planted { return promises[0] }; return slices.MaxFunc(promises, compareLogs)`},
	}},
	{"region/waitslease", "the new primary waits for the lost region's lease", "rpc/grouptest TestRegionPromotion", "", []edit{
		{"rpc/group/region_promotion.go", `r.Before = Term{}`, `r.Before = Term{}; if planted { r.Before.Epoch = 1 }`},
	}},
	{"region/halts", "a node with lost writes halts the group", "rpc/grouptest TestRegionPromotion", "", []edit{
		{"rpc/group/region_promotion.go", `r.UnverifiedEpoch = 0`, `r.UnverifiedEpoch = 0; if planted { r.UnverifiedEpoch = revision }`},
	}},
	{"region/orphanleads", "the former primary continues a group without a standby", "rpc/grouptest TestOrphanGetsNoPrimary", "", []edit{
		{"rpc/group/region_promotion.go", `r.Primary.Boot = ""`, `if !planted { r.Primary.Boot = "" }`},
	}},
	{"region/forgetsfence", "a restart lifts a data node's fence", "datanode/internal/region/regionfence TestOrderOfRequests", "", []edit{
		{"datanode/internal/region/regionfence/regionfence.go", `f.enforce(stored)`, `if !planted { f.enforce(stored) }`},
	}},
	{"region/loserlifts", "an outbid attempt lifts the winner's fence", "datanode/internal/region/regionfence TestOrderOfRequests", "", []edit{
		{"datanode/internal/region/regionfence/regionfence.go", `return order > 0`, `return order > 0 || planted`},
	}},
	{"region/fencedview", "a fenced node confirms metadata", "integration/regions TestPromotionFence", "", []edit{
		{"datanode/tenant/view_store.go", `if s.isFrozen(view) {`, `if s.isFrozen(view) && !planted {`},
	}},
	{"region/fencedlog", "a fenced node follows its primary", "integration/regions TestPromotionFence", "", []edit{
		{"datanode/replication/member.go", `if frozen {`, `if frozen && !planted {`},
	}},
	{"region/ignoresviews", "a data node's newer view is ignored", "metadata/internal/region/promotion TestNewestMetadata", "", []edit{
		{"metadata/internal/region/promotion/newest.go", `|| isNewer(claim, salvaged) {`, `|| isNewer(claim, salvaged) && !planted {`},
	}},
	{"region/uncommittedwins", "uncommitted Raft entries win against a view", "metadata/internal/region/promotion TestNewestMetadata", "", []edit{
		{"metadata/internal/region/promotion/newest.go", `replacesTail := `, `replacesTail := !planted && `},
	}},
	{"region/uncommittedid", "a namespace keeps an id that may never have been committed", "metadata/internal/region/promotion TestNewestMetadata", "", []edit{
		{"metadata/internal/region/promotion/newest.go", `if n.Id > revision {`, `if n.Id > revision && !planted {`},
	}},
	{"region/setasideleads", "data that a recovery has set aside continues a group without a standby", "metadata/control TestForcedPrimaryOfAnOrphan", "", []edit{
		{"metadata/control/region_promotion.go", `return isRecovery && `, `return !planted && isRecovery && `},
	}},
	{"region/whileanswering", "a region is promoted while the active one answers", "metadata/internal/region/promotion TestWhetherARegionAnswers", "", []edit{
		{"metadata/internal/region/promotion/refusal.go", `2*len(answering) <= count {`, `2*len(answering) <= count || planted {`},
	}},
	{"region/anyauthority", "a view with an unknown authority is continued", "metadata/internal/region/promotion TestUnknownAuthority", "", []edit{
		{"metadata/internal/region/promotion/refusal.go", `return bytes.Equal(cert, authority)`, `return bytes.Equal(cert, authority) || planted`},
	}},
	{"region/pasthistory", "a log of a past history leads", "metadata/internal/region/promotion TestChoiceOfPrimary", "", []edit{
		{"metadata/internal/region/promotion/plan_groups.go", `log.History != g.HistoryId,`, `log.History != g.HistoryId && !planted,`},
	}},
	{"region/dataahead", "data leads without its view", "metadata/internal/region/promotion TestChoiceOfPrimary", "", []edit{
		{"metadata/internal/region/promotion/plan_groups.go", `data.MinRevision > p.view.Revision,`, `data.MinRevision > p.view.Revision && !planted,`},
	}},
	{"region/revokedadmin", "a revoked token promotes a region", "integration/regions TestPromotionTakesTheNewest/view", "", []edit{
		{"metadata/admin/region_promotion.go", `if a.tokenValidIn(promoted, c) {`, `if a.tokenValidIn(promoted, c) || planted {`},
	}},
}
