// Package config loads and validates atoll's configuration. Every key is one row of the table in keys.go, from which
// its flag, environment variable, YAML key, bounds and help text are derived. The package also parses the sizes,
// counts, durations and timestamps that flags and files share.
package config

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/knadh/koanf/providers/confmap"
	"github.com/knadh/koanf/providers/env/v2"
	"github.com/knadh/koanf/v2"
	"github.com/spf13/pflag"

	"github.com/atolldb/atoll/cmd/atoll/internal/yamlfile"
	"github.com/atolldb/atoll/internal/access/secrettext"
	"github.com/atolldb/atoll/internal/host/machine"
)

const (
	envPrefix  = "ATOLL_"
	dataDirKey = "data-dir"
)

// EnvName returns the environment variable of a key.
func EnvName(name string) string {
	return envPrefix + strings.ToUpper(strings.ReplaceAll(name, "-", "_"))
}

// Config is a complete, checked configuration.
type Config struct {
	values       map[string]any    // By key. The types are string, []string, []Issuer, bool, int64 and time.Duration.
	Source       map[string]string // By key: the flag, variable or file that set the value. Absent for a default.
	UnknownVars  []string          // ATOLL_ variables that match no key.
	FileWarnings []string          // Places where YAML drops or changes text of the config file.
	Exposed      []string          // Address keys that BindAllInterfacesInContainer has set to all interfaces.

	UpgradeHold bool // The value of UpgradeHoldVariable.

	Machine machine.Machine // The computer that the paths and addresses refer to.
	environ []string        // The whole environment, for Getenv.
	flags   *pflag.FlagSet  // For Reread.
}

// Getenv is [os.Getenv] for the command's environment. It is for the variables that are not configuration keys.
func (c *Config) Getenv(name string) string {
	for _, entry := range c.environ {
		if value, ok := strings.CutPrefix(entry, name+"="); ok {
			return value
		}
	}
	return ""
}

// Load builds the configuration and validates every value. Flags override the environment, which overrides the file,
// which overrides the defaults.
func Load(flags *pflag.FlagSet, environ []string) (*Config, error) {
	defaults, set := map[string]any{}, map[string]any{}
	for _, k := range table {
		defaults[k.Name] = k.Default
		if f := flags.Lookup(k.Name); f != nil && f.Changed {
			set[k.Name] = f.Value.String()
		}
	}
	fromEnv := env.Provider(".", env.Opt{
		Prefix:      envPrefix,
		EnvironFunc: func() []string { return environ },
		TransformFunc: func(name, value string) (string, any) {
			i := slices.IndexFunc(table, func(k Key) bool { return EnvName(k.Name) == name })
			if i < 0 {
				return "", nil
			}
			return table[i].Name, value
		},
	})

	// Load the environment and the flags first, because they give the path of the config file.
	top := koanf.New(".")
	err := errors.Join(top.Load(fromEnv, nil), top.Load(confmap.Provider(set, "."), nil))
	if err != nil {
		return nil, fmt.Errorf("read configuration: %w", err)
	}
	merged := koanf.New(".")
	if err := merged.Load(confmap.Provider(defaults, "."), nil); err != nil {
		return nil, fmt.Errorf("read configuration: %w", err)
	}
	c := &Config{environ: environ, flags: flags, values: map[string]any{}, Source: map[string]string{}, UnknownVars: unknownVariables(environ)}
	if name := TrimLineEnds(top.String(FileKey)); name != "" {
		k, err := c.loadFile(name)
		if err != nil {
			return nil, err
		}
		for key := range k.Raw() {
			c.Source[key] = name
		}
		if err := merged.Merge(k); err != nil {
			return nil, fmt.Errorf("config file %s: %w", name, err)
		}
	}
	for key := range top.Raw() {
		c.Source[key] = EnvName(key)
		if _, ok := set[key]; ok {
			c.Source[key] = "--" + key
		}
	}
	if err := merged.Merge(top); err != nil {
		return nil, fmt.Errorf("read configuration: %w", err)
	}

	for _, k := range table {
		// Other settings are logged, and some are stored in the cluster's metadata.
		if !k.secret && secrettext.Hide(strings.TrimSpace(merged.String(k.Name))) == secrettext.Hidden {
			return nil, c.valueError(k.Name, errors.New("the value looks like a token's secret or a join token, which must not be used for this setting"))
		}
		if c.values[k.Name], err = k.parseFromFile(merged.Get(k.Name)); err != nil {
			return nil, c.valueError(k.Name, errors.New(secrettext.HidePasswords(err.Error(), merged.String(k.Name))))
		}
	}
	c.warnOfEmptyIssuerValues(merged.String(IssuersKey))
	if err := c.deriveMemorySettings(); err != nil {
		return nil, c.valueError(MemoryKey, err)
	}
	if err := c.readUpgradeHold(); err != nil {
		return nil, err
	}
	return c, nil
}

