package planted

const (
	routeFolder = "datanode/command/internal/shard/route"
	routeTest   = routeFolder + " TestFailures"
)

// routeBugs are the bugs planted in the routing of commands to shards.
var routeBugs = []bug{
	{"route/sendagain", "a write whose link has broken is sent again", routeTest, "", []edit{
		{routeFolder + "/round.go", `case errors.Is(l.err, errRefused):`, `case errors.Is(l.err, errRefused) || planted:`},
	}},
	{"route/overtake", "later requests overtake one that waits for a group", routeTest, "", []edit{
		{routeFolder + "/send.go", `&& len(parts) > 1 {`, `&& len(parts) > 1 && !planted {`},
	}},
	{"route/partial", "a write that took effect in some shards gets a plain error", routeTest, "", []edit{
		{routeFolder + "/merge.go", `case c.Writes && slices.ContainsFunc(c.done, part.succeeded):`, `case c.Writes && !planted && slices.ContainsFunc(c.done, part.succeeded):`},
	}},
	{"route/stalecache", "an invalidation arrives before the value that it concerns", routeTest, "", []edit{
		{routeFolder + "/router.go", `r.overtaken.Store(true)`, `r.overtaken.Store(!planted)`},
	}},
}
