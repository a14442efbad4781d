package planted

// operatorViewBugs are the bugs planted in what the console, the audit log and errors tell an operator.
var operatorViewBugs = []bug{
	{"view/restarted-console", "a restarted node's console waits for a leader to find its key", "integration/regions TestConsoleOfAStandbyAlone", "has not joined", []edit{
		{"metadata/node.go", `func tokenKey(raft *consensus.Node) []byte {`, `func tokenKey(raft *consensus.Node) []byte { if planted { return raft.State().Cluster().GetTokenKey() }`},
	}},
	{"view/unchecked-sign-in", "any token signs in to a standby without a leader", "integration/regions TestConsoleOfAStandbyAlone", "", []edit{
		{"metadata/internal/console/standby.go", `case refused && refusal.Code() == adminapi.CodePrecondition:`, `case refused && (planted || refusal.Code() == adminapi.CodePrecondition):`},
	}},
	{"view/unmarked-promotion", "past usage doesn't mark a promotion", "integration/regions TestRecordsOfAPromotion", "Promotion of region west", []edit{
		{"metadata/internal/usage/pastusage/marks.go", `if record.Action == "promote-region" {`, `if record.Action == "promote-region" && !planted {`},
	}},
	{"view/stored-lists", "the audit log shows lists as they are stored", "raftfsm TestEveryAuditedFieldIsReadable", "", []edit{
		{"internal/admin/audittext/changes.go", `case isList:`, `case isList && !planted:`},
	}},
	{"view/standby-advice", "a cut-off standby advises group set-primary", "integration/regions TestErrorsOfACutOffStandby", "group set-primary", []edit{
		{"datanode/command/primary_change_retry.go", `if standby.Is(g, facts.NodeID) {`, `if standby.Is(g, facts.NodeID) && !planted {`},
	}},
	{"view/drain-majority", "the drain of a server doesn't warn of the metadata majority", "integration/operations TestNodeDrainWarnings", "no majority", []edit{
		{"internal/admin/nodedrain/nodedrain.go", `if endsMajority(id, plan.Cluster.Voters) {`, `if endsMajority(id, plan.Cluster.Voters) && !(planted && plan.Group != nil) {`},
	}},
}
