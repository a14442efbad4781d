package command

import (
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/handler/acluser"
	"github.com/atolldb/atoll/datanode/command/internal/handler/clientfilter"
	"github.com/atolldb/atoll/datanode/command/internal/notify/pubsub"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/tenant"
)

func clientSpecs() []family.Spec {
	const conn = family.FlagNoScript | family.FlagLoading | family.FlagStale | family.FlagSession
	sub := func(name string, arity int, since, summary string, run func(*Ctx)) family.Spec {
		return family.Spec{Name: name, Arity: arity, Flags: conn, Scope: family.ScopeTenant, Since: since, Summary: summary, Run: onSession(run)}
	}
	paid := func(s family.Spec) family.Spec {
		s.Flags |= family.FlagPaid
		return s
	}
	admins := func(s family.Spec) family.Spec { // Redis flags these as admin commands, which hides them from MONITOR.
		s.Flags |= family.FlagAdmin
		return s
	}
	return []family.Spec{{
		Name: "client", Arity: -2, Traits: family.TraitSentinelPort | family.TraitKeepsCaching,
		Flags: family.FlagSession, Scope: family.ScopeTenant, Group: "connection", Since: "2.4.0",
		Summary: "Subcommands for client connections.",
		Subs: []family.Spec{
			withTraits(family.TraitSentinelQuery, sub("id", 2, "5.0.0", "Returns the connection's id.", func(c *Ctx) { c.Out.Int(c.Session.ID) })),
			paid(withTraits(family.TraitSentinelQuery, sub("getname", 2, "2.6.9", "Returns the connection's name.", clientGetName))),
			withTraits(family.TraitSentinelHandshake, sub("setname", 3, "2.6.9", "Names the connection.", clientSetName)),
			withTraits(family.TraitSentinelHandshake, sub("setinfo", 4, "7.2.0", "Records the name or version of the client library.", clientSetInfo)),
			sub("capa", -3, "none", "Records the client's capabilities, as in Valkey. Atoll never redirects, since any node takes any command.", clientCapa),
			paid(sub("info", 2, "6.2.0", "Describes the connection.", clientInfo)),
			paid(admins(withTraits(family.TraitUrgent|family.TraitAPI, sub("list", -2, "2.4.0", "Lists the connections of the namespace.", clientList)))),
			paid(admins(withTraits(family.TraitUrgent, sub("kill", -3, "2.4.0", "Closes connections of the namespace.", clientKill)))),
			{Name: "pause", Arity: -3, Traits: family.TraitUnpausable,
				Flags: conn | family.FlagAdmin | family.FlagShared | family.FlagPaid, Scope: family.ScopeTenant, Since: "3.0.0",
				Summary: "Pauses commands on the namespace's connections.", Run: onSession(clientPause)},
			{Name: "unpause", Arity: 2, Traits: family.TraitUnpausable,
				Flags: conn | family.FlagAdmin | family.FlagShared, Scope: family.ScopeTenant, Since: "6.2.0",
				Summary: "Ends a pause started by CLIENT PAUSE.", Run: onSession(clientUnpause)},
			admins(withTraits(family.TraitSentinelQuery,
				sub("no-evict", 3, "7.0.0", "Sets whether the connection is exempt from eviction when memory is low.", clientNoEvict))),
			withTraits(family.TraitSentinelQuery,
				sub("no-touch", 3, "7.2.0", "Sets whether the connection's commands count as accesses to their keys, for eviction.", clientNoTouch)),
			withTraits(family.TraitReplyMode, sub("reply", 3, "3.2.0", "Controls whether the server replies to this connection's commands.", clientReply)),
			withKind(family.KindTracking, withTraits(family.TraitSentinelQuery|family.TraitNoPin|family.TraitSwitchesTracking,
				sub("tracking", -3, "6.0.0", "Turns invalidation messages for client-side caching on or off.", clientTracking))),
			sub("trackinginfo", 2, "6.2.0", "Returns the connection's CLIENT TRACKING settings.", clientTrackingInfo),
			sub("getredir", 2, "6.0.0", "Returns the id of the connection that receives this connection's invalidation messages.", clientGetRedir),
			withTraits(family.TraitSwitchesTracking,
				sub("caching", 3, "6.0.0", "Sets whether the next command's keys are tracked, in OPTIN or OPTOUT mode.", clientCaching)),
			paid(admins(sub("unblock", -3, "5.0.0", "Unblocks a blocked connection of the namespace.", clientUnblock))),
			paid(family.Help("5.0.0")),
		},
	}}
}

func (i *clientInfoState) setName(name string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.name = name
}

func clientGetName(c *Ctx) {
	if name := c.Session.Name(); name != "" {
		c.Out.BulkString(name)
		return
	}
	c.Out.Null()
}

func clientSetName(c *Ctx) {
	if refusal := checkClientName("Client names", c.Args[2]); refusal != "" {
		c.Fail(refusal)
		return
	}
	c.Session.info.setName(c.Arg(2))
	c.Out.OK()
}

