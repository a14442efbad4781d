package adminapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
)

const (
	// SessionPrefix begins the bearer token that a person gets by signing in.
	SessionPrefix = "atolls_"
	// PersonPrefix begins the actor of an audit record if that is a person. No token id or node id has a colon.
	PersonPrefix = "user:"
	// BearerBytesMax bounds a bearer token. The tokens of an identity provider are longer than SecretBytesMax.
	BearerBytesMax = 15 << 10
)

// The paths of a sign-in. They need no token.
const (
	BeginSignInPath    = "/sign-in/begin"
	FinishSignInPath   = "/sign-in/finish"
	EndSignInPath      = "/sign-in/end"
	SignInCallbackPath = "/sign-in/callback" // The console's page to which the provider sends the browser.
)

// SplitActor splits the actor of an audit record. A request that a data node has forwarded has the actor token@node; for
// any other, node is empty. A person's name may contain '@'.
func SplitActor(actor string) (id, node string) {
	if strings.HasPrefix(actor, PersonPrefix) {
		return actor, ""
	}
	id, node, _ = strings.Cut(actor, "@")
	return id, node
}

// CommandLineState returns the state of a sign-in whose code the console passes on to a command line. It sends the browser
// to this port of 127.0.0.1, or shows the code if port is 0.
func CommandLineState(port uint16, random string) string {
	return fmt.Sprintf("cli.%d.%s", port, random)
}

// ParseCommandLineState returns the port of a CommandLineState. ok is false for any other state.
func ParseCommandLineState(state string) (port uint16, ok bool) {
	rest, ok := strings.CutPrefix(state, "cli.")
	digits, _, _ := strings.Cut(rest, ".")
	n, err := strconv.ParseUint(digits, 10, 16)
	return uint16(n), ok && err == nil
}

// IssuerSeparator follows an issuer's name in the names of its people, and in its authorization codes.
const IssuerSeparator = "~"

// IssuerOfCallback returns the name of the issuer that a redirect address or its path belongs to, or "" for oidc-issuer.
func IssuerOfCallback(address string) string {
	_, name, _ := strings.Cut(address, SignInCallbackPath+"/")
	return name
}

// QueryOfCallback returns the query with which a provider has sent a browser back. It prefixes the code with the name of the
// issuer at whose redirect address it has arrived, so that a node never sends the code to another issuer.
func QueryOfCallback(address *url.URL) url.Values {
	query := address.Query()
	issuer := IssuerOfCallback(address.Path)
	if issuer != "" && query.Get("code") != "" {
		query.Set("code", issuer+IssuerSeparator+query.Get("code"))
	}
	return query
}

// CodeOfCallback returns the code in the query with which the identity provider has sent a browser back, or the provider's
// error.
func CodeOfCallback(query url.Values) (string, error) {
	if reason := query.Get("error"); reason != "" {
		return "", fmt.Errorf("the identity provider has refused the sign-in: %.300s", strings.TrimSpace(reason+" "+query.Get("error_description")))
	}
	if query.Get("code") == "" {
		return "", errors.New("the identity provider has sent no code")
	}
	return query.Get("code"), nil
}

// SignInRule gives a role to whoever has certain claims in their token of the identity provider.
type SignInRule struct {
	Name            string            `json:"name" doc:"1 to 64 letters, digits, '.', '_' and '-'"`
	Claims          map[string]string `json:"claims" doc:"1 to 8 claims, each of which must have this value, or be a list that contains it; the names of nested claims are joined by dots"`
	Role            string            `json:"role" enum:"read-only,read-write,owner,viewer,operator,admin" doc:"viewer, operator and admin hold in the whole cluster; the others need namespace_labels"`
	NamespaceLabels map[string]string `json:"namespace_labels,omitempty" doc:"for the roles read-only, read-write and owner: the role holds in the namespaces that have all these labels, except the default namespace"`

	AllowUnverifiedEmail bool `json:"allow_unverified_email,omitempty" doc:"let the claim email match although the provider sends no email_verified; an address that the provider calls unverified never matches"`

	Issuer string `json:"issuer,omitempty" maxLength:"1024" doc:"the only issuer whose tokens match, by its name in oidc-issuers or by its URL; absent for oidc-issuer"`
}

// SignInRuleList has all sign-in rules, ordered by name. There are at most 256.
type SignInRuleList struct {
	Revision uint64       `json:"revision"`
	Issuer   string       `json:"issuer,omitempty" doc:"the oidc-issuer of the node that answers; absent if it has none"`
	Rules    []SignInRule `json:"rules"`
	Warnings []string     `json:"warnings,omitempty" doc:"a sentence for each rule whose issuer the node doesn't have, or that asks for an address and neither requires nor waives its verification"`

	Issuers map[string]string `json:"issuers,omitempty" doc:"the URLs of the node's named issuers, by name"`
}

