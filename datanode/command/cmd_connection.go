package command

import (
	"errors"
	"slices"
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/handler/rdbexport"
	"github.com/atolldb/atoll/datanode/script"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/tenant"
)

// databases is the number of databases that SELECT can choose from in each namespace.
const databases = store.Databases

// redisVersion is the Redis version that Atoll reports, and whose commands and error texts it is compatible with.
const redisVersion = script.Version

func connectionSpecs() []family.Spec {
	const conn = family.FlagFast | family.FlagLoading | family.FlagStale
	return []family.Spec{
		{Name: "auth", Arity: -2, Kind: family.KindAuth, Traits: family.TraitSentinelPort | family.TraitUnpausable,
			Flags: conn | family.FlagNoAuth | family.FlagNoScript | family.FlagSession, Scope: family.ScopeConnection, Group: "connection",
			Since: "1.0.0", Summary: "Authenticates the connection with a token.", Run: onSession(auth)},
		{Name: "hello", Arity: -1, Kind: family.KindHello, Traits: family.TraitSentinelPort | family.TraitUnpausable,
			Flags: conn | family.FlagNoAuth | family.FlagNoScript | family.FlagSession, Scope: family.ScopeConnection, Group: "connection",
			Since: "6.0.0", Summary: "Selects the protocol version, and optionally authenticates and names the connection.", Run: onSession(hello)},
		{Name: "select", Arity: 2, Kind: family.KindSelect, Flags: conn | family.FlagSession | family.FlagOwnSession, Scope: family.ScopeTenant, Group: "connection",
			Since: "1.0.0", Summary: "Switches the connection to another database of the namespace.", Run: onSession(selectDB)},
		{Name: "ping", Arity: -1, Kind: family.KindPing, Traits: family.TraitSentinelPort | family.TraitAPI,
			Flags: family.FlagFast | family.FlagSubscribed, Scope: family.ScopeTenant, Group: "connection",
			Since: "1.0.0", Summary: "Replies with PONG, or with the given message.", Run: onSession(ping)},
		{Name: "echo", Arity: 2, Traits: family.TraitAPI, Flags: conn, Scope: family.ScopeTenant, Group: "connection",
			Since: "1.0.0", Summary: "Replies with its argument.", Run: onSession(echo)},
		{Name: "quit", Arity: -1, Kind: family.KindQuit, Traits: family.TraitSentinelPort,
			Flags: conn | family.FlagNoAuth | family.FlagNoScript | family.FlagSession | family.FlagInMulti | family.FlagSubscribed, Scope: family.ScopeConnection, Group: "connection",
			Since: "1.0.0", Summary: "Replies OK and closes the connection.", Run: onSession(quit)},
		{Name: "reset", Arity: 1, Traits: family.TraitSentinelPort,
			Flags: conn | family.FlagNoAuth | family.FlagNoScript | family.FlagSession | family.FlagInMulti | family.FlagSubscribed, Scope: family.ScopeConnection, Group: "connection",
			Since: "6.2.0", Summary: "Restores the connection's initial state.", Run: onSession(reset)},
	}
}

// auth implements AUTH. The password is a token. The optional user name is "default", the token's own, or the name
// of the token's namespace.
func auth(c *Ctx) {
	if len(c.Args) > 3 {
		c.Fail(family.ErrSyntax)
		return
	}
	name, secret := "", c.Args[len(c.Args)-1]
	if len(c.Args) == 3 {
		name = c.Arg(1)
	}
	if c.authenticate(name, secret) {
		c.Out.OK()
	}
}

// OnAuthenticate registers admit, which is called when the client has presented a valid token of a namespace. Its error refuses the client.
// If atLimit is true, the namespace's limit on connections refuses the client anyway.
func (s *Session) OnAuthenticate(admit func(namespace uint64, atLimit bool) error) {
	s.auth.onToken = admit
}

// IsAuthCommand reports whether a command presents a token.
func (e *Executor) IsAuthCommand(args [][]byte) bool { return e.table.isAuthCommand(args) }

