package main

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"net"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/knadh/koanf/parsers/yaml"
	"github.com/knadh/koanf/providers/confmap"
	"github.com/knadh/koanf/providers/env/v2"
	"github.com/knadh/koanf/v2"
	"github.com/spf13/pflag"

	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/ident"
)

const envPrefix = "ATOLL_"

// envName returns the environment variable of a key.
func envName(name string) string {
	return envPrefix + strings.ToUpper(strings.ReplaceAll(name, "-", "_"))
}

// flagValue is a flag whose text is checked with the rest of the configuration.
type flagValue struct {
	text string
	kind kind
}

func (v *flagValue) String() string     { return v.text }
func (v *flagValue) Set(s string) error { v.text = s; return nil }
func (v *flagValue) Type() string       { return string(v.kind) }

// addFlags adds the rows of the given keys to a command's flags.
func addFlags(flags *pflag.FlagSet, names []string) {
	for _, name := range names {
		k, ok := findKey(name)
		if !ok {
			panic("no config key " + name)
		}
		short := ""
		if name == "output" {
			short = "o"
		}
		f := flags.VarPF(&flagValue{text: k.byDef, kind: k.kind}, k.name, short, k.usage())
		if k.kind == kindBool {
			f.NoOptDefVal = "true"
		}
	}
}

// usage returns the help with the words or bounds of the key.
func (k key) usage() string {
	switch {
	case len(k.words) > 0:
		return k.help + " (" + strings.Join(k.words, ", ") + ")"
	case k.min != "" || k.max != "":
		return k.help + " (" + k.bounds() + ")"
	}
	return k.help
}

func (k key) bounds() string { return k.min + " to " + k.max }

// config is a complete, checked configuration.
type config struct {
	values  map[string]any    // by key: string, []string, bool, int64, time.Duration
	from    map[string]string // by key: what gave the value, in the operator's words; absent: the default
	unknown []string          // variables that look like keys and are none
	opened  []string          // keys of addresses that openContainer has opened
}

// loadConfig merges flags over environment over file over defaults, and checks every value.
func loadConfig(flags *pflag.FlagSet, environ []string) (*config, error) {
	table := keys()
	defaults, set := map[string]any{}, map[string]any{}
	for _, k := range table {
		defaults[k.name] = k.byDef
		if f := flags.Lookup(k.name); f != nil && f.Changed {
			set[k.name] = f.Value.String()
		}
	}
	fromEnv := env.Provider(".", env.Opt{
		Prefix:      envPrefix,
		EnvironFunc: func() []string { return environ },
		TransformFunc: func(name, value string) (string, any) {
			i := slices.IndexFunc(table, func(k key) bool { return envName(k.name) == name })
			if i < 0 {
				return "", nil
			}
			return table[i].name, value
		},
	})

	// The file's name comes from the layers above it.
	top := koanf.New(".")
	err := errors.Join(top.Load(fromEnv, nil), top.Load(confmap.Provider(set, "."), nil))
	if err != nil {
		return nil, fmt.Errorf("read configuration: %w", err)
	}
	merged := koanf.New(".")
	if err := merged.Load(confmap.Provider(defaults, "."), nil); err != nil {
		return nil, fmt.Errorf("read configuration: %w", err)
	}
	c := &config{values: map[string]any{}, from: map[string]string{}, unknown: unknownVariables(table, environ)}
	if name := top.String(configKey); name != "" {
		k, err := loadFile(name)
		if err != nil {
			return nil, err
		}
		for key := range k.Raw() {
			c.from[key] = name
		}
		if err := merged.Merge(k); err != nil {
			return nil, fmt.Errorf("config file %s: %w", name, err)
		}
	}
	for key := range top.Raw() {
		c.from[key] = envName(key)
		if _, ok := set[key]; ok {
			c.from[key] = "--" + key
		}
	}
	if err := merged.Merge(top); err != nil {
		return nil, fmt.Errorf("read configuration: %w", err)
	}

	for _, k := range table {
		v, err := k.parse(merged.Get(k.name))
		if err != nil {
			return nil, c.refusal(k.name, err)
		}
		c.values[k.name] = v
	}
	if err := c.shareMemory(); err != nil {
		return nil, c.refusal(memoryKey, err)
	}
	return c, nil
}

