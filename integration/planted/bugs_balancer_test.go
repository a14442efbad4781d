package planted

// balancerBugs break sessions that come through a balancer, and the detection of clients that have gone.
var balancerBugs = []bug{
	{"balancer/stays", "a session stays on a former primary", "integration/sessions TestP12PoolBehindHAProxy", "", []edit{
		{"datanode/command/placement_balancer.go", `return s.place.foreign || s.followsPrimary(`, `return s.place.foreign || !planted && s.followsPrimary(`},
		{"datanode/command/pubsub_move.go", `s.Subscribed() || s.followsWhileIdle(`, `s.Subscribed() || !planted && s.followsWhileIdle(`},
	}},
	{"balancer/role", "a read runs on a store that checks no lease", "datanode/command TestP12NoReadWithoutThePrimaryRole", "", []edit{
		{"datanode/command/placement_balancer.go", `handle.Store().Role() != store.Primary)`, `handle.Store().Role() != store.Primary && !planted)`},
	}},
	{"balancer/retain", "a new primary retains no messages for its subscribers", "integration/sessions TestBalancedSessions", "the subscriber", []edit{
		{"datanode/command/internal/notify/pubsub/retained.go", `if r.forNewPrimary() && m.Relayed {`, `if r.forNewPrimary() && (m.Relayed || planted) {`},
	}},
	{"balancer/readahead", "input behind a blocked command is not read", "datanode/resp TestBlockedClientLeavesBehindItsInput", "", []edit{
		{"datanode/resp/read_ahead.go", `case !blocked && held >= delayedBytesMax:`, `case !blocked && held >= delayedBytesMax, planted && held > 0:`},
	}},
}
