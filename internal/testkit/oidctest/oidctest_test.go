package oidctest

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"
)

// TestStandInAsDex takes both providers through good and bad sign-ins, and compares what a client sees.
func TestStandInAsDex(t *testing.T) {
	want := observe(t, StartDex(t))
	standIn := StartStandIn(t)
	got := observe(t, standIn.Provider)
	for _, name := range slices.Sorted(maps.Keys(want)) {
		if t.Logf("%s: %.150s", name, want[name]); got[name] != want[name] {
			t.Errorf("%s: the stand-in has\n%s\nand Dex\n%s", name, got[name], want[name])
		}
	}
}

func observe(t *testing.T, p *Provider) map[string]string {
	defer http.DefaultClient.CloseIdleConnections()
	seen := map[string]string{}
	described, err := oidc.NewProvider(t.Context(), p.Issuer)
	p.must(err)
	var configuration Claims
	p.must(described.Claims(&configuration))
	for name := range (&StandIn{Provider: p}).Discovery() {
		seen["configuration "+name] = strings.ReplaceAll(fmt.Sprint(configuration[name]), p.Issuer, "ISSUER")
	}

	// signIn describes the outcome of a flow. change may alter the client before the login and again before the exchange.
	signIn := func(email string, change func(c *oauth2.Config, verifier *string, exchanging bool)) string {
		c, verifier := p.oauth(), oauth2.GenerateVerifier()
		c.Scopes = append(c.Scopes, "profile")
		change(c, &verifier, false)
		back := p.LogIn(c.AuthCodeURL("the state", oauth2.S256ChallengeOption(verifier), oidc.Nonce("the nonce")), email)
		if back == nil {
			return "stays at the provider"
		}
		var outcome strings.Builder
		fmt.Fprintf(&outcome, "state %q, error %q", back.Query().Get("state"), back.Query().Get("error"))
		change(c, &verifier, true)
		for range 2 { // The second exchange reuses the code.
			reply, err := c.Exchange(t.Context(), back.Query().Get("code"), oauth2.VerifierOption(verifier))
			if refusal, ok := errors.AsType[*oauth2.RetrieveError](err); ok && back.Query().Has("code") {
				fmt.Fprintf(&outcome, "; %d %s", refusal.Response.StatusCode, refusal.ErrorCode)
			} else if err == nil {
				outcome.WriteString("; " + describeToken(t, described, reply))
			}
		}
		return outcome.String()
	}
	for _, u := range append(users(), user{email: "unknown@example.com"}) {
		seen[u.email] = signIn(u.email, func(*oauth2.Config, *string, bool) {})
	}
	for name, change := range map[string]func(*oauth2.Config){
		"few scopes":         func(c *oauth2.Config) { c.Scopes = []string{"openid"} },
		"no scope openid":    func(c *oauth2.Config) { c.Scopes = []string{"email"} },
		"wrong client":       func(c *oauth2.Config) { c.ClientID = "other" },
		"wrong redirect":     func(c *oauth2.Config) { c.RedirectURL = testRedirectURI + "2" },
		"wrong secret":       func(c *oauth2.Config) { c.ClientSecret = "other" },
		"secret in the body": func(c *oauth2.Config) { c.Endpoint.AuthStyle = oauth2.AuthStyleInParams },
	} {
		seen[name] = signIn(Bob, func(c *oauth2.Config, _ *string, _ bool) { change(c) })
		seen[name+" in the exchange"] = signIn(Bob, func(c *oauth2.Config, _ *string, exchanging bool) {
			if exchanging {
				change(c)
			}
		})
	}
	seen["wrong verifier"] = signIn(Bob, func(_ *oauth2.Config, verifier *string, _ bool) { *verifier = oauth2.GenerateVerifier() })
	return seen
}

// describeToken verifies an ID token, and returns the claims that are the same in each run.
func describeToken(t *testing.T, described *oidc.Provider, reply *oauth2.Token) string {
	token, err := described.Verifier(&oidc.Config{ClientID: ClientID}).Verify(t.Context(), reply.Extra("id_token").(string))
	var claims Claims
	if err == nil {
		err = token.Claims(&claims)
	}
	if err != nil || token.Subject == "" {
		t.Fatalf("%+v, %v", token, err)
	}
	for _, name := range []string{"iss", "sub", "iat", "exp", "auth_time", "jti", "at_hash", "c_hash"} {
		delete(claims, name)
	}
	text, _ := json.Marshal(claims)
	return fmt.Sprintf("%s for %.0f hours", text, token.Expiry.Sub(token.IssuedAt).Hours())
}
