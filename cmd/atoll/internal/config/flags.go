package config

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/atolldb/atoll/internal/base/units"
)

// Hyphenate returns the canonical spelling of a flag or key, with hyphens in place of underscores.
func Hyphenate(name string) string { return strings.ReplaceAll(name, "_", "-") }

// AcceptValueForms makes a command and its subcommands accept underscores in flag names, and the formats of units.ParseCount
// in integer flags.
func AcceptValueForms(root *cobra.Command) {
	root.SetGlobalNormalizationFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		return pflag.NormalizedName(Hyphenate(name))
	})
	for commands := []*cobra.Command{root}; len(commands) > 0; commands = append(commands[1:], commands[0].Commands()...) {
		commands[0].Flags().VisitAll(func(f *pflag.Flag) {
			if _, bounded := f.Value.(boundedFlag); !bounded && slices.Contains([]string{"int", "int64", "uint", "uint32", "uint64"}, f.Value.Type()) {
				f.Value = countFlag{f.Value}
			}
		})
	}
}

// countFlag is an integer flag that also takes what units.ParseCount accepts.
type countFlag struct{ pflag.Value }

func (f countFlag) Set(s string) error {
	if f.Value.Set(s) == nil {
		return nil
	}
	n, err := units.ParseCount(s)
	switch {
	case err != nil:
		return err
	case f.Value.Set(strconv.FormatInt(n, 10)) == nil:
		return nil
	case n < 0:
		return fmt.Errorf("%s is negative", s)
	}
	return fmt.Errorf("%s is too large", s)
}

// boundedFlag is an integer or duration flag that refuses values outside its bounds.
type boundedFlag struct {
	pflag.Value
	bounds Key
}

// SetBounds sets the minimum and maximum of an integer or duration flag. Use it for every flag whose zero value means
// "not given". Otherwise an explicit 0 on the command line would be silently ignored.
func SetBounds(flags *pflag.FlagSet, name, least, most string) {
	f := flags.Lookup(name)
	bounds := Key{Name: name, Kind: kindDuration, Min: least, max: most}
	if f.Value.Type() != string(kindDuration) {
		bounds.Kind, f.Value = kindInt, countFlag{f.Value}
	}
	f.Value = boundedFlag{f.Value, bounds}
}

func (f boundedFlag) Set(s string) error {
	if _, err := f.bounds.Parse(s); err != nil {
		return err
	}
	return f.Value.Set(s)
}

// flagValue is the flag of a configuration key. It only stores the text, which Load validates.
type flagValue struct {
	text string
	key  Key
}

func (v *flagValue) String() string { return v.text }

func (v *flagValue) Set(s string) error { v.text = s; return nil }

func (v *flagValue) Type() string { return string(v.key.Kind) }

// AddFlags adds a flag for each of the named configuration keys, and decides how the help lists it.
//
// A command that takes a node's whole configuration lists each key as the table says. If any other command calls a
// node, keys such as data-dir and resp-addr say how to reach that node. They are its connection flags, of which --help
// shows the addresses, the directory and the token. If it only works on files, its keys have no topic, like its own flags.
func AddFlags(flags *pflag.FlagSet, names []string) {
	configuresNode := !slices.ContainsFunc(NodeKeys(), func(name string) bool { return !slices.Contains(names, name) })
	callsNode := slices.ContainsFunc(names, func(name string) bool { return name == "timeout" || name == "token" || name == "probe-addr" })
	for _, name := range names {
		k, ok := FindKey(name)
		if !ok {
			panic("no config key " + name)
		}
		switch {
		case configuresNode, k.Topic == TopicOutput:
		case callsNode:
			k.Topic = TopicConnection
			k.Help = cmp.Or(k.clientHelp, k.Help)
			k.Common = slices.Contains([]string{"admin-addr", "resp-addr", "http-addr", "probe-addr", "data-dir", "token"}, name)
		default:
			k.Topic = ""
		}
		short := ""
		if name == "output" {
			short = "o"
		}
		f := flags.VarPF(&flagValue{text: k.Default, key: k}, k.Name, short, k.usage())
		if k.Kind == kindBool {
			f.NoOptDefVal = "true"
		}
	}
}

// KeyOf returns the key that a flag sets. It returns false for a command's own flag, even one with the name of a key.
func KeyOf(f *pflag.Flag) (Key, bool) {
	v, ok := f.Value.(*flagValue)
	if !ok {
		return Key{}, false
	}
	return v.key, true
}

// usage returns the key's help text, followed by its choices or bounds.
func (k Key) usage() string {
	switch {
	case len(k.Choices) > 0:
		return k.Help + " (" + strings.Join(k.Choices, ", ") + ")"
	case k.Min != "" || k.max != "":
		return k.Help + " (" + k.FormatBounds() + ")"
	}
	return k.Help
}

// FormatBounds formats the key's minimum and maximum.
func (k Key) FormatBounds() string { return k.Min + " to " + k.max }

// durationFlag is a flag that is parsed by units.ParseDuration.
type durationFlag struct{ to *time.Duration }

// AddDuration adds a duration flag with the given default.
func AddDuration(flags *pflag.FlagSet, to *time.Duration, name string, defaultValue time.Duration, help string) {
	*to = defaultValue
	flags.Var(durationFlag{to}, name, help)
}

func (f durationFlag) String() string {
	if f.to == nil || *f.to == 0 { // This keeps "default 0s" out of the help.
		return ""
	}
	return f.to.String()
}

func (f durationFlag) Set(s string) (err error) {
	*f.to, err = units.ParseDuration(s)
	return err
}

// Type implements pflag.Value.
func (durationFlag) Type() string { return string(kindDuration) }
