// Package signin is a metadata node's client of OpenID Connect providers. It verifies their tokens, carries out the
// authorization code flow and the device flow, and seals the sessions that result. Issuers keeps the providers apart.
//
// The nodes store nothing about a sign-in until it is finished, so each step may reach another node:
//
//  1. Begin returns the provider's URL and a PKCE verifier, which the client keeps. The nonce is a hash of the verifier,
//     so it needs no storage either. The client chooses the state, and checks it when the browser returns.
//  2. Finish exchanges the code and the verifier for an ID token and the user info. Only the node knows the client
//     secret, so a confidential client works for the command line too.
//  3. The admin API matches the claims against the sign-in rules, and seals a Session that lists the matching rules. A
//     session has no claims, so its size doesn't depend on the number of a person's groups, and it works while the
//     provider is down.
//
// The provider is asked only when a request needs it, and never at the start. Every call has a timeout and a size
// limit. Anybody can send a forged token or code, so the rate and the concurrency of the calls are limited as well.
package signin

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"sync/atomic"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"
	"golang.org/x/oauth2"
	"golang.org/x/time/rate"

	"github.com/atolldb/atoll/internal/host/machine"
)

// ErrUnavailable means that the provider could not be asked, or that its answer can't be used. Every other error of
// Verify and Finish means that the token or the code is not valid.
var ErrUnavailable = errors.New("the identity provider is unavailable")

// The limits on the codes that one node exchanges.
const (
	exchangesMax       = 16 // at once
	exchangesPerSecond = 20
	exchangeBurst      = 100
)

// clockLeadMax is how far in the future a bearer token may be dated.
const clockLeadMax = time.Minute

// Config describes the provider, and Atoll as its client.
type Config struct {
	Issuer       string          // The provider's URL, exactly as in its tokens. Empty turns sign-in off.
	Name         string          // Empty for the default issuer, to which the rules without an issuer belong.
	ClientID     string          // Empty if the provider only issues bearer tokens.
	ClientSecret string          // Empty for a public client.
	Scopes       []string        // Empty: email, profile, and groups if the provider lists that scope. openid is always added.
	Audiences    []string        // The audiences that a bearer token may have instead of ClientID.
	NameClaim    string          // The claim that names a person. The claim sub is used for a token without it.
	TLS          *tls.Config     // Nil trusts the system's CAs.
	Machine      machine.Machine // The computer from which the provider is called.
	SessionLife  time.Duration   // How long a sign-in lasts.
	Timeout      time.Duration   // Bounds each step that calls the provider.

	UntilExpiry        bool   // A bearer token is accepted until it expires, even if it is older than SessionLife.
	KeysFile           string // A JSON Web Key Set that replaces discovery. Like the next file, it is read again at each fetch.
	DiscoveryTokenFile string // A bearer token for the requests for the provider's configuration and keys.
}

// OffersSignIn reports whether people can get a session from the provider.
func (c Config) OffersSignIn() bool { return c.ClientID != "" && c.KeysFile == "" }

// CheckIssuer returns an error if the issuer is set, and neither has TLS nor is on a loopback address.
func (c Config) CheckIssuer() error {
	if c.Issuer == "" {
		return nil
	}
	return checkURL(c.Issuer)
}

// checkURL returns an error unless a URL has TLS, or its host is a loopback address.
func checkURL(text string) error {
	u, err := url.Parse(text)
	if err != nil || u.Host == "" || u.Scheme != "https" && (u.Scheme != "http" || !isLoopback(u)) {
		return fmt.Errorf("%.200q is not an https URL: without TLS, the provider must be on a loopback address", text)
	}
	return nil
}

func isLoopback(u *url.URL) bool {
	ip, _ := netip.ParseAddr(u.Hostname()) // The zero Addr is not a loopback address.
	return u.Hostname() == "localhost" || ip.IsLoopback()
}

// Provider is the client of one provider. It is safe for concurrent use, and has no goroutine of its own.
type Provider struct {
	Config
	now    func() time.Time
	client *http.Client

	known     atomic.Pointer[discovery] // Nil until the first fetch has succeeded.
	fetching  chan struct{}             // A lock whose waiters can give up. It guards fetchErr.
	fetchErr  error                     // The outcome of the last fetch.
	fetchRate *rate.Limiter
	failedMs  atomic.Int64 // When a fetch last failed, in Unix milliseconds.

	verifies   atomic.Bool // The provider has announced or sent VerifiedClaim since this node started.
	clockLeads atomic.Bool // It has sent a token from the future since then.

	exchanges    chan struct{} // Semaphore.
	exchangeRate *rate.Limiter
}

