package signin

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// fingerprint identifies an issuer together with one of its audiences. It only detects changes of the configuration, so it can be short.
func (c Config) fingerprint(audience string) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q", c.Issuer, audience))
	return hex.EncodeToString(sum[:4])
}

func (c Config) acceptedAudiences() []string {
	if c.ClientID == "" {
		return c.Audiences
	}
	return append([]string{c.ClientID}, c.Audiences...)
}

// fingerprintFor returns the fingerprint for a valid token with these audiences.
func (c Config) fingerprintFor(audiences []string) string {
	for _, audience := range c.acceptedAudiences() {
		if slices.Contains(audiences, audience) {
			return c.fingerprint(audience)
		}
	}
	return ""
}

// Admits reports whether the node still has the issuer with which a person has signed in under a rule, which may be nil.
// Without a fingerprint, it can't notice a change of the audience, or of the default issuer's URL.
func (s Issuers) Admits(person, fingerprint string, rule *atollpb.SignInRule) bool {
	p := s.first(func(p *Provider) bool { return p.Name == issuerOfPerson(person) })
	if p == nil || rule != nil && !p.owns(rule) {
		return false
	}
	return fingerprint == "" || slices.ContainsFunc(p.acceptedAudiences(), func(audience string) bool { return p.fingerprint(audience) == fingerprint })
}
