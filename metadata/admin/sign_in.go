package admin

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/atolldb/atoll/internal/feature"
	"github.com/danielgtaylor/huma/v2"

	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/internal/signin"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// signInBodyBytesMax bounds the body of a sign-in's requests, which anybody may send.
const signInBodyBytesMax = 16 << 10

// signOutWait is how long the end of a session waits for the data nodes to apply the revocation of its temporary tokens.
const signOutWait = 5 * time.Second

var errSignInOff = errors.New("sign-in is off, because this metadata node has no oidc-issuer: use one of Atoll's tokens")

func (a *api) registerSignIn(h huma.API, mux *http.ServeMux) {
	const all, one = "/v1/sign-in-rules", "/v1/sign-in-rules/{id}"
	register(h, http.MethodGet, all, "list-sign-in-rules", "List the rules that give roles to people and jobs of the identity provider", a.listSignInRules)
	register(h, http.MethodPost, all, "set-sign-in-rule", "Create or replace a sign-in rule; sessions lose a rule that changes", a.setSignInRule)
	register(h, http.MethodDelete, one, "remove-sign-in-rule", "Remove a sign-in rule, and end the access that it gives", a.removeSignInRule)
	register(h, http.MethodGet, "/v1/people/{id}", "get-person", "List a person's sessions and tokens", a.getPerson)
	register(h, http.MethodPost, "/v1/people/{id}/revoke", "revoke-person", "Revoke a person's sessions and tokens", a.revokePerson)

	step := func(path, id, summary string) huma.Operation {
		op := operation(http.MethodPost, path, id, summary)
		op.Description = "Takes no token."
		op.Errors = append(op.Errors, http.StatusForbidden)
		return op
	}
	huma.Register(h, step(adminapi.BeginSignInPath, "begin-sign-in", "Get the address at which a browser signs in with the identity provider"), a.beginSignIn)
	huma.Register(h, step(adminapi.FinishSignInPath, "finish-sign-in", "Exchange the identity provider's code for a session"), a.finishSignIn)
	huma.Register(h, step(adminapi.EndSignInPath, "end-sign-in", "End a session, and revoke its temporary tokens"), a.endSignIn)
	deviceStep := func(path, id, summary string) huma.Operation {
		op := step(path, id, summary)
		op.Errors = append(op.Errors, http.StatusNotFound)
		return op
	}
	huma.Register(h, deviceStep(adminapi.BeginDeviceSignInPath, "begin-device-sign-in", "Get a code that a person confirms at the identity provider"), a.beginDeviceSignIn)
	huma.Register(h, deviceStep(adminapi.PollDeviceSignInPath, "poll-device-sign-in", "Get a session, if the person has confirmed the code"), a.pollDeviceSignIn)
	callback := func(w http.ResponseWriter, _ *http.Request) { // The console serves this page if it is on.
		writeProblem(w, newProblem(adminapi.CodeNotFound, "this node runs with --console=false: run atoll login --no-browser, and paste the address of this page there"))
	}
	mux.HandleFunc("GET "+adminapi.SignInCallbackPath, callback)
	mux.HandleFunc("GET "+adminapi.SignInCallbackPath+"/{issuer}", callback)
}

func isSignInStep(path string) bool {
	switch path {
	case adminapi.BeginSignInPath, adminapi.FinishSignInPath, adminapi.EndSignInPath, adminapi.BeginDeviceSignInPath, adminapi.PollDeviceSignInPath:
		return true
	}
	return false
}

// readSignInBody is authenticateAndReadBody for the steps of a sign-in, whose caller has only an address.
func readSignInBody(w http.ResponseWriter, r *http.Request) (caller, *problem) {
	_, p := takeBody(w, r, signInBodyBytesMax)
	return caller{source: r.RemoteAddr}, p
}

type beginSignInInput struct{ Body adminapi.BeginSignIn }

func (a *api) beginSignIn(ctx context.Context, in *beginSignInInput) (*reply[adminapi.BegunSignIn], error) {
	provider, err := a.providerForSignIn(in.Body.Issuer)
	if err != nil {
		return nil, err
	}
	out := adminapi.BegunSignIn{RedirectURI: in.Body.RedirectURI} // The provider accepts only the addresses that it has been given.
	if a.ConsoleURL != "" {
		out.RedirectURI = strings.TrimSuffix(a.ConsoleURL, "/") + adminapi.SignInCallbackPath
	}
	if provider.Name != "" {
		out.RedirectURI += "/" + provider.Name
	}
	out.URL, out.Verifier, err = provider.Begin(ctx, out.RedirectURI, in.Body.State)
	if err != nil {
		return nil, a.providerProblem(err)
	}
	return &reply[adminapi.BegunSignIn]{out}, nil
}

type finishSignInInput struct{ Body adminapi.FinishSignIn }