// authenticate gives the session the namespace and role of the token whose secret is given. It returns false if it has
// replied with an error, or if another node must execute the command.
func (c *Ctx) authenticate(name string, secret []byte) bool {
	c.Session.auth.failed.Store(true) // Cleared at the end, on success.
	v := c.handle.View()
	if c.ex.viewIsStale() {
		c.Fail(errViewStale)
		return false
	}
	// Further guesses inside one MULTI must not bypass the delay after a wrong password.
	if c.Session.auth.penalty > 0 || c.Session.conn.closing {
		c.Fail(errWrongPass)
		return false
	}
	g, err := v.Authenticate(name, secret, c.Env.NowMS())
	if errors.Is(err, tenant.ErrSuspended) {
		c.Fail(errSuspended)
		return false
	}
	if err != nil {
		c.ex.stats.authFailures.Add(1)
		c.logAuthFailure(v, name, secret)
		wait, cut := c.ex.guard.RecordFailure(c.Session.Peer.Remote, name, c.Env.Clock())
		if wait > 0 || !cut {
			c.Fail(errWrongPass)
		}
		c.Session.auth.penalty, c.Session.conn.closing = wait, cut || c.Session.conn.closing
		return false
	}
	if c.Session.multi.running && g.NamespaceID != c.Session.auth.grant.NamespaceID {
		c.Fail(errOtherNamespace)
		return false
	}
	if c.Session.multi.running && g.Exempt != c.Session.isExempt() {
		c.Fail(errExemptionInMulti)
		return false
	}
	if refusal := c.Session.checkNewRules(&g); refusal != "" {
		c.Fail(refusal)
		return false
	}
	if !c.routeAuth(v, g) {
		// A connection that is proxied to another node needs a slot here too.
		if c.Session.outcome.reason == handOff && !c.admitClient(g.NamespaceID, false) {
			c.Session.cancelAttemptStop(handOff)
		}
		return false
	}
	st := c.ex.namespaceState(g.NamespaceID)
	atLimit := !st.join(c.Session, &g, c.ex.connectionsMax(v, &g))
	if !c.admitClient(g.NamespaceID, atLimit) {
		c.Session.leaveNamespace()
		return false
	}
	if atLimit {
		st.counters.AddQuotaRefusals(1)
		st.usage.MarkForReport()
		c.Fail(errLimitConns)
		return false
	}
	if g.NamespaceID != c.Session.auth.grant.NamespaceID {
		c.Session.selectDB(0)
	}
	c.Session.saveGrantForUndo()
	c.ex.applyGrant(c.Session, v, g)
	c.Session.countConnection()
	// When a newer view arrives, the node closes the sessions whose tokens were revoked. That scan may have missed this
	// session, so check the newest view here. Don't acquire a second store handle for this: a change of the node's role
	// would block the second handle while it waits for the first.
	if newest := c.handle.Newest(); newest != v && !c.ex.renewGrant(c.Session, newest, c.Env.NowMS()) {
		c.Fail(errRevoked)
		c.Session.conn.closing = true
		return false
	}
	c.Session.auth.failed.Store(false)
	return true
}

// admitClient calls the function of OnAuthenticate, and returns false if it has replied with an error. That function may close another
// tenant's connection, so the namespace's own limits must be checked first.
func (c *Ctx) admitClient(namespace uint64, atLimit bool) bool {
	admit := c.Session.auth.onToken
	if admit == nil {
		return true
	}
	if err := admit(namespace, atLimit); err != nil {
		c.Fail(err)
		return false
	}
	return true
}

func (s *Session) setProto(v int) {
	s.Out.SetProto(v)
	s.info.mu.Lock()
	s.info.proto = v
	s.info.mu.Unlock()
	s.push.SetProto(v)
}

func (s *Session) selectDB(i int) {
	s.DB = i
	s.info.mu.Lock()
	defer s.info.mu.Unlock()
	s.info.db = i
}

// checkDatabases applies to namespaces that ignore SELECT or are in cluster mode. It refuses commands that would move
// keys into another database, where no client could reach them.
func checkDatabases(c *candidate) string {
	refusal := c.checkCrossDBCommand()
	c.ownError = refusal != ""
	return refusal
}

