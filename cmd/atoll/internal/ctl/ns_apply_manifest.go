package ctl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/internal/access/clitoken"
	"github.com/atolldb/atoll/internal/admin/setting"
	"github.com/atolldb/atoll/internal/base/units"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// manifest is the file format that "atoll ns apply" reads and "atoll ns list -o yaml" prints.
type manifest struct {
	Namespaces []namespaceSpec `yaml:"namespaces"`

	nullListFile string // A file in which the key namespaces has no value, if there is one.
}

// namespaceSpec is the desired state of a namespace. A nil field is left unchanged. Labels and limits, if present,
// replace all existing ones. "atoll ns list -o yaml" prints every field, so that applying its output restores the
// listed state.
type namespaceSpec struct {
	Name   string             `yaml:"name"`
	Labels *map[string]string `yaml:"labels,omitempty"`
	Limits *limitSpecs        `yaml:"limits,omitempty"`
	Tokens *[]tokenSpec       `yaml:"tokens,omitempty"`

	// Group and GroupSelector place a new namespace. For an existing namespace, Group and a changed GroupSelector must
	// agree with its owner.
	Group         *uint32           `yaml:"group,omitempty"`
	GroupSelector map[string]string `yaml:"group-selector,omitempty"`
	Shards        *int              `yaml:"shards,omitempty"` // It must agree with an existing namespace.

	scalars  map[string]string // the values of the scalar settings that are given, by name
	location string            // file name and line, for error messages
	dir      string            // directory of the file, for relative paths
}

func (d *namespaceSpec) tokens() []tokenSpec {
	if d.Tokens == nil {
		return nil
	}
	return *d.Tokens
}

// tokenSpec is the desired state of a token. It is matched to an existing token by ID, or by Label if ID is empty. Hash
// is the keyed hash of the secret. In a cluster with the same hashing key, Hash lets the token be recreated with its
// old secret. In any other cluster the token gets a new secret.
type tokenSpec struct {
	ID      string      `yaml:"id,omitempty"`
	Role    string      `yaml:"role,omitempty"`
	Exempt  bool        `yaml:"exempt,omitempty"`
	Label   *string     `yaml:"label,omitempty"`
	Rules   *string     `yaml:"rules,omitempty"`
	User    *string     `yaml:"user,omitempty"`
	Expires *expirySpec `yaml:"expires-at,omitempty"`
	Hash    string      `yaml:"hash,omitempty"`

	// TTL is the token's lifetime, counted from now. It applies to a new token, and to an existing token that would
	// otherwise expire later.
	TTL ttlSpec `yaml:"ttl,omitempty"`
	// SecretFile and SecretEnv name a file or an environment variable with the token's secret, for a secret that
	// clients already use.
	SecretFile string `yaml:"secret-file,omitempty"`
	SecretEnv  string `yaml:"secret-env,omitempty"`
	AllowShort bool   `yaml:"allow-short,omitempty"`

	secret string // read by loadSecrets
}

// limitSpec is a limit: HARD or HARD:SOFT, as --limit takes it.
type limitSpec adminapi.SetLimit

// limitSpecs are limits by their names in the API.
type limitSpecs map[string]limitSpec

// UnmarshalYAML reads each limit in its own unit.
func (d *limitSpecs) UnmarshalYAML(n *yaml.Node) error {
	var values map[string]yaml.Node
	if err := n.Decode(&values); err != nil {
		return err
	}
	*d = limitSpecs{}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		name, value := limitName(key), values[key]
		if value.Kind == yaml.AliasNode {
			value = *value.Alias
		}
		if _, twice := (*d)[name]; twice {
			return fmt.Errorf("line %d: limit %s is set twice", value.Line, name)
		}
		// Accept 1e+06 and 2048.0, which template engines write. Reject a number such as 1.000, whose point may be a
		// thousands separator.
		if f, err := strconv.ParseFloat(value.Value, 64); err == nil && value.ShortTag() == "!!float" &&
			(strings.ContainsAny(value.Value, "eE") || strings.HasSuffix(value.Value, ".0")) {
			value.Value = strconv.FormatFloat(f, 'f', -1, 64)
		}
		limit, err := parseLimit(name, value.Value)
		if value.Kind != yaml.ScalarNode {
			return fmt.Errorf("line %d: limit %s: expected HARD or HARD:SOFT, such as 10GiB or 1000:800", value.Line, key)
		}
		if err != nil {
			return fmt.Errorf("line %d: limit %q: expected HARD or HARD:SOFT for %s: %w", value.Line, value.Value, key, err)
		}
		(*d)[name] = limitSpec{}
		if limit != nil {
			(*d)[name] = limitSpec(*limit)
		}
	}
	return nil
}

// MarshalYAML writes what UnmarshalYAML reads.
func (d limitSpec) MarshalYAML() (any, error) {
	text := units.FormatSize(int64(d.Hard))
	if d.Soft != 0 {
		text += ":" + units.FormatSize(int64(d.Soft))
	}
	return &yaml.Node{Kind: yaml.ScalarNode, Value: text}, nil // A plain number is written without quotes.
}

// expirySpec is when a token expires; the zero time is never.
type expirySpec struct{ time.Time }

// UnmarshalYAML reads a time or never.
func (d *expirySpec) UnmarshalYAML(n *yaml.Node) error {
	if n.Value == "never" {
		*d = expirySpec{}
		return nil
	}
	if _, err := units.ParseDuration(n.Value); err == nil {
		return fmt.Errorf("line %d: expires-at must be a time such as 2030-01-01T00:00:00Z, or never; to give a duration instead, write ttl: %s", n.Line, n.Value)
	}
	text := strings.Replace(n.Value, " ", "T", 1) // YAML also allows a space between date and time.
	at, err := time.Parse(time.RFC3339, text)
	if err != nil {
		at, err = time.Parse("2006-01-02T15:04:05-0700", text)
	}
	if err != nil || at.IsZero() { // Programs write the zero time for an unset variable, and it would mean never.
		return fmt.Errorf("line %d: expires-at %q: expected a time such as 2030-01-01T00:00:00Z, or never", n.Line, n.Value)
	}
	d.Time = at
	return nil
}

