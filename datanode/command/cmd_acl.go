package command

import (
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/admission/permission"
	"github.com/atolldb/atoll/datanode/command/internal/handler/acluser"
	"github.com/atolldb/atoll/datanode/command/internal/handler/reference"
	"github.com/atolldb/atoll/datanode/datatype"
)

// aclSpec returns the ACL command, which presents the tokens of the session's namespace as Redis users. A token without
// a user name is known by its id, and "default" stands for the sessions without a token in the open default namespace.
// Only the metadata service can change tokens.
func aclSpec() family.Spec {
	const plain = family.FlagNoScript | family.FlagLoading | family.FlagStale | family.FlagSession
	const shown = plain | family.FlagAdmin
	sub := func(name string, arity int, flags family.Flags, since, summary string, run func(*Ctx)) family.Spec {
		return family.Spec{Name: name, Arity: arity, Flags: flags, Scope: family.ScopeTenant, Since: since, Summary: summary, Run: onSession(run)}
	}
	tokens := refuse("ACL can't change users: Atoll's users are tokens, which you create and revoke with `atoll token` or the admin API")
	noFile := refuse("Atoll has no ACL file: its users are tokens, which are stored in the metadata service; see `atoll token`")
	return family.Spec{Name: "acl", Arity: -2, Traits: family.TraitAnyGroup, Scope: family.ScopeTenant, Group: "server", Since: "6.0.0",
		Summary: "Subcommands for users, which are tokens in Atoll.", Subs: []family.Spec{
			sub("cat", -2, plain, "6.0.0", "Lists the command categories, or the commands in one category.", onCatalog((*reference.Catalog).ACLCat)),
			sub("deluser", -3, shown, "6.0.0", "Refused: tokens are revoked with `atoll token`.", tokens),
			sub("dryrun", -4, shown, "7.0.0", "Checks whether a token may run a command.", aclDryRun),
			sub("genpass", -2, plain, "6.0.0", "Returns a random secret.", aclGenPass),
			sub("getuser", 3, shown, "6.0.0", "Describes a token.", aclGetUser),
			sub("list", 2, shown, "6.0.0", "Lists the namespace's tokens as ACL rules.", aclList),
			sub("load", 2, shown, "6.0.0", "Refused: Atoll has no ACL file.", noFile),
			sub("log", -2, shown, "6.0.0", "Lists the namespace's recent denials and failed authentications, or clears the list.", aclLog),
			sub("save", 2, shown, "6.0.0", "Refused: Atoll has no ACL file.", noFile),
			sub("setuser", -3, shown, "6.0.0", "Refused: tokens are created with `atoll token`.", tokens),
			sub("users", 2, shown, "6.0.0", "Lists the user names or ids of the namespace's tokens.", aclUsers),
			sub("whoami", 2, plain, "6.0.0", "Returns the user name or id of the session's token.", aclWhoAmI),
			family.Help("6.0.0"),
		}}
}

// users returns the users that the session may see.
func (c *Ctx) users() acluser.Directory {
	return acluser.Directory{View: c.handle.View(), Caller: &c.Session.auth.grant, NowMS: c.Env.NowMS()}
}

func aclList(c *Ctx)    { c.users().List(&c.Ctx) }
func aclUsers(c *Ctx)   { c.users().Users(&c.Ctx) }
func aclGetUser(c *Ctx) { c.users().GetUser(&c.Ctx) }
func aclGenPass(c *Ctx) { acluser.GenPass(&c.Ctx) }
func aclWhoAmI(c *Ctx)  { c.Out.BulkString(acluser.NameOf(&c.Session.auth.grant)) }

// aclDryRun implements ACL DRYRUN by running only the prechecks for the command's name, arity and permissions.
func aclDryRun(c *Ctx) {
	u, ok := c.users().Find(c.Arg(2))
	if !ok {
		c.Out.Error("ERR User '" + printable(c.Args[2], 128) + "' not found")
		return
	}
	as := new(Session)
	as.auth.grant = u.Grant
	on := &candidate{ex: c.ex, session: as, args: c.Args[3:]}
	if checkKnown(on) != "" {
		c.Out.Error("ERR Command '" + printable(c.Args[3], 128) + "' not found")
		return
	}
	if refusal := checkArity(on); refusal != "" {
		c.Out.Error(refusal)
		return
	}
	d := permission.Denial{Reason: permission.Command, Object: on.cmd.full}
	if checkScope(on) == "" && checkRole(on) == "" {
		d = on.ruleDenial()
	}
	if d.Reason != permission.Allowed {
		c.Out.BulkString(d.DryRunReply(u.Name()))
		return
	}
	c.Out.OK()
}

// aclLog implements ACL LOG. An admin gets the entries of all namespaces.
func aclLog(c *Ctx) {
	s, count, ok := c.Session, int64(10), true
	switch {
	case len(c.Args) > 3:
		c.FailUnknownSubcommand("ACL")
		return
	case len(c.Args) == 2:
	case !is(c.Args[2], "reset"):
		count, ok = datatype.ParseInt(c.Args[2])
	case !s.auth.grant.MayWrite(): // Like SLOWLOG RESET, this affects the namespace's other clients.
		c.Out.Error("NOPERM a read-only token can't reset the ACL log")
		return
	default:
		c.ex.stats.denials.Reset(s.auth.scopeID())
		c.Out.OK()
		return
	}
	if !ok {
		c.Fail(family.ErrNotInteger)
		return
	}
	c.ex.stats.denials.WriteReply(c.Out, s.auth.scopeID(), count, c.Env.NowMS())
}
