package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/oauth2"

	"github.com/atolldb/atoll/internal/testkit/oidctest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/internal/hosttest"
	"github.com/atolldb/atoll/metadata/internal/signin"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const testRedirectURI = "https://atoll.example.com/sign-in/callback"

// startProvider turns sign-in on.
func (w *world) startProvider() *oidctest.StandIn {
	w.t.Helper()
	p := oidctest.StartRSAStandInOn(w.t, hosttest.Machine(), testRedirectURI)
	var err error
	if w.signIn, err = signin.New(signin.Config{
		Issuer: p.Issuer, ClientID: oidctest.ClientID, ClientSecret: oidctest.ClientSecret, NameClaim: "email", SessionLife: time.Hour, Timeout: time.Minute,
		Machine: hosttest.Machine(),
	}, time.Now); err != nil {
		w.t.Fatal(err)
	}
	if w.State().Authority() == nil {
		w.setAuthority()
	}
	w.serve(time.Hour)
	return p
}

// setRule sets a sign-in rule with one claim. The claim and the labels have the form key=value.
func (w *world) setRule(name, claim, role string, labels ...string) {
	w.t.Helper()
	c := &raftfsm.SetSignInRule{Name: name}
	c.Claims, _ = labelFilter([]string{claim})
	c.NamespaceLabels, _ = labelFilter(labels)
	c.Role, _ = roleOf(role)
	w.must(c)
}

// setTeam sets the label team of a namespace, which it creates if necessary.
func (w *world) setTeam(namespace, team string) {
	w.t.Helper()
	if lookUp(w.State(), namespace) == nil {
		w.must(&raftfsm.CreateNamespace{Name: namespace})
	}
	w.must(&raftfsm.UpdateNamespace{ID: lookUp(w.State(), namespace).Id, Labels: []raftfsm.SetLabel{{Key: "team", Value: team}}})
}

func (w *world) signInAs(p *oidctest.StandIn, email string) (adminapi.Session, error) {
	c := w.clientFor("")
	begun, err := c.BeginSignIn(w.t.Context(), adminapi.BeginSignIn{RedirectURI: testRedirectURI, State: "0123456789abcdef"})
	if err != nil {
		return adminapi.Session{}, err
	}
	return c.FinishSignIn(w.t.Context(), adminapi.FinishSignIn{Code: p.LogIn(begun.URL, email).Query().Get("code"), RedirectURI: begun.RedirectURI, Verifier: begun.Verifier})
}

func (w *world) sessionOf(p *oidctest.StandIn, email string) string {
	w.t.Helper()
	session, err := w.signInAs(p, email)
	if err != nil {
		w.t.Fatal(err)
	}
	return session.Token
}

// prepareSignInExample starts a provider that accepts the example's code.
func (w *world) prepareSignInExample() {
	p := w.startProvider()
	p.OfferDeviceFlow()
	w.signIn.Name = "partner"
	w.signIn, w.issuers = nil, signin.Issuers{w.signIn}
	w.serve(time.Hour)
	w.succeeds(w.setRuleOf("partner"))
	nonce := oauth2.S256ChallengeFromVerifier("nonce " + signInExamples()["finish-sign-in"].request.(adminapi.FinishSignIn).Verifier)
	p.Intercept(func(out http.ResponseWriter, r *http.Request) bool {
		out.Header().Set("Content-Type", "application/json")
		return r.URL.Path == "/id/token" && json.NewEncoder(out).Encode(oidctest.Claims{"access_token": "a", "id_token": p.Token(oidctest.Claims{"nonce": nonce, "groups": "shop"})}) == nil
	})
}

// wantGet fails the test unless a GET has this status, and a body with the text.
func (w *world) wantGet(bearer, path string, status int, text string) {
	w.t.Helper()
	if out := serveAs(w.handler, bearer, http.MethodGet, path); out.Code != status || !strings.Contains(out.Body.String(), text) {
		w.t.Errorf("%s: %d %s, want %d with %q", path, out.Code, out.Body, status, text)
	}
}