// refusal says where the value that is wrong comes from.
func (c *config) refusal(key string, err error) error {
	if from := c.from[key]; from != "" && from != "--"+key && from != envName(key) {
		return fmt.Errorf("config file %s: %s: %w", from, key, err)
	}
	return fmt.Errorf("--%s (%s): %w", key, envName(key), err)
}

// foreignVariables have Atoll's prefix and are no configuration keys: those of atoll import, the tests, deploy/compose/docker-compose.yml, and what Docker and
// Kubernetes make for a container or service of that name.
var foreignVariables = regexp.MustCompile(`^ATOLL_(SOURCE_PASSWORD|REQUIRE|KVROCKS|S3|IMAGE|JOIN_DIR|BACKUP_DIR|HTTP_PORT|RESP_(PORT|ADVERTISE)_\d+|(\w+_)?(SERVICE_HOST|SERVICE_PORT(_\w+)?|PORT_\d+_(TCP|UDP)(_\w+)?))=|^ATOLL_\w*PORT=(tcp|udp)://`)

// unknownVariables returns the variables with Atoll's prefix that are no key's and nobody else's. They are no error, but may be mistyped.
func unknownVariables(table []key, environ []string) []string {
	var unknown []string
	for _, e := range environ {
		name, _, _ := strings.Cut(e, "=")
		known := slices.ContainsFunc(table, func(k key) bool { return envName(k.name) == name })
		if strings.HasPrefix(name, envPrefix) && !known && !foreignVariables.MatchString(e) {
			unknown = append(unknown, name)
		}
	}
	return unknown
}

// configFile is the file to koanf. An empty one is refused: it is what a copy that failed leaves, and a node that took it for a
// configuration would begin a cluster of its own.
type configFile string

