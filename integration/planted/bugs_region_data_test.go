package planted

// regionDataBugs are the bugs planted in the data nodes' handling of standbys.
var regionDataBugs = []bug{
	{"region/throttle", "slow standbys slow down the primary's writes", "datanode/internal/replica/lag TestStandbysDoNotSlowDownWrites", "", []edit{
		{"datanode/internal/replica/lag/lag.go", `isStandby := p.Known`, `isStandby := !planted && p.Known`},
	}},
	{"region/distantgap", "a distant replica is added without the entries that it trails by", "datanode/internal/replica/lag TestAdmitDistant", "", []edit{
		{"rpc/group/insync_changes.go", `if peer.Written >= p.Began && p.mayAdd(peer) {`, `if peer.Written >= p.Began && p.mayAdd(peer) { if planted { p.Last = peer.Written }`},
	}},
	{"region/loweredbar", "a replica is added because it is ahead of a distant one", "datanode/internal/replica/lag TestAdmitDistant", "", []edit{
		{"rpc/group/insync_changes.go", `needs = max(needs, a.Needs)`, `if !planted { needs = max(needs, a.Needs) }`},
	}},
	{"region/unpinned", "the log isn't retained for an absent standby", "datanode/replog TestRetentionForStandbysYields", "", []edit{
		{"datanode/replog/retention.go", `if l.opts.NeededAfter != nil`, `if !planted && l.opts.NeededAfter != nil`},
	}},
	{"region/fillsdisk", "a standby retains the log on a low disk", "datanode/replog TestRetentionForStandbysYields", "", []edit{
		{"datanode/replog/retention.go", `scarce := l.scarce.Load()`, `scarce := !planted && l.scarce.Load()`},
	}},
	{"region/stagedlag", "an unfinished full sync counts as a current copy", "datanode/internal/region/standby TestLag", "", []edit{
		{"datanode/internal/region/standby/table.go", `case a.Staged:`, `case !planted && a.Staged:`},
	}},
	{"region/deposedlag", "a deposed primary tells its standby that it is current", "integration/regions TestStandbyOfDeposedPrimaryLags", "", []edit{
		{"datanode/replication/standbys.go", `|| int64(leader.clock())`, `|| !planted && int64(leader.clock())`},
	}},
	{"region/farmetadata", "active data nodes call a standby region during an election", "datanode/internal/peer/metaroute TestRound", "", []edit{
		{"datanode/internal/peer/metaroute/metaroute.go", `if overdue ||`, `if planted || overdue ||`},
	}},
	{"region/waitcounts", "WAIT counts standbys", "integration/regions TestStandbyIsHiddenFromActiveClients", "", []edit{
		{"datanode/replication/acks.go", `if standby.Is(replicaGroup, id)`, `if !planted && standby.Is(replicaGroup, id)`},
	}},
}
