// Package oidctest starts OpenID Connect providers for tests: a stand-in, or Dex if ATOLL_DEX names its program. Both know
// the same client and the same users, and have the same login form. TestStandInAsDex compares them.
package oidctest

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"testing"

	"golang.org/x/oauth2"

	"github.com/atolldb/atoll/internal/host/machine"
)

// Atoll's confidential client, and the password of every user.
const (
	ClientID     = "atoll"
	ClientSecret = "the-secret-of-the-client"
	Password     = "test-password"
)

// The users' email addresses, with which they log in.
const (
	Ada        = "ada@example.com"        // In the group admins.
	Bob        = "bob@example.com"        // In the groups shop and staff.
	Busy       = "busy@example.com"       // In shop and 200 other groups.
	Nobody     = "nobody@example.com"     // In no group.
	Unverified = "unverified@example.com" // The address is not verified.
	// Hostile has markup and a quote in the address, and is in the group Markup.
	Hostile = `"><img/src=x/onerror=alert(1)>@example.com`
	// Markup would run in a page, and would clear a terminal.
	Markup = "<script>alert(1)</script>\x1b[2J\u202e"
)

// testRedirectURI is registered for Provider.IDToken. Nothing is ever sent there.
const testRedirectURI = "http://127.0.0.1/never-visited"

type user struct {
	email  string
	groups []string
}

func users() []user {
	many := []string{"shop"}
	for i := range 200 {
		many = append(many, fmt.Sprintf("00000000-0000-4000-8000-%012d", i))
	}
	return []user{{Ada, []string{"admins"}}, {Bob, []string{"shop", "staff"}}, {Busy, many}, {Nobody, nil}, {Unverified, nil}, {Hostile, []string{Markup}}}
}

// Provider is a running provider.
type Provider struct {
	Issuer  string
	t       testing.TB
	machine machine.Machine // The browser of LogIn runs there.
}

// Start starts Dex if ATOLL_DEX is set, and the stand-in otherwise. The client may use these redirect addresses.
func Start(t testing.TB, redirectURIs ...string) *Provider {
	if os.Getenv("ATOLL_DEX") != "" {
		return StartDex(t, redirectURIs...)
	}
	standIn := StartStandIn(t, redirectURIs...)
	standIn.OfferDeviceFlow() // Dex announces it too.
	return standIn.Provider
}

// Flags returns the flags with which a metadata node uses the provider.
func (p *Provider) Flags() []string {
	return []string{"--oidc-issuer", p.Issuer, "--oidc-client-id", ClientID, "--oidc-client-secret", ClientSecret}
}

func (p *Provider) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

// LogIn opens an address of the provider as a browser would, and submits the login form. It returns the address outside of
// the provider to which the browser is sent, without going there, or nil if the provider shows a page instead.
func (p *Provider) LogIn(authURL, email string) *url.URL {
	p.t.Helper()
	transport := &http.Transport{DialContext: p.machine.Dial, DisableKeepAlives: true}
	client := &http.Client{Transport: transport, CheckRedirect: func(r *http.Request, _ []*http.Request) error {
		if !strings.HasPrefix(r.URL.String(), p.Issuer+"/") {
			return http.ErrUseLastResponse
		}
		return nil
	}}
	finish := func(response *http.Response, err error) *http.Response {
		p.must(err)
		_, _ = io.Copy(io.Discard, response.Body)
		p.must(response.Body.Close())
		return response
	}
	page := finish(client.Get(authURL)) //nolint:bodyclose // finish closes it.
	if page.StatusCode == http.StatusOK {
		page = finish(client.PostForm(page.Request.URL.String(), url.Values{"login": {email}, "password": {Password}})) //nolint:bodyclose // as above
	}
	to, _ := page.Location() // Nil without a redirect.
	return to
}

// oauth returns the configuration of a client of the provider.
func (p *Provider) oauth() *oauth2.Config {
	return &oauth2.Config{
		ClientID: ClientID, ClientSecret: ClientSecret, RedirectURL: testRedirectURI, Scopes: []string{"openid", "email", "groups"},
		Endpoint: oauth2.Endpoint{AuthURL: p.Issuer + "/auth", TokenURL: p.Issuer + "/token", AuthStyle: oauth2.AuthStyleInHeader},
	}
}

// IDToken returns a user's ID token, which was got without Atoll, as a CI job's is.
func (p *Provider) IDToken(email string) string {
	p.t.Helper()
	c := p.oauth()
	reply, err := c.Exchange(p.t.Context(), p.LogIn(c.AuthCodeURL("state"), email).Query().Get("code"))
	p.must(err)
	http.DefaultClient.CloseIdleConnections()
	jwt, _ := reply.Extra("id_token").(string)
	return jwt
}
