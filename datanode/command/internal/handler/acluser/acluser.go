// Package acluser presents a namespace's tokens as the users of Redis' ACL command.
package acluser

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/wire"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/access/acl"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// NameOf returns the Redis user name for a session's credentials: the token's user name or id, or "default" if there is no token.
func NameOf(g *tenant.Grant) string { return cmp.Or(g.User, g.TokenID, acl.DefaultUser) }

// User describes a token as a Redis ACL user. If the default namespace needs no token, there is also a user for that
// access.
type User struct {
	Grant tenant.Grant
	on    bool
}

// Name returns the user's name.
func (u *User) Name() string { return NameOf(&u.Grant) }

// Directory is the set of users that one session may see.
type Directory struct {
	View   *tenant.View
	Caller *tenant.Grant // The session's credentials.
	NowMS  int64
}

// tokenUsers returns a user for each token of the session's namespace that the session may see. Only admins see admin tokens.
// Tokens may share a user name, so the one that stands for the name comes first: the session's own, or else the newest that
// hasn't expired.
func (d Directory) tokenUsers() (list []User) {
	own, v, now := d.Caller, d.View, d.NowMS
	if g, ok := v.AnonymousGrant(); ok && g.NamespaceID == own.NamespaceID {
		list = append(list, User{g, true})
	}
	for t := range v.Tokens(own.NamespaceID) {
		g := tenant.Grant{NamespaceID: t.NamespaceID, TokenID: t.ID, User: t.User, Role: t.Role, Rules: t.Rules(), ExpiresMS: t.ExpiresMS}
		if g.IsAdmin() && !own.IsAdmin() || !g.MayOpenSession() { // Tokens that are only for the admin API aren't users.
			continue
		}
		list = append(list, User{g, !g.Expired(now)})
	}
	slices.Reverse(list)
	rank := func(u *User) (n int) {
		if u.Grant.TokenID == own.TokenID {
			n = 2
		}
		if u.on {
			n++
		}
		return n
	}
	slices.SortStableFunc(list, func(a, b User) int {
		return cmp.Or(strings.Compare(a.Name(), b.Name()), cmp.Compare(rank(&b), rank(&a)))
	})
	return list
}

// users returns one user for each name, sorted by name.
func (d Directory) users() []User {
	return slices.CompactFunc(d.tokenUsers(), func(a, b User) bool { return a.Name() == b.Name() })
}

// Find finds a user by its name or by its token's id.
func (d Directory) Find(name string) (User, bool) {
	for _, u := range d.tokenUsers() {
		if u.Name() == name || name != "" && u.Grant.TokenID == name {
			return u, true
		}
	}
	return User{}, false
}

// commandRules returns the token's rules about commands, narrowed by the Redis rules that are closest to its role.
func (u *User) commandRules() string {
	switch g := &u.Grant; {
	case g.Rules != nil && g.MayWrite():
		return g.Rules.Commands()
	case g.Rules != nil:
		return g.Rules.Commands() + " -@write -publish -spublish"
	case g.IsAdmin():
		return "+@all"
	case g.MayWrite():
		return "-@all +@read +@write +@pubsub +@connection +@transaction"
	}
	return "-@all +@read +@pubsub -publish -spublish +@connection +@transaction"
}

// describe returns the user's line of ACL LIST.
func (u *User) describe() string {
	rules := u.Grant.Rules
	words := append(append([]string{"user", u.Name()}, u.flags()...), rules.Keys())
	if !rules.AllowsAllChannels() {
		words = append(words, "resetchannels")
	}
	words = append(words, rules.Channels(), u.commandRules())
	return strings.Join(slices.DeleteFunc(words, func(word string) bool { return word == "" }), " ")
}

func (u *User) flags() (list []string) {
	list = append(list, "off")
	if u.on {
		list[0] = "on"
	}
	if u.Grant.IsAnonymous() {
		list = append(list, "nopass")
	}
	return list
}

// List implements ACL LIST.
func (d Directory) List(c *family.Ctx) {
	list := d.users()
	c.Out.Array(len(list))
	for i := range list {
		c.Out.BulkString(list[i].describe())
	}
}

// Users implements ACL USERS.
func (d Directory) Users(c *family.Ctx) {
	list := d.users()
	c.Out.Array(len(list))
	for i := range list {
		c.Out.BulkString(list[i].Name())
	}
}

// GetUser implements ACL GETUSER. It deliberately shows no password hashes.
func (d Directory) GetUser(c *family.Ctx) {
	u, ok := d.Find(string(c.Args[2]))
	if !ok {
		c.Out.Null()
		return
	}
	c.Out.Map(6)
	c.Out.BulkString("flags")
	flags := u.flags()
	c.Out.Set(len(flags))
	wire.WriteElements(c.Out, flags)
	c.Out.BulkString("passwords")
	c.Out.Array(0)
	wire.WriteTextField(c.Out, "commands", u.commandRules())
	wire.WriteTextField(c.Out, "keys", u.Grant.Rules.Keys())
	wire.WriteTextField(c.Out, "channels", u.Grant.Rules.Channels())
	c.Out.BulkString("selectors")
	c.Out.Array(0)
}

// genPassBitsMax bounds ACL GENPASS, as in Redis.
const genPassBitsMax = 4096

// GenPass implements ACL GENPASS.
func GenPass(c *family.Ctx) {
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

// Knows reports whether a user, which is a token's id, its user name or "default", exists and is visible to the caller.
func (d Directory) Knows(name string) bool {
	if _, ok := d.Find(name); ok || name == acl.DefaultUser {
		return true
	}
	own, t := d.Caller, d.View.Token(name)
	return t != nil && (own.IsAdmin() || (t.NamespaceID == own.NamespaceID && t.Role != atollpb.Role_ROLE_ADMIN))
}