// New returns the client of a provider, without calling it. It returns nil if sign-in is off.
func New(c Config, now func() time.Time) (*Provider, error) {
	if err := c.CheckIssuer(); err != nil || c.Issuer == "" {
		return nil, err
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: c.TLS, DisableKeepAlives: true, MaxResponseHeaderBytes: responseBytesMax}
	transport.DialContext = c.Machine.Dial
	transport.ForceAttemptHTTP2 = c.TLS == nil // As without a DialContext.
	if !c.Machine.IsReal() {
		transport.Proxy = nil
	}
	return &Provider{
		Config: c, now: now,
		client: &http.Client{
			Transport:     boundedTransport{transport},
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }, // A redirect could leave TLS.
		},
		fetching: make(chan struct{}, 1), fetchRate: rate.NewLimiter(rate.Every(fetchEvery), fetchBurst),
		exchanges: make(chan struct{}, exchangesMax), exchangeRate: rate.NewLimiter(exchangesPerSecond, exchangeBurst),
	}, nil
}

// Verify checks a bearer token of the provider: its signature, issuer, audience and times. Without UntilExpiry it lasts no
// longer than a session, or else a person could keep access with an ID token that is valid for a day.
func (p *Provider) Verify(ctx context.Context, jwt string) (*Identity, error) {
	token, claims, err := p.verify(ctx, jwt, p.Audiences)
	if err != nil {
		return nil, err
	}
	end := token.IssuedAt.Add(p.SessionLife)
	if p.UntilExpiry {
		end = token.Expiry
	}
	switch {
	case token.IssuedAt.IsZero():
		return nil, errors.New("it has no claim iat")
	case token.IssuedAt.Unix() > p.now().Add(clockLeadMax).Unix():
		return nil, fmt.Errorf("its claim iat is in the future, at %s: check the clocks of the provider and of this node", token.IssuedAt.UTC().Format(time.RFC3339))
	case !end.After(p.now()):
		return nil, fmt.Errorf("it was issued at %s, and oidc-session-life is %v: get a new one, or set until-expiry for its issuer in oidc-issuers", token.IssuedAt.UTC().Format(time.RFC3339), p.SessionLife)
	}
	identity := p.identityOf(token, claims)
	if !hasAudience(token, p.Audiences) {
		identity.ClientErr = p.checkClient(claims)
	}
	identity.IssuedMs = p.earliestIssue(token.IssuedAt).UnixMilli()
	identity.ExpiresMs = min(identity.ExpiresMs, end.UnixMilli())
	return identity, nil
}

// earliestIssue returns the earliest time, by this node's clock, at which a token with this claim iat may have been issued. A provider
// whose clock is ahead would otherwise date its tokens past the revocation that should end them.
func (p *Provider) earliestIssue(iat time.Time) time.Time {
	if iat.Sub(p.now()) > time.Second { // The claim may be rounded up.
		p.clockLeads.Store(true)
	}
	if p.clockLeads.Load() {
		return iat.Add(-clockLeadMax)
	}
	return iat
}

// algorithms are the signature algorithms with a public key. "none" and HMAC must never be among them.
func algorithms() []string {
	return []string{oidc.RS256, oidc.RS384, oidc.RS512, oidc.ES256, oidc.ES384, oidc.ES512, oidc.PS256, oidc.PS384, oidc.PS512, oidc.EdDSA}
}

// verify checks a token that is for Atoll's client, or for one of the other audiences, and returns it with its claims.
func (p *Provider) verify(ctx context.Context, jwt string, others []string) (*oidc.IDToken, claimValues, error) {
	claims, err := p.checkSignature(ctx, jwt)
	if err != nil {
		return nil, nil, err
	}
	config := &oidc.Config{SkipClientIDCheck: true, SupportedSigningAlgs: algorithms(), Now: p.now}
	token, err := oidc.NewVerifier(p.Issuer, &p.known.Load().keys, config).Verify(ctx, jwt)
	if expired, ok := errors.AsType[*oidc.TokenExpiredError](err); ok {
		return nil, nil, fmt.Errorf("it expired at %s", expired.Expiry.UTC().Format(time.RFC3339))
	}
	audiences := others
	if p.ClientID != "" {
		audiences = append([]string{p.ClientID}, others...)
	}
	switch {
	case err != nil:
		err = fmt.Errorf("%.500w", err)
	case token.Subject == "":
		err = errors.New("it has no claim sub")
	case !hasAudience(token, audiences):
		err = fmt.Errorf("its audience is %.200q, but must be one of %q", fmt.Sprint(token.Audience), audiences)
	}
	if err == nil {
		p.noteClaims(claims)
	}
	return token, claims, err
}