// TestP6EveryOperationWithEveryPerson is TestP6EveryOperationWithEveryRole for people. A person may do exactly what one of
// the tokens may do that their rules stand for.
func TestP6EveryOperationWithEveryPerson(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w, operations := newWorld(t), securedOperations()
		p := w.startProvider()
		for namespace, team := range map[string]string{"acme": "a", "suspended": "a", "default": "a", "other": "b"} {
			w.setTeam(namespace, team)
		}
		w.must(&raftfsm.UpdateNamespace{ID: lookUp(w.State(), "suspended").Id, Suspended: raftfsm.On})
		for _, roles := range sizetest.Sample(t, 1, [][]string{
			{"read-only"}, {"read-write"}, {"owner"}, {"read-only", "owner"}, {"viewer"}, {"operator"}, {"admin"}, {"viewer", "owner"}, {"admin", "viewer"}, {"operator", "read-only"},
		}) {
			var tokens []roleCase
			for _, word := range roles {
				if role, _ := roleOf(word); rank(role) > 0 {
					w.setRule(word, "groups="+word, word)
					tokens = append(tokens, roleCase{role, "default"})
				} else {
					w.setRule(word, "groups="+word, word, "team=a")
					tokens = append(tokens, roleCase{role, "acme"}, roleCase{role, "suspended"})
				}
			}
			p.ChangeClaims(oidctest.Claims{"groups": roles})
			for i, bearer := range []string{w.sessionOf(p, oidctest.Bob), p.Token(oidctest.Claims{"groups": roles})} {
				for _, namespace := range []string{"acme", "other", "default", "ACME", "suspended", "missing", raftfsm.DefaultNamespace, anyNamespace}[:8-5*i] {
					w.serve(0) // with a full bucket
					caller, err := w.clientFor(bearer).Caller(t.Context(), namespace)
					if err != nil || !slices.Equal(caller.Person.Rules, roles) && len(roles) == 1 {
						t.Fatalf("%v: %+v, %v", roles, caller, err)
					}
					for _, op := range operations {
						refusal, want := w.probe(bearer, op, namespace), slices.ContainsFunc(tokens, func(c roleCase) bool { return c.may(op, namespace) })
						if listed := slices.Contains(caller.Operations, op.OperationID); (refusal == "") != want || listed != want {
							t.Errorf("%s as %v on %s: want allowed %v, but listed is %v, and the refusal %q", op.OperationID, roles, namespace, want, listed, refusal)
						}
						if namespace == "other" && refusal != w.probe(bearer, op, "missing") {
							t.Errorf("%s as %v tells a foreign namespace from a missing one: %s", op.OperationID, roles, refusal)
						}
					}
				}
				if out := serveAs(w.handler, bearer, http.MethodGet, "/v1/pprof/threadcreate"); (out.Code == http.StatusOK) != (roles[0] == "admin") {
					t.Errorf("a profile as %v: %d", roles, out.Code)
				}
			}
		}
	})
}

// Every audited operation names the person, and has no effect if the person's rule is removed while it runs.
func TestP3EveryOperationOfAPerson(t *testing.T) {
	simulate(t, func(t *testing.T) {
		for _, op := range sizetest.Sample(t, 6, auditedOperations(t)) {
			for _, removed := range []bool{false, true} {
				w := newWorld(t)
				path := w.prepareAudited(op)
				jwt := w.startProvider().Token(oidctest.Claims{"email": oidctest.Ada})
				w.setRule("ada", "email="+oidctest.Ada, "admin")
				late := &lateRevoker{world: w, command: &raftfsm.RemoveSignInRule{Name: "ada"}}
				if removed {
					w.serveWith(late, late, time.Hour)
				}
				before := w.State().Revision()
				status, body := w.sendAs(jwt, op, path)
				records := slices.Collect(w.State().Audit(before))
				if removed && (status != http.StatusUnauthorized || w.State().Revision() != late.revision || len(w.voters) > 0) ||
					!removed && (status != http.StatusOK || records[0].Actor != "user:"+oidctest.Ada || records[0].Source == "") {
					t.Errorf("%s with the rule removed (%v) answered %d %.200q, and left %+v", op.OperationID, removed, status, body, records)
				}
			}
		}
	})
}

