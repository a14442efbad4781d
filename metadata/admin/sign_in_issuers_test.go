package admin

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/access/clitoken"
	"github.com/atolldb/atoll/internal/testkit/oidctest"
	"github.com/atolldb/atoll/metadata/internal/hosttest"
	"github.com/atolldb/atoll/metadata/internal/signin"
	"github.com/atolldb/atoll/rpc/adminapi"
)

type testIssuer struct {
	*oidctest.StandIn
	name, prefix string
}

// startIssuers starts the default issuer and two named ones. They have the same key, client and users, so only the claim iss differs.
func (w *world) startIssuers() []testIssuer {
	all := []testIssuer{{StandIn: w.startProvider()}}
	for _, name := range []string{"a", "b"} {
		standIn := oidctest.StartRSAStandInOn(w.t, hosttest.Machine(), testRedirectURI+"/"+name)
		config := w.signIn.Config
		config.Name, config.Issuer = name, standIn.Issuer
		provider, err := signin.New(config, time.Now)
		w.succeeds(err)
		w.issuers = append(w.issuers, provider)
		all = append(all, testIssuer{standIn, name, name + "~"})
	}
	for _, issuer := range all {
		issuer.OfferDeviceFlow()
	}
	w.serve(time.Hour)
	return all
}

func (w *world) setRuleOf(issuer string) error {
	rule := adminapi.SignInRule{Name: "of-" + issuer, Issuer: issuer, Claims: map[string]string{"groups": "shop"}, Role: "operator"}
	return errorOf(w.client.SetSignInRule(w.t.Context(), rule))
}

func (i testIssuer) bobsToken() string {
	return i.Token(oidctest.Claims{"sub": "subject-1", "email": oidctest.Bob, "groups": "shop"})
}

func (w *world) bobsCode(issuer testIssuer) adminapi.FinishSignIn {
	begun, err := w.client.BeginSignIn(w.t.Context(), adminapi.BeginSignIn{RedirectURI: testRedirectURI, State: "0123456789abcdef", Issuer: issuer.name})
	w.succeeds(err)
	code := adminapi.QueryOfCallback(issuer.LogIn(begun.URL, oidctest.Bob)).Get("code")
	return adminapi.FinishSignIn{Code: code, RedirectURI: begun.RedirectURI, Verifier: begun.Verifier}
}

// bobsBearers returns a session of each flow, and then a token of the provider.
func (w *world) bobsBearers(issuer testIssuer) []string {
	ctx := w.t.Context()
	session, err := w.client.FinishSignIn(ctx, w.bobsCode(issuer))
	w.succeeds(err)
	begun, err := w.client.BeginDeviceSignIn(ctx, adminapi.BeginDeviceSignIn{Issuer: issuer.name})
	w.succeeds(err)
	issuer.LogIn(begun.URL, oidctest.Bob)
	polled, err := w.client.PollDeviceSignIn(ctx, adminapi.PollDeviceSignIn{Issuer: begun.Issuer, DeviceCode: begun.DeviceCode})
	w.succeeds(err)
	return []string{session.Token, polled.Session.Token, issuer.bobsToken()}
}

func (w *world) wantProblem(err error, code, text string) {
	w.t.Helper()
	if codeOf(err) != code || !strings.Contains(fmt.Sprint(err), text) {
		w.t.Errorf("got %v, want %s with %q", err, code, text)
	}
}

func TestP6RulesMatchOnlyTheirIssuer(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		issuers := w.startIssuers()
		for _, issuer := range issuers {
			w.wantGet(issuer.bobsToken(), "/v1/caller", 403, "no sign-in rule matches "+issuer.prefix+oidctest.Bob)
			w.succeeds(w.setRuleOf(issuer.name))
			issuer.RotateKey()
		}
		for _, issuer := range issuers {
			for _, bearer := range w.bobsBearers(issuer) {
				w.wantGet(bearer, "/v1/caller", 200, `"rules":["of-`+issuer.name+`"]`)
			}
			for _, other := range issuers {
				if other == issuer {
					continue
				}
				w.serve(time.Hour) // This forgets the failures, which would delay the next answers.
				w.wantGet(other.Token(oidctest.Claims{"iss": issuer.Issuer, "groups": "shop"}), "/v1/caller", 401, "its signature")
				mixed := w.bobsCode(issuer)
				mixed.Code = w.bobsCode(other).Code
				w.wantProblem(errorOf(w.client.FinishSignIn(t.Context(), mixed)), adminapi.CodeUnauthorized, "from another issuer")
			}
		}
	})
}

