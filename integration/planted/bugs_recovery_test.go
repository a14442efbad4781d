package planted

// recoveryBugs are the bugs planted in what keeps or brings back data when two faults meet.
var recoveryBugs = []bug{
	{"recovery/stalelist", "a full sync begins before the lists of lost writes are up to date", "integration/regions TestLostRestoreAfterFailback/one_server_switch", "", []edit{
		{"datanode/lost/mark_changed_keys.go", `if len(names) == 0 {`, `if planted || len(names) == 0 {`},
	}},
	{"recovery/primarylog", "only the primary's log is asked for changes", "integration/regions TestLostRestoreWithoutALog/until_the_west_is_back", "", []edit{
		{"datanode/lost/member_logs.go", `if node == nil ||`, `if planted || node == nil ||`},
	}},
	{"recovery/lostseen", "a list doesn't go on after a failover has lost its last entry", "integration/regions TestLostRestoreAfterFailback/separate_second_promotion_that_loses_writes", "", []edit{
		{"datanode/lost/mark_changed_keys.go", `if ok && from.Index < fork.Index`, `if !planted && ok && from.Index < fork.Index`},
	}},
	{"recovery/lateepoch", "after a full sync, a primary takes the start of its log for the start of the epoch", "integration/regions TestLostRestoreWithoutALog/only_a_save", "", []edit{
		{"datanode/replication/follow_decision.go", `case start.Epoch == epochs[0].Epoch:`, `case !planted && start.Epoch == epochs[0].Epoch:`},
	}},
	{"recovery/unlisted", "a restore succeeds before the node has listed its lost writes", "integration/regions TestLostRestoreBeforeTheList", "", []edit{
		{"datanode/lost/unlisted.go", `if s == nil || m.isPreserved(s)`, `if planted || s == nil || m.isPreserved(s)`},
	}},
}