func (c *candidate) checkCrossDBCommand() string {
	if c.session.ns.clusterMode || c.session.apiInClusterMode() {
		return c.checkCrossDBInClusterMode()
	}
	if !c.session.ns.ignoreSelect {
		return ""
	}
	if c.cmd.Kind == family.KindSwapDB {
		return string(family.ErrDBIndex)
	}
	if c.cmd.Other != nil {
		if db, ok := c.cmd.Other(c.args); ok && db != c.session.DB {
			return string(family.ErrDBIndex)
		}
	}
	return ""
}

// parseSelect returns the database that SELECT with the argument arg would switch to, or the error reply.
func (s *Session) parseSelect(arg []byte) (db int, refusal Error) {
	if s.ns.ignoreSelect {
		return 0, ""
	}
	db, refusal = family.ParseDB(arg)
	if (s.ns.clusterMode || s.apiInClusterMode()) && (db != 0 || refusal == family.ErrDBIndex) {
		return 0, "ERR SELECT is not allowed in cluster mode"
	}
	return db, refusal
}

func selectDB(c *Ctx) {
	n, refusal := c.Session.parseSelect(c.Args[1])
	if refusal != "" {
		c.Fail(refusal)
		return
	}
	c.Session.selectDB(n)
	c.Out.OK()
}

// ping implements PING. Like Redis after a disk error, it replies with an error if the store is damaged.
func ping(c *Ctx) {
	if len(c.Args) <= 2 && c.Session.inSubscribedMode() {
		c.Out.Array(2)
		c.Out.BulkString("pong")
		c.Out.Bulk(slices.Concat(c.Args[1:]...))
		return
	}
	switch len(c.Args) {
	case 1:
		if c.Session.auth.grant.Valid() && c.handle.Store().FirstCorruption() != nil {
			c.Out.Error(string(errDamaged))
			return
		}
		c.Out.SimpleString("PONG")
	case 2:
		c.Out.Bulk(c.Args[1])
	default:
		c.Out.Error("ERR wrong number of arguments for 'ping' command")
	}
}

func echo(c *Ctx) { c.Out.Bulk(c.Args[1]) }

// quit implements QUIT. It unsubscribes before the client can see the connection close, so that a later PUBLISH doesn't
// count this client as a receiver.
func quit(c *Ctx) {
	c.Session.pubsub.Reset()
	c.Out.OK()
	c.Session.conn.closing = true
}

// reset implements RESET, which returns the session to the state of a new connection.
func reset(c *Ctx) {
	s := c.Session
	if s.monitoring.Swap(false) {
		c.ex.sessions.monitors.Remove(&s.push)
	}
	s.deauthenticate(c.Env.Clock())
	s.push.DiscardQueued()         // Discard the messages queued for the former subscriptions or for MONITOR.
	if s.output.mode == replyOff { // As in Redis, CLIENT REPLY SKIP still suppresses the reply to RESET.
		s.output.mode = replyOn
	}
	s.script.debug, s.replconf = false, rdbexport.Options{}
	s.selectDB(0)
	s.setProto(2)
	s.info.setName("")
	s.noTouch.Store(false)
	s.info.mu.Lock()
	s.info.noEvict = false
	s.info.mu.Unlock()
	c.Out.SimpleString("RESET")
}

// bit returns 1 for true and 0 for false.
func bit(b bool) int64 {
	if b {
		return 1
	}
	return 0
}

// checkCrossDBInClusterMode refuses, in cluster mode, the commands that involve a second database. As in Redis, they are queued
// in a transaction and fail when it runs.
func (c *candidate) checkCrossDBInClusterMode() string {
	switch t := &c.session.multi; {
	case t.open && !t.running:
	case c.cmd.Kind == family.KindMove, c.cmd.Kind == family.KindSwapDB:
		return "ERR " + strings.ToUpper(c.cmd.Name) + " is not allowed in cluster mode"
	case c.cmd.Other != nil:
		if db, ok := c.cmd.Other(c.args); ok && db != 0 {
			return "ERR Copying to another database is not allowed in cluster mode"
		}
	}
	return ""
}
