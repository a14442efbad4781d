package main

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

	"github.com/atolldb/atoll/rpc/adminapi"
)

// declaration is what ns apply takes, and ns list -o yaml prints.
type declaration struct {
	Namespaces []declared `yaml:"namespaces"`
}

// declared is a namespace as it should be. What is absent stays as it is; labels and limits, if given, are all of them. ns list gives everything,
// so that its output brings back what was.
type declared struct {
	Name       string             `yaml:"name"`
	Durability string             `yaml:"durability,omitempty"`
	Labels     *map[string]string `yaml:"labels,omitempty"`
	Limits     *declaredLimits    `yaml:"limits,omitempty"`
	Notify     *string            `yaml:"notify-events,omitempty"`
	OneDB      *bool              `yaml:"ignore-select,omitempty"`
	ReadOnly   *bool              `yaml:"read-only,omitempty"`
	Suspended  *bool              `yaml:"suspended,omitempty"`
	Tokens     *[]declaredToken   `yaml:"tokens,omitempty"`

	place string // in a file, for errors
	dir   string // of that file, for relative paths
}

func (d *declared) tokens() []declaredToken {
	if d.Tokens == nil {
		return nil
	}
	return *d.Tokens
}

// declaredToken is a token as it should be: the one of its id, or without one the one of its label. A hash brings its secret back in a cluster of
// the same token key; in another one the token gets a new secret.
type declaredToken struct {
	ID      string        `yaml:"id,omitempty"`
	Role    string        `yaml:"role,omitempty"`
	Label   *string       `yaml:"label,omitempty"`
	Expires *declaredTime `yaml:"expires-at,omitempty"`
	Hash    string        `yaml:"hash,omitempty"`

	// TTL is a lifetime from now on, for a token that is new or would otherwise live longer.
	TTL declaredTTL `yaml:"ttl,omitempty"`
	// SecretFile and SecretEnv name the source of a secret that clients already have.
	SecretFile string `yaml:"secret-file,omitempty"`
	SecretEnv  string `yaml:"secret-env,omitempty"`
	AllowShort bool   `yaml:"allow-short,omitempty"`

	secret string // read by loadSecrets
}

// declaredSize is a limit: HARD or HARD:SOFT, as --limit takes it.
type declaredSize adminapi.SetLimit

// declaredLimits are limits by their names in the API.
type declaredLimits map[string]declaredSize

// UnmarshalYAML reads each limit in its own unit.
func (d *declaredLimits) UnmarshalYAML(n *yaml.Node) error {
	var values map[string]yaml.Node
	if err := n.Decode(&values); err != nil {
		return err
	}
	*d = declaredLimits{}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		name, value := limitName(key), values[key]
		if value.Kind == yaml.AliasNode {
			value = *value.Alias
		}
		if _, twice := (*d)[name]; twice {
			return fmt.Errorf("line %d: limit %s comes twice", value.Line, name)
		}
		if value.ShortTag() == "!!null" {
			value.Value = "none"
		}
		// Templates write 1e+06 and 2048.0. A number such as 1.000 stays refused: its point may group thousands.
		if f, err := strconv.ParseFloat(value.Value, 64); err == nil && value.ShortTag() == "!!float" &&
			(strings.ContainsAny(value.Value, "eE") || strings.HasSuffix(value.Value, ".0")) {
			value.Value = strconv.FormatFloat(f, 'f', -1, 64)
		}
		limit, err := parseLimit(name, value.Value)
		if value.Kind != yaml.ScalarNode {
			return fmt.Errorf("line %d: limit %s: it takes HARD or HARD:SOFT, such as 10GiB or 1000:800", value.Line, key)
		}
		if err != nil {
			return fmt.Errorf("line %d: limit %q: it takes HARD or HARD:SOFT for %s, and %w", value.Line, value.Value, key, err)
		}
		(*d)[name] = declaredSize{}
		if limit != nil {
			(*d)[name] = declaredSize(*limit)
		}
	}
	return nil
}

// MarshalYAML writes what UnmarshalYAML reads.
func (d declaredSize) MarshalYAML() (any, error) {
	text := writeSize(int64(d.Hard))
	if d.Soft != 0 {
		text += ":" + writeSize(int64(d.Soft))
	}
	n := &yaml.Node{}
	if err := yaml.Unmarshal([]byte(text), n); err != nil || len(n.Content) != 1 {
		return text, err
	}
	return n.Content[0], nil // a number without quotes
}

// declaredTime is when a token expires; the zero time is never.
type declaredTime struct{ time.Time }

