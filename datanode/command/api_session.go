package command

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/admission/permission"
	"github.com/atolldb/atoll/datanode/tenant"
	"github.com/atolldb/atoll/internal/access/acl"
	"github.com/atolldb/atoll/internal/cluster/placement"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/tidwall/redcon"
)

// Requests of the admin API for a namespace's keys, commands and slow log.
//
// A metadata node has authenticated and authorized the caller. The primary executes the request in an internal session,
// which differs from the other internal sessions in these ways:
//
//   - Its grant is read-only or read-write in the namespace, whichever namespace the caller's token belongs to. The
//     grant names that token only to check that it is still valid, for its rules, and for the audit of flushes. It must
//     never be renewed by the token or sent to another node, because an admin's token would yield an admin's grant. So
//     the session only runs on the owner's primary, and admitAPI checks it before each batch. For a person who has
//     signed in, the grant has their name in place of a token, and no rules.
//   - It counts towards the namespace's usage and rates like a client, though not as a connection. An admin's reads of keys
//     are exempt (limits_exemption.go).
//   - It waits at most apiWait for the view, a pause, a move or a change of the primary.

const (
	apiWait          = 3 * time.Second
	apiReplyBytesMax = 32 << 20 // The size of a command's reply before it is cut.
	// apiRequestsMax limits a namespace's concurrent requests on this node, separately for its tenant and for other
	// callers. A script can outlast the request of the metadata node, which has a limit of its own.
	apiRequestsMax = 16
)

// apiProblem is the failure of a request, with an error code of the admin API.
type apiProblem struct{ code, text string }

func unavailable(format string, args ...any) *apiProblem {
	return &apiProblem{adminapi.CodeUnavailable, fmt.Sprintf(format, args...) + ", so the request was not executed: try again"}
}

// apiSession executes one request.
type apiSession struct {
	internalSession
	r *atollpb.AccessRequest
}

// ServeAPIRequest executes a request of the admin API. split divides a command line into its arguments, and may overwrite it.
func (e *Executor) ServeAPIRequest(ctx context.Context, r *atollpb.AccessRequest, split func([]byte) ([]string, bool)) *atollpb.AccessResponse {
	if r.GetOp() == atollpb.AccessOp_ACCESS_OP_SHARD_REFUSALS { // It reads no data, so any node answers.
		return &atollpb.AccessResponse{Result: encodeResult(e.stats.listUnshardable(r.GetNamespaceId()))}
	}
	if r.GetOp() == atollpb.AccessOp_ACCESS_OP_HOT_KEYS {
		return accessResponse(hotKeysRequest{e, r}.serve(ctx))
	}
	ctx, cancel := context.WithTimeout(ctx, e.limits.TimeoutScale.Scale(apiWait))
	defer cancel()
	a := &apiSession{e.newInternalSession(ctx, int(r.GetDb())), r}
	a.s.kind, a.s.Peer.Remote, a.s.Out = sessionAPI, r.GetSource(), family.NewReply(apiReplyBytesMax)
	a.s.auth.signedIn, a.s.place.pinned, a.s.prepaid = r.GetSignedIn(), placement.ShardID(r.GetShardId()), r.GetAdmitted()
	defer func() {
		a.s.Out.ChargeTo(nil)
		a.s.deauthenticate(e.env.Clock())
	}()
	return accessResponse(a.serve(split))
}

func accessResponse(result []byte, p *apiProblem) *atollpb.AccessResponse {
	if p != nil {
		return &atollpb.AccessResponse{ProblemCode: p.code, Problem: adminapi.Escape(p.text)}
	}
	return &atollpb.AccessResponse{Result: result}
}

