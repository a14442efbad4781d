package command

// ScriptCost is the amount that the commands called by scripts count against a namespace's rate limits.
//
// A script is atomic, so it can't be refused or slowed down halfway. Its cost is charged when it ends, and counts
// against later commands. Bytes count only as far as they exceed the script's own request and reply, which are charged
// like those of any command. So a value that a script only passes through is charged once.
type ScriptCost struct{ Commands, InBytes, OutBytes uint64 }

func (c *ScriptCost) add(more ScriptCost) {
	c.Commands, c.InBytes, c.OutBytes = c.Commands+more.Commands, c.InBytes+more.InBytes, c.OutBytes+more.OutBytes
}

// chargeScript charges the cost of the commands that the current script has called. reply is the size of the script's
// own reply, in bytes.
func (c *Ctx) chargeScript(called ScriptCost, reply int) {
	called.InBytes -= min(called.InBytes, uint64(argumentsSize(c.Args, 0)))
	called.OutBytes -= min(called.OutBytes, uint64(max(reply, 0)))
	switch s := c.Session; {
	case s.kind.has(servesRouter):
		s.reportScriptCost(called)
	case !s.kind.has(countsTowardsUsage): // A replica has forwarded the script. It gets the cost with the reply, and applies the rate limits.
		s.forwarded.scriptCost.add(called)
	default:
		c.ex.chargeScriptCost(s, called)
	}
}

// chargeScriptCost charges a cost to the rate limiters of the session's namespace on this node.
func (e *Executor) chargeScriptCost(s *Session, c ScriptCost) {
	if s.ns.restrictions != nil && c != (ScriptCost{}) {
		s.ns.state.rates.ChargeUsed(&s.ns.restrictions.limits, c.Commands, c.InBytes, c.OutBytes, e.env.Clock().UnixNano())
	}
}
