package signin

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/coreos/go-oidc/v3/oidc"

	"github.com/atolldb/atoll/internal/access/person"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

const (
	// nameBytesMax leaves room for adminapi.PersonPrefix in the 64 bytes that the audit log has for a token's id.
	nameBytesMax  = 59
	claimDepthMax = 4

	clientClaim = "azp"
)

// SubjectPrefix begins a subject where Atoll shows it.
const SubjectPrefix = "subject:"

// Person is somebody whom the provider has vouched for. That may also be a program, such as a CI job.
type Person struct {
	// Name is the value of the name claim, as printable ASCII without spaces, after the issuer's name if it has one. Two
	// people of one issuer may have the same name.
	Name string
	// Subject is a hash of the claim sub, which the provider never gives to two people.
	Subject     [16]byte
	ExpiresMs   int64  // Unix milliseconds.
	IssuedMs    int64  // When the provider issued a bearer token, in Unix milliseconds. 0 in a session.
	SessionID   string // Empty unless the person has a session that the cluster has recorded.
	Fingerprint string // Of the settings under which the person was admitted. See Issuers.Admits.
}

// Identity is the content of a valid token of the provider.
type Identity struct {
	Person
	UserInfoErr error // Why a sign-in has only the claims of its ID token, although the provider offers user info.
	// ClientErr is set for a bearer token that has Atoll's client as its audience, but was issued to another client. Entra gives jobs
	// such tokens on purpose, while Keycloak gives them to unrelated clients. So only a rule that names the client matches.
	ClientErr error

	provider *Provider
	claims   claimValues
}

// claimValues holds the values of each claim, as text. A list has several, and the names of nested claims are joined by dots.
type claimValues map[string][]string

func (p *Provider) identityOf(token *oidc.IDToken, claims claimValues) *Identity {
	name := ""
	if values := claims[p.NameClaim]; len(values) == 1 {
		name = values[0]
	}
	who := Person{Name: p.personName(cmp.Or(name, token.Subject)), Subject: p.hashSubject(token.Subject), ExpiresMs: token.Expiry.UnixMilli()}
	who.Fingerprint = p.fingerprintFor(token.Audience)
	return &Identity{Person: who, provider: p, claims: claims}
}

// hashSubject uses another hash function for named issuers, so that no claim sub of the default issuer can imitate their input.
func (c Config) hashSubject(sub string) [16]byte {
	if c.Name != "" {
		sum := sha512.Sum512(fmt.Appendf(nil, "%q %q", c.Issuer, sub))
		return [16]byte(sum[:])
	}
	sum := sha256.Sum256([]byte(sub))
	return [16]byte(sum[:])
}

// SubjectText returns the subject as the metadata records it.
func (p Person) SubjectText() string { return hex.EncodeToString(p.Subject[:]) }

// ParsePerson returns the name and the subject for which an operator's text may stand. The text is a name or a claim sub, as
// the provider sends it or as Atoll shows it. For a named issuer, it begins with that issuer's prefix.
func (s Issuers) ParsePerson(text string) (name, subject string) {
	if p := s.namedIn(strings.TrimPrefix(text, adminapi.PersonPrefix)); p != nil {
		return p.parsePerson(text)
	}
	return Config{}.parsePerson(text)
}

// StandsFor reports whether an operator's text stands for a recorded name, whose issuer the node may no longer have.
func StandsFor(text, name string) bool {
	wanted, _ := Config{Name: issuerOfPerson(name)}.parsePerson(text)
	return person.SameName(wanted, name)
}

// issuerOfPerson returns the name of the issuer in a person's recorded name.
func issuerOfPerson(name string) string {
	if prefix, _, ok := strings.Cut(name, adminapi.IssuerSeparator); ok && issuerName.MatchString(prefix) {
		return prefix
	}
	return ""
}

// parsePerson is Issuers.ParsePerson for a person of this issuer.
func (c Config) parsePerson(text string) (name, subject string) {
	name = strings.TrimPrefix(text, adminapi.PersonPrefix)
	bare, ok := strings.CutPrefix(name, c.prefix())
	if !ok {
		return "", ""
	}
	if len(name) > nameBytesMax || strings.ContainsFunc(name, func(r rune) bool { return r <= ' ' || r > '~' }) {
		name = c.personName(bare)
	}
	if hash, ok := strings.CutPrefix(text, SubjectPrefix); ok {
		return name, hash
	}
	return name, Person{Subject: c.hashSubject(bare)}.SubjectText()
}

// Sub returns the claim sub as the provider has sent it.
func (i *Identity) Sub() string { return strings.Join(i.claims["sub"], ",") }

func parseClaims(payload []byte) (claimValues, error) {
	decoder := json.NewDecoder(bytes.NewReader(payload))
	decoder.UseNumber() // A float64 would round long ids.
	var object map[string]any
	if err := decoder.Decode(&object); err != nil {
		return nil, fmt.Errorf("decode the claims: %w", err)
	}
	claims := claimValues{}
	for name, value := range object {
		addClaim(claims, name, value, claimDepthMax)
	}
	claims.dropUnverifiedEmail()
	return claims, nil
}

