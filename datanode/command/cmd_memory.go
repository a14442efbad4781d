package command

import (
	"runtime/debug"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/observe/info"
)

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
