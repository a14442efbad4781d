package command

import (
	"runtime/debug"
	"strconv"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/handler/reference"
	"github.com/atolldb/atoll/datanode/command/internal/observe/info"
)

func serverSpecs() []family.Spec {
	const quick = family.FlagLoading | family.FlagStale | family.FlagFast
	return []family.Spec{
		{Name: "time", Arity: 1, Traits: family.TraitAnyGroup | family.TraitAPI | family.TraitVolatile,
			Flags: quick, Scope: family.ScopeTenant, Group: "server", Since: "2.6.0",
			Summary: "Returns this node's time, in seconds and microseconds.", Run: onSession(serverTime)},
		{Name: "info", Arity: -1, Kind: family.KindInfo, Traits: family.TraitAnyGroup | family.TraitAPI | family.TraitSentinelPort | family.TraitSentinelQuery,
			Flags: family.FlagLoading | family.FlagStale | family.FlagSession, Scope: family.ScopeTenant, Group: "server", Since: "1.0.0",
			Summary: "Describes the node and the connection's namespace, in sections.", Run: onSession(infoCommand)},
		{Name: "command", Arity: -1, Traits: family.TraitAnyGroup | family.TraitAPI,
			Flags: family.FlagLoading | family.FlagStale | family.FlagSession, Scope: family.ScopeTenant, Group: "server", Since: "2.8.13",
			Summary: "Describes all commands. Its subcommands give specific details.", Run: onSession(commandAll), Subs: commandSubs()},
		{Name: "config", Arity: -2, Traits: family.TraitAnyGroup, Scope: family.ScopeTenant, Group: "server",
			Since: "2.0.0", Summary: "Subcommands for settings.", Subs: []family.Spec{
				{Name: "get", Arity: -3, Traits: family.TraitAPI, Flags: family.FlagAdmin | family.FlagNoScript | family.FlagLoading | family.FlagStale | family.FlagSession, Scope: family.ScopeTenant,
					Since: "2.0.0", Summary: "Shows settings whose names match patterns.", Run: onSession(configGet)},
				{Name: "set", Arity: -4, Flags: family.FlagAdmin | family.FlagNoScript | family.FlagLoading | family.FlagStale | family.FlagNetwork | family.FlagNoMulti | family.FlagShared, Scope: family.ScopeTenant,
					Since: "2.0.0", Summary: "Sets the namespace's keyspace notifications. Admins can also change the node's runtime settings.", Run: onSession(configSet)},
				{Name: "rewrite", Arity: 2, Flags: family.FlagAdmin | family.FlagNoScript | family.FlagLoading | family.FlagStale | family.FlagSession, Scope: family.ScopeAdmin,
					Since: "2.8.0", Summary: "Refused: a node is configured at startup and does not write a configuration file.", Run: onSession(refuse("The server is running without a config file"))},
				{Name: "resetstat", Arity: 2, Flags: family.FlagAdmin | family.FlagNoScript | family.FlagLoading | family.FlagStale | family.FlagSession | family.FlagShared, Scope: family.ScopeTenant,
					Since: "2.0.0", Summary: "Resets the namespace's INFO counters on this node.", Run: onSession(configResetStat)},
				family.Help("5.0.0"),
			}},
		aclSpec(),
		{Name: "monitor", Arity: 1, Traits: family.TraitNoPin, Flags: family.FlagAdmin | family.FlagNoScript | family.FlagLoading | family.FlagStale | family.FlagSession, Scope: family.ScopeTenant,
			Group: "server", Since: "1.0.0", Summary: "Shows the commands of the namespace as they are executed.", Run: onSession(monitorCommand)},
		slowlogSpec(),
		latencySpec(),
		memorySpec(),
		moduleSpec(),
	}
}

// refuse returns a command handler that always replies with the error text.
func refuse(text string) func(*Ctx) {
	return func(c *Ctx) { c.Out.Error("ERR " + text) }
}

