package planted

// regionSwitchBugs are the bugs planted in Raft's suffrage, and in the planned switch of regions.
var regionSwitchBugs = []bug{
	{"region/standbyquorum", "non-voters count for the leader's own quorums", "metadata/consensus TestNonVoterConfirmsNoLeader", "", []edit{
		{"metadata/consensus/confirm_leader.go", `servers := n.raftVoters()`, `servers := n.raftVoters(); if planted { servers = n.raftServers() }`},
	}},
	{"region/standbyread", "a non-voter's heartbeat confirms the leader for a read", "metadata/consensus TestNonVoterConfirmsNoLeader", "", []edit{
		{"metadata/consensus/linearizable_read.go", `if !n.spansRegions() {`, `if planted { return n.awaitRaft(context.Background(), n.raft.VerifyLeader) }; if !n.spansRegions() {`},
	}},
	{"region/standbyvotes", "a standby's metadata node joins as a voter", "metadata/consensus TestAbsentNonVotersStopNothing", "", []edit{
		{"metadata/consensus/add_voter.go", `if n.joinsAsVoter(r) {`, `if planted || n.joinsAsVoter(r) {`},
	}},
	{"region/deadvoter", "a node that is down gets a vote", "metadata/internal/voting/suffrage TestVotesMoveWithoutLosingTheQuorum", "", []edit{
		{"metadata/internal/voting/suffrage/suffrage.go", `s.Current && !s.Votes`, `(planted || s.Current) && !s.Votes`},
	}},
	{"region/neededvoter", "a voter that the quorum needs loses its vote", "metadata/internal/voting/suffrage TestVotesMoveWithoutLosingTheQuorum", "", []edit{
		{"metadata/internal/voting/suffrage/suffrage.go", `&& HasCurrentMajority(servers)`, `&& (planted || HasCurrentMajority(servers))`},
	}},
	{"region/standbyfounds", "a standby founds the cluster", "cmd/atoll/internal/bootstrap TestDecide", "", []edit{
		{"cmd/atoll/internal/bootstrap/decide.go", `if !standby &&`, `if (planted || !standby) &&`},
	}},
	{"region/earlyfinish", "a switch ends while a group depends on the former region", "raftfsm TestSwitchEndsOnlyWhenGroupsCanSpareTheOldRegion", "", []edit{
		{"raftfsm/cmd_region_switch.go", `i >= 0 {`, `i >= 0 && !planted {`},
	}},
	{"region/latestep", "a step of a switch takes effect after the abort", "raftfsm TestAbortOutdatesTheStepsOfASwitch", "", []edit{
		{"raftfsm/cmd_region_switch.go", `switching.Revision != revision`, `switching.Revision != revision && !planted`},
	}},
	{"region/mininsyncrises", "a member in the other region raises min-insync", "raftfsm TestAutomaticMinInSyncCountsOneRegion", "", []edit{
		{"raftfsm/cmd_group_failover.go", `next.MinInSync = record.MinInSync`, `if !planted { next.MinInSync = record.MinInSync }`},
	}},
	{"region/switchtoofew", "a switch relies on fewer than min-insync nodes", "metadata/internal/region/regionswitch TestObstacleOfOneGroupHoldsBackAll", "", []edit{
		{"metadata/internal/region/regionswitch/group.go", `current < g.record.MinInSync`, `current < g.record.MinInSync && !planted`},
	}},
}
