package signin

import (
	"slices"

	"github.com/atolldb/atoll/rpc/atollpb"
)

// Many providers let anybody enter any address, and say in a second claim whether they have verified it. That claim can be
// missing for two reasons: the provider never sends it, or it sends it only as user info, which a bearer token lacks and a
// sign-in may fail to get. So its absence proves nothing.
const (
	EmailClaim    = "email"
	VerifiedClaim = "email_verified"
)

// emailVerified accepts the text "true" as well as the boolean, because some providers send that.
func (c claimValues) emailVerified() bool { return slices.Equal(c[VerifiedClaim], []string{"true"}) }

// emailDenied reports whether the provider has sent VerifiedClaim with any other value.
func (c claimValues) emailDenied() bool { return c[VerifiedClaim] != nil && !c.emailVerified() }

// dropUnverifiedEmail removes an address that anybody could have entered.
func (c claimValues) dropUnverifiedEmail() {
	for i, value := range c[VerifiedClaim] {
		c[VerifiedClaim][i] = LowerBoolean(value)
	}
	if c.emailDenied() {
		delete(c, EmailClaim)
	}
}

// noteClaims must be called only with claims that are known to come from the provider.
func (p *Provider) noteClaims(claims claimValues) {
	if claims[VerifiedClaim] != nil {
		p.verifies.Store(true)
	}
}

// VerifiesEmail reports whether the provider has announced or sent VerifiedClaim, to this node or as the cluster has recorded.
// p may be nil.
func (p *Provider) VerifiesEmail(cluster *atollpb.ClusterInfo) bool {
	return p != nil && (p.verifies.Load() || slices.Contains(cluster.GetVerifyingIssuers(), p.Issuer))
}

// LacksEmailCheck reports whether a rule asks for an address, and neither requires nor waives its verification. Such rules
// were set by release 0.3.0.
func LacksEmailCheck(rule *atollpb.SignInRule) bool {
	return rule.EmailCheck == atollpb.EmailCheck_EMAIL_CHECK_UNSPECIFIED && asksFor(rule, EmailClaim) && !asksFor(rule, VerifiedClaim)
}

// ReliesOnUnverifiedEmail reports whether a rule may match the person only as long as Provider.VerifiesEmail is false.
func (i *Identity) ReliesOnUnverifiedEmail(rule *atollpb.SignInRule) bool {
	return LacksEmailCheck(rule) && !i.claims.emailVerified()
}
