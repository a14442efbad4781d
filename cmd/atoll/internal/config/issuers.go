package config

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/atolldb/atoll/cmd/atoll/internal/yamlfile"
)

// IssuersKey is the key that lists OpenID Connect providers.
const IssuersKey = "oidc-issuers"

var errNoIssuerList = errors.New("expected a list, such as [{name: ci, issuer: 'https://ci.example.com', audiences: [atoll]}]")

// Issuer is an entry of IssuersKey. It holds no secret, so it may be printed.
type Issuer struct {
	Name               string   `json:"name,omitempty"`
	URL                string   `json:"issuer"`
	Audiences          []string `json:"audiences,omitempty"`
	ClientID           string   `json:"client-id,omitempty"`
	ClientSecretFile   string   `json:"client-secret-file,omitempty"`
	Scopes             []string `json:"scopes,omitempty"`
	NameClaim          string   `json:"name-claim,omitempty"`
	CA                 string   `json:"ca,omitempty"`
	UntilExpiry        bool     `json:"until-expiry,omitempty"`
	KeysFile           string   `json:"keys-file,omitempty"`
	DiscoveryTokenFile string   `json:"discovery-token-file,omitempty"`
}

// Issuers returns the value of IssuersKey.
func (c *Config) Issuers() []Issuer { return value[[]Issuer](c, IssuersKey) }

func formatIssuers(issuers []Issuer) string {
	if len(issuers) == 0 {
		return ""
	}
	text, _ := json.Marshal(issuers) // Strings and booleans can't fail.
	return string(text)
}

func parseIssuerText(text string) ([]*yaml.Node, error) {
	return yamlfile.Parse([]byte(text), func([]string) yamlfile.Kind { return yamlfile.Word })
}

// warnOfEmptyIssuerValues covers a list that is given as text, which the checks of the config file don't look into.
func (c *Config) warnOfEmptyIssuerValues(text string) {
	if _, err := parseIssuerText(text); err != nil {
		c.FileWarnings = append(c.FileWarnings, c.valueError(IssuersKey, err).Error())
	}
}

func parseIssuers(raw any) ([]Issuer, error) {
	text, ok := raw.(string)
	if !ok {
		return nil, errNoIssuerList
	}
	documents, err := parseIssuerText(text)
	if errors.Is(err, yamlfile.ErrEmpty) { // Load warns, as it does for a config file.
		err = nil
	}
	if err != nil || len(documents) == 0 {
		return nil, err
	}
	if len(documents) > 1 {
		return nil, errNoIssuerList
	}
	return decodeIssuers(documents[0])
}

func decodeIssuers(list *yaml.Node) ([]Issuer, error) {
	if yamlfile.Resolve(list).Kind != yaml.SequenceNode {
		return nil, errNoIssuerList
	}
	var entries []map[string]yaml.Node
	if err := yamlfile.Decode(list, &entries); err != nil {
		return nil, err
	}
	var issuers []Issuer
	for i, entry := range entries {
		var issuer Issuer
		if err := issuer.decode(entry); err != nil {
			return nil, fmt.Errorf("entry %d: %w", i+1, err)
		}
		issuers = append(issuers, issuer)
	}
	return issuers, nil
}

func (i *Issuer) decode(entry map[string]yaml.Node) error {
	seen := map[string]bool{}
	for _, spelled := range slices.Sorted(maps.Keys(entry)) {
		key := Hyphenate(spelled)
		if seen[key] {
			return fmt.Errorf("%s is set twice, with hyphens and with underscores", key)
		}
		seen[key] = true
		if err := i.decodeField(key, new(entry[spelled])); err != nil {
			return fmt.Errorf("%.64q: %w", spelled, err)
		}
	}
	if i.URL == "" {
		return errors.New("issuer is missing: give the URL that the tokens have in their claim iss")
	}
	if i.KeysFile != "" && i.DiscoveryTokenFile != "" {
		return errors.New("a keys-file replaces discovery: leave out either it or discovery-token-file")
	}
	return checkURL(i.URL)
}

func (i *Issuer) decodeField(key string, node *yaml.Node) error {
	texts := map[string]*string{
		"name": &i.Name, "issuer": &i.URL, "client-id": &i.ClientID, "client-secret-file": &i.ClientSecretFile,
		"name-claim": &i.NameClaim, "ca": &i.CA, "keys-file": &i.KeysFile, "discovery-token-file": &i.DiscoveryTokenFile,
	}
	if text := texts[key]; text != nil {
		return yamlfile.Decode(node, text)
	}
	switch key {
	case "audiences":
		return decodeNames(node, &i.Audiences)
	case "scopes":
		return decodeNames(node, &i.Scopes)
	case "until-expiry":
		return yamlfile.Decode(node, &i.UntilExpiry)
	}
	return errors.New("unknown key: see docs/reference/sign-in.md#several-issuers")
}

// decodeNames accepts the same forms as a key of kindNames.
func decodeNames(node *yaml.Node, names *[]string) error {
	node = yamlfile.Resolve(node)
	elements := []*yaml.Node{node}
	if node.Kind == yaml.SequenceNode {
		elements = node.Content
	}
	for _, element := range elements {
		var text string
		if err := yamlfile.Decode(element, &text); err != nil {
			return err
		}
		more, err := parseList(text, checkName)
		if err != nil {
			return err
		}
		*names = append(*names, more...)
	}
	return nil
}
