package planted

// seriesBugs are the bugs planted in time series and in what the store has for them.
var seriesBugs = []bug{
	{"series/orphantags", "the sweeper leaves a deleted value in the tag index", "datanode/store TestTagsEndWithTheirValues", "", []edit{
		{"datanode/store/sweep.go", `if isTag {`, `if isTag && !planted {`},
	}},
	{"series/unlocked", "a rule writes its destination without its lock", "datanode/store TestLockKeyDoesNotWait", "", []edit{
		{"datanode/store/namespace_locks.go", `if held {`, `if held || planted {`},
	}},
	{"series/noretention", "expired chunks stay on the disk", "datanode/internal/timeseries TestModel", "", []edit{
		{"datanode/internal/timeseries/series.go", `s.mayDropExpired() {`, `s.mayDropExpired() && !planted {`},
	}},
	{"series/splitrule", "a split separates a new rule from its destination", "datanode/internal/shard/move TestSplitFailsWithARuleCreatedDuringTheCopy", "", []edit{
		{"datanode/store/split_export.go", `case k.kind == kindTag &&`, `case !planted && k.kind == kindTag &&`},
	}},
}
