package admin

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/internal/cluster/lineage"
	"github.com/atolldb/atoll/internal/network/connlimit"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// lookupsMax limits the concurrent checks of unknown tokens with the leader, so that token guessing can't overload it.
const lookupsMax = 16

// caller identifies the sender of a request. state is the result of the linearizable read in which the token was
// validated, and handlers answer from that state.
type caller struct {
	principal
	state     *raftfsm.State
	tokenID   string // names the caller in audit records and logs: a token's id, or adminapi.PersonPrefix and a person's name
	expiresMs int64  // when the caller's credential expires, in Unix milliseconds; 0 is never
	source    string // address that the request came from
	body      []byte
	digest    raftfsm.Digest // Hash of the request, which detects the reuse of an Idempotency-Key for another request.
	dryRun    *raftfsm.State // in a dry run, the state that the change would produce; otherwise nil
	slot      *requestSlot   // counts the request against its tenant's limits; nil for other callers
	unhold    func()         // lets new connections displace the request's connection again; nil before authentication
	limitKey  uint64         // what the limits on tenants count the request under: a namespace's id, or a person's key; 0 if it isn't limited

	// The following fields are set only for a person. See people.go.
	person *signedIn
	rules  []*atollpb.SignInRule // those of state that match
	grant  raftfsm.SignInGrant   // the rule that principal comes from
}

// proofID returns what raftfsm.State.CheckToken must accept for as long as the caller may go on with its request.
func (c caller) proofID() string {
	if c.person != nil {
		return c.grant.ID()
	}
	return c.tokenID
}

// uniqueID tells callers apart for idempotency keys and the secrets that are derived from them. A person's name would not.
func (c caller) uniqueID() string {
	if c.person != nil {
		return fmt.Sprintf("%s%x", adminapi.PersonPrefix, c.person.Subject)
	}
	return c.tokenID
}

// releaseCaller frees what authenticate has acquired for a request.
func (a *api) releaseCaller(c caller) {
	a.tenants.release(c.slot)
	if c.unhold != nil {
		c.unhold()
	}
}

type callerKey struct{}

func callerOf(ctx context.Context) caller {
	c, ok := ctx.Value(callerKey{}).(caller)
	if !ok {
		panic("admin: a handler under /v1 without a caller")
	}
	return c
}

// secured reports whether a path requires a token.
func secured(path string) bool { return strings.HasPrefix(path, "/v1/") }

// authMiddleware wraps every operation, and checks the Host header and the token. A request that matches no operation gets an
// error in the API's JSON format.
func (a *api) authMiddleware(mux *http.ServeMux) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		if !KnowsHost(r.Host, a.HTTPAddr, a.Hosts...) {
			writeProblem(w, newProblem(adminapi.CodeWrongHost, "host %q is not one of this node's names: call it by its IP address, or by its --advertise-host, or add the name to --http-hosts", r.Host))
			return
		}
		// Reject paths such as /a/../b. ServeMux would redirect to the cleaned path, and a client that follows the
		// redirect would apply its write to that other path.
		if path.Clean(r.URL.Path) != r.URL.Path {
			writeProblem(w, newProblem(adminapi.CodeNotFound, "the API has no endpoint at %s", r.URL.Path))
			return
		}
		var slot *requestSlot
		signingIn := isSignInStep(r.URL.Path)
		if signingIn || secured(r.URL.Path) {
			read := a.authenticateAndReadBody
			if signingIn {
				read = readSignInBody
			}
			c, p := read(w, r)
			defer a.releaseCaller(c)
			if p != nil {
				writeProblem(w, p)
				return
			}
			r = r.WithContext(context.WithValue(r.Context(), callerKey{}, c))
			slot = c.slot
		}
		if _, pattern := mux.Handler(r); pattern == "" {
			unmatched(mux, w, r)
			return
		}
		serveInSlot(mux, w, r, slot)
	})
}

// authenticateAndReadBody authenticates a request under /v1 and then reads its body. Authentication comes first, so that a client
// without a token can't make this node read a body. The returned caller must be released, also after a problem.
func (a *api) authenticateAndReadBody(w http.ResponseWriter, r *http.Request) (caller, *problem) {
	atArrival := a.Consensus.State().Cluster()
	c, err := a.authenticate(r)
	if errors.Is(err, errBadToken) {
		return c, a.invalidTokenProblem(w, r, err)
	}
	if err != nil {
		return c, a.toProblem(err)
	}
	body, p := takeBodyInSlot(w, r, c.slot)
	if p != nil {
		return c, p
	}
	if err := a.checkAgain(&c); errors.Is(err, errBadToken) { // The client decides how long its body takes.
		return c, newProblem(adminapi.CodeUnauthorized, "%v", err)
	} else if err != nil {
		return c, a.toProblem(err)
	}
	key := r.Header.Get(adminapi.IdempotencyKey)
	if p := checkIdempotencyKey(key); p != nil {
		return c, p
	}
	if key != "" && recoveredBetween(atArrival, a.Consensus.State().Cluster()) {
		return c, newProblem(adminapi.CodeUnavailable,
			"the metadata was recovered while the request waited, so it was not executed: repeat it, unless an earlier attempt has made the change")
	}
	c.body, c.digest = body, digestOf(r, body, c.uniqueID())
	return c, nil
}

