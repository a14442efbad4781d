package planted

// evictionBugs are the bugs planted in eviction.
var evictionBugs = []bug{
	{"evict/unlisted", "a new key isn't added to the queue of names", "datanode/internal/storage/evict TestQueueReplacesCursor", "", []edit{
		{"datanode/internal/storage/evict/tracker.go", `if s == candidate {`, `if s == candidate && !planted {`},
	}},
	{"evict/overdraft", "a transaction that exceeds a cache's limit is committed", "datanode/command TestEvictionForTransactionsAndScripts", "", []edit{
		{"datanode/command/eviction_wait.go", `if !sc.reserved.overdrawn {`, `if !sc.reserved.overdrawn || planted {`},
	}},
	{"evict/paused", "keys are evicted during CLIENT PAUSE", "datanode/command TestEvictionAfterLoweredLimit", "", []edit{
		{"datanode/command/internal/admission/eviction/cache.go", `|| w.node.Paused(ns.ID) {`, `|| w.node.Paused(ns.ID) && !planted {`},
	}},
}