// UnmarshalYAML reads a time or never.
func (d *declaredTime) UnmarshalYAML(n *yaml.Node) error {
	if n.Value == "never" {
		*d = declaredTime{}
		return nil
	}
	if _, err := parseDuration(n.Value); err == nil {
		return fmt.Errorf("line %d: expires-at takes a time such as 2030-01-01T00:00:00Z, or never: for a lifetime write ttl: %s", n.Line, n.Value)
	}
	text := strings.Replace(n.Value, " ", "T", 1) // YAML has it with a space, too
	at, err := time.Parse(time.RFC3339, text)
	if err != nil {
		at, err = time.Parse("2006-01-02T15:04:05-0700", text)
	}
	if err != nil {
		return fmt.Errorf("line %d: expires-at %q: it takes a time such as 2030-01-01T00:00:00Z, or never", n.Line, n.Value)
	}
	d.Time = at
	return nil
}

// MarshalYAML writes what UnmarshalYAML reads.
func (d declaredTime) MarshalYAML() (any, error) { return d.String(), nil }

// String returns the time as files have it.
func (d declaredTime) String() string {
	if d.IsZero() {
		return "never"
	}
	return d.UTC().Format(time.RFC3339Nano)
}

// declaredTTL is a token's lifetime, as --ttl takes it.
type declaredTTL time.Duration

// UnmarshalYAML reads a positive duration.
func (d *declaredTTL) UnmarshalYAML(n *yaml.Node) error {
	ttl, err := parseDuration(n.Value)
	if err != nil {
		return fmt.Errorf("line %d: ttl: %w", n.Line, err)
	}
	if ttl <= 0 {
		return fmt.Errorf("line %d: ttl takes a positive duration", n.Line)
	}
	*d = declaredTTL(ttl)
	return nil
}

// MarshalYAML writes what UnmarshalYAML reads.
func (d declaredTTL) MarshalYAML() (any, error) { return writeDuration(time.Duration(d)), nil }

func expiryOf(t adminapi.Token) declaredTime {
	if t.ExpiresAt == nil {
		return declaredTime{}
	}
	return declaredTime{*t.ExpiresAt}
}

// ofTenant reports whether a token is for Redis clients. Those of the admin API are a cluster's own, and no file has them.
// Nor does it have the temporary tokens of running commands.
func ofTenant(t adminapi.Token) bool {
	return (t.Role == "read-only" || t.Role == "read-write") && !isTemporary(t)
}

// expired reports whether a token has ended.
func expired(t adminapi.Token, now time.Time) bool {
	return t.ExpiresAt != nil && !t.ExpiresAt.After(now)
}

// declare returns everything that a namespace has.
func declare(n adminapi.Namespace, tokens []adminapi.Token, now time.Time) declared {
	suspended, labels, limits, list := n.State == adminapi.StateSuspended, n.Labels, declaredLimits{}, []declaredToken{}
	if labels == nil {
		labels = map[string]string{}
	}
	for name, limit := range n.Limits {
		limits[name] = declaredSize{Soft: limit.Soft, Hard: limit.Hard}
	}
	for _, t := range tokens {
		if ofTenant(t) && !expired(t, now) {
			list = append(list, declaredToken{ID: t.ID, Role: t.Role, Label: &t.Label, Expires: new(expiryOf(t)), Hash: t.Hash})
		}
	}
	return declared{
		Name: n.Name, Durability: n.Durability, Labels: &labels, Limits: &limits, Notify: &n.NotifyEvents, OneDB: &n.IgnoreSelect, ReadOnly: &n.ReadOnly, Suspended: &suspended,
		Tokens: &list,
	}
}

// writeDeclaration writes namespaces as ns apply takes them.
func writeDeclaration(w io.Writer, d declaration) error {
	n := &yaml.Node{}
	if err := n.Encode(d); err != nil {
		return err
	}
	return writeYAML(w, n)
}

// printDeclaration prints namespaces with their tokens as ns apply takes them.
func (a *adminCall) printDeclaration(ctx context.Context, list []adminapi.Namespace) error {
	tokens, err := a.tokensByNamespace(ctx)
	if err != nil {
		return err
	}
	d := declaration{Namespaces: []declared{}}
	for _, n := range list {
		d.Namespaces = append(d.Namespaces, declare(n, tokens[n.Name], time.Now()))
	}
	return writeDeclaration(a.stdout, d)
}

func (a *adminCall) tokensByNamespace(ctx context.Context) (map[string][]adminapi.Token, error) {
	all, err := a.client.AllTokens(ctx)
	if hasCode(err, adminapi.CodeNotFound) {
		return nil, errors.New("the metadata node runs an earlier program, which doesn't list tokens with their hashes: upgrade it first")
	}
	if err != nil {
		return nil, fmt.Errorf("list the tokens: %w", err)
	}
	by := map[string][]adminapi.Token{}
	for _, t := range all {
		by[t.Namespace] = append(by[t.Namespace], t)
	}
	return by, nil
}