// recoveredBetween reports whether a recovery may have replaced the local state. A recovery forgets idempotency keys. A request that has
// waited for it may be an attempt that its client has given up and repeated. It would then run for a second time, and could
// create a secret again that has been revoked since.
func recoveredBetween(earlier, current *atollpb.ClusterInfo) bool {
	if earlier == nil { // A recovery leaves a snapshot, so a node that has started without one had seen no recovery.
		return current.GetMetadataHistoryId() != lineage.RaftLogID(current)
	}
	return earlier.GetMetadataHistoryId() != current.GetMetadataHistoryId() && lineage.RaftLogID(earlier) == lineage.RaftLogID(current)
}

// checkAgain authenticates a caller again, with the local state. A person's rules are evaluated anew, because the one that
// the request needs is not chosen yet.
func (a *api) checkAgain(c *caller) error {
	if c.person == nil && a.tokenStillValid(*c) {
		return nil
	}
	if c.person == nil || c.expiresMs <= a.Now().UnixMilli() {
		return errBadToken
	}
	if local := a.Consensus.State(); local.Revision() > c.state.Revision() {
		c.state = local
		return c.identifyPerson()
	}
	return nil
}

// tokenStillValid reports whether the local state still has the token that the caller has authenticated with. A token
// that was created again under the same id must also have the same secret, role and namespace. For a person it reports
// whether their grant is still valid.
func (a *api) tokenStillValid(c caller) bool {
	state := a.Consensus.State()
	if state.Revision() < c.state.Revision() {
		return true // the local state is behind and may not have the token yet
	}
	return a.tokenValidIn(state, c)
}

func (a *api) tokenValidIn(state *raftfsm.State, c caller) bool {
	if c.person != nil {
		return state.CheckToken(c.proofID(), a.Now().UnixMilli()) == nil
	}
	was, is := c.state.Token(c.tokenID), state.Token(c.tokenID)
	return state.CheckToken(c.tokenID, a.Now().UnixMilli()) == nil &&
		bytes.Equal(is.GetHash(), was.GetHash()) && is.GetRole() == was.GetRole() && is.GetNamespaceId() == was.GetNamespaceId()
}

// digestOf returns the digest that distinguishes different requests with the same Idempotency-Key. It leaves out the
// wait parameters, which a retry may change.
func digestOf(r *http.Request, body []byte, callerID string) raftfsm.Digest {
	parts := []string{r.Method, r.URL.Path, string(body), callerID}
	query := r.URL.Query()
	query.Del("wait")
	query.Del("wait_ms")
	if match := r.Header.Get(adminapi.IfMatch); len(query) > 0 || match != "" {
		parts = append(parts, query.Encode(), match)
	}
	return raftfsm.DigestOf(parts...)
}

// checkIdempotencyKey checks the key's length. Token secrets are derived from the key, so it must not be short.
func checkIdempotencyKey(key string) *problem {
	if key == "" || len(key) >= adminapi.IdempotencyKeyBytesMin && len(key) <= adminapi.IdempotencyKeyBytesMax {
		return nil
	}
	p := newProblem(adminapi.CodeMalformed, "%s is %d bytes long: it must be %d to %d bytes that nobody can guess, such as a random UUID",
		adminapi.IdempotencyKey, len(key), adminapi.IdempotencyKeyBytesMin, adminapi.IdempotencyKeyBytesMax)
	p.Errors = []adminapi.ProblemField{{Message: p.Detail, Location: "header." + adminapi.IdempotencyKey}}
	return p
}

// KnowsHost reports whether a Host header is an IP address, localhost, the host of the advertised address, or one of
// more. This guards against DNS rebinding, in which a web page points its own domain name at a loopback address.
func KnowsHost(hostport, advertised string, more ...string) bool {
	host, _, err := net.SplitHostPort(hostport)
	if err != nil {
		host = strings.Trim(hostport, "[]")
	}
	own, _, _ := net.SplitHostPort(advertised) // New has checked it.
	return net.ParseIP(host) != nil || slices.ContainsFunc(append([]string{"localhost", own}, more...), func(name string) bool { return strings.EqualFold(host, name) })
}