func (a *apiSession) serve(split func([]byte) ([]string, bool)) ([]byte, *apiProblem) {
	if p := a.open(); p != nil {
		return nil, p
	}
	if p := a.checkRules(); p != nil {
		return nil, p
	}
	requests := &a.s.ns.state.apiOwnRequests
	if !a.callerIsTenant() {
		requests = &a.s.ns.state.apiOtherRequests
	}
	defer requests.Add(-1)
	if requests.Add(1) > apiRequestsMax && !a.r.GetAdmitted() && !a.exemptFromLimit() {
		return nil, &apiProblem{adminapi.CodeTooMuch, fmt.Sprintf("the namespace already has %d admin API requests in progress, so this one was not executed: try again later", apiRequestsMax)}
	}
	if readsKeys(a.r.GetOp()) {
		return a.readKeys()
	}
	switch op := a.r.GetOp(); op {
	case atollpb.AccessOp_ACCESS_OP_DELETE_KEYS:
		return a.deleteKeys()
	case atollpb.AccessOp_ACCESS_OP_NAME_COMMAND, atollpb.AccessOp_ACCESS_OP_RUN_COMMAND:
		return a.runLine(split)
	case atollpb.AccessOp_ACCESS_OP_LIST_COMMANDS:
		return encodeResult(a.listCommands()), nil
	case atollpb.AccessOp_ACCESS_OP_SLOWLOG, atollpb.AccessOp_ACCESS_OP_SLOWLOG_ARGUMENTS:
		return encodeResult(a.slowLog(op == atollpb.AccessOp_ACCESS_OP_SLOWLOG_ARGUMENTS)), nil
	}
	return nil, &apiProblem{adminapi.CodeUpgradePending, "the data node doesn't support this request: upgrade it first"}
}

// callerIsTenant reports whether the caller has a role in the namespace, rather than in the whole cluster.
func (a *apiSession) callerIsTenant() bool {
	if a.r.GetSignedIn() {
		return a.r.GetTenant()
	}
	g, _ := a.s.auth.view.TokenGrant(a.r.GetTokenId(), 0) // The time 0 ignores the token's expiry, which admitAPI checks.
	return !g.IsAdmin() && g.NamespaceID == a.r.GetNamespaceId()
}

// readsKeys reports whether the operation belongs to the key browser, and only reads.
func readsKeys(op atollpb.AccessOp) bool {
	switch op {
	case atollpb.AccessOp_ACCESS_OP_LIST_KEYS, atollpb.AccessOp_ACCESS_OP_GET_KEY, atollpb.AccessOp_ACCESS_OP_LARGEST_KEYS, atollpb.AccessOp_ACCESS_OP_COUNT_KEYS:
		return true
	}
	return false
}

// browsesForAdmin reports whether the request reads keys for one of the cluster's admins.
func (a *apiSession) browsesForAdmin(v *tenant.View) bool {
	if !readsKeys(a.r.GetOp()) {
		return false
	}
	if a.r.GetSignedIn() {
		return !a.r.GetTenant()
	}
	g, _ := v.TokenGrant(a.r.GetTokenId(), 0) // The time 0 ignores the token's expiry, which admitAPI checks.
	return g.IsAdmin()
}

// checkRules applies the token's rules to the requests that the prechecks of single commands don't cover. Package browse
// applies them to the keys that it reads.
func (a *apiSession) checkRules() *apiProblem {
	rules, op, why := a.s.auth.grant.Rules, a.r.GetOp(), ""
	arguments := op == atollpb.AccessOp_ACCESS_OP_SLOWLOG_ARGUMENTS
	switch {
	case a.s.DB != 0 && !rules.AllowsCommand(acl.Lookup("select")):
		why = "SELECT, so db must be 0"
	case op == atollpb.AccessOp_ACCESS_OP_DELETE_KEYS && !rules.AllowsCommand(acl.Lookup("unlink")):
		why = "UNLINK, so nothing was deleted"
	case (arguments || op == atollpb.AccessOp_ACCESS_OP_SLOWLOG) && !rules.AllowsCommand(acl.Lookup("slowlog|get")):
		why = "SLOWLOG GET"
	case arguments && !permission.MaySeeArguments(rules):
		why = "reading every key and channel, and the arguments in the slow log may contain any value or message"
	default:
		return nil
	}
	return &apiProblem{adminapi.CodeForbidden, "the token's rules don't allow " + why}
}

