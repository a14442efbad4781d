package signin

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"
)

const (
	// keysLife is how long the provider's keys are used before they are fetched again, and so how long a withdrawn key
	// keeps working.
	keysLife = 5 * time.Minute
	// staleKeysWait is how long older keys are used after a failed fetch, so that requests don't each wait for the provider.
	staleKeysWait = time.Minute
	// A node fetches the provider's description and keys at most this often, after a burst.
	fetchEvery = 5 * time.Second
	fetchBurst = 3

	responseBytesMax = 1 << 20
	keysMax          = 64 // A forged token is checked against each key.
)

// discovery is what the provider has published about itself. It is immutable.
//
// oidc.RemoteKeySet is not used for the keys, because it calls the provider for every token with an unknown key, and
// otherwise never forgets a key.
type discovery struct {
	Issuer      string          `json:"issuer"`
	DeviceURL   string          `json:"device_authorization_endpoint"`
	AuthURL     string          `json:"authorization_endpoint"`
	TokenURL    string          `json:"token_endpoint"`
	UserInfoURL string          `json:"userinfo_endpoint"`
	KeysURL     string          `json:"jwks_uri"`
	Scopes      []string        `json:"scopes_supported"`
	AuthMethods []string        `json:"token_endpoint_auth_methods_supported"`
	Claims      json.RawMessage `json:"claims_supported"` // Not decoded, so that a malformed list doesn't stop sign-ins.

	keys    oidc.StaticKeySet
	fetched time.Time
}

// discover returns the provider's description. An old one stays in use while a newer one can't be had.
func (p *Provider) discover(ctx context.Context) (*discovery, error) {
	old := p.known.Load()
	if old != nil && (p.now().Sub(old.fetched) < keysLife || len(p.fetching) > 0 || p.now().Sub(time.UnixMilli(p.failedMs.Load())) < staleKeysWait) {
		return old, nil
	}
	d, err := p.refetch(ctx, old)
	if err != nil && old != nil {
		return old, nil
	}
	return d, err
}

// discoverCodeFlow is discover for a sign-in. A provider that only issues tokens to jobs has no endpoints for that.
func (p *Provider) discoverCodeFlow(ctx context.Context) (*discovery, error) {
	d, err := p.discover(ctx)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(p.checkEndpoint(d.AuthURL), p.checkEndpoint(d.TokenURL)); err != nil {
		return nil, fmt.Errorf("%w: %w, so only its bearer tokens can be used", ErrUnavailable, err)
	}
	return d, nil
}

func (p *Provider) checkEndpoint(endpoint string) error {
	if checkURL(endpoint) != nil || strings.HasPrefix(p.Issuer, "https:") && !strings.HasPrefix(endpoint, "https:") {
		return fmt.Errorf("its configuration names the endpoint %.200q, which is not an https URL", endpoint)
	}
	return nil
}

// refetch returns a newer description than old, which may be nil. Concurrent callers share one fetch. Above the rate of
// fetches, it returns the outcome of the last one.
func (p *Provider) refetch(ctx context.Context, old *discovery) (*discovery, error) {
	// A client that disconnects must not fail the fetch for the others.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), p.Timeout)
	defer cancel()
	select {
	case p.fetching <- struct{}{}:
		defer func() { <-p.fetching }()
	case <-ctx.Done():
		return nil, p.unavailable(ctx.Err())
	}
	if d := p.known.Load(); d != old {
		return d, nil
	}
	if !p.fetchRate.AllowN(p.now(), 1) {
		return old, p.fetchErr
	}
	d, err := p.fetch(ctx)
	if err != nil {
		p.fetchErr = p.unavailable(err)
		p.failedMs.Store(p.now().UnixMilli())
		return nil, p.fetchErr
	}
	p.fetchErr = nil
	if strings.Contains(string(d.Claims), `"`+VerifiedClaim+`"`) {
		p.verifies.Store(true)
	}
	p.known.Store(d)
	return d, nil
}

