package command

import "github.com/atolldb/atoll/datanode/command/family"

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