func hasAudience(token *oidc.IDToken, audiences []string) bool {
	return slices.ContainsFunc(token.Audience, func(a string) bool { return slices.Contains(audiences, a) })
}

// checkClient returns an error if a token was issued to another client than Atoll's.
func (p *Provider) checkClient(claims claimValues) error {
	if party := claims[clientClaim]; len(party) > 0 && party[0] != p.ClientID {
		return fmt.Errorf("it was issued to another client: its claim azp is %.200q, and not %q", party[0], p.ClientID)
	}
	return nil
}

// parseUnverified returns the payload of a token, and the issuer that it claims.
func parseUnverified(jwt string) (payload []byte, issuer string, err error) {
	var accepted []jose.SignatureAlgorithm
	for _, name := range algorithms() {
		accepted = append(accepted, jose.SignatureAlgorithm(name))
	}
	signed, err := jose.ParseSignedCompact(jwt, accepted)
	if err != nil {
		return nil, "", fmt.Errorf("it is not a JWT that is signed with a public-key algorithm: %.200w", err)
	}
	payload = signed.UnsafePayloadWithoutVerification()
	var from struct{ Iss string }
	_ = json.Unmarshal(payload, &from) // After an error the issuer is empty.
	return payload, from.Iss, nil
}

// hasIssuer reports whether a claim iss names the provider. Google may leave out the scheme.
func (p *Provider) hasIssuer(iss string) bool { return iss == p.Issuer || "https://"+iss == p.Issuer }

// checkSignature returns the claims of a token that one of the provider's keys has signed. It doesn't call the provider for a
// token that no key could make valid.
func (p *Provider) checkSignature(ctx context.Context, jwt string) (claimValues, error) {
	payload, issuer, err := parseUnverified(jwt)
	if err != nil {
		return nil, err
	}
	if !p.hasIssuer(issuer) {
		return nil, fmt.Errorf("it is from a different provider: its issuer is %.200q, and not %q", issuer, p.Issuer)
	}
	signedBy := func(d *discovery) bool {
		_, err := d.keys.VerifySignature(ctx, jwt)
		return err == nil
	}
	d, err := p.discover(ctx)
	if err == nil && !signedBy(d) { // The provider may have rotated its keys.
		if d, err = p.refetch(ctx, d); err == nil && !signedBy(d) {
			err = errors.New("its signature is not that of any of the provider's keys")
		}
	}
	if err != nil {
		return nil, err
	}
	return parseClaims(payload)
}

// Begin returns the URL at which a browser signs in, and the verifier that Finish needs. The provider then sends the
// browser to redirectURI, with a code and this state.
func (p *Provider) Begin(ctx context.Context, redirectURI, state string) (authURL, verifier string, err error) {
	d, err := p.discoverCodeFlow(ctx)
	if err != nil {
		return "", "", err
	}
	verifier = oauth2.GenerateVerifier()
	return p.oauth(d, redirectURI).AuthCodeURL(state, oauth2.S256ChallengeOption(verifier), oidc.Nonce(nonceOf(verifier))), verifier, nil
}

// nonceOf derives the nonce from the client's secret value, as OpenID Connect Core 1.0, section 15.5.2, suggests. A stolen
// code is then useless even if the provider ignores PKCE.
func nonceOf(verifier string) string { return oauth2.S256ChallengeFromVerifier("nonce " + verifier) }

// beginExchange applies the limits on exchanges. Unless it fails, the caller must call endExchange.
func (p *Provider) beginExchange() error {
	select {
	case p.exchanges <- struct{}{}:
	default:
		return fmt.Errorf("%w: %d sign-ins are waiting for it already", ErrUnavailable, exchangesMax)
	}
	if !p.exchangeRate.AllowN(p.now(), 1) {
		p.endExchange()
		return fmt.Errorf("%w: this node exchanges at most %d codes a second", ErrUnavailable, exchangesPerSecond)
	}
	return nil
}

func (p *Provider) endExchange() { <-p.exchanges }

