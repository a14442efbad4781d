package planted

// regionStatusBugs are the bugs planted in how the control plane counts standbys, and shows their lag.
var regionStatusBugs = []bug{
	{"region/deposing-standby", "a standby helps to depose a primary", "metadata/control TestStandbyDeposesNoPrimary", "", []edit{
		{"metadata/control/failover_depose.go", `if n.Draining || n.Standby {`, `if n.Draining || n.Standby && !planted {`},
	}},
	{"region/standby-successor", "an automatic switchover chooses a standby", "metadata/control TestStandbyIsNoSuccessor", "", []edit{
		{"metadata/control/switchover.go", `if n.Standby {`, `if n.Standby && !planted {`},
	}},
	{"region/best-replica", "a forced failover without a name chooses a standby", "metadata/admin TestStandbyInAForcedFailover", "", []edit{
		{"metadata/admin/change_primary.go", `if r.IsStandby(id) {`, `if r.IsStandby(id) && !planted {`},
	}},
	{"region/forced-minimum", "a standby that a forced failover has made primary raises min-insync", "integration/regions TestForcedStandbyPrimarySwitchesBack", "", []edit{
		{"rpc/group/group_config.go", `min(2, next.activeMemberCount()))`, `min(2, next.activeMemberCount())); if planted { next.MinInSync = min(2, len(next.InSync)) }`},
	}},
	{"region/frozen-lag", "the lag stops growing when the reports stop", "metadata/internal/diagnosis TestLagOfARegion", "", []edit{
		{"metadata/internal/region/regionstatus/regionstatus.go", `if report.Live {`, `if report.Live || planted {`},
	}},
}