// exemptFromLimit reports whether the request is needed to find and stop slow scripts, and may therefore exceed apiRequestsMax.
// None of these requests waits for a script.
func (a *apiSession) exemptFromLimit() bool {
	if op := a.r.GetOp(); op != atollpb.AccessOp_ACCESS_OP_RUN_COMMAND {
		return op == atollpb.AccessOp_ACCESS_OP_NAME_COMMAND || op == atollpb.AccessOp_ACCESS_OP_SLOWLOG || op == atollpb.AccessOp_ACCESS_OP_SLOWLOG_ARGUMENTS
	}
	line := bytes.TrimSpace(a.r.GetSubject())
	return is(line, "script kill") || is(line, "function kill")
}

// encodeResult encodes a record of package adminapi.
func encodeResult[T any](record T) []byte {
	var b strings.Builder
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	_ = enc.Encode(record) // The records have only strings, integers and recent times.
	return []byte(b.String())
}

// open waits until the node's view is as new as the metadata that authorized the request, and gives the session its
// grant.
func (a *apiSession) open() *apiProblem {
	if a.s.DB >= databases {
		return &apiProblem{adminapi.CodeInvalid, fmt.Sprintf("db must be below %d", databases)}
	}
	g := tenant.Grant{NamespaceID: a.r.GetNamespaceId(), TokenID: a.r.GetTokenId(), Role: atollpb.Role_ROLE_READ_ONLY}
	if a.r.GetMayWrite() {
		g.Role = atollpb.Role_ROLE_READ_WRITE
	}
	for {
		changed := a.ex.node.Changed()
		handle, err := a.ex.node.Acquire(g.NamespaceID)
		if err != nil {
			return unavailable("the data node is loading its data")
		}
		if handle.View().Revision() >= a.r.GetRevision() {
			defer handle.Release()
			if p := a.ex.checkPrimaryForAPI(handle, a.s, g.NamespaceID); p != nil {
				return p
			}
			if a.browsesForAdmin(handle.View()) {
				g.Role = atollpb.Role_ROLE_READ_ONLY
				g.Exempt = true
			}
			a.ex.applyAPIGrant(a.s, handle.View(), g)
			a.s.Out.ChargeTo(a.s.MemoryAccount())
			if a.s.DB != 0 && (a.s.ns.ignoreSelect || a.s.apiInClusterMode()) {
				return &apiProblem{adminapi.CodeInvalid, "db: only database 0 is available while the namespace is in cluster mode or ignores SELECT"}
			}
			return nil
		}
		handle.Release()
		select {
		case <-changed:
		case <-a.ctx.Done():
			return unavailable("the data node lags behind the metadata service")
		}
	}
}

// applyAPIGrant gives a session of the admin API the grant g, with the rules that the caller's token has in view v.
func (e *Executor) applyAPIGrant(s *Session, v *tenant.View, g tenant.Grant) {
	switch t := v.Token(g.TokenID); {
	case s.auth.signedIn:
	case t == nil: // The token has just been revoked.
		g.Rules = new(acl.Rules)
	default:
		g.User, g.Rules = t.User, t.Rules()
		g.Exempt = (g.Exempt || t.Exempt) && !g.MayWrite()
	}
	e.applyGrant(s, v, g)
}

// apiInClusterMode reports whether the session serves the admin API in a namespace that is in cluster mode. Such a
// session is never redirected, but has only database 0.
func (s *Session) apiInClusterMode() bool {
	return s.kind.has(servesAdminAPI) && s.auth.view.Namespace(s.auth.grant.NamespaceID).ClusterMode
}

// displayAddr returns the client's address for the slow log and MONITOR. Tenants read both, and must not learn the
// address of an admin who uses the API.
func (s *Session) displayAddr() string {
	if s.kind.has(servesAdminAPI) {
		return "api:0"
	}
	return s.Peer.Remote
}