// Finish exchanges a code for an ID token, and checks that token. redirectURI and verifier are those of Begin.
func (p *Provider) Finish(ctx context.Context, redirectURI, code, verifier string) (*Identity, error) {
	if err := p.beginExchange(); err != nil {
		return nil, err
	}
	defer p.endExchange()
	d, err := p.discoverCodeFlow(ctx)
	if err != nil {
		return nil, err
	}
	call, cancel := context.WithTimeout(oidc.ClientContext(ctx, p.client), p.Timeout)
	defer cancel()
	reply, err := p.oauth(d, redirectURI).Exchange(call, code, oauth2.VerifierOption(verifier))
	if refusal, ok := errors.AsType[*oauth2.RetrieveError](err); ok && refusal.ErrorCode != "" && refusal.Response.StatusCode < http.StatusInternalServerError {
		return nil, fmt.Errorf("the provider has refused the code: %.64s %.200q", refusal.ErrorCode, refusal.ErrorDescription)
	} else if err != nil {
		return nil, p.unavailable(err)
	}
	jwt, _ := reply.Extra("id_token").(string)
	return p.identify(call, d, grantedTokens{ID: jwt, Access: reply.AccessToken}, nonceOf(verifier))
}

// grantedTokens is the provider's answer at the end of a sign-in.
type grantedTokens struct {
	ID     string `json:"id_token"`
	Access string `json:"access_token"`
}

// identify checks the ID token of a sign-in, and adds the user info to its claims. nonce is empty in the device flow, which has none.
func (p *Provider) identify(ctx context.Context, d *discovery, granted grantedTokens, nonce string) (*Identity, error) {
	token, claims, err := p.verify(ctx, granted.ID, nil)
	if err == nil {
		err = p.checkClient(claims)
	}
	if err == nil && nonce != "" && token.Nonce != nonce {
		err = errors.New("its nonce is not that of this sign-in")
	}
	if err != nil {
		return nil, fmt.Errorf("check the ID token: %w", err)
	}
	// Okta sends groups only as user info. Other providers refuse that call, and their ID token has to do.
	info, infoErr := p.userInfo(ctx, d, granted.Access)
	if info != nil && !slices.Equal(info["sub"], claims["sub"]) {
		return nil, errors.New("the provider's user info has another claim sub than its ID token")
	}
	p.noteClaims(info)
	claims.addMissing(info)
	identity := p.identityOf(token, claims)
	identity.UserInfoErr = infoErr
	return identity, nil
}

// userInfo returns the claims of the provider's user info endpoint, or nil if it has none.
func (p *Provider) userInfo(ctx context.Context, d *discovery, accessToken string) (claimValues, error) {
	if d.UserInfoURL == "" {
		return nil, nil
	}
	var payload json.RawMessage
	if err := p.get(ctx, d.UserInfoURL, accessToken, &payload); err != nil {
		return nil, err
	}
	return parseClaims(payload)
}

// Busy reports whether half of either limit on exchanges is used up.
func (p *Provider) Busy() bool {
	return len(p.exchanges) >= exchangesMax/2 || p.exchangeRate.TokensAt(p.now()) < exchangeBurst/2
}

func (p *Provider) oauth(d *discovery, redirectURI string) *oauth2.Config {
	scopes := p.Scopes
	if len(scopes) == 0 {
		// Some providers send groups only for this scope, and others refuse a scope that they don't know.
		if scopes = []string{oidc.ScopeEmail, oidc.ScopeProfile}; slices.Contains(d.Scopes, "groups") {
			scopes = append(scopes, "groups")
		}
	}
	if !slices.Contains(scopes, oidc.ScopeOpenID) {
		scopes = append([]string{oidc.ScopeOpenID}, scopes...)
	}
	endpoint := oauth2.Endpoint{AuthURL: d.AuthURL, TokenURL: d.TokenURL, AuthStyle: oauth2.AuthStyleInHeader}
	if p.ClientSecret == "" || len(d.AuthMethods) > 0 && !slices.Contains(d.AuthMethods, "client_secret_basic") {
		endpoint.AuthStyle = oauth2.AuthStyleInParams
	}
	return &oauth2.Config{ClientID: p.ClientID, ClientSecret: p.ClientSecret, Endpoint: endpoint, RedirectURL: redirectURI, Scopes: scopes}
}

// unavailable wraps the error of a call with ErrUnavailable. The error may quote a whole response, so it is shortened.
func (p *Provider) unavailable(err error) error {
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("%w: %s did not answer within %v", ErrUnavailable, p.Issuer, p.Timeout)
	}
	return fmt.Errorf("%w: %.300w", ErrUnavailable, err)
}