// authenticate returns the caller of a request under /v1. It checks the token with a linearizable read, so every
// metadata node rejects a token as soon as its revocation has been acknowledged. That read involves the leader, so a
// tenant's limits are checked before it, with the local state. The returned caller must be released, also after an
// error.
func (a *api) authenticate(r *http.Request) (c caller, err error) {
	scheme, secret, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if !strings.EqualFold(scheme, "Bearer") || secret == "" {
		return c, noTokenProblem()
	}
	if c.person, err = a.personOf(r.Context(), secret); err != nil {
		return c, err
	}
	if c.person == nil && len(secret) > adminapi.SecretBytesMax {
		return c, noTokenProblem()
	}
	var state *raftfsm.State
	if err = a.identify(&c, a.Consensus.State(), secret); err == nil {
		if c.slot, err = a.tenants.admit(r.Context(), c.limitKey, a.Now); err != nil {
			return c, err
		}
		state, err = a.stateForAuthentication(r)
	} else if s := a.Consensus.Status(); s.Role != consensus.RoleLeader || s.CatchingUp {
		// A follower may not have the token, its new expiry or a person's rule yet, so it must check with the leader. A leader
		// that has applied its log can reject the caller at once.
		state, err = a.stateForUnknownToken(r)
	}
	if err != nil {
		return c, err
	}
	if err := a.identify(&c, state, secret); err != nil {
		return c, err
	}
	if c.slot == nil { // The local state may not have had the token.
		if c.slot, err = a.tenants.admit(r.Context(), c.limitKey, a.Now); err != nil {
			return c, err
		}
	}
	if c.source = r.RemoteAddr; c.person == nil {
		a.recordTokenUse(c)
	}
	// An admin must get through to revoke a token whose requests or streams fill the port.
	sender := connlimit.Sender{Privileged: c.role == atollpb.Role_ROLE_ADMIN, Tenant: c.limitKey}
	var held bool
	if c.unhold, held = connlimit.Hold(r.Context(), sender); !held {
		return c, busyProblem()
	}
	return c, nil
}

// stateForUnknownToken is stateForAuthentication within the limit of lookupsMax.
func (a *api) stateForUnknownToken(r *http.Request) (*raftfsm.State, error) {
	select {
	case a.lookups <- struct{}{}:
		defer func() { <-a.lookups }()
		return a.stateForAuthentication(r)
	default:
		return nil, consensus.ErrTooMuch
	}
}

func noTokenProblem() *problem {
	return newProblem(adminapi.CodeUnauthorized, "a token is required: send the header Authorization: Bearer <token>")
}

// identify fills in who a caller is according to a state.
func (a *api) identify(c *caller, state *raftfsm.State, secret string) error {
	if c.state = state; c.person != nil {
		return c.identifyPerson()
	}
	token := a.findValidToken(state, secret)
	if token == nil {
		return errBadToken
	}
	c.principal, c.tokenID, c.expiresMs, c.limitKey = principalOf(state, token), token.Id, token.ExpiresMs, 0
	if rank(token.Role) == 0 {
		c.limitKey = token.NamespaceId
	}
	return nil
}

// findValidToken returns the token that has this secret, or nil if there is none or it has expired.
func (a *api) findValidToken(s *raftfsm.State, secret string) *atollpb.Token {
	token := findToken(s, secret)
	if token == nil || token.ExpiresMs != 0 && token.ExpiresMs <= a.Now().UnixMilli() {
		return nil
	}
	return token
}

var errBadToken = errors.New("the token is unknown, revoked or expired")

// invalidTokenProblem builds the response to an invalid token, after a delay that grows with the number of failures from the same
// address. If too many responses are already being delayed, it closes the connection. Requests with a valid token are
// never delayed.
func (a *api) invalidTokenProblem(w http.ResponseWriter, r *http.Request, reason error) *problem {
	wait, cut := a.guesses.RecordFailure(r.RemoteAddr, "", a.Now())
	if cut {
		w.Header().Set("Connection", "close")
	}
	if wait == 0 && cut {
		return newProblem(adminapi.CodeTooMuch, "too many requests with invalid tokens came from this address")
	}
	if wait > 0 {
		defer a.guesses.EndDelay(r.RemoteAddr)
		select {
		case <-time.After(wait):
		case <-stopping(r.Context()):
		case <-r.Context().Done():
		}
	}
	return newProblem(adminapi.CodeUnauthorized, "%v", reason)
}

// findToken returns the token that has this secret. It looks up the secret's hash, so its timing reveals nothing about
// other secrets.
func findToken(s *raftfsm.State, secret string) *atollpb.Token {
	cluster := s.Cluster()
	if cluster == nil {
		return nil
	}
	return s.TokenByHash(consensus.HashSecret(cluster.TokenKey, secret))
}

// unmatched writes the error response for a request whose path or method matches no operation.
func unmatched(mux *http.ServeMux, w http.ResponseWriter, r *http.Request) {
	probe := &discard{header: http.Header{}}
	mux.ServeHTTP(probe, r)
	p := newProblem(adminapi.CodeNotFound, "the API has no endpoint at %s", r.URL.Path)
	if allow := probe.header.Get("Allow"); allow != "" {
		w.Header().Set("Allow", allow)
		p = newProblem(adminapi.CodeMethod, "this endpoint doesn't support the method %s: use %s", r.Method, allow)
	}
	writeProblem(w, p)
}

// discard is a ResponseWriter that records only the headers.
type discard struct{ header http.Header }

func (d *discard) Header() http.Header         { return d.header }
func (d *discard) Write(p []byte) (int, error) { return len(p), nil }
func (d *discard) WriteHeader(int)             {}
