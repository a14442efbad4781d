package command

import (
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// killFilter holds the filters of CLIENT KILL. The zero value matches every session.
type killFilter struct {
	id     int64
	maxAge int64
	kind   string // A result of Session.kind, or "" for any type.
	skipMe bool
	// A nil filter matches every session. An empty string is not treated like nil, because it may come from an unset
	// variable in a shell script.
	addr, laddr, user *string
}

func matchesText(want *string, text string) bool { return want == nil || *want == text }

func (f *killFilter) matches(s *Session, g *tenant.Grant, nowMS int64) bool {
	return (f.kind == "" || f.kind == s.kind()) && (f.id == 0 || f.id == s.ID) && matchesText(f.addr, s.Peer.Remote) &&
		matchesText(f.laddr, s.Peer.Local) && matchesText(f.user, userOf(g)) && (f.maxAge == 0 || s.activity.age(nowMS) >= f.maxAge)
}

func clientKill(c *Ctx) {
	f, refusal := c.parseKill()
	if refusal != "" {
		c.Fail(refusal)
		return
	}
	killed, now := int64(0), c.Env.NowMS()
	kill := func(s *Session, g tenant.Grant) bool {
		switch {
		case s == c.Session && f.skipMe, !f.matches(s, &g, now), !c.mayKill(&g): // Skip the session silently.
		case s == c.Session:
			killed++
			s.conn.closing = true // The connection closes after the reply is sent.
		default:
			killed++
			s.Close()
		}
		return true
	}
	if f.id == 0 {
		c.visibleSessions(kill)
	} else if s := c.ex.sessions.find(f.id); s != nil {
		if g, ok := c.canSee(s); ok {
			kill(s, g)
		}
	}
	switch {
	case len(c.Args) != 3:
		c.Out.Int(killed)
	case killed == 0:
		c.Out.Error("ERR No such client")
	default:
		c.Out.OK()
	}
}

// knowsUser reports whether a user name, which is a token's id or "default", exists and is visible to the caller.
func (c *Ctx) knowsUser(name string) bool {
	if name == "default" {
		return true
	}
	own, t := &c.Session.auth.grant, c.handle.View().Token(name)
	return t != nil && (own.Admin() || (t.NamespaceID == own.NamespaceID && t.Role != atollpb.Role_ROLE_ADMIN))
}

func (c *Ctx) parseKill() (f killFilter, refusal Error) {
	args := c.Args
	if len(args) == 3 {
		return killFilter{addr: new(string(args[2]))}, ""
	}
	f.skipMe = true
	for i := 2; i < len(args); i += 2 {
		if i+1 >= len(args) {
			return f, family.ErrSyntax
		}
		value := args[i+1]
		switch {
		case is(args[i], "id"):
			id, ok := datatype.ParseInt(value)
			if !ok || id <= 0 {
				return f, "ERR client-id should be greater than 0"
			}
			f.id = id
		case is(args[i], "addr"):
			f.addr = new(string(value))
		case is(args[i], "laddr"):
			f.laddr = new(string(value))
		case is(args[i], "user"):
			if !c.knowsUser(string(value)) {
				return f, Error("ERR No such user '" + printable(value, 128) + "'")
			}
			f.user = new(string(value))
		case is(args[i], "maxage"):
			age, ok := datatype.ParseInt(value)
			switch {
			case !ok:
				return f, "ERR maxage is not an integer or out of range"
			case age <= 0:
				return f, "ERR maxage should be greater than 0"
			}
			f.maxAge = age
		case is(args[i], "type"):
			kind, ok := clientType(value)
			if !ok {
				return f, Error("ERR Unknown client type '" + printable(value, 128) + "'")
			}
			f.kind = kind
		case is(args[i], "skipme") && is(value, "yes"):
			f.skipMe = true
		case is(args[i], "skipme") && is(value, "no"):
			f.skipMe = false
		default:
			return f, family.ErrSyntax
		}
	}
	return f, ""
}