// BeginSignIn is a request to begin the authorization code flow of OpenID Connect.
type BeginSignIn struct {
	RedirectURI string `json:"redirect_uri" minLength:"1" maxLength:"512" doc:"the address of the console's page /sign-in/callback; the node's console-url takes precedence"`
	State       string `json:"state" minLength:"16" maxLength:"128" doc:"a random text, which the client must compare with the state that the browser brings back"`
	Issuer      string `json:"issuer,omitempty" maxLength:"1024" doc:"the name or URL of an issuer; defaults to oidc-issuer, or else to the only issuer with a client"`
}

// BegunSignIn is the response to BeginSignIn.
type BegunSignIn struct {
	URL         string `json:"url" doc:"the provider's page, to be opened in a browser"`
	RedirectURI string `json:"redirect_uri" doc:"where the provider sends the browser afterwards; a named issuer's address ends in its name"`
	Verifier    string `json:"verifier" doc:"the PKCE verifier; keep it secret until the sign-in is finished"`
}

// FinishSignIn is a request to exchange the provider's code for a session.
type FinishSignIn struct {
	Code        string `json:"code" minLength:"1" maxLength:"4096" doc:"the code that the browser has brought back; if it arrived at /sign-in/callback/NAME, prefixed with that NAME and '~'"`
	RedirectURI string `json:"redirect_uri" minLength:"1" maxLength:"512" doc:"as in the response to begin-sign-in"`
	Verifier    string `json:"verifier" minLength:"43" maxLength:"128" doc:"as in the response to begin-sign-in"`
}

// Session is the response to FinishSignIn.
type Session struct {
	Token     string    `json:"token" doc:"the bearer token of the session; it works in the admin API, but not for Redis connections"`
	Name      string    `json:"name"`
	ExpiresAt time.Time `json:"expires_at"`
}

// Person describes a caller who has a session or a token of the identity provider.
type Person struct {
	Name           string          `json:"name" doc:"the value of the name claim, percent-encoded and shortened where needed; prefixed with the issuer's name and '~' if the issuer has a name"`
	ClusterRole    string          `json:"cluster_role,omitempty" enum:"viewer,operator,admin" doc:"the highest role in the whole cluster, if any"`
	Rules          []string        `json:"rules" doc:"the names of the sign-in rules that match"`
	ExpiresAt      time.Time       `json:"expires_at"`
	Namespaces     []NamespaceRole `json:"namespaces,omitempty" doc:"the first 1,000 namespaces in which a rule gives a role, by name; absent if the request names a namespace"`
	MoreNamespaces bool            `json:"more_namespaces,omitempty" doc:"true if there are more such namespaces"`
}

// NamespaceRole is the highest role that a person's rules give in one namespace.
type NamespaceRole struct {
	Name string `json:"name"`
	Role string `json:"role" enum:"read-only,read-write,owner"`
}

// BeginSignIn returns the address at which a browser signs in with the identity provider.
func (c *Client) BeginSignIn(ctx context.Context, in BeginSignIn) (BegunSignIn, error) {
	return call[BegunSignIn](ctx, c, http.MethodPost, at(BeginSignInPath), in)
}

// FinishSignIn returns a session. It fails with CodeForbidden if no sign-in rule matches the person.
func (c *Client) FinishSignIn(ctx context.Context, in FinishSignIn) (Session, error) {
	return call[Session](ctx, c, http.MethodPost, at(FinishSignInPath), in)
}

// EndSignIn is a request to end a session.
type EndSignIn struct {
	Token string `json:"token" minLength:"1" doc:"the bearer token of the session"`
}

// EndedSignIn is the response to EndSignIn.
type EndedSignIn struct {
	Ended bool `json:"ended" doc:"false for a session that was begun before the cluster had format version 5, and so stays valid until it expires"`

	Revocation *Change `json:"revocation,omitempty" doc:"the revocation of the session's temporary tokens, as with wait=applied; absent if it had none"`
}

// EndSignIn ends a session, and revokes its temporary tokens. It also succeeds for a session that is no longer valid.
func (c *Client) EndSignIn(ctx context.Context, in EndSignIn) (EndedSignIn, error) {
	return call[EndedSignIn](ctx, c, http.MethodPost, at(EndSignInPath), in)
}

// BaseURL returns the URL to which the client appends the paths of its requests.
func (c *Client) BaseURL() string { return c.base }

// SignInRules returns the sign-in rules.
func (c *Client) SignInRules(ctx context.Context) (SignInRuleList, error) {
	return call[SignInRuleList](ctx, c, http.MethodGet, at("/v1/sign-in-rules"), nil)
}

// SetSignInRule creates a sign-in rule, or replaces the one with the same name.
func (c *Client) SetSignInRule(ctx context.Context, rule SignInRule, opts ...Option) (Change, error) {
	return call[Change](ctx, c, http.MethodPost, at("/v1/sign-in-rules"), rule, opts...)
}

// RemoveSignInRule removes a sign-in rule, and ends the access that it gives.
func (c *Client) RemoveSignInRule(ctx context.Context, name string, opts ...Option) (Change, error) {
	return call[Change](ctx, c, http.MethodDelete, at("/v1/sign-in-rules").withPathSegment("rule", name), nil, opts...)
}
