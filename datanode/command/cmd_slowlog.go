package command

import (
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/observe/slowlog"
	"github.com/atolldb/atoll/datanode/command/internal/wire"
	"github.com/atolldb/atoll/datanode/datatype"
)

// slowShown limits the number and length of the arguments in a slow log entry, as in Redis.
var slowShown = wire.DisplayLimits{Count: 32, Bytes: 128}

// scopeID returns the key of the session's slow log, latency events and pauses. It is adminScope for an admin, and
// otherwise the id of the session's namespace.
func (a *authState) scopeID() uint64 {
	if a.grant.IsAdmin() {
		return adminScope
	}
	return a.grant.NamespaceID
}

// adminScope takes the place of a namespace's id for the slow log, latency events and pauses of admins. No namespace
// has this id.
const adminScope = slowlog.AdminScope

func slowlogSpec() family.Spec {
	const flags = family.FlagAdmin | family.FlagLoading | family.FlagStale | family.FlagSession
	sub := func(name string, arity int, since, summary string, run func(*Ctx)) family.Spec {
		return family.Spec{Name: name, Arity: arity, Flags: flags, Scope: family.ScopeTenant, Since: since, Summary: summary, Run: onSession(run)}
	}
	return family.Spec{Name: "slowlog", Arity: -2, Traits: family.TraitAPI, Flags: family.FlagSession, Scope: family.ScopeTenant, Group: "server", Since: "2.2.12",
		Summary: "Subcommands for the slow log.", Subs: []family.Spec{
			sub("get", -2, "2.2.12", "Lists the newest slow log entries: 10 by default, or the given count, or all for -1.", slowlogGet),
			sub("len", 2, "2.2.12", "Counts the slow log entries.", slowlogLen),
			{Name: "reset", Arity: 2, Flags: flags | family.FlagShared, Scope: family.ScopeTenant, Since: "2.2.12",
				Summary: "Empties the slow log of the namespace.", Run: onSession(slowlogReset)},
			family.Help("6.2.0"),
		}}
}

// slowlogGet implements SLOWLOG GET. An admin gets the entries of all namespaces.
func slowlogGet(c *Ctx) {
	count := int64(10)
	if len(c.Args) > 3 {
		c.Out.Error("ERR unknown subcommand or wrong number of arguments for 'GET'. Try SLOWLOG HELP.")
		return
	}
	if len(c.Args) == 3 {
		var ok bool
		if count, ok = datatype.ParseInt(c.Args[2]); !ok || count < -1 {
			c.Out.Error("ERR count should be greater than or equal to -1")
			return
		}
	}
	c.ex.stats.slow.WriteReply(c.Out, c.Session.auth.scopeID(), count, c.namespaceName)
}

// namespaceName returns the name of a namespace, or "" if it has been deleted.
func (c *Ctx) namespaceName(id uint64) string {
	if ns := c.handle.View().Namespace(id); ns != nil {
		return ns.Name
	}
	return ""
}

func slowlogLen(c *Ctx) { c.Out.Int(int64(c.ex.stats.slow.Len(c.Session.auth.scopeID()))) }

func slowlogReset(c *Ctx) {
	c.ex.stats.slow.Reset(c.Session.auth.scopeID())
	c.Out.OK()
}