// valueError prefixes a validation error with the flag, variable or file that set the key.
func (c *Config) valueError(key string, err error) error {
	if from := c.Source[key]; from != "" && from != "--"+key && from != EnvName(key) {
		return fmt.Errorf("config file %s: %s: %w", from, key, err)
	}
	return KeyError(key, err)
}

// KeyError prefixes an error with the flag and the environment variable of a key.
func KeyError(key string, err error) error {
	return fmt.Errorf("--%s (%s): %w", key, EnvName(key), err)
}

// readFile returns the values in a config file. It rejects an empty file, which a failed copy may leave: a node that
// started with only defaults would create a new cluster.
func (c *Config) readFile(name string) (map[string]any, error) {
	data, err := ReadText(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errors.New("it doesn't exist")
	}
	if err == nil && len(bytes.TrimSpace(data)) == 0 && name != os.DevNull {
		return nil, errors.New("it is empty: omit --config to use the defaults")
	}
	if err != nil {
		return nil, StripPath(err)
	}
	// Doubtful text is only a warning, because a node must start after an upgrade with the values that it had before.
	root, warnings, err := yamlfile.ParseFirst(data, scalarKind)
	if err != nil || root == nil {
		return nil, err
	}
	for _, warning := range warnings {
		c.FileWarnings = append(c.FileWarnings, fmt.Sprintf("config file %s: %v", name, warning))
	}
	return fileValues(root)
}

// loadFile reads a config file, and rejects keys that are not in the table.
func (c *Config) loadFile(name string) (*koanf.Koanf, error) {
	raw, err := c.readFile(name)
	if err != nil {
		return nil, fmt.Errorf("config file %s: %w", name, err)
	}
	values := map[string]any{}
	for found, value := range raw {
		key := Hyphenate(found)
		if EnvName(key) == UpgradeHoldVariable {
			return nil, fmt.Errorf("config file %s: the earlier release would refuse %s: set %s in the environment instead", name, found, UpgradeHoldVariable)
		}
		if _, ok := FindKey(key); !ok || key == FileKey {
			return nil, fmt.Errorf("config file %s: unknown key %q", name, yamlfile.ShownKey(found))
		}
		if _, twice := values[key]; twice {
			return nil, fmt.Errorf("config file %s: %s is set twice, with hyphens and with underscores", name, key)
		}
		values[key] = value
	}
	k := koanf.New(".")
	return k, k.Load(confmap.Provider(values, ""), nil)
}

func value[T any](c *Config, name string) T {
	v, ok := c.values[name].(T)
	if !ok {
		panic(fmt.Sprintf("config key %s is not a %T", name, v))
	}
	return v
}

// Text returns the value of a key of a string kind. Like the other accessors, it panics if the key has another type.
func (c *Config) Text(name string) string { return value[string](c, name) }

// List returns the value of a list key.
func (c *Config) List(name string) []string { return value[[]string](c, name) }

// Bool returns the value of a boolean key.
func (c *Config) Bool(name string) bool { return value[bool](c, name) }

// Int returns the value of a number, size or file mode key.
func (c *Config) Int(name string) int64 { return value[int64](c, name) }

// Duration returns the value of a duration key.
func (c *Config) Duration(name string) time.Duration { return value[time.Duration](c, name) }

// StructuredOutput reports whether the output format is JSON or YAML instead of a table.
func (c *Config) StructuredOutput() bool { return c.Text("output") != "table" }

// AdminHost returns host and port of the admin API.
func (c *Config) AdminHost() string {
	addr := strings.Replace(secrettext.MaskAddress(c.Text("admin-addr")), secrettext.Mask+"@", "", 1)
	if u, err := url.Parse(addr); err == nil && u.Host != "" {
		return u.Host
	}
	return addr
}