func clientSetInfo(c *Ctx) {
	option := strings.ToLower(printable(c.Args[2], 32))
	if option != "lib-name" && option != "lib-ver" {
		c.Out.Error("ERR Unrecognized option '" + printable(c.Args[2], 128) + "'")
		return
	}
	if refusal := checkClientName(option, c.Args[3]); refusal != "" {
		c.Fail(refusal)
		return
	}
	s := &c.Session.info
	s.mu.Lock()
	defer s.mu.Unlock()
	if option == "lib-name" {
		s.libName = c.Arg(3)
	} else {
		s.libVer = c.Arg(3)
	}
	c.Out.OK()
}

// appendClientLine appends the session's line of CLIENT LIST. Fields that have no equivalent in Atoll, such as some
// buffer sizes, are 0.
func (s *Session) appendClientLine(b []byte, nowMS int64) []byte {
	last, waits := "NULL", s.activity.unsentBytes.Load()+int64(s.push.Bytes())
	if cmd := s.activity.lastCommand.Load(); cmd != nil {
		last = cmd.full
	}
	s.info.mu.Lock()
	defer s.info.mu.Unlock()
	info := &s.info
	text := func(name, value string) { b = append(append(b, name...), value...) }
	number := func(name string, value int64) { b = strconv.AppendInt(append(b, name...), value, 10) }
	number("id=", s.ID)
	text(" addr=", s.Peer.Remote)
	text(" laddr=", s.Peer.Local)
	text(" fd=0 name=", info.name)
	number(" age=", s.activity.age(nowMS))
	number(" idle=", s.activity.idle(nowMS))
	text(" flags=", s.flags())
	number(" db=", int64(info.db))
	number(" sub=", int64(s.pubsub.Count(pubsub.Channel)))
	number(" psub=", int64(s.pubsub.Count(pubsub.Pattern)))
	number(" ssub=", int64(s.pubsub.Count(pubsub.Shard)))
	number(" multi=", int64(s.activity.queued.Load()-1))
	number(" watch=", int64(s.activity.watchedKeys.Load()))
	number(" qbuf=0 qbuf-free=0 argv-mem=0 multi-mem=0 rbs=0 rbp=0 obl=0 oll=0 omem=", waits)
	text(" tot-mem=0 events=r cmd=", last)
	text(" user=", acluser.NameOf(&info.grant))
	number(" redir=", s.tracking.Mode().RedirectID())
	number(" resp=", int64(info.proto))
	text(" lib-name=", info.libName)
	text(" lib-ver=", info.libVer)
	text(" namespace=", info.namespace)
	number(" tot-cmds=", int64(s.activity.commands.Load()))
	if capa := s.info.capabilities(); capa != "" {
		text(" capa=", capa)
	}
	return append(b, '\n')
}

func clientInfo(c *Ctx) {
	// As in Redis, the cmd field shows the running command.
	c.Session.activity.lastCommand.Store(c.planned.cmd)
	c.Out.Verbatim("txt", string(c.Session.appendClientLine(nil, c.Env.NowMS())))
}

// canSee reports whether the calling client may see session s, and returns the namespace and role of s. s may be nil.
// An admin sees all sessions. Any other client sees only the sessions of its own namespace, and never an admin's
// session.
func (c *Ctx) canSee(s *Session) (g tenant.Grant, ok bool) {
	if s == nil {
		return g, false
	}
	own := &c.Session.auth.grant
	g = s.info.sharedGrant()
	return g, own.IsAdmin() || g.NamespaceID == own.NamespaceID && !g.IsAdmin()
}

// mayKill reports whether the calling client may kill or unblock a session that has the permissions g. A client must
// not affect a session with more permissions than its own.
func (c *Ctx) mayKill(g *tenant.Grant) bool {
	own := &c.Session.auth.grant
	return g.TokenID == own.TokenID || own.HasRoleAtLeast(g)
}

func (i *clientInfoState) sharedGrant() tenant.Grant {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.grant
}

func clientList(c *Ctx) {
	f, refusal := clientfilter.Parse(c.Args[2:], false, c.users())
	if refusal != "" {
		c.Fail(refusal)
		return
	}
	c.Session.activity.lastCommand.Store(c.planned.cmd)
	var b []byte
	now := c.Env.NowMS()
	c.eachClient(&f, func(s *Session, _ *tenant.Grant) {
		if c.Out.Reserve(len(b)) {
			b = s.appendClientLine(b, now)
		}
	})
	c.Out.Verbatim("txt", string(b))
}

func clientKill(c *Ctx) {
	var f clientfilter.Filter
	var refusal Error
	byAddress := len(c.Args) == 3 // The old form, which may also close the caller's connection.
	if byAddress {
		f = clientfilter.ByAddress(c.Args[2])
	} else if f, refusal = clientfilter.Parse(c.Args[2:], true, c.users()); refusal != "" {
		c.Fail(refusal)
		return
	}
	killed := int64(0)
	c.eachClient(&f, func(s *Session, g *tenant.Grant) {
		switch {
		case !c.mayKill(g): // Skip the session silently.
		case s == c.Session:
			killed++
			s.conn.closing = true // The connection closes after the reply is sent.
		default:
			killed++
			s.Close()
		}
	})
	switch {
	case !byAddress:
		c.Out.Int(killed)
	case killed == 0:
		c.Out.Error("ERR No such client")
	default:
		c.Out.OK()
	}
}

