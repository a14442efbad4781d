package command

import (
	"strings"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/admission/permission"
	"github.com/atolldb/atoll/datanode/command/internal/handler/acluser"
	"github.com/atolldb/atoll/datanode/command/internal/notify/pubsub"
	"github.com/atolldb/atoll/datanode/internal/limit/attempt"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/access/acl"
	"github.com/atolldb/atoll/internal/access/secrettext"
)

// Rules of tokens.
//
// A token's rules narrow its role (package acl). They are part of the session's grant, which is renewed before each batch,
// and checkPermissions applies them to each command. So they hold on every route, a change applies from a session's next
// command, and EXEC applies them again. A script's commands pass the same check. Two things outlast a command's prechecks:
//
//   - A blocked command is executed by the batch that writes its key. That batch checks the rules of its own view first.
//   - Subscriptions, MONITOR and exports deliver without further commands. The scan that closes the sessions of revoked tokens
//     also closes those that may no longer listen, and AUTH refuses a token whose rules don't allow the session to go on.
//
// A command that does the work of another needs that one too: IMPORT BEGIN may flush, and a request that names a database
// selects it.
//
// A command may be planned several times before it is answered, so a denial is logged with its reply and not by the precheck.
// A batch may be discarded and executed again, so it collects its denials until it ends.

// checkPermissions is the precheck for the session's role and its token's rules.
func checkPermissions(c *candidate) string {
	if refusal := checkRole(c); refusal != "" || c.session.auth.grant.Rules == nil {
		return refusal
	}
	if d := c.ruleDenial(); d.Reason != permission.Allowed {
		return d.Reply()
	}
	return checkSortPatterns(c)
}

// checkSortPatterns refuses the patterns of SORT, which name keys that depend on the data, unless all keys may be read. It must
// precede the quota check, which reads those keys. As in Redis, the error is the command's own, so MULTI still queues the command.
func checkSortPatterns(c *candidate) string {
	s := c.session
	if c.cmd.Kind != family.KindSort || s.multi.open && !s.multi.running || s.auth.grant.Rules.AllowsAllKeys(acl.Read) {
		return ""
	}
	refusal := family.DenySortPatterns(&c.cmd.Spec, c.args)
	c.ownError = refusal != ""
	return string(refusal)
}

// ruleDenial checks the command against the rules of the session's token. It must follow the arity check.
func (c *candidate) ruleDenial() permission.Denial {
	s, cmd := c.session, c.cmd
	rules := s.auth.grant.Rules
	if rules == nil {
		return permission.Denial{}
	}
	d := cmd.needs.Check(rules, c.args, &s.keyPositions)
	if d.Reason == permission.Allowed || c.exemptFromRules(d) {
		return permission.Denial{}
	}
	if d.Reason != permission.Command || !s.kind.has(secondSession) || s.script.running { // No replica has checked the commands inside IMPORT APPLY.
		return d
	}
	switch cmd.Kind { // The replica has checked its client's command, but sends these on its own account.
	case family.KindEval: // An EVALSHA arrives as an EVAL (forward_scripts.go).
		return c.ex.table.byName[strings.Replace(cmd.Name, "eval", "evalsha", 1)].needs.Check(rules, c.args, &s.keyPositions)
	case family.KindMulti: // If it were refused, the transaction's commands would run one by one.
		return permission.Denial{}
	}
	return d
}

// mayRunCommand reports whether the session may run the command with at least some arguments.
func (c *candidate) mayRunCommand() bool {
	return checkScope(c) == "" && checkRole(c) == "" && c.cmd.needs.CheckCommand(c.session.auth.grant.Rules).Reason == permission.Allowed
}

// alsoNeeds returns the error reply if the session's rules deny a command whose work the current command would do, and otherwise "".
func (c *Ctx) alsoNeeds(name string) Error {
	d := permission.CheckName(c.Session.auth.grant.Rules, name)
	c.ex.logDenial(c.scratch, c.Session, d)
	return Error(d.Reply())
}

// logRefusal logs a command that a precheck has refused, if the reason was a missing permission.
func (c *candidate) logRefusal(sc *scratch, refusal string) {
	if c.cmd == nil || !strings.HasPrefix(refusal, "NOPERM ") {
		return
	}
	d := permission.Denial{Reason: permission.Command, Object: c.cmd.full}
	if refusal != d.Reply() {
		d = c.ruleDenial()
	}
	c.ex.logDenial(sc, c.session, d)
}