func (a *api) finishSignIn(ctx context.Context, in *finishSignInInput) (*reply[adminapi.Session], error) {
	provider, err := a.providerForSignIn(adminapi.IssuerOfCallback(in.Body.RedirectURI))
	if err != nil {
		return nil, err
	}
	code, err := a.issuers().CodeFor(provider, in.Body.Code)
	if err != nil {
		return nil, a.signInProblem(ctx, err)
	}
	// The rest of the exchanges is reserved for other addresses. Refusing sooner would let one client lock out all who share its proxy.
	source := callerOf(ctx).source
	if provider.Busy() && a.guesses.Exhausted(source, a.Now()) {
		return nil, newProblem(adminapi.CodeTooMuch, "too many failed sign-ins came from this address: try again later")
	}
	identity, err := provider.Finish(ctx, in.Body.RedirectURI, code, in.Body.Verifier)
	if err != nil {
		return nil, a.signInProblem(ctx, err)
	}
	session, err := a.beginSession(ctx, provider, identity)
	if err != nil {
		return nil, err
	}
	return &reply[adminapi.Session]{*session}, nil
}

// signInProblem returns the response to a failed step of a sign-in, and counts the failure if the caller has caused it.
func (a *api) signInProblem(ctx context.Context, err error) *problem {
	switch {
	case errors.Is(err, signin.ErrUnavailable):
		return a.providerProblem(err)
	case errors.Is(err, signin.ErrNoDeviceFlow):
		return newProblem(adminapi.CodeNotFound, "%v", err)
	case errors.Is(err, signin.ErrDeviceFlowRefused):
		return newProblem(adminapi.CodePrecondition, "%v", err)
	}
	a.logSignInFailure(err)
	source := callerOf(ctx).source
	if wait, _ := a.guesses.RecordFailure(source, "", a.Now()); wait > 0 {
		a.guesses.EndDelay(source) // Only the count matters, because a code can't be guessed.
	}
	return newProblem(adminapi.CodeUnauthorized, "the sign-in has failed: %v", err)
}

// beginSession gives a session to a person who has signed in, if a rule matches.
func (a *api) beginSession(ctx context.Context, provider *signin.Provider, identity *signin.Identity) (*adminapi.Session, error) {
	state, err := a.Consensus.Read(ctx)
	if err != nil {
		return nil, a.toProblem(err)
	}
	if state.Authority() == nil {
		return nil, noAuthority()
	}
	if identity.UserInfoErr != nil {
		a.logSignInFailure(fmt.Errorf("read the user info, so only the ID token's claims count: %.300w", identity.UserInfoErr))
	}
	a.recordVerifyingIssuer(ctx, state)
	rules := a.rulesOf(identity, state)
	if len(rules) == 0 {
		a.Log.Info("a sign-in matches no rule", "person", identity.Name, "sub", identity.Sub(), "claims", identity.DescribeClaims())
		return nil, noRuleProblem(identity)
	}
	session := provider.NewSession(identity.Person, rules)
	if feature.PersonRecords.EnabledAt(state.Format()) {
		session.SessionID, err = a.recordSession(ctx, identity, session.ExpiresMs, rules)
		if err != nil {
			return nil, err
		}
	}
	token, err := provider.Seal(session, sessionSecret(state))
	if err != nil {
		return nil, a.toProblem(err)
	}
	a.Log.Info("a person has signed in", "person", identity.Name, "sub", identity.Sub(), "rules", len(rules))
	return &adminapi.Session{Token: token, Name: session.Name, ExpiresAt: timeOf(session.ExpiresMs)}, nil
}

// recordSession stores a new session in the metadata, and returns its id.
func (a *api) recordSession(ctx context.Context, who *signin.Identity, expiresMs int64, rules []*atollpb.SignInRule) (string, error) {
	command := &raftfsm.BeginSession{
		ID: "ses_" + strings.ToLower(rand.Text()), Person: who.Name, Subject: who.SubjectText(), ExpiresMs: expiresMs,
		UnverifiedEmail: slices.ContainsFunc(rules, who.ReliesOnUnverifiedEmail),
	}
	if feature.PersonFingerprint.EnabledAt(a.Consensus.State().Format()) {
		command.ID += "-" + who.Fingerprint
	}
	for _, rule := range rules {
		command.Rules = append(command.Rules, rule.ModifiedRevision)
	}
	_, err := a.proposeForSession(ctx, command, who.Name)
	return command.ID, err
}

// proposeForSession proposes an idempotent command without a request id, so that sign-ins can't displace those of other callers.
func (a *api) proposeForSession(ctx context.Context, c raftfsm.Command, name string) (raftfsm.Result, error) {
	options := consensus.ProposeOptions{Again: true, Actor: adminapi.PersonPrefix + name, Source: callerOf(ctx).source}
	result, err := a.Consensus.Propose(ctx, c, options)
	if err != nil {
		return result, a.writeErrorToProblem(err)
	}
	return result, nil
}

type endSignInInput struct{ Body adminapi.EndSignIn }