// checkPrimaryForAPI returns a problem unless this node is the primary of the group that owns the namespace, or the
// shard to which the session is pinned.
func (e *Executor) checkPrimaryForAPI(handle StoreHandle, s *Session, namespace uint64) *apiProblem {
	shard, _ := handle.View().Shard(s.place.pinned)
	pinned := s.place.pinned != 0
	switch ns := handle.View().Namespace(namespace); {
	case ns == nil || !ns.Active():
		return &apiProblem{adminapi.CodeNotFound, "the namespace has been deleted"}
	case pinned && !shard.IsActive(), !pinned && ns.Sharded() && s.fixedCommand != nil:
		return unavailable("the namespace has just been split")
	case pinned && shard.Owner() != e.groupID(), !pinned && ns.OwnerGroupID() != e.groupID():
		return unavailable("the namespace has just moved to another group")
	case !handle.Primary():
		return unavailable("the primary of the namespace's group is changing")
	}
	return nil
}

// admitAPI is the part of route for a session of the admin API. If the batch may not run, it ends the session and returns
// false.
func (e *Executor) admitAPI(s *Session, handle StoreHandle) bool {
	id := s.auth.grant.NamespaceID
	if s.apiRefusal = e.checkPrimaryForAPI(handle, s, id); s.apiRefusal == nil && handle.View().Namespace(id).Suspended {
		s.apiRefusal = &apiProblem{adminapi.CodePrecondition, "the namespace is suspended: resume it first"}
	}
	if _, valid := handle.View().TokenGrant(s.auth.grant.TokenID, e.env.Clock().UnixMilli()); s.apiRefusal == nil && !valid && !s.auth.signedIn { // P3
		s.apiRefusal = &apiProblem{adminapi.CodeUnauthorized, "the token is revoked or expired"}
	}
	if s.apiRefusal != nil {
		s.conn.drop = true
		return false
	}
	if v := handle.View(); v != s.auth.view {
		e.applyAPIGrant(s, v, s.auth.grant)
	}
	return true
}

// call executes one command, and returns its RESP2 reply, which is valid until the next call. It returns a problem if
// the command was not executed for a reason that may pass, or if its outcome is unknown.
func (a *apiSession) call(args [][]byte) ([]byte, *apiProblem) {
	raw := redcon.AppendArray(nil, len(args)) // The rates count the size of the request.
	for _, arg := range args {
		raw = redcon.AppendBulk(raw, arg)
	}
	a.s.Out.Reset(0)
	_ = a.ex.Execute(a.ctx, a.s, []redcon.Command{{Raw: raw, Args: args}}, func() error { return nil }) // It only returns the callback's error.
	out := a.s.Out.Bytes()
	switch {
	case a.s.apiRefusal != nil:
		return nil, a.s.apiRefusal
	case len(out) == 0 && a.s.request.delayed:
		return nil, &apiProblem{adminapi.CodeTooMuch, "the namespace has reached its limit of execution time, so the request was not executed: try again"}
	case len(out) == 0:
		return nil, unavailable("the namespace is paused, busy or being moved")
	case out[0] != '-':
		return out, nil
	}
	switch text, cmd := Error(refusalText(out)), a.ex.table.resolve(args); {
	case text == errMaybe, strings.HasPrefix(string(text), "MAYBE ") && cmd.route != nil:
		return nil, &apiProblem{adminapi.CodeIndeterminate, "the change may or may not have been applied: check the data before you retry"}
	case text == errReplyLost:
		return nil, &apiProblem{adminapi.CodeIndeterminate, "the reply is too large to return, and the command may have been executed: check the data before you retry"}
	case cmd != nil && cmd.Flags&family.FlagScript != 0: // A script can write and then return any error text (P8).
	case text == errLimitCalls, text == errLimitIn, text == errLimitOut:
		rate, _, _ := strings.Cut(strings.TrimPrefix(string(text), "LIMIT "), ":")
		return nil, &apiProblem{adminapi.CodeTooMuch, "the namespace has reached its limit of " + rate + ", so the request was not executed: try again"}
	case text == errReplyLarge:
		return fmt.Appendf(nil, "-LIMIT reply: the reply is larger than %d MiB, nothing was written; request less data at a time\r\n", apiReplyBytesMax>>20), nil
	}
	return out, nil
}