func TestP3AccessEndsWithItsRuleOrLabel(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		p := w.startProvider()
		w.setTeam("acme", "shop")
		w.setRule("shop", "groups=shop", "owner", "team=shop")
		w.setRule("staff", "groups=staff", "viewer")
		session, jwt := w.sessionOf(p, oidctest.Bob), p.IDToken(oidctest.Bob)
		stream, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, w.url+"/v1/events", nil)
		stream.Header.Set("Authorization", "Bearer "+session)
		events, err := http.DefaultClient.Do(stream)
		if err != nil || events.StatusCode != http.StatusOK {
			t.Fatal(events, err)
		}
		defer events.Body.Close()
		w.must(&raftfsm.RemoveSignInRule{Name: "staff"})
		if rest, err := io.ReadAll(events.Body); err != nil || len(rest) > 0 {
			t.Errorf("the stream went on with %q, %v", rest, err)
		}

		w.serve(0)
		w.role, w.behind = "follower", w.State() // This node doesn't see what follows, except by asking the leader.
		for _, bearer := range []string{session, jwt} {
			w.wantGet(bearer, "/v1/namespaces", 403, "bob@example.com has no cluster role")
			w.wantGet(bearer, "/v1/namespaces/acme/tokens", 200, "")
		}
		w.setTeam("acme", "other")
		w.wantGet(session, "/v1/namespaces/acme/tokens", 403, "and no role in it")
		w.wantGet(jwt, "/v1/namespaces/acme/tokens", 403, "and no role in it")
		w.must(&raftfsm.RemoveSignInRule{Name: "shop"})
		w.wantGet(session, "/v1/caller", 401, "the session has ended")
		w.wantGet(jwt, "/v1/caller", 403, "no sign-in rule matches bob@example.com")

		w.setRule("shop", "groups=shop", "owner", "team=shop")
		w.wantGet(session, "/v1/caller", 401, "the session has ended")
		w.wantGet(jwt, "/v1/caller", 200, "")
	})
}

// changingReader is a request body that changes the metadata before it yields its content.
type changingReader struct {
	io.Reader
	change func()
}

func (r changingReader) Read(p []byte) (int, error) {
	r.change()
	return r.Reader.Read(p)
}

func TestP3LabelIsRemovedDuringASlowBody(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		jwt := w.startProvider().IDToken(oidctest.Bob)
		w.setTeam("acme", "shop")
		w.setRule("shop", "groups=shop", "read-write", "team=shop")
		body := changingReader{strings.NewReader(`{"command":"FLUSHALL"}`), func() { w.setTeam("acme", "other") }}
		r, out := httptest.NewRequest(http.MethodPost, "http://localhost/v1/namespaces/acme/commands", body), httptest.NewRecorder()
		r.Header = http.Header{"Authorization": {"Bearer " + jwt}, "Content-Type": {"application/json"}}
		if w.handler.ServeHTTP(out, r); out.Code != http.StatusForbidden {
			t.Errorf("%d %s", out.Code, out.Body)
		}
	})
}

func TestPersonIsDescribed(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		p := w.startProvider()
		for namespace, team := range map[string]string{"b": "shop", "a": "shop", "c": "blog", "default": "shop", "secret": "other"} {
			w.setTeam(namespace, team)
		}
		w.setRule("own", "groups=shop", "owner", "team=shop")
		w.setRule("read", "groups=staff", "read-only", "team=shop")
		w.setRule("write", "groups=staff", "read-write", "team=blog")
		w.setRule("others", "groups=admins", "admin")
		session, err := w.signInAs(p, oidctest.Bob)
		if life := time.Until(session.ExpiresAt); err != nil || life > time.Hour || life < 30*time.Minute {
			t.Fatalf("%+v, %v", session, err)
		}
		bob := w.clientFor(session.Token)
		caller, err := bob.Caller(t.Context(), "")
		if got := fmt.Sprint(caller.Person.Name, caller.Person.Rules, caller.Person.Namespaces, caller.Operations); err != nil ||
			got != "bob@example.com[own read write] [{a owner} {b owner} {c read-write}] [get-caller]" || !caller.Person.ExpiresAt.Equal(session.ExpiresAt) {
			t.Errorf("%s, %v", got, err)
		}
		if n, err := bob.Namespace(t.Context(), "a"); err != nil || n.Labels != nil || n.Group != 0 {
			t.Errorf("a person without a cluster role sees %+v, %v", n, err)
		}
		if _, err := bob.CreateToken(t.Context(), "a", adminapi.CreateToken{Role: "owner"}); codeOf(err) != adminapi.CodeForbidden {
			t.Errorf("an owner's token that outlives the session: %v", err)
		}
		var sent *atollpb.AccessRequest
		w.lost.access = func(r *atollpb.AccessRequest) (bool, error) { sent = r; return true, nil }
		if _, err := bob.RunCommand(t.Context(), "c", adminapi.RunCommand{Command: "FLUSHALL"}); err != nil || !sent.SignedIn || !sent.Tenant || !sent.MayWrite || sent.TokenId != "user:bob@example.com" {
			t.Errorf("%v, %v", sent, err)
		}
		if _, err := w.clientFor(w.sessionOf(p, oidctest.Ada)).RunCommand(t.Context(), "c", adminapi.RunCommand{Command: "PING"}); err != nil || sent.Tenant {
			t.Errorf("as an admin: %v, %v", sent, err)
		}

		for i := range personNamespacesMax {
			w.must(&raftfsm.CreateNamespace{Name: fmt.Sprint("n", i), Labels: []raftfsm.SetLabel{{Key: "team", Value: "blog"}}})
		}
		if caller, err := bob.Caller(t.Context(), ""); err != nil || len(caller.Person.Namespaces) != personNamespacesMax || !caller.Person.MoreNamespaces {
			t.Errorf("%d namespaces, %v", len(caller.Person.Namespaces), err)
		}
	})
}