// MarshalYAML writes what UnmarshalYAML reads.
func (d expirySpec) MarshalYAML() (any, error) { return d.String(), nil }

// String formats the time as in a manifest.
func (d expirySpec) String() string {
	if d.IsZero() {
		return "never"
	}
	return d.UTC().Format(time.RFC3339Nano)
}

// ttlSpec is a token's lifetime, as --ttl takes it.
type ttlSpec time.Duration

// UnmarshalYAML reads a positive duration.
func (d *ttlSpec) UnmarshalYAML(n *yaml.Node) error {
	ttl, err := units.ParseDuration(n.Value)
	if err != nil {
		return fmt.Errorf("line %d: ttl: %w", n.Line, err)
	}
	if ttl <= 0 {
		return fmt.Errorf("line %d: ttl must be a positive duration", n.Line)
	}
	*d = ttlSpec(ttl)
	return nil
}

// MarshalYAML writes what UnmarshalYAML reads.
func (d ttlSpec) MarshalYAML() (any, error) { return units.FormatDuration(time.Duration(d)), nil }

func expiryOf(t adminapi.Token) expirySpec {
	if t.ExpiresAt == nil {
		return expirySpec{}
	}
	return expirySpec{*t.ExpiresAt}
}

// isTenantToken reports whether a token belongs in a manifest. That excludes admin API tokens, and the tokens that CLI
// commands create for their own use.
func isTenantToken(t adminapi.Token) bool {
	return isTenantRole(t.Role) && !cli.IsTemporary(t) && !clitoken.IsWatch(t.Label, t.Rules)
}

func isTenantRole(role string) bool {
	return role == "read-only" || role == "read-write" || role == "owner"
}

// nilIfEmpty leaves an optional field out of an export, which earlier releases can then apply too.
func nilIfEmpty(text string) *string {
	if text == "" {
		return nil
	}
	return &text
}

// specOf returns the complete spec of an existing namespace.
func specOf(n adminapi.Namespace, tokens []adminapi.Token, now time.Time) namespaceSpec {
	scalars, labels, limits, list := map[string]string{}, n.Labels, limitSpecs{}, []tokenSpec{}
	for s := range setting.All() {
		if s.IsScalar() && (s.Kind == setting.Text || s.Value(&n) != "") {
			scalars[s.Name] = s.Value(&n)
		}
	}
	if labels == nil {
		labels = map[string]string{}
	}
	for name, limit := range n.Limits {
		limits[name] = limitSpec{Soft: limit.Soft, Hard: limit.Hard}
	}
	for _, t := range tokens {
		if isTenantToken(t) && !cli.Expired(t, now) {
			list = append(list, tokenSpec{ID: t.ID, Role: t.Role, Exempt: t.Exempt, Label: &t.Label, Rules: nilIfEmpty(t.Rules), User: nilIfEmpty(t.User), Expires: new(expiryOf(t)), Hash: t.Hash})
		}
	}
	var shards *int
	if len(n.Shards) > 0 {
		shards = new(len(n.Shards))
	}
	return namespaceSpec{
		Name: n.Name, Labels: &labels, Limits: &limits, Tokens: &list, Group: new(max(n.Group, 1)), GroupSelector: n.GroupSelector, Shards: shards, scalars: scalars,
	}
}

// writeManifest writes a manifest as YAML.
func writeManifest(w io.Writer, d manifest) error {
	n := &yaml.Node{}
	if err := n.Encode(d); err != nil {
		return err
	}
	for _, namespace := range elementsOf(n.Content, "namespaces") {
		sortSpecKeys(namespace)
	}
	return cli.WriteYAML(w, n)
}

// printManifest prints namespaces and their tokens as a manifest.
func (a *adminCall) printManifest(ctx context.Context, list []adminapi.Namespace) error {
	tokens, err := a.tokensByNamespace(ctx, list)
	if err != nil {
		return err
	}
	d := manifest{Namespaces: []namespaceSpec{}}
	severalGroups := slices.ContainsFunc(list, func(n adminapi.Namespace) bool { return slices.Max(n.Groups()) > 1 })
	for _, n := range list {
		spec := specOf(n, tokens[n.Name], time.Now())
		if !severalGroups || len(n.Groups()) > 1 {
			spec.Group = nil
		}
		d.Namespaces = append(d.Namespaces, spec)
	}
	return writeManifest(a.Stdout, d)
}

// tokensByNamespace returns the tokens of the listed namespaces by the names in that list, which may have changed since.
func (a *adminCall) tokensByNamespace(ctx context.Context, list []adminapi.Namespace) (map[string][]adminapi.Token, error) {
	all, err := a.client.AllTokens(ctx)
	if cli.HasCode(err, adminapi.CodeNotFound) {
		return nil, errors.New("the metadata node runs an older release, which doesn't list token hashes: upgrade it first")
	}
	if err != nil {
		return nil, fmt.Errorf("list the tokens: %w", err)
	}
	names := map[uint64]string{}
	for _, n := range list {
		names[n.ID] = n.Name
	}
	by := map[string][]adminapi.Token{}
	for _, t := range all {
		name := names[t.NamespaceID]
		if t.NamespaceID == 0 { // Earlier releases send only the name.
			name = t.Namespace
		}
		by[name] = append(by[name], t)
	}
	return by, nil
}
