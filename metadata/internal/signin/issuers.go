package signin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// issuersMax bounds a node's issuers. A forged session is tried with the key of each.
const issuersMax = 64

// issuerName is short enough that the separator after it can't be confused with the one in a shortened name.
var issuerName = regexp.MustCompile(`^[a-z][a-z0-9-]{0,19}$`)

// Issuers are the providers that a node trusts. All have a name, except the default issuer. Without any, sign-in is off.
//
// Any issuer can send any claims, including the sub and the email of another issuer's person. These keep them apart:
//
//   - A token is checked only with the keys and audiences of the issuer in its claim iss.
//   - A rule stores its issuer's URL. A name that is given to another URL therefore doesn't take the rules along.
//   - A person's name begins with the issuer's name, and their subject is a hash that includes its URL. Sessions, revocations, the
//     origins of tokens and the audit log know a person only by these two, and so need no issuer of their own. The default issuer's
//     people have no prefix, and can't imitate one, because the separator is percent-encoded in claims.
//   - Each issuer has its own redirect address, and gets only the codes that have arrived there. Otherwise it could send the browser
//     on to another issuer, and would then be handed that issuer's code. OAuth calls this a mix-up.
//
// The providers share no lock, cache or limit, so one that is down doesn't delay the others.
type Issuers []*Provider

// WithDefault returns the named issuers s after the default issuer, which may be nil.
func (s Issuers) WithDefault(p *Provider) Issuers {
	if p == nil {
		return s
	}
	return append(Issuers{p}, s...)
}

// CheckIssuers returns an error unless each issuer is usable and distinct from the others. The default issuer may be off.
func CheckIssuers(defaultIssuer Config, named []Config) error {
	if len(named) > issuersMax {
		return fmt.Errorf("there are %d issuers: the maximum is %d", len(named), issuersMax)
	}
	earlier := []Config{defaultIssuer}
	for _, c := range named {
		if err := c.checkNamed(earlier); err != nil {
			return fmt.Errorf("the issuer %.200q: %w", cmp.Or(c.Name, c.Issuer), err)
		}
		earlier = append(earlier, c)
	}
	return nil
}

func (c Config) checkNamed(others []Config) error {
	switch {
	case !issuerName.MatchString(c.Name):
		return errors.New("it needs a name of 1 to 20 lower-case letters, digits and '-' that begins with a letter")
	case slices.ContainsFunc(others, func(other Config) bool { return other.Name == c.Name }):
		return errors.New("another issuer has the same name")
	case slices.ContainsFunc(others, func(other Config) bool { return other.Issuer == c.Issuer }):
		return errors.New("another issuer has the same URL; an entry that adds settings to oidc-issuer must have no name")
	case c.ClientID == "" && len(c.Audiences) == 0:
		return errors.New("it needs audiences for jobs, or a client-id for people")
	case c.ClientID != "" && c.KeysFile != "":
		return errors.New("a keys-file replaces discovery, which a sign-in needs: give audiences in place of client-id")
	}
	return checkURL(c.Issuer)
}

// prefix begins the names of the issuer's people, and its codes.
func (c Config) prefix() string {
	if c.Name == "" {
		return ""
	}
	return c.Name + adminapi.IssuerSeparator
}

// owns reports whether a rule belongs to the provider.
func (p *Provider) owns(rule *atollpb.SignInRule) bool {
	if rule.Issuer == "" {
		return p.Name == ""
	}
	return rule.Issuer == p.Issuer
}

func (s Issuers) first(matches func(*Provider) bool) *Provider {
	if i := slices.IndexFunc(s, matches); i >= 0 {
		return s[i]
	}
	return nil
}

// OwnerOf returns the issuer that a rule belongs to, or nil if the node doesn't have it.
func (s Issuers) OwnerOf(rule *atollpb.SignInRule) *Provider {
	return s.first(func(p *Provider) bool { return p.owns(rule) })
}

// namedIn returns the named issuer with whose prefix a text begins, or nil.
func (s Issuers) namedIn(text string) *Provider {
	return s.first(func(p *Provider) bool { return p.Name != "" && strings.HasPrefix(text, p.prefix()) })
}

// Find returns the issuer with a name or a URL. The empty name is that of the default issuer.
func (s Issuers) Find(nameOrURL string) (*Provider, error) {
	if p := s.first(func(p *Provider) bool { return p.Name == nameOrURL || p.Issuer == nameOrURL }); p != nil {
		return p, nil
	}
	var known []string
	for _, p := range s {
		known = append(known, cmp.Or(p.Name, p.Issuer))
	}
	list := cmp.Or(strings.Join(known, ", "), "none")
	if nameOrURL == "" {
		return nil, fmt.Errorf("an issuer must be given, because this node has no oidc-issuer: it has %s", list)
	}
	return nil, fmt.Errorf("the issuer %.200q is unknown: this node has %s", nameOrURL, list)
}

// ForSignIn is Find for a person who wants a session. If only one issuer offers that, it needn't be named.
func (s Issuers) ForSignIn(nameOrURL string) (*Provider, error) {
	offering := slices.DeleteFunc(slices.Clone(s), func(p *Provider) bool { return !p.OffersSignIn() })
	if len(offering) == 0 {
		return nil, errors.New("this node accepts only its issuers' bearer tokens: a sign-in needs an issuer with a client-id, and without a keys-file")
	}
	if nameOrURL == "" && len(offering) == 1 {
		return offering[0], nil
	}
	p, err := s.Find(nameOrURL)
	if err == nil && !p.OffersSignIn() {
		return nil, fmt.Errorf("only bearer tokens of the issuer %s are accepted: a sign-in needs a client-id, and no keys-file", cmp.Or(p.Name, p.Issuer))
	}
	return p, err
}

// CodeFor returns a code of adminapi.QueryOfCallback as p has issued it. It fails if the code is from another issuer.
func (s Issuers) CodeFor(p *Provider, code string) (string, error) {
	from := s.namedIn(code)
	bare, ok := strings.CutPrefix(code, p.prefix())
	if !ok || from != nil && from != p {
		return "", errors.New("the code is from another issuer than the one with which the sign-in was begun")
	}
	return bare, nil
}

// Verify is Provider.Verify of the issuer that a token names. No provider is called for a token of an unknown issuer.
func (s Issuers) Verify(ctx context.Context, jwt string) (*Identity, error) {
	_, issuer, err := parseUnverified(jwt)
	if err != nil {
		return nil, err
	}
	p := s.first(func(p *Provider) bool { return p.hasIssuer(issuer) })
	if p == nil {
		return nil, fmt.Errorf("it is from a different provider: its issuer %.200q is neither oidc-issuer nor in oidc-issuers", issuer)
	}
	return p.Verify(ctx, jwt)
}

// Open is Provider.Open of the issuer with which a session was begun.
func (s Issuers) Open(token string, secret []byte) (*Session, error) {
	for _, p := range s {
		session, err := p.Open(token, secret)
		if !errors.Is(err, errForeignSession) {
			return session, err
		}
	}
	return nil, errForeignSession
}

// NamesForSignIn returns the names of the issuers at which people can sign in.
func (s Issuers) NamesForSignIn() []string {
	var names []string
	for _, p := range s {
		if p.OffersSignIn() {
			names = append(names, p.Name)
		}
	}
	return names
}