// Two people with one name share neither the outcome of an Idempotency-Key nor the secret that is derived from it.
func TestPeopleWithTheSameName(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		p := w.startProvider()
		w.setTeam("acme", "shop")
		w.setRule("see", "groups=shop", "viewer")
		w.setRule("own", "groups=shop", "owner", "team=shop")
		create := func(subject string) (string, error) {
			out, err := w.clientFor(p.Token(oidctest.Claims{"sub": subject, "email": "root@n1", "groups": "shop"})).
				CreateToken(t.Context(), "acme", adminapi.CreateToken{}, adminapi.WithIdempotencyKey("0123456789abcdef"))
			return out.Token.Secret, err
		}
		first, err := create("one")
		if again, _ := create("one"); err != nil || first == "" || again != first {
			t.Errorf("a retry got %q after %q, %v", again, first, err)
		}
		if _, err := create("two"); codeOf(err) != adminapi.CodeRequestReused {
			t.Errorf("another person with that key: %v", err)
		}
		posing, err := w.client.CreateToken(t.Context(), "default", adminapi.CreateToken{Role: "operator", Label: "user:root@n1"})
		if err != nil || errorOf(w.clientFor(posing.Token.Secret).CreateToken(t.Context(), "acme", adminapi.CreateToken{})) != nil {
			t.Fatal("no change by a token with a person's name as its label", err)
		}
		// The name looks like the token root on the node n1.
		for actor, want := range map[string]int{"user:root@n1": 1, "root@n1": 1, "root": 1, "n1": 0, "user:root": 0} {
			if records, err := w.client.Audit(t.Context(), adminapi.AuditFilter{Actor: actor}); err != nil || len(records) != want {
				t.Errorf("%s has %d records, want %d: %v", actor, len(records), want, err)
			}
		}
	})
}

func TestP9PersonRate(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w, now := newWorld(t), time.Now()
		p := w.startProvider()
		w.setRule("shop", "groups=shop", "read-only", "team=shop")
		w.setRule("admins", "groups=admins", "viewer")
		h := w.handlerWith(w, func() time.Time { return now })
		for _, c := range []struct {
			bearer string
			reads  int
		}{
			{w.sessionOf(p, oidctest.Bob), tenantBurst}, {w.sessionOf(p, oidctest.Bob), 0}, {w.sessionOf(p, oidctest.Busy), tenantBurst},
			{w.sessionOf(p, oidctest.Ada), tenantBurst + 1}, {p.IDToken(oidctest.Nobody), 0},
		} {
			w.reads = 0
			for range tenantBurst + 1 {
				serveAs(h, c.bearer, http.MethodGet, "/v1/caller")
			}
			if w.reads != c.reads {
				t.Errorf("%d linearizable reads, want %d", w.reads, c.reads)
			}
		}
	})
}

