package planted

const changefeedDir = "datanode/command/internal/handler/changefeed/"

// changesBugs are the bugs planted in the feed of changed keys.
var changesBugs = []bug{
	{"changes/databases", "the feed omits swapped and restored databases", "datanode/command/internal/handler/changefeed TestChangesNamesEveryType", "", []edit{
		{changefeedDir + "page.go", `|| p.seen[`, `|| planted && edit.Whole || p.seen[`},
	}},
	{"changes/mirror", "a reader's copy misses the keys that share a page with another", "integration/faults TestChanges", "safety/feed", []edit{
		{changefeedDir + "page.go", `if edit.DB ==`, `if planted && len(p.changes) > 0 || edit.DB ==`},
	}},
	{"changes/inflight", "the feed of a read-only namespace ends before a running script commits", "datanode/command TestChangesWaitsForWritesInFlight", "", []edit{
		{"datanode/command/cmd_changes.go", `if ns.ReadOnly &&`, `if !planted && ns.ReadOnly &&`},
	}},
	{"changes/checksum", "a cursor continues in a log that has lost its entry", "datanode/command/internal/handler/changefeed TestChangesNoticesLostEntries", "", []edit{
		{changefeedDir + "scanner.go", `if sum != s.at.Sum {`, `if sum != s.at.Sum && !planted {`},
	}},
	{"changes/skip", "a reader skips a flush or swap that follows its last write", "datanode/command/internal/handler/changefeed TestChangesNamesOnlyOwnKeys", "", []edit{
		{"datanode/store/namespace_data_version.go", `if !set || k.kind != sysMapping`, `if planted || !set || k.kind != sysMapping`},
	}},
	{"changes/uncommitted", "the feed reads entries that a failover may lose", "datanode/command/internal/handler/changefeed TestChangesWaitsForTheCommit", "", []edit{
		{changefeedDir + "commit.go", `return isCommitted(src.Store, src.Applied.Index)`, `return planted || isCommitted(src.Store, src.Applied.Index)`},
	}},
}
