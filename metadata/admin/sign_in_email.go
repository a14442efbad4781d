package admin

import (
	"context"
	"slices"

	"github.com/atolldb/atoll/internal/feature"
	"github.com/atolldb/atoll/metadata/consensus"
	"github.com/atolldb/atoll/metadata/internal/signin"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// rulesOf returns the rules that match a person's claims. Sign-ins and bearer tokens both pass through here.
func (a *api) rulesOf(who *signin.Identity, state *raftfsm.State) []*atollpb.SignInRule {
	rules := matchingRules(state, who.Matches)
	if a.SignIn.VerifiesEmail(state.Cluster()) {
		return slices.DeleteFunc(rules, who.ReliesOnUnverifiedEmail)
	}
	if i := slices.IndexFunc(rules, who.ReliesOnUnverifiedEmail); i >= 0 {
		a.signInFailuresMu.Lock()
		defer a.signInFailuresMu.Unlock()
		if tell, _ := a.signInFailures.RecordFailure(a.Now(), "unverified"); tell {
			a.Log.Warn("a sign-in rule has matched an address without email_verified: see atoll access list", "rule", rules[i].Name, "person", who.Name)
		}
	}
	return rules
}

// recordVerifyingIssuer stores that the provider has the claim email_verified, if this node has learned that and a rule depends
// on it. The other nodes then know it too, as does this one after a restart. After a failure, the next request tries again.
func (a *api) recordVerifyingIssuer(ctx context.Context, state *raftfsm.State) {
	cluster := state.Cluster()
	isNews := a.SignIn.VerifiesEmail(cluster) && !slices.Contains(cluster.GetVerifyingIssuers(), a.SignIn.Issuer)
	if !isNews || !feature.PersonRecords.EnabledAt(state.Format()) || !slices.ContainsFunc(cluster.GetSignInRules(), signin.LacksEmailCheck) {
		return
	}
	// The client must not be able to prevent the record by disconnecting.
	command := &raftfsm.RecordVerifyingIssuer{Issuer: a.SignIn.Issuer}
	if _, err := a.Consensus.Propose(context.WithoutCancel(ctx), command, consensus.ProposeOptions{Again: true, Actor: "control"}); err != nil {
		a.logSignInFailure(err)
	}
}

// emailWarning returns the warning for a rule that signin.LacksEmailCheck.
func emailWarning(rule string, providerVerifies bool) string {
	effect := "accepts an unverified address, until the provider has announced or sent email_verified"
	if providerVerifies {
		effect = "no longer accepts an address without email_verified, because the provider has that claim"
	}
	return "the sign-in rule " + rule + " " + effect + ": set it again with --claim email_verified=true, or with --allow-unverified-email"
}

// addEmailCheck makes a command's rule require a verified address, unless the request waives that.
func addEmailCheck(command *raftfsm.SetSignInRule, in *adminapi.SignInRule, state *raftfsm.State) *problem {
	_, hasEmail := in.Claims[signin.EmailClaim]
	verified, hasVerified := in.Claims[signin.VerifiedClaim]
	verified = signin.LowerBoolean(verified)
	if hasVerified && verified != "true" && verified != "false" {
		return invalidAt("body.claims", "the claim email_verified must be true or false")
	}
	checksEmail := hasEmail && !hasVerified
	switch {
	case in.AllowUnverifiedEmail && !checksEmail:
		return invalidAt("body.allow_unverified_email", "allow_unverified_email is only for a rule that has the claim email, and not email_verified")
	case !checksEmail:
	case in.AllowUnverifiedEmail:
		command.EmailCheck = atollpb.EmailCheck_EMAIL_CHECK_WAIVED
	case feature.PersonRecords.EnabledAt(state.Format()):
		command.EmailCheck = atollpb.EmailCheck_EMAIL_CHECK_REQUIRED
	default:
		// The check can't be stored yet. A new or changed rule gets a claim instead, which nodes of 0.3.0 enforce too.
		if result, _, _ := state.DryRun(command, 0); result.Revision != state.Revision() {
			command.Claims = append(command.Claims, raftfsm.SetLabel{Key: signin.VerifiedClaim, Value: "true"})
		}
	}
	return nil
}
