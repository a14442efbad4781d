package admin

import (
	"cmp"
	"fmt"

	"github.com/atolldb/atoll/metadata/internal/signin"
	"github.com/atolldb/atoll/raftfsm"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// issuers returns the default issuer and the named ones.
func (a *api) issuers() signin.Issuers { return a.Issuers.WithDefault(a.SignIn) }

func (a *api) providerForSignIn(issuer string) (*signin.Provider, error) {
	if len(a.issuers()) == 0 {
		return nil, newProblem(adminapi.CodePrecondition, "%v", errSignInOff)
	}
	provider, err := a.issuers().ForSignIn(issuer)
	if err != nil {
		return nil, invalidAt("body.issuer", "%v", err)
	}
	return provider, nil
}

// addIssuer binds a command's rule to the issuer with a name or a URL. A rule without an issuer may be set while sign-in is off.
func (a *api) addIssuer(command *raftfsm.SetSignInRule, issuer string) *problem {
	if issuer == "" && len(a.Issuers) == 0 {
		return nil
	}
	provider, err := a.issuers().Find(issuer)
	if err != nil {
		return invalidAt("body.issuer", "%v", err)
	}
	if issuer != "" {
		command.Issuer = provider.Issuer
	}
	return nil
}

// describeIssuer returns a rule's issuer as the API shows it, and a warning if this node has only other issuers.
func (a *api) describeIssuer(rule *atollpb.SignInRule) (issuer, warning string) {
	issuers := a.issuers()
	if owner := issuers.OwnerOf(rule); owner != nil {
		return cmp.Or(owner.Name, rule.Issuer), ""
	}
	if len(issuers) == 0 {
		return rule.Issuer, ""
	}
	return rule.Issuer, fmt.Sprintf("the sign-in rule %s has no effect, because it belongs to %s, which this node doesn't have", rule.Name, cmp.Or(rule.Issuer, "oidc-issuer"))
}
