package planted

// regionMembershipBugs are the bugs planted in the rules that say which nodes are standbys.
var regionMembershipBugs = []bug{
	{"region/joinsset", "a standby joins the in-sync set", "raftfsm TestStandbyStaysOutOfTheInSyncSet", "", []edit{
		{"rpc/group/group_config.go", `if n.Standby {`, `if !planted && n.Standby {`},
	}},
	{"region/staysinset", "a standby stays in a set that can spare it", "raftfsm TestStandbyLeavesASetThatCanSpareIt", "", []edit{
		{"rpc/group/standby.go", "if !r.IsStandby(m.Node) {\n\t\t\tcontinue", "if planted || !r.IsStandby(m.Node) {\n\t\t\tcontinue"},
	}},
	{"region/leavesearly", "a standby leaves a set that needs it for min_insync", "raftfsm TestStandbyLeavesASetThatCanSpareIt", "", []edit{
		{"rpc/group/standby.go", `r.inSyncWithout(m, false)`, `r.inSyncWithout(m, planted)`},
	}},
	{"region/firstprimary", "a standby becomes a new group's primary", "raftfsm TestRegionsOfRegistrations", "", []edit{
		{"raftfsm/regions.go", `if group.Primary != ""`, `if planted || group.Primary != ""`},
	}},
	{"region/relocated", "a node changes its region by a restart", "raftfsm TestRegionsOfRegistrations", "", []edit{
		{"raftfsm/regions.go", `configured) == current`, `configured) == current || planted`},
	}},
	{"region/olderformat", "a new standby joins as an active node below format version 5", "raftfsm TestRegionsOfRegistrations", "", []edit{
		{"raftfsm/regions.go", `if registered && !feature.Regions`, `if (planted || registered) && !feature.Regions`},
	}},
}
