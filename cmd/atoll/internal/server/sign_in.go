package server

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/metadata"
	"github.com/atolldb/atoll/rpc"
)

// providerWait is how long a request waits for each answer of the identity provider.
const providerWait = 5 * time.Second

// signInConfig reads and checks the settings of oidc-issuer.
func signInConfig(c *config.Config) (metadata.SignInConfig, error) {
	s := metadata.SignInConfig{
		Issuer: c.Text("oidc-issuer"), ClientID: c.Text("oidc-client-id"), Scopes: c.List("oidc-scopes"), Audiences: c.List("oidc-audiences"),
		NameClaim: c.Text("oidc-name-claim"), SessionLife: c.Duration("oidc-session-life"), Timeout: rpc.TimeoutScale(c.Int("timeout-scale")).Scale(providerWait),
	}
	switch {
	case s.Issuer == "" && s.ClientID != "":
		return s, config.KeyError("oidc-issuer", errors.New("it is missing, although oidc-client-id is set"))
	case s.Issuer == "":
		return s, nil
	case s.ClientID == "":
		return s, config.KeyError("oidc-client-id", errors.New("it is missing, although oidc-issuer is set"))
	}
	err := s.CheckIssuer()
	if err != nil {
		return s, config.KeyError("oidc-issuer", err)
	}
	if file := c.Text("oidc-ca"); file != "" {
		if s.TLS, err = cli.TrustCAFile(file); err != nil {
			return s, config.KeyError("oidc-ca", err)
		}
	}
	s.ClientSecret, err = c.Secret("oidc-client-secret")
	return s, err
}

// issuerConfigs describes a node's OpenID Connect providers.
type issuerConfigs struct {
	defaultIssuer metadata.SignInConfig
	named         []metadata.SignInConfig
}

// readIssuers reads and checks the settings of all providers. It doesn't call them.
func readIssuers(c *config.Config) (all issuerConfigs, err error) {
	all.defaultIssuer, err = signInConfig(c)
	if err != nil {
		return all, err
	}
	all.defaultIssuer.Machine = c.Machine
	for _, entry := range c.Issuers() {
		if err := all.add(entry); err != nil {
			return all, config.KeyError(config.IssuersKey, fmt.Errorf("the issuer %q: %w", cmp.Or(entry.Name, entry.URL), err))
		}
	}
	if err := metadata.CheckIssuers(all.defaultIssuer, all.named); err != nil {
		return all, config.KeyError(config.IssuersKey, err)
	}
	return all, nil
}

// add adds a named issuer. An entry without a name, and with the URL of oidc-issuer, adds its settings to that issuer.
func (all *issuerConfigs) add(entry config.Issuer) error {
	base := &all.defaultIssuer
	if entry.Name == "" && entry.URL == base.Issuer {
		return applyIssuerEntry(base, entry)
	}
	issuer := metadata.SignInConfig{
		Name: entry.Name, Issuer: entry.URL, NameClaim: config.DefaultOf("oidc-name-claim"),
		SessionLife: base.SessionLife, Timeout: base.Timeout, Machine: base.Machine,
	}
	if err := applyIssuerEntry(&issuer, entry); err != nil {
		return err
	}
	all.named = append(all.named, issuer)
	return nil
}

func applyIssuerEntry(issuer *metadata.SignInConfig, entry config.Issuer) (err error) {
	issuer.ClientID = cmp.Or(entry.ClientID, issuer.ClientID)
	issuer.NameClaim = cmp.Or(entry.NameClaim, issuer.NameClaim)
	issuer.Audiences = slices.Concat(issuer.Audiences, entry.Audiences)
	issuer.Scopes = slices.Concat(issuer.Scopes, entry.Scopes)
	issuer.UntilExpiry = issuer.UntilExpiry || entry.UntilExpiry
	issuer.KeysFile = cmp.Or(entry.KeysFile, issuer.KeysFile)
	issuer.DiscoveryTokenFile = cmp.Or(entry.DiscoveryTokenFile, issuer.DiscoveryTokenFile)
	if entry.CA != "" {
		issuer.TLS, err = cli.TrustCAFile(entry.CA)
		if err != nil {
			return fmt.Errorf("ca: %w", err)
		}
	}
	if entry.ClientSecretFile != "" {
		issuer.ClientSecret, err = config.ReadSecret(entry.ClientSecretFile)
		if err != nil {
			return fmt.Errorf("client-secret-file: %w", err)
		}
	}
	return issuer.CheckFiles()
}