func (p *Provider) fetch(ctx context.Context) (*discovery, error) {
	d := &discovery{fetched: p.now()}
	if p.KeysFile != "" {
		if err := p.readKeysFile(d); err != nil {
			return nil, fmt.Errorf("read its keys-file: %w", err)
		}
		return d, nil
	}
	token, err := p.readDiscoveryToken()
	if err != nil {
		return nil, fmt.Errorf("read its discovery-token-file: %w", err)
	}
	if err := p.get(ctx, strings.TrimSuffix(p.Issuer, "/")+"/.well-known/openid-configuration", token, d); err != nil {
		return nil, fmt.Errorf("read its configuration: %w", explainDenial(err))
	}
	if d.Issuer != p.Issuer {
		return nil, fmt.Errorf("read its configuration: its issuer %.120q did not match %q", d.Issuer, p.Issuer)
	}
	// Kubernetes serves the keys under another host name than the issuer's, and requires the token there too.
	var set keySet
	err = p.get(ctx, d.KeysURL, token, &set)
	if err == nil {
		err = d.setKeys(set)
	}
	if err != nil {
		return nil, fmt.Errorf("read its keys: %w", explainDenial(err))
	}
	return d, nil
}

// CheckFiles returns an error if the provider's keys or its discovery token are in a file that can't be used.
func (c Config) CheckFiles() error {
	if c.KeysFile != "" {
		if err := c.readKeysFile(&discovery{}); err != nil {
			return fmt.Errorf("keys-file %s: %w", c.KeysFile, err)
		}
	}
	if _, err := c.readDiscoveryToken(); err != nil {
		return fmt.Errorf("discovery-token-file: %w", err)
	}
	return nil
}

func (c Config) readKeysFile(d *discovery) error {
	data, err := c.readText(c.KeysFile)
	if err != nil {
		return err
	}
	var set keySet
	if json.Unmarshal(data, &set) != nil {
		return errors.New(`it is not a JSON Web Key Set, which has the form {"keys": [...]}`)
	}
	return d.setKeys(set)
}

// readDiscoveryToken returns "" if discovery needs no token.
func (c Config) readDiscoveryToken() (string, error) {
	if c.DiscoveryTokenFile == "" {
		return "", nil
	}
	data, err := c.readText(c.DiscoveryTokenFile)
	return string(data), err
}

// readText returns a file's content without a byte-order mark and surrounding white space.
func (c Config) readText(file string) ([]byte, error) {
	data, err := c.Machine.ReadFile(file)
	data = bytes.TrimSpace(bytes.TrimPrefix(data, []byte("\ufeff")))
	if err == nil && len(data) == 0 {
		return nil, fmt.Errorf("%s is empty", file)
	}
	return data, err
}

// statusError is an unexpected HTTP status of the provider.
type statusError int

func (s statusError) Error() string { return fmt.Sprintf("the status is %d", int(s)) }

// explainDenial adds advice to an error of discovery, if the provider requires a credential for that.
func explainDenial(err error) error {
	if errors.Is(err, statusError(http.StatusUnauthorized)) || errors.Is(err, statusError(http.StatusForbidden)) {
		return fmt.Errorf("%w: the issuer needs a valid discovery-token-file, or a keys-file, in oidc-issuers", err)
	}
	return err
}

// get decodes the JSON at one of the provider's endpoints. accessToken may be empty.
func (p *Provider) get(ctx context.Context, endpoint, accessToken string, out any) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, endpoint, nil)
	if err := cmp.Or(p.checkEndpoint(endpoint), err); err != nil {
		return err
	}
	if accessToken != "" {
		request.Header.Set("Authorization", "Bearer "+accessToken)
	}
	response, err := p.client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return statusError(response.StatusCode)
	}
	return json.NewDecoder(response.Body).Decode(out)
}

// keySet is a JSON Web Key Set.
type keySet struct{ Keys []json.RawMessage }

func (d *discovery) setKeys(set keySet) error {
	for _, text := range set.Keys {
		var key jose.JSONWebKey
		if key.UnmarshalJSON(text) != nil || key.Use == "enc" { // RFC 7517, section 5: ignore the keys that aren't understood.
			continue
		}
		switch key.Key.(type) {
		case *rsa.PublicKey, *ecdsa.PublicKey, ed25519.PublicKey:
			d.keys.PublicKeys = append(d.keys.PublicKeys, key.Key)
		}
	}
	if n := len(d.keys.PublicKeys); n == 0 || n > keysMax {
		return fmt.Errorf("it has %d keys for signatures, but must have 1 to %d", n, keysMax)
	}
	return nil
}

// boundedTransport fails the reading of a response that is longer than responseBytesMax.
type boundedTransport struct{ http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (t boundedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := t.RoundTripper.RoundTrip(r)
	if err == nil {
		response.Body = http.MaxBytesReader(nil, response.Body, responseBytesMax)
	}
	return response, err
}
