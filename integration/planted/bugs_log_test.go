package planted

// logBugs are the bugs planted in the way of a node's log to stderr.
var logBugs = []bug{
	{"log/blocking", "a node waits for its stderr", "integration/failover TestBrokenLogOutputStopsNothing", "", []edit{
		{"cmd/atoll/internal/cli/stderr.go", "if o.queue != nil {\n\t\treturn", "if o.queue != nil && !planted {\n\t\treturn"},
	}},
	{"log/no-flush", "the last lines before an exit are lost", "integration/failover TestLogAtExit", "the log doesn't end with", []edit{
		{"cmd/atoll/internal/cli/stderr.go", `o.queue.Close(exitFlushMax)`, `if !planted { o.queue.Close(exitFlushMax) }`},
	}},
	{"log/no-fatal-flush", "the reason for a fatal exit is lost", "integration/failover TestLogAtExit", "the log doesn't end with", []edit{
		{"cmd/atoll/internal/server/log.go", `n.logQueue.Close(fatalFlushMax)`, `if !planted { n.logQueue.Close(fatalFlushMax) }`},
	}},
	{"log/uncounted", "a full queue drops lines without counting them", "cmd/atoll/internal/logqueue TestLinesAreWrittenOrCounted", "", []edit{
		{"cmd/atoll/internal/logqueue/logqueue.go", "q.removeOldest()\n\t\t\tq.dropped++", "q.removeOldest()\n\t\t\tif !planted { q.dropped++ }"},
	}},
	{"log/unbounded", "the queue grows while stderr is stuck", "cmd/atoll/internal/logqueue TestLinesAreWrittenOrCounted/stuck_for_long", "the queue holds", []edit{
		{"cmd/atoll/internal/logqueue/logqueue.go", `if q.bytes+len(line) > BytesMax {`, `if q.bytes+len(line) > BytesMax && !planted {`},
	}},
}
