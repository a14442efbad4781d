package command

import (
	"crypto/rand"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/reference"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// aclSpec returns the ACL command, which presents the tokens of the session's namespace as Redis users. A user name is
// a token's id, and "default" stands for the sessions without a token in the open default namespace. Only the metadata
// service can change tokens.

func aclSpec() family.Spec {
	const plain = family.FlagNoScript | family.FlagLoading | family.FlagStale | family.FlagSession
	const shown = plain | family.FlagAdmin
	sub := func(name string, arity int, flags family.Flags, since, summary string, run func(*Ctx)) family.Spec {
		return family.Spec{Name: name, Arity: arity, Flags: flags, Scope: family.ScopeTenant, Since: since, Summary: summary, Run: onSession(run)}
	}
	tokens := refuse("ACL can't change users: Atoll's users are tokens, which you create and revoke with `atoll token` or the admin API")
	noFile := refuse("Atoll has no ACL file: its users are tokens, which are stored in the metadata service; see `atoll token`")
	return family.Spec{Name: "acl", Arity: -2, Scope: family.ScopeTenant, Group: "server", Since: "6.0.0",
		Summary: "Subcommands for users, which are tokens in Atoll.", Subs: []family.Spec{
			sub("cat", -2, plain, "6.0.0", "Lists the command categories, or the commands in one category.", aclCat),
			sub("deluser", -3, shown, "6.0.0", "Refused: tokens are revoked with `atoll token`.", tokens),
			sub("dryrun", -4, shown, "7.0.0", "Checks whether a token may run a command.", aclDryRun),
			sub("genpass", -2, plain, "6.0.0", "Returns a random secret.", aclGenPass),
			sub("getuser", 3, shown, "6.0.0", "Describes a token.", aclGetUser),
			sub("list", 2, shown, "6.0.0", "Lists the namespace's tokens as ACL rules.", aclList),
			sub("load", 2, shown, "6.0.0", "Refused: Atoll has no ACL file.", noFile),
			sub("log", -2, shown, "6.0.0", "Returns an empty list, because denied commands aren't logged.", aclLog),
			sub("save", 2, shown, "6.0.0", "Refused: Atoll has no ACL file.", noFile),
			sub("setuser", -3, shown, "6.0.0", "Refused: tokens are created with `atoll token`.", tokens),
			sub("users", 2, shown, "6.0.0", "Lists the ids of the namespace's tokens.", aclUsers),
			sub("whoami", 2, plain, "6.0.0", "Returns the id of the session's token.", aclWhoAmI),
			family.Help("6.0.0"),
		}}
}

// defaultUser is the user of sessions without a token, as in Redis.
const defaultUser = "default"

// userOf returns the Redis user name for a session's credentials: the token's id, or "default" if there is no token.
func userOf(g *tenant.Grant) string {
	if g.TokenID == "" {
		return defaultUser
	}
	return g.TokenID
}

func aclWhoAmI(c *Ctx) { c.Out.BulkString(userOf(&c.Session.auth.grant)) }

// user describes a token as a Redis ACL user. If the default namespace needs no token, there is also a user for that
// access.
type user struct {
	name string
	role atollpb.Role
	on   bool
	open bool // The user needs no password.
}

// users returns the users of the session's namespace that the session may see. Only admins see admin tokens.
func (c *Ctx) users() (list []user) {
	own, v, now := &c.Session.auth.grant, c.handle.View(), c.Env.NowMS()
	if g, ok := v.AnonymousGrant(); ok && g.NamespaceID == own.NamespaceID {
		list = append(list, user{defaultUser, g.Role, true, true})
	}
	for t := range v.Tokens(own.NamespaceID) {
		g := tenant.Grant{Role: t.Role}
		if g.IsAdmin() && !own.IsAdmin() || !g.MayOpenSession() { // Tokens that are only for the admin API aren't users.
			continue
		}
		list = append(list, user{t.ID, t.Role, t.ExpiresMS == 0 || now < t.ExpiresMS, false})
	}
	slices.SortFunc(list, func(a, b user) int { return strings.Compare(a.name, b.name) })
	return list
}

func (c *Ctx) user(name []byte) (user, bool) {
	for _, u := range c.users() {
		if u.name == string(name) {
			return u, true
		}
	}
	return user{}, false
}

// aclRules returns the Redis ACL rules that are closest to the user's role.
func (u *user) aclRules() string {
	switch u.role {
	case atollpb.Role_ROLE_ADMIN:
		return "+@all"
	case atollpb.Role_ROLE_READ_WRITE:
		return "-@all +@read +@write +@pubsub +@connection +@transaction"
	default:
		return "-@all +@read +@pubsub -publish -spublish +@connection +@transaction"
	}
}

func (u *user) flags() (list []string) {
	list = append(list, "off")
	if u.on {
		list[0] = "on"
	}
	if u.open {
		list = append(list, "nopass")
	}
	return list
}

func aclList(c *Ctx) {
	list := c.users()
	c.Out.Array(len(list))
	for i := range list {
		u := &list[i]
		c.Out.BulkString("user " + u.name + " " + strings.Join(u.flags(), " ") + " ~* &* " + u.aclRules())
	}
}

func aclUsers(c *Ctx) {
	list := c.users()
	c.Out.Array(len(list))
	for i := range list {
		c.Out.BulkString(list[i].name)
	}
}

// aclGetUser implements ACL GETUSER. It deliberately shows no password hashes.
func aclGetUser(c *Ctx) {
	u, ok := c.user(c.Args[2])
	if !ok {
		c.Out.Null()
		return
	}
	c.Out.Map(6)
	c.Out.BulkString("flags")
	flags := u.flags()
	c.Out.Set(len(flags))
	writeElements(c.Out, flags)
	c.Out.BulkString("passwords")
	c.Out.Array(0)
	textField(c.Out, "commands", u.aclRules())
	textField(c.Out, "keys", "~*")
	textField(c.Out, "channels", "&*")
	c.Out.BulkString("selectors")
	c.Out.Array(0)
}

func aclCat(c *Ctx) {
	categories := reference.Categories()
	switch len(c.Args) {
	case 2:
		writeStrings(c.Out, categories)
	case 3:
		name := strings.ToLower(printable(c.Args[2], 128))
		if !slices.Contains(categories, name) {
			c.Out.Error("ERR Unknown category '" + printable(c.Args[2], 128) + "'")
			return
		}
		var found []string
		for _, cmd := range c.ex.table.list {
			if slices.Contains(reference.CategoriesOf(cmd.describe()), name) {
				found = append(found, cmd.full)
			}
		}
		writeStrings(c.Out, found)
	default:
		c.Out.Error("ERR unknown subcommand or wrong number of arguments for 'CAT'. Try ACL HELP.")
	}
}

// aclDryRun implements ACL DRYRUN by running only the prechecks for the command's name, arity, scope and role.
func aclDryRun(c *Ctx) {
	u, ok := c.user(c.Args[2])
	if !ok {
		c.Out.Error("ERR User '" + printable(c.Args[2], 128) + "' not found")
		return
	}
	as := new(Session)
	as.auth.grant = tenant.Grant{NamespaceID: c.Session.auth.grant.NamespaceID, TokenID: u.name, Role: u.role}
	on := &candidate{ex: c.ex, session: as, args: c.Args[3:]}
	if checkKnown(on) != "" {
		c.Out.Error("ERR Command '" + printable(c.Args[3], 128) + "' not found")
		return
	}
	if refusal := checkArity(on); refusal != "" {
		c.Out.Error(refusal)
		return
	}
	if checkScope(on) != "" || checkRole(on) != "" {
		c.Out.BulkString("User " + u.name + " has no permissions to run the '" + on.cmd.full + "' command")
		return
	}
	c.Out.OK()
}

// genPassBitsMax bounds ACL GENPASS, as in Redis.
const genPassBitsMax = 4096

func aclGenPass(c *Ctx) {
	bits := int64(256)
	if len(c.Args) > 3 {
		c.Out.Error("ERR unknown subcommand or wrong number of arguments for 'GENPASS'. Try ACL HELP.")
		return
	}
	if len(c.Args) == 3 {
		var ok bool
		if bits, ok = datatype.ParseInt(c.Args[2]); !ok {
			c.Fail(family.ErrNotInteger)
			return
		}
		if bits < 1 || bits > genPassBitsMax {
			c.Out.Error("ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to 4096")
			return
		}
	}
	digits := (bits + 3) / 4
	secret := make([]byte, (digits+1)/2)
	_, _ = rand.Read(secret) // rand.Read never fails.
	c.Out.BulkString(hex.EncodeToString(secret)[:digits])
}

// aclLog implements ACL LOG. The log is always empty, because denied commands are counted but not recorded.
func aclLog(c *Ctx) {
	switch {
	case len(c.Args) > 3:
		c.Out.Error("ERR unknown subcommand or wrong number of arguments for 'LOG'. Try ACL HELP.")
	case len(c.Args) == 3 && is(c.Args[2], "reset"):
		c.Out.OK()
	default:
		if len(c.Args) == 3 {
			if _, ok := datatype.ParseInt(c.Args[2]); !ok {
				c.Fail(family.ErrNotInteger)
				return
			}
		}
		c.Out.Array(0)
	}
}
