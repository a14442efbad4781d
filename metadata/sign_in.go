package metadata

import (
	"time"

	"github.com/atolldb/atoll/metadata/internal/signin"
)

// SignInConfig describes an OpenID Connect provider, and Atoll as its client.
type SignInConfig = signin.Config

// CheckIssuers returns an error if Open would refuse these values of Config.SignIn and Config.Issuers together.
func CheckIssuers(defaultIssuer SignInConfig, named []SignInConfig) error {
	return signin.CheckIssuers(defaultIssuer, named)
}

// newProviders returns the clients of a node's issuers, without calling them. defaultIssuer may be nil.
func newProviders(c Config) (defaultIssuer *signin.Provider, named signin.Issuers, err error) {
	if err := CheckIssuers(c.SignIn, c.Issuers); err != nil {
		return nil, nil, err
	}
	for _, issuer := range c.Issuers {
		issuer.Machine = c.Machine
		provider, err := signin.New(issuer, time.Now)
		if err != nil {
			return nil, nil, err
		}
		named = append(named, provider)
	}
	c.SignIn.Machine = c.Machine
	defaultIssuer, err = signin.New(c.SignIn, time.Now)
	return defaultIssuer, named, err
}
