package planted

const promotionSimulator = "internal/cluster/placement TestSimulatePromotions"

// regionMoveBugs each remove one rule for moves, splits, backups and restores in a cluster with a standby region.
var regionMoveBugs = []bug{
	{"region/hold", "a source drops its copy before the standby has the arrival", promotionSimulator, "", []edit{
		{"internal/cluster/placement/copy.go", `if s.AwaitsStandby && !diskLow {`, `if s.AwaitsStandby && !diskLow && !planted {`},
	}},
	{"region/moveback", "a move back replaces a held copy", promotionSimulator, "", []edit{
		{"internal/cluster/placement/move.go", `if AwaitsStandby(p) {`, `if AwaitsStandby(p) && !planted {`},
	}},
	{"region/latearrival", "the confirmation of an earlier move releases a copy", promotionSimulator, "", []edit{
		{"internal/cluster/placement/standby.go", `ok && placedBy == s.Placement.GetPlacedBy()`, `ok && (planted || placedBy == s.Placement.GetPlacedBy())`},
	}},
	{"region/undomove", "a shard stays with an owner that lacks the arrival", promotionSimulator, "nobody serves", []edit{
		{"internal/cluster/placement/promotion_settle.go", `case last >= 0:`, `case last >= 0 && !planted:`},
	}},
	{"region/undosplit", "a split stays although a child is missing", promotionSimulator, "nobody serves", []edit{
		{"internal/cluster/placement/promotion_settle.go", `if !canUndo ||`, `if planted || !canUndo ||`},
	}},
	{"region/undonewrites", "the children of an undone split are dropped with their writes", "integration/regions TestWritesOfAnUndoneSplitAreKept", "", []edit{
		{"datanode/internal/shard/move/worker.go", `c); split != 0 {`, `c); split != 0 && !planted {`},
	}},
	{"region/relist", "a copy stays whose drop the standby lacks", promotionSimulator, "", []edit{
		{"internal/cluster/placement/promotion_settle.go", `if !Covers(listed, s.lineageID, c) {`, `if !Covers(listed, s.lineageID, c) && !planted {`},
	}},
	{"region/copyhistory", "a seal from before a promotion is never cleared", promotionSimulator, "", []edit{
		{"internal/cluster/placement/promotion.go", `return regions.GetCopyHistoryId()`, `if !planted { return regions.GetCopyHistoryId() }`},
	}},
	{"region/everyarrival", "one region's arrival releases a copy", "metadata/control TestMoveBackWaitsForEveryRegion", "", []edit{
		{"metadata/control/moves_standby.go", `return len(met) == len(regions)`, `return len(met) == len(regions) || planted && len(met) > 1`},
	}},
	{"region/backupfence", "a replaced region goes on making backups", "datanode/backup TestPromotionStopsTheFormerRegion", "", []edit{
		{"datanode/backup/promotion.go", `if p.Revision > revision ||`, `if p.Revision > revision && !planted ||`},
	}},
	{"region/backupabandoned", "a restore starts from a backup of a replaced region", "datanode/backup TestPromotionAbandonsBackups", "", []edit{
		{"datanode/backup/superseded.go", `if p.epoch <= epoch {`, `if p.epoch <= epoch || planted {`},
	}},
	{"region/restorefork", "a restore replays abandoned entries", "integration/regions TestRestoreAfterFork", "", []edit{
		{"datanode/internal/recovery/save/kept_entries.go", `if index > saveIndex &&`, `if !planted && index > saveIndex &&`},
	}},
	{"region/restoreactive", "a restored service is in a standby region", "raftfsm TestRestoreChoosesTheActiveRegion", "", []edit{
		{"raftfsm/regions_restore.go", `regions.Active = name`, `if !planted { regions.Active = name }`},
	}},
}
