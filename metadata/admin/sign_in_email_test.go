package admin

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/internal/testkit/oidctest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/metadata/internal/signin"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// offerUserInfo gives a provider a user info endpoint, which answers 429 if info is nil, and makes it announce some claims.
func offerUserInfo(p *oidctest.StandIn, info oidctest.Claims, announced ...string) {
	p.Intercept(func(out http.ResponseWriter, r *http.Request) bool {
		body := info
		if strings.HasSuffix(r.URL.Path, "/openid-configuration") {
			body = p.Discovery()
			body["userinfo_endpoint"] = p.Issuer + "/userinfo"
			body["claims_supported"] = announced
		} else if !strings.HasSuffix(r.URL.Path, "/userinfo") {
			return false
		}
		if body == nil {
			out.WriteHeader(http.StatusTooManyRequests)
		}
		return json.NewEncoder(out).Encode(body) == nil
	})
}

// restart serves the same metadata from a node that has learned nothing about the provider.
func (w *world) restart() {
	w.signIn, _ = signin.New(w.signIn.Config, time.Now)
	w.serve(time.Hour)
}

func (w *world) raiseToPersonFormat() {
	c := &raftfsm.RaiseFormat{Version: feature.PersonRecords.Format(), ClusterRevision: w.State().Cluster().ModifiedRevision}
	for n := range w.State().Nodes() {
		c.Nodes = append(c.Nodes, raftfsm.AskedOf(n))
	}
	w.must(c)
}

func (w *world) succeeds(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func adaRule() adminapi.SignInRule {
	return adminapi.SignInRule{Name: "ada", Claims: map[string]string{"email": oidctest.Ada}, Role: "admin"}
}

func TestEmailCountsOnlyIfVerified(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const denied, missing, verified = 0, 1, 2
		info := func(email string, value bool) oidctest.Claims {
			return oidctest.Claims{"sub": "subject-0", "email": email, "email_verified": value}
		}
		for _, rule := range sizetest.Sample(t, 1, []struct {
			name   string
			format uint64
			needs  int
		}{{"new", 5, verified}, {"new", 4, verified}, {"waived", 5, missing}, {"old", 5, verified}, {"old", 4, verified}, {"True", 5, verified}}) {
			w := newWorldOf(t, rule.format)
			p := w.startProvider()
			in := adaRule()
			var announced []string
			switch rule.name {
			case "waived":
				in.AllowUnverifiedEmail = true
			case "True":
				in.Claims["email_verified"] = "True"
			case "old":
				w.setRule("ada", "email="+oidctest.Ada, "admin")
				announced = []string{"email_verified"}
			}
			w.succeeds(errorOf(w.client.SetSignInRule(t.Context(), in)))
			for _, c := range []struct {
				inToken        any
				info           oidctest.Claims
				signIn, bearer int
			}{
				{nil, nil, missing, missing}, {true, nil, verified, verified}, {"true", nil, verified, verified}, {"True", nil, verified, verified},
				{false, nil, denied, denied}, {"False", nil, denied, denied}, {0, nil, denied, denied}, {[]bool{true, false}, nil, denied, denied},
				{nil, info(oidctest.Ada, true), verified, missing}, {nil, info(oidctest.Ada, false), denied, missing},
				{nil, info(oidctest.Bob, true), missing, missing}, {true, info(oidctest.Ada, false), denied, verified}, {false, info(oidctest.Ada, true), denied, denied},
			} {
				w.restart()
				offerUserInfo(p, c.info, announced...)
				p.ChangeClaims(oidctest.Claims{"email_verified": c.inToken})
				check := func(way string, has int, err error) {
					if has >= rule.needs && err != nil || has < rule.needs && codeOf(err) != adminapi.CodeForbidden {
						t.Errorf("%s under the rule %v with %v: %v", way, rule, c, err)
					}
				}
				check("a bearer token", c.bearer, errorOf(w.clientFor(p.IDToken(oidctest.Ada)).Caller(t.Context(), "")))
				check("a sign-in", c.signIn, errorOf(w.signInAs(p, oidctest.Ada)))
			}
		}
	})
}

func TestOldEmailRuleFailsClosedOnceTheClaimWasSent(t *testing.T) {
	simulate(t, func(t *testing.T) {
		for _, inUserInfo := range []bool{false, true} {
			w := newWorldOf(t, 4)
			p := w.startProvider()
			w.setRule("ada", "email="+oidctest.Ada, "admin")
			w.raiseToPersonFormat()
			w.succeeds(errorOf(w.client.SetSignInRule(t.Context(), adaRule()))) // Repeating a rule doesn't make it new.
			offerUserInfo(p, nil)
			p.ChangeClaims(oidctest.Claims{"email_verified": nil})
			session, jwt := w.sessionOf(p, oidctest.Ada), p.IDToken(oidctest.Ada)
			w.wantGet(p.Token(oidctest.Claims{"email_verified": true, "aud": "other"}), "/v1/caller", 401, "")
			w.wantGet(jwt, "/v1/sign-in-rules", 200, "the sign-in rule ada accepts an unverified address")

			if inUserInfo {
				offerUserInfo(p, oidctest.Claims{"sub": "subject-1", "email_verified": false})
				if _, err := w.signInAs(p, oidctest.Bob); codeOf(err) != adminapi.CodeForbidden {
					t.Fatal(err)
				}
			} else {
				w.wantGet(p.Token(oidctest.Claims{"email_verified": true}), "/v1/caller", 403, "")
			}
			w.restart()
			w.wantGet(jwt, "/v1/caller", 403, "email_verified is missing")
			w.wantGet(session, "/v1/caller", 401, "the session has ended")
			w.wantGet(adminSecret, "/v1/sign-in-rules", 200, "no longer accepts")
		}
	})
}

func TestBadEmailRules(t *testing.T) {
	simulate(t, func(t *testing.T) {
		w := newWorldOf(t, 4)
		for text, rule := range map[string]adminapi.SignInRule{
			"true or false":       {Claims: map[string]string{"email_verified": "yes"}},
			"has the claim email": {Claims: map[string]string{"groups": "a"}, AllowUnverifiedEmail: true},
			"format version 5":    {Claims: adaRule().Claims, AllowUnverifiedEmail: true},
		} {
			rule.Name, rule.Role = "a", "viewer"
			if _, err := w.client.SetSignInRule(t.Context(), rule); err == nil || !strings.Contains(err.Error(), text) {
				t.Errorf("got %v, want %q", err, text)
			}
		}
	})
}