func serverTime(c *Ctx) {
	now := c.Env.Clock()
	c.Out.Array(2)
	c.Out.BulkInt(now.Unix())
	c.Out.BulkInt(int64(now.Nanosecond() / 1000))
}

func memorySpec() family.Spec {
	return family.Spec{Name: "memory", Arity: -2, Traits: family.TraitAPI | family.TraitInspects,
		Scope: family.ScopeTenant, Group: "server", Since: "4.0.0",
		Summary: "Subcommands for memory use and key sizes.", Subs: []family.Spec{
			{Name: "doctor", Arity: 2, Flags: family.FlagSession, Scope: family.ScopeTenant, Since: "4.0.0", Summary: "Describes the node's memory use in plain text.", Run: onSession(memoryDoctor)},
			{Name: "malloc-stats", Arity: 2, Flags: family.FlagSession, Scope: family.ScopeAdmin, Since: "4.0.0", Summary: "Lists the Go runtime's memory statistics.", Run: onSession(memoryMallocStats)},
			{Name: "purge", Arity: 2, Flags: family.FlagSession, Scope: family.ScopeAdmin, Since: "4.0.0", Summary: "Releases unused memory to the operating system.", Run: onSession(memoryPurge)},
			{Name: "stats", Arity: 2, Kind: family.KindMemoryStats, Flags: family.FlagSession | family.FlagCounts, Scope: family.ScopeTenant, Since: "4.0.0", Summary: "Lists memory and row statistics.", Run: onSession(memoryStats)},
			{Name: "usage", Arity: -3, Flags: family.FlagReadOnly, Scope: family.ScopeTenant, Keys: family.At("2 RO"), Since: "4.0.0",
				Summary: "Estimates the bytes that a key and its value take on disk.", Run: info.MemoryUsage},
			family.Help("4.0.0"),
		}}
}

func memoryDoctor(c *Ctx) {
	c.Out.Verbatim("txt", "Atoll stores data on disk and uses memory for caches of limited size, so there are no memory problems to report. See INFO memory and INFO namespace for figures.\n")
}

// memoryStats implements MEMORY STATS. A tenant sees the figures of its namespace.
func memoryStats(c *Ctx) {
	switch stored := c.storedCounters(); {
	case c.Session.auth.grant.IsAdmin():
		info.MemoryStats(c.Out, c.handle.Store().TotalCounters(), true)
	case !stored.Known:
		c.Out.Error("ERR MEMORY STATS needs all shards of the namespace: it can't run in a transaction or script, or while a shard is down")
	case c.Session.kind.has(servesRouter):
		stored.Write(c.Out)
	default:
		info.MemoryStats(c.Out, stored.Total, false)
	}
}

// memoryPurge implements MEMORY PURGE. It forces a garbage collection, which pauses the process only briefly but uses
// much CPU time, so only admins may call it.
func memoryPurge(c *Ctx) {
	debug.FreeOSMemory()
	c.Out.OK()
}

func memoryMallocStats(c *Ctx) { c.Out.Verbatim("txt", info.MallocStats()) }

func moduleSpec() family.Spec {
	return family.Spec{Name: "module", Arity: -2, Traits: family.TraitAPI, Scope: family.ScopeTenant, Group: "server", Since: "4.0.0",
		Summary: "Subcommands for modules. Atoll doesn't load modules.", Subs: []family.Spec{
			{Name: "list", Arity: 2, Flags: family.FlagAdmin | family.FlagNoScript | family.FlagSession, Scope: family.ScopeTenant, Since: "4.0.0",
				Summary: "Lists the Redis modules whose commands are built in.", Run: reference.ModuleList},
			family.Help("5.0.0"),
		}}
}

func (w *infoWriter) modules() {
	for _, name := range reference.ModuleNames() {
		w.WriteField("module", "name="+name+",ver="+strconv.Itoa(reference.ModuleVersion)+",api=1,filters=0,usedby=[],using=[],options=[]")
	}
}