// logDenial collects a denial for the log of the session's namespace. Tenants read that log, so it leaves out admins, and the
// callers of the admin API who are only limited by their role.
func (e *Executor) logDenial(sc *scratch, s *Session, d permission.Denial) {
	g := &s.auth.grant
	if d.Reason == permission.Allowed || g.IsAdmin() || s.kind.has(servesAdminAPI) && g.Rules == nil {
		return
	}
	namespace, event := g.NamespaceID, s.denialEvent(d, acluser.NameOf(g), e.env.NowMS())
	sc.addEffect(attempt.Effect{Kind: attempt.Denial, Text: []byte(event.Object), Show: func() {
		e.stats.denials.Add(namespace, event, e.env.NowMS())
	}})
}

// logAuthFailure logs a refused AUTH or HELLO. The entry goes to the session's own namespace if it has one, and otherwise
// to the namespace that the secret or the name belongs to. A user name doesn't tell, because namespaces may have the same.
func (c *Ctx) logAuthFailure(v *tenant.View, name string, secret []byte) {
	scope := c.Session.auth.scopeID()
	if !c.Session.auth.grant.Valid() {
		if t := v.TokenBySecret(secret); t != nil {
			scope = t.NamespaceID
		} else if ns := v.NamespaceByName(name); ns != nil {
			scope = ns.ID
		}
		if scope == v.Cluster().GetDefaultNamespaceId() { // The client may be an admin.
			scope = adminScope
		}
	}
	if name == "" {
		name = acl.DefaultUser
	}
	d, now := permission.Denial{Reason: permission.Auth, Object: c.Arg(0)}, c.Env.NowMS()
	c.ex.stats.denials.Add(scope, c.Session.denialEvent(d, secrettext.Hide(name[:min(len(name), 256)]), now), now)
}

func (s *Session) denialEvent(d permission.Denial, user string, nowMS int64) permission.Event {
	context := "toplevel"
	switch {
	case s.script.running:
		context = "lua"
	case s.multi.open:
		context = "multi"
	}
	client := strings.TrimSuffix(string(s.appendClientLine(nil, nowMS)), "\n")
	return permission.Event{Denial: d, Context: context, User: user, Client: client}
}

// waiterDenial checks a blocked command again if the batch that serves it has a newer view than the one that admitted it.
func (sc *scratch) waiterDenial(call *blockedCall) permission.Denial {
	auth, v := &call.session.auth, sc.ctx.handle.View()
	if v.Revision() <= auth.view.Revision() {
		return permission.Denial{}
	}
	g, _ := v.RenewGrant(auth.grant, 0) // The batch has already found the token valid.
	return call.cmd.needs.Check(g.Rules, call.args, &sc.positions)
}

// mayGoOnListening reports whether the rules allow the session's subscriptions, its MONITOR mode and its running export. Any
// goroutine may call it.
func (s *Session) mayGoOnListening(rules *acl.Rules) bool {
	if rules == nil {
		return true
	}
	if export := s.place.export.Load(); export != nil && export.needs.CheckCommand(rules).Reason != permission.Allowed {
		return false
	}
	return s.mayGoOnMonitoring(rules) && s.pubsub.AllowedBy(rules)
}

func (s *Session) mayGoOnMonitoring(rules *acl.Rules) bool {
	return !s.monitoring.Load() || permission.CheckName(rules, "monitor").Reason == permission.Allowed
}

// checkNewRules returns the error for an AUTH that would give the session a grant whose rules can't be applied, and otherwise "".
func (s *Session) checkNewRules(g *tenant.Grant) Error {
	switch {
	case g.Rules == nil:
	case s.multi.running: // EXEC has checked all of its commands under the former token.
		return "ERR the token has rules, and a connection can't change to such a token inside a transaction"
	// Subscriptions end when the namespace changes.
	case !s.mayGoOnMonitoring(g.Rules), g.NamespaceID == s.auth.grant.NamespaceID && !s.pubsub.AllowedBy(g.Rules):
		return "NOPERM the token's rules don't allow this connection's subscriptions or its MONITOR mode: send RESET first"
	}
	return ""
}

// maySubscribe reports whether the session's rules allow subscriptions.
func (a *authState) maySubscribe(kind pubsub.Kind, names [][]byte) bool {
	return permission.CheckChannels(a.grant.Rules, names, kind == pubsub.Pattern).Reason == permission.Allowed
}

// warnOfInvalidRules logs, once for each token, that this node can't parse its rules. t may be nil.
func (e *Executor) warnOfInvalidRules(t *tenant.Token) {
	if err := t.TakeRulesError(); err != nil {
		e.log.Warn("a token is allowed nothing, because this node can't parse its rules: upgrade the node, or change the rules",
			"namespace_id", t.NamespaceID, "token_id", t.ID, "err", err)
	}
}