func TestBadSignIns(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		other := oidctest.StartRSAStandInOn(t, hosttest.Machine())
		w.wantGet(other.Token(oidctest.Claims{"pad": strings.Repeat("x", 500)}), "/v1/caller", 401, "sign-in is off")
		if _, err := w.signInAs(other, oidctest.Bob); codeOf(err) != adminapi.CodePrecondition {
			t.Errorf("while sign-in is off: %v", err)
		}
		p := w.startProvider()
		w.setRule("shop", "groups=shop", "viewer")
		w.setRule("mail", "email="+oidctest.Unverified, "admin")
		w.wantGet(p.IDToken(oidctest.Busy), "/v1/caller", 200, "busy@example.com")
		for text, bearer := range map[string]string{
			"its audience": p.Token(oidctest.Claims{"aud": "other"}), "different provider": other.Token(), "it expired": p.Token(oidctest.Claims{"exp": 1}),
			"is damaged": w.sessionOf(p, oidctest.Bob) + "AAAA", "the maximum is 15360": p.Token(oidctest.Claims{"pad": strings.Repeat("x", adminapi.BearerBytesMax)}),
		} {
			w.serve(0) // without the delay after earlier failures
			w.wantGet(bearer, "/v1/caller", 401, text)
		}
		for email, text := range map[string]string{
			oidctest.Ada: `matches ada@example.com: `, oidctest.Unverified: "it is not verified", oidctest.Hostile: `groups="<script>alert(1)</script>\x1b[2J\u202e"`,
		} {
			if _, err := w.signInAs(p, email); codeOf(err) != adminapi.CodeForbidden || !strings.Contains(err.Error(), text) {
				t.Errorf("%s: %v", email, err)
			}
		}

		// Data nodes have the token key, so it must not be enough to make a session.
		forged, _ := w.signIn.Seal(w.signIn.NewSession(signin.Person{Name: "x"}, w.State().Cluster().SignInRules), w.State().Cluster().TokenKey)
		w.wantGet(forged, "/v1/caller", 401, "is damaged")
	})
}

func TestTokensAndSessionsWorkWhileTheProviderHangs(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		p := w.startProvider()
		w.setRule("shop", "groups=shop", "viewer")
		session := w.sessionOf(p, oidctest.Bob)
		const likeJWT = "eyJchosen.by.a-user"
		w.must(&raftfsm.CreateToken{NamespaceID: w.State().Cluster().DefaultNamespaceId, Token: raftfsm.NewToken{
			ID: "odd", Hash: consensus.HashSecret(w.State().Cluster().TokenKey, likeJWT), Role: atollpb.Role_ROLE_VIEWER,
		}})
		arrived, release := make(chan struct{}, 1), make(chan struct{})
		p.Intercept(func(out http.ResponseWriter, _ *http.Request) bool {
			arrived <- struct{}{}
			<-release
			out.WriteHeader(http.StatusBadGateway)
			return true
		})
		p.RotateKey()
		waiting := make(chan error)
		go func() {
			_, err := w.clientFor(p.Token()).Caller(context.Background(), "")
			waiting <- err
		}()
		<-arrived
		for _, bearer := range []string{adminSecret, session, likeJWT} {
			w.wantGet(bearer, "/v1/namespaces", 200, "")
		}
		close(release)
		if err := <-waiting; codeOf(err) != adminapi.CodeUnavailable || !strings.Contains(err.Error(), "own tokens still work") {
			t.Errorf("a token with a new key: %v", err)
		}
	})
}

func TestSignInRulesThroughTheAPI(t *testing.T) {
	simulate(t, func(t *testing.T) {
		rule := adminapi.SignInRule{Name: "a", Claims: map[string]string{"https://example.com/Roles": "x"}, Role: "owner", NamespaceLabels: map[string]string{"example.com/team-id": "7"}}
		if _, err := newWorldOf(t, 3).client.SetSignInRule(t.Context(), rule); codeOf(err) != adminapi.CodeUpgradePending {
			t.Errorf("during an upgrade: %v", err)
		}
		w := newWorld(t)
		_, err := w.client.SetSignInRule(t.Context(), rule)
		list, listErr := w.client.SignInRules(t.Context())
		if err := cmp.Or(err, listErr); err != nil || fmt.Sprint(list.Rules) != fmt.Sprint([]adminapi.SignInRule{rule}) || list.Issuer != "" {
			t.Errorf("%+v, %v", list, err)
		}
		rule.Claims = map[string]string{"secret": adminSecret}
		if _, err := w.client.SetSignInRule(t.Context(), rule); codeOf(err) != adminapi.CodeInvalid {
			t.Errorf("a secret as a claim: %v", err)
		}
	})
}