// clientCapa implements Valkey's CLIENT CAPA, which ignores capabilities that it doesn't know.
func clientCapa(c *Ctx) {
	if slices.ContainsFunc(c.Args[2:], func(name []byte) bool { return is(name, "redirect") }) {
		c.Session.info.mu.Lock()
		c.Session.info.redirect = true
		c.Session.info.mu.Unlock()
	}
	c.Out.OK()
}

// capabilities returns the letters for what the client has declared with CLIENT CAPA. The caller must hold i.mu.
func (i *clientInfoState) capabilities() string {
	if i.redirect {
		return "r"
	}
	return ""
}

// flags returns the flags field of the session's line in CLIENT LIST. The caller must hold s.info.mu.
func (s *Session) flags() (flags string) {
	if s.monitoring.Load() {
		flags = "O"
	}
	if s.Subscribed() {
		flags += "P"
	}
	if s.activity.queued.Load() > 0 {
		flags += "x"
	}
	if s.shownAsBlocked() {
		flags += "b"
	}
	flags += s.tracking.Flags()
	if s.Peer.Socket {
		flags += "U"
	}
	if s.info.noEvict {
		flags += "e"
	}
	if s.noTouch.Load() {
		flags += "T"
	}
	if flags == "" {
		return "N"
	}
	return flags
}

// onOff parses a subcommand's ON or OFF argument. For any other word it replies with a syntax error, and ok is false.
func onOff(c *Ctx) (on, ok bool) {
	if is(c.Args[2], "on") {
		return true, true
	}
	if is(c.Args[2], "off") {
		return false, true
	}
	c.Fail(family.ErrSyntax)
	return false, false
}

func clientNoEvict(c *Ctx) {
	if on, ok := onOff(c); ok {
		c.Session.info.mu.Lock()
		c.Session.info.noEvict = on
		c.Session.info.mu.Unlock()
		c.Out.OK()
	}
}

func clientNoTouch(c *Ctx) {
	if on, ok := onOff(c); ok {
		c.Session.noTouch.Store(on)
		c.Out.OK()
	}
}

func clientReply(c *Ctx) {
	switch {
	case is(c.Args[2], "on"):
		c.Session.output.mode = replyOn
		c.Out.OK()
	case is(c.Args[2], "off"):
		c.Session.output.mode = replyOff
	case is(c.Args[2], "skip"):
		if c.Session.output.mode != replyOff {
			c.Session.output.skipNext = true
		}
	default:
		c.Fail(family.ErrSyntax)
	}
}

func clientUnblock(c *Ctx) {
	switch {
	case len(c.Args) > 4:
		c.Out.Error("ERR unknown subcommand or wrong number of arguments for 'UNBLOCK'. Try CLIENT HELP.")
		return
	case len(c.Args) == 4 && !is(c.Args[3], "timeout") && !is(c.Args[3], "error"):
		c.Out.Error("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")
		return
	}
	id, ok := datatype.ParseInt(c.Args[2])
	if !ok {
		c.Fail(family.ErrNotInteger)
		return
	}
	refusal := noRefusal
	if len(c.Args) == 4 && is(c.Args[3], "error") {
		refusal = errUnblockedBy
	}
	s := c.ex.sessions.find(id)
	if g, ok := c.canSee(s); !ok || !c.mayKill(&g) {
		c.Out.Int(0) // Reply as if the session didn't exist.
		return
	}
	c.Out.Int(bit(s.unblock(refusal)))
}

// eachClient calls fn for each session that the caller may see and that passes the filter, with the session's rights.
func (c *Ctx) eachClient(f *clientfilter.Filter, fn func(*Session, *tenant.Grant)) {
	var list []*Session
	switch {
	case f.IDs != nil:
		for _, id := range f.IDs {
			list = append(list, c.ex.sessions.find(id))
		}
	case c.Session.auth.grant.IsAdmin():
		list = c.ex.sessions.All()
	default:
		list = c.Session.ns.state.orderedSessions()
	}
	now := c.Env.NowMS()
	for _, s := range list {
		if g, ok := c.canSee(s); ok && !(f.SkipMe && s == c.Session) && s.passesFilter(f, now) {
			fn(s, &g)
		}
	}
}

func (s *Session) passesFilter(f *clientfilter.Filter, nowMS int64) bool {
	s.info.mu.Lock()
	defer s.info.mu.Unlock()
	return f.Passes(s.ID, clientfilter.Client{
		Remote: s.Peer.Remote, Local: s.Peer.Local, Socket: s.Peer.Socket,
		Name: s.info.name, LibName: s.info.libName, LibVer: s.info.libVer, Grant: &s.info.grant, DB: s.info.db,
		Subscribed: s.Subscribed(), Flags: s.flags(), Capabilities: s.info.capabilities(),
		AgeSeconds: s.activity.age(nowMS), IdleSeconds: s.activity.idle(nowMS),
	})
}