// addMissing adds the claims of the user info that the ID token lacks.
func (c claimValues) addMissing(more claimValues) {
	if more.emailDenied() {
		c[VerifiedClaim] = more[VerifiedClaim]
	} else if c[EmailClaim] != nil && more[EmailClaim] != nil && !slices.Equal(c[EmailClaim], more[EmailClaim]) {
		delete(more, VerifiedClaim) // It is about another address.
	}
	for name, values := range more {
		if c[name] == nil {
			c[name] = values
		}
	}
	c.dropUnverifiedEmail()
}

// addClaim adds the strings, numbers and booleans of a decoded JSON value.
func addClaim(claims claimValues, name string, value any, depth int) {
	if depth == 0 {
		return
	}
	switch v := value.(type) {
	case string, bool, json.Number:
		claims[name] = append(claims[name], fmt.Sprint(v))
	case []any:
		for _, element := range v {
			addClaim(claims, name, element, depth)
		}
	case map[string]any:
		for key, field := range v {
			addClaim(claims, name+"."+key, field, depth-1)
		}
	}
}

// printableName percent-encodes what could disturb a terminal or a log, or could imitate another name. A name that is too
// long ends in '~' and a hash of the whole.
func printableName(name string) string { return Config{}.personName(name) }

// personName is printableName with the issuer's prefix.
func (c Config) personName(name string) string {
	var b strings.Builder
	b.WriteString(c.prefix())
	for _, char := range []byte(name) {
		if char <= ' ' || char >= '~' || char == '%' {
			fmt.Fprintf(&b, "%%%02X", char)
		} else {
			b.WriteByte(char)
		}
	}
	if b.Len() <= nameBytesMax {
		return b.String()
	}
	sum := sha256.Sum256([]byte(name))
	suffix := fmt.Sprintf("~%x", sum[:6])
	return b.String()[:nameBytesMax-len(suffix)] + suffix
}

// Matches reports whether the person is from a rule's issuer, has every claim that it asks for, and has a verified address if it
// requires that. The caller must also check ReliesOnUnverifiedEmail.
func (i *Identity) Matches(rule *atollpb.SignInRule) bool {
	if !i.provider.owns(rule) {
		return false
	}
	if i.ClientErr != nil && !asksFor(rule, clientClaim) {
		return false
	}
	if rule.EmailCheck == atollpb.EmailCheck_EMAIL_CHECK_REQUIRED && !i.claims.emailVerified() {
		return false
	}
	for _, claim := range rule.Claims {
		if !i.claims.has(claim.Key, claim.Value) {
			return false
		}
	}
	return len(rule.Claims) > 0
}

func asksFor(rule *atollpb.SignInRule, claim string) bool {
	return slices.ContainsFunc(rule.Claims, func(c *atollpb.Label) bool { return c.Key == claim })
}

// has reports whether a claim has a value. Scopes are separated by spaces, both in the claim and in the wanted value.
func (c claimValues) has(name, wanted string) bool {
	values := c[name]
	if slices.Contains(values, wanted) || slices.Contains(values, LowerBoolean(wanted)) {
		return true
	}
	if name != "scope" && name != "scp" {
		return false
	}
	granted := strings.Split(strings.Join(values, " "), " ")
	scopes := strings.Fields(wanted)
	for _, scope := range scopes {
		if !slices.Contains(granted, scope) {
			return false
		}
	}
	return len(scopes) > 0
}

// IssuerName returns the name of the person's issuer, or "" for the default issuer.
func (i *Identity) IssuerName() string { return i.provider.Name }

// LowerBoolean returns true and false as JSON spells them, whatever their case, and any other text as it is.
func LowerBoolean(text string) string {
	if lower := strings.ToLower(text); lower == "true" || lower == "false" {
		return lower
	}
	return text
}

// DescribeClaims lists the claims that a rule could ask for, for a person whom no rule matches. The values are quoted,
// and the text has a few kilobytes at most.
func (i *Identity) DescribeClaims() string {
	const valuesMax, bytesMax = 10, 2000
	protocol := []string{"iss", "exp", "iat", "nbf", "jti", "sid", "nonce", "at_hash", "c_hash", "auth_time"}
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(i.claims)) {
		if slices.Contains(protocol, name) {
			continue
		}
		if b.Len() > bytesMax {
			b.WriteString("; and more claims")
			break
		}
		values := i.claims[name]
		fmt.Fprintf(&b, "; %s=", printableName(name))
		for n, value := range values[:min(len(values), valuesMax)] {
			fmt.Fprintf(&b, "%s%.100q", strings.Repeat(",", min(n, 1)), value)
		}
		if len(values) > valuesMax {
			fmt.Fprintf(&b, " and %d more", len(values)-valuesMax)
		}
	}
	if i.claims.emailDenied() {
		b.WriteString("; the claim email doesn't count, because it is not verified")
	} else if i.claims[EmailClaim] != nil && !i.claims.emailVerified() {
		b.WriteString("; email_verified is missing, so a rule for the claim email needs --allow-unverified-email")
	}
	if i.UserInfoErr != nil {
		fmt.Fprintf(&b, "; the user info could not be read: %.200s", i.UserInfoErr)
	}
	return strings.TrimPrefix(b.String(), "; ")
}