// Bob has the same name and sub at each issuer. Whatever ends his access at one leaves the others alone.
func TestP6IssuersHaveSeparatePeople(t *testing.T) {
	simulate(t, func(t *testing.T) {
		for _, way := range []string{"logout", "rule", oidctest.Bob, "subject-1"} {
			for target := range 2 {
				w := newWorld(t)
				w.setTeam("acme", "shop")
				issuers := w.startIssuers()
				bearers := make([][]string, len(issuers))
				for i, issuer := range issuers {
					w.succeeds(w.setRuleOf(issuer.name))
					bearers[i] = w.bobsBearers(issuer)
					if way == "logout" {
						bearers[i] = bearers[i][:1]
					}
					for _, bearer := range slices.Clone(bearers[i]) {
						temporary := adminapi.CreateToken{Label: clitoken.LabelCLI, ExpiresAt: new(time.Now().Add(time.Hour))}
						bearers[i] = append(bearers[i], w.tokenBy(bearer, "acme", temporary).Secret)
					}
				}
				name := issuers[target].prefix + oidctest.Bob
				audit := serveAs(w.handler, adminSecret, "GET", "/v1/audit?actor="+name).Body.String()
				created := len(bearers[target]) / 2
				if strings.Count(audit, `"actor":"user:`+name) != created || strings.Count(audit, `"actor":`) != created {
					t.Errorf("the audit of %s is %s", name, audit)
				}
				switch way {
				case "logout":
					w.succeeds(errorOf(w.client.EndSignIn(t.Context(), adminapi.EndSignIn{Token: bearers[target][0]})))
				case "rule":
					w.succeeds(errorOf(w.client.RemoveSignInRule(t.Context(), "of-"+issuers[target].name)))
				default:
					w.succeeds(errorOf(w.client.RevokePerson(t.Context(), issuers[target].prefix+way)))
				}
				for i := range issuers {
					for n, bearer := range bearers[i] {
						status := serveAs(w.handler, bearer, "GET", "/v1/caller").Code
						if (status == http.StatusOK) == (i == target) {
							t.Errorf("%s at issuer %d: bearer %d of issuer %d gets %d", way, target, n, i, status)
						}
					}
				}
			}
		}
	})
}

func TestUnknownIssuer(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		issuers := w.startIssuers()
		w.wantProblem(w.setRuleOf("c"), adminapi.CodeInvalid, `the issuer "c" is unknown`)
		w.succeeds(w.setRuleOf("a"))
		session := w.bobsBearers(issuers[1])[0]

		// The name is given to another URL, and the other issuers are removed.
		config := w.issuers[1].Config
		config.Name = "a"
		renamed, err := signin.New(config, time.Now)
		w.succeeds(err)
		w.signIn, w.issuers = nil, signin.Issuers{renamed}
		w.serve(time.Hour)
		w.wantGet(session, "/v1/caller", 401, "another cluster, provider")
		w.wantGet(issuers[2].bobsToken(), "/v1/caller", 403, "atoll access set --issuer a")
		w.wantGet(adminSecret, "/v1/sign-in-rules", 200, "of-a has no effect, because it belongs to "+issuers[1].Issuer)
		w.wantProblem(w.setRuleOf(""), adminapi.CodeInvalid, "an issuer must be given")
		w.wantGet(issuers[0].bobsToken(), "/v1/caller", 401, issuers[0].Issuer)
		if n := issuers[0].Requests.Load(); n != 0 {
			t.Errorf("an unknown issuer has had %d requests", n)
		}
	})
}

func TestIssuerThatHangsDoesntAffectOthers(t *testing.T) {
	simulate(t, func(t *testing.T) {
		for down := range 2 {
			w := newWorld(t)
			issuers := w.startIssuers()
			asked, release := make(chan struct{}), make(chan struct{})
			issuers[down].Intercept(func(out http.ResponseWriter, _ *http.Request) bool {
				close(asked)
				<-release
				out.WriteHeader(http.StatusBadGateway)
				return true
			})
			var waiting sync.WaitGroup
			waiting.Go(func() { w.wantGet(issuers[down].bobsToken(), "/v1/caller", 503, "502") })
			<-asked
			other := issuers[1-down]
			w.succeeds(w.setRuleOf(other.name))
			for _, bearer := range w.bobsBearers(other) {
				w.wantGet(bearer, "/v1/caller", 200, "")
			}
			close(release)
			waiting.Wait()
		}
	})
}

func TestNamedIssuersWaitForTheUpgrade(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorldOf(t, 4)
		issuers := w.startIssuers()
		w.succeeds(w.setRuleOf(""))
		w.wantProblem(w.setRuleOf("a"), adminapi.CodeUpgradePending, "format version 5")
		old := w.bobsBearers(issuers[0])
		w.raiseToPersonFormat()
		w.wantGet(issuers[1].bobsToken(), "/v1/caller", 403, "")
		w.succeeds(w.setRuleOf("a"))
		w.succeeds(w.setRuleOf(""))
		for _, bearer := range old {
			w.wantGet(bearer, "/v1/caller", 200, `"rules":["of-"]`)
		}
	})
}

func TestTokenOfAnotherClientNeedsARuleForThatClient(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorld(t)
		job := w.startProvider().Token(oidctest.Claims{"azp": "job", "roles": []string{"deploy"}})
		w.setRule("role", "roles=deploy", "admin")
		w.setRule("other", "azp=other", "admin")
		w.wantGet(job, "/v1/caller", 401, "no sign-in rule with the claim azp")
		w.setRule("job", "azp=job", "viewer")
		w.wantGet(job, "/v1/caller", 200, `"rules":["job"]`)
	})
}