// ReadBytes implements koanf.Provider.
func (name configFile) ReadBytes() ([]byte, error) {
	data, err := readText(string(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errors.New("it doesn't exist")
	}
	if err == nil && len(bytes.TrimSpace(data)) == 0 && string(name) != os.DevNull {
		return nil, errors.New("it is empty: leave --config out if the defaults are meant")
	}
	return data, plain(err)
}

// Read implements koanf.Provider.
func (configFile) Read() (map[string]any, error) { return nil, errors.New("it takes a parser") }

// loadFile reads a config file, which holds keys of the table alone.
func loadFile(name string) (*koanf.Koanf, error) {
	k := koanf.New(".")
	if err := k.Load(configFile(name), yaml.Parser()); err != nil {
		return nil, fmt.Errorf("config file %s: %w", name, yamlError(err))
	}
	values := map[string]any{}
	for found, value := range k.Raw() {
		key := hyphenated(found)
		if _, ok := findKey(key); !ok || key == configKey {
			return nil, fmt.Errorf("config file %s: there is no key %q", name, found)
		}
		if _, twice := values[key]; twice {
			return nil, fmt.Errorf("config file %s: %s comes twice, with hyphens and with underscores", name, key)
		}
		values[key] = value
	}
	k = koanf.New(".")
	return k, k.Load(confmap.Provider(values, ""), nil)
}

// parse checks one value and gives it its type. The file may hold numbers, booleans and lists.
func (k key) parse(raw any) (any, error) {
	switch k.kind {
	case kindAddrs:
		return parseList(raw, checkAddr)
	case kindNames:
		list, err := parseList(raw, checkName)
		if err == nil && len(list) == 0 {
			err = errors.New("it is empty")
		}
		return list, err
	}
	switch raw.(type) {
	case string, bool, int, int64, uint64, float64:
	default:
		return nil, fmt.Errorf("it takes a %s", k.kind)
	}
	s := fmt.Sprint(raw)
	if f, ok := raw.(float64); ok && (k.kind == kindInt || k.kind == kindSize) { // templates write 1e+06
		s = strconv.FormatFloat(f, 'f', -1, 64)
	}
	switch k.kind {
	case kindText:
		if s == "" && k.byDef != "" {
			return nil, errors.New("it is empty")
		}
	case kindWord:
		if !slices.Contains(k.words, s) {
			return nil, fmt.Errorf("%q is not one of %s", s, strings.Join(k.words, ", "))
		}
	case kindAddr:
		if s == "" && k.none {
			return s, nil
		}
		return s, checkAddr(s)
	case kindID:
		if err := ident.Check(s); s != "" && err != nil {
			return nil, fmt.Errorf("%q %w", s, err)
		}
	case kindBool:
		b, err := strconv.ParseBool(s)
		if err != nil {
			return nil, fmt.Errorf("%q is neither true nor false", s)
		}
		return b, nil
	case kindDuration:
		return bounded(k, s, parseDuration)
	case kindMode:
		if _, ok := raw.(string); !ok { // YAML takes 0700 for an octal number, and gives 448
			return nil, errors.New("it takes an octal number in quotes")
		}
		return bounded(k, s, func(s string) (int64, error) { return strconv.ParseInt(s, 8, 64) })
	case kindInt:
		return bounded(k, s, parseCount)
	case kindSize:
		return bounded(k, s, parseSize)
	}
	return s, nil
}

func checkAddr(s string) error {
	if _, port, err := net.SplitHostPort(s); err != nil || port == "" {
		return fmt.Errorf("%q is not host:port", adminapi.ShownAddr(s))
	}
	return nil
}

// checkName holds a name to what may stand in a message beside others.
func checkName(s string) error {
	if len(s) > 128 || strings.ContainsFunc(s, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return fmt.Errorf("%q is no name: it takes 1 to 128 characters of ASCII without spaces", s)
	}
	return nil
}

func parseList(raw any, check func(string) error) ([]string, error) {
	var list []string
	switch raw := raw.(type) {
	case string:
		list = strings.Split(raw, ",")
	case []any:
		for _, e := range raw {
			list = append(list, fmt.Sprint(e))
		}
	default:
		return nil, errors.New("it takes a list")
	}
	for i := range list {
		list[i] = strings.TrimSpace(list[i])
	}
	list = slices.DeleteFunc(list, func(s string) bool { return s == "" })
	for _, s := range list {
		if err := check(s); err != nil {
			return nil, err
		}
	}
	return list, nil
}

func bounded[T int64 | time.Duration](k key, s string, parse func(string) (T, error)) (T, error) {
	v, err := parse(s)
	if err != nil && k.kind != kindMode {
		return 0, err
	}
	if err != nil {
		return 0, fmt.Errorf("%q is not a %s", s, k.kind)
	}
	lowest, highest := T(math.MinInt64), T(math.MaxInt64)
	if k.min != "" {
		lowest, err = parse(k.min)
	}
	if err == nil && k.max != "" {
		highest, err = parse(k.max)
	}
	if err != nil {
		panic(fmt.Sprintf("bounds of config key %s: %v", k.name, err))
	}
	if v < lowest || v > highest {
		return 0, fmt.Errorf("%s is out of bounds: it takes %s", s, k.bounds())
	}
	return v, nil
}

func value[T any](c *config, name string) T {
	v, ok := c.values[name].(T)
	if !ok {
		panic(fmt.Sprintf("config key %s is no %T", name, v))
	}
	return v
}

func (c *config) text(name string) string            { return value[string](c, name) }
func (c *config) list(name string) []string          { return value[[]string](c, name) }
func (c *config) flag(name string) bool              { return value[bool](c, name) }
func (c *config) number(name string) int64           { return value[int64](c, name) }
func (c *config) duration(name string) time.Duration { return value[time.Duration](c, name) }
