package command

import (
	"slices"
	"time"

	"github.com/atolldb/atoll/datanode/command/internal/observe/stats"
)

// ScriptCost is the amount that the commands called by scripts count against a namespace's rate limits.
//
// A script is atomic, so it can't be refused or slowed down halfway. Its cost is charged when it ends, and counts
// against later commands. Bytes count only as far as they exceed the script's own request and reply, which are charged
// like those of any command. So a value that a script only passes through is charged once.
type ScriptCost struct{ Commands, InBytes, OutBytes uint64 }

func (c *ScriptCost) add(more ScriptCost) {
	c.Commands += more.Commands
	c.InBytes += more.InBytes
	c.OutBytes += more.OutBytes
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

// scriptStats accumulates the statistics of the commands that a batch's scripts call. The node's counters are shared by all
// processors, so updating them for each call would cost more than a short command does.
type scriptStats []calledCommand

type calledCommand struct {
	cmd        *command
	counters   *stats.Namespace
	session    *Session   // One of the sessions that have these counters.
	callCounts            // Of the current attempt.
	counted    callCounts // What the counters have got, from any attempt.
	took       time.Duration
}

type callCounts struct{ calls, failed, rejected int }

// find returns the entry for a session's calls of a command, and adds it if necessary.
func (st *scriptStats) find(s *Session, cmd *command) *calledCommand {
	counters := s.usageCounters()
	for i := range *st {
		if called := &(*st)[i]; called.cmd == cmd && called.counters == counters {
			return called
		}
	}
	*st = append(*st, calledCommand{cmd: cmd, counters: counters, session: s})
	return &(*st)[len(*st)-1]
}

func (st *scriptStats) add(s *Session, p *planned, took time.Duration) {
	called := st.find(s, p.cmd)
	called.calls++
	called.failed += int(bit(p.failed))
	called.took += took
}

// count adds the calls to the counters of the node and the namespace, except those that it has added before.
func (st *scriptStats) count(n *nodeStats) {
	for i := range *st {
		called := &(*st)[i]
		if calls := called.calls - called.counted.calls; calls > 0 {
			failed := min(max(called.failed-called.counted.failed, 0), calls)
			n.countCalls(called.session, called.cmd, calls, failed, called.took)
			called.counted.calls += calls
			called.counted.failed += failed
		}
		if rejected := called.rejected - called.counted.rejected; rejected > 0 {
			n.countRejected(called.session, called.cmd, rejected)
			called.counted.rejected += rejected
		}
		called.took = 0
	}
}

// discard forgets the calls of a discarded attempt, but not how many of them were counted early.
func (st *scriptStats) discard() {
	*st = slices.DeleteFunc(*st, func(called calledCommand) bool { return called.counted == callCounts{} })
	for i := range *st {
		(*st)[i].callCounts = callCounts{}
		(*st)[i].took = 0
	}
}