func (a *api) endSignIn(ctx context.Context, in *endSignInInput) (*reply[adminapi.EndedSignIn], error) {
	if len(a.issuers()) == 0 {
		return nil, newProblem(adminapi.CodePrecondition, "%v", errSignInOff)
	}
	secret := sessionSecret(a.Consensus.State())
	if len(secret) == 0 {
		return nil, noAuthority()
	}
	ended := &reply[adminapi.EndedSignIn]{adminapi.EndedSignIn{Ended: true}}
	session, _ := a.issuers().Open(in.Body.Token, secret) // A session that can't be opened gives no access.
	if session == nil {
		return ended, nil
	}
	if session.SessionID == "" {
		return &reply[adminapi.EndedSignIn]{}, nil
	}
	slot, err := a.tenants.admit(ctx, limitKeyOf(session.Person), a.Now)
	if err != nil {
		return nil, a.toProblem(err)
	}
	defer a.tenants.release(slot)
	state, err := a.Consensus.Read(ctx)
	if err != nil {
		return nil, a.toProblem(err)
	}
	if state.CheckSignIn(raftfsm.SignInGrant{SessionID: session.SessionID}) != nil {
		return ended, nil
	}
	result, err := a.proposeForSession(ctx, &raftfsm.EndSession{ID: session.SessionID}, session.Name)
	if err == nil && a.narrowedAccess(ctx, result, state) {
		lag := a.Control.WaitApplied(ctx, result.Revision, signOutWait)
		ended.Body.Revocation = &adminapi.Change{Revision: result.Revision, NarrowsAccess: true, LaggingNodes: lag.Nodes, UnreachableNodes: lag.Unreachable}
		hideNodeNames(ended.Body.Revocation)
	}
	return ended, err
}

// logSignInFailure logs a failure, but the same one ever more rarely, because anybody can cause it.
func (a *api) logSignInFailure(err error) {
	a.signInFailuresMu.Lock()
	defer a.signInFailuresMu.Unlock()
	if tell, times := a.signInFailures.RecordFailure(a.Now(), err.Error()); tell {
		a.Log.Warn("a step of a sign-in has failed", "err", adminapi.Escape(err.Error()), "times", times)
	}
}

// providerProblem logs signin.ErrUnavailable, and returns the response to it.
func (a *api) providerProblem(err error) *problem {
	a.logSignInFailure(err)
	return newProblem(adminapi.CodeUnavailable, "%s; Atoll's own tokens still work", adminapi.Escape(err.Error()))
}

func (a *api) listSignInRules(ctx context.Context, _ *struct{}) (*reply[adminapi.SignInRuleList], error) {
	state := callerOf(ctx).state
	out := adminapi.SignInRuleList{Revision: state.Revision(), Rules: []adminapi.SignInRule{}}
	if a.SignIn != nil {
		out.Issuer = a.SignIn.Issuer
	}
	out.Issuers = map[string]string{}
	for _, p := range a.Issuers {
		out.Issuers[p.Name] = p.Issuer
	}
	for _, r := range state.Cluster().GetSignInRules() {
		issuer, warning := a.describeIssuer(r)
		if warning != "" {
			out.Warnings = append(out.Warnings, warning)
		}
		out.Rules = append(out.Rules, adminapi.SignInRule{
			Name: r.Name, Claims: labelsJSON(r.Claims), Role: roleWord(r.Role), NamespaceLabels: labelsJSON(r.NamespaceLabels),
			AllowUnverifiedEmail: r.EmailCheck == atollpb.EmailCheck_EMAIL_CHECK_WAIVED, Issuer: issuer,
		})
		if signin.LacksEmailCheck(r) {
			out.Warnings = append(out.Warnings, emailWarning(r.Name, a.SignIn.VerifiesEmail(state.Cluster())))
		}
	}
	return &reply[adminapi.SignInRuleList]{out}, nil
}

type setSignInRuleInput struct {
	ChangeParams
	TrialParams
	Body adminapi.SignInRule
}

func (a *api) setSignInRule(ctx context.Context, in *setSignInRuleInput) (*reply[adminapi.Change], error) {
	role, refusal := roleOf(in.Body.Role)
	if refusal != nil {
		return nil, a.toProblem(refusal)
	}
	command := &raftfsm.SetSignInRule{Name: in.Body.Name, Claims: labelsOf(in.Body.Claims), Role: role, NamespaceLabels: labelsOf(in.Body.NamespaceLabels)}
	if p := a.addIssuer(command, in.Body.Issuer); p != nil {
		return nil, p
	}
	if p := addEmailCheck(command, &in.Body, callerOf(ctx).state); p != nil {
		return nil, p
	}
	ctx, result, err := a.proposeOrDryRun(ctx, command, in.ChangeParams, in.TrialParams)
	if err != nil {
		return nil, err
	}
	return &reply[adminapi.Change]{a.changeResponse(ctx, result, in.ChangeParams)}, nil
}

type removeSignInRuleInput struct {
	Name string `path:"id" doc:"the rule's name"`
	ChangeParams
}

func (a *api) removeSignInRule(ctx context.Context, in *removeSignInRuleInput) (*reply[adminapi.Change], error) {
	result, err := a.propose(ctx, &raftfsm.RemoveSignInRule{Name: in.Name}, in.ChangeParams)
	if err != nil {
		return nil, err
	}
	return &reply[adminapi.Change]{a.changeResponse(ctx, result, in.ChangeParams)}, nil
}
