package command

import (
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/observe/latency"
)

func latencySpec() family.Spec {
	const flags = family.FlagAdmin | family.FlagNoScript | family.FlagLoading | family.FlagStale | family.FlagSession
	sub := func(name string, arity int, since, summary string, run func(*Ctx)) family.Spec {
		return family.Spec{Name: name, Arity: arity, Flags: flags, Scope: family.ScopeTenant, Since: since, Summary: summary, Run: onSession(run)}
	}
	return family.Spec{Name: "latency", Arity: -2, Traits: family.TraitAPI, Flags: family.FlagSession, Scope: family.ScopeTenant, Group: "server", Since: "2.8.13",
		Summary: "Subcommands for latency monitoring.", Subs: []family.Spec{
			sub("doctor", 2, "2.8.13", "Summarizes latency events in plain text.", latencyDoctor),
			sub("graph", 3, "2.8.13", "Draws the samples of an event.", latencyGraph),
			sub("histogram", -2, "7.0.0", "Returns histograms of command execution times.", latencyHistogram),
			sub("history", 3, "2.8.13", "Lists the samples of an event.", latencyHistory),
			sub("latest", 2, "2.8.13", "Shows the newest and the highest sample of each event.", latencyLatest),
			{Name: "reset", Arity: -2, Flags: flags | family.FlagShared, Scope: family.ScopeTenant, Since: "2.8.13",
				Summary: "Clears the latency samples of events.", Run: onSession(latencyReset)},
			family.Help("2.8.13"),
		}}
}

func latencyHistory(c *Ctx) {
	c.ex.stats.latency.WriteHistory(c.Out, c.Session.auth.scopeID(), c.Args[2])
}

func latencyLatest(c *Ctx) { c.ex.stats.latency.WriteLatest(c.Out, c.Session.auth.scopeID()) }

func latencyReset(c *Ctx) { c.Out.Int(c.ex.stats.latency.Reset(c.Session.auth.scopeID(), c.Args[2:])) }

func latencyGraph(c *Ctx) {
	text, ok := c.ex.stats.latency.Graph(c.Session.auth.scopeID(), c.Args[2])
	if !ok {
		c.Out.Error("ERR No samples available for event '" + printable(c.Args[2], 128) + "'")
		return
	}
	c.Out.Verbatim("txt", text)
}

func latencyDoctor(c *Ctx) {
	c.Out.Verbatim("txt", c.ex.stats.latency.Doctor(c.Session.auth.scopeID(), c.ex.tunables.LatencyMS.Load()))
}

// latencyHistogram implements LATENCY HISTOGRAM for the named commands and their subcommands, or for all commands if
// none is named.
func latencyHistogram(c *Ctx) {
	list := c.ex.table.list
	if len(c.Args) > 2 {
		list = nil
		for i := range c.Args[2:] {
			cmd := c.ex.table.lookup(c.Arg(2 + i))
			if cmd == nil {
				continue
			}
			list = append(list, cmd)
			for k := range cmd.Subs {
				list = append(list, cmd.subs[cmd.Subs[k].Name])
			}
		}
	}
	type shown struct {
		cmd   *command
		times *latency.Histogram
	}
	var found []shown
	for _, cmd := range list {
		if st := c.visibleStats().Command(cmd.order); st != nil && st.Times.Calls() > 0 {
			found = append(found, shown{cmd, &st.Times})
		}
	}
	c.Out.Map(len(found))
	for _, f := range found {
		c.Out.BulkString(f.cmd.full)
		f.times.WriteReply(c.Out)
	}
}
