package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// hyphenated is the usual spelling of a flag or key. Underscores are accepted in place of hyphens.
func hyphenated(name string) string { return strings.ReplaceAll(name, "_", "-") }

// acceptValueForms lets a command and its subcommands take underscores in flag names, and what parseCount accepts in integer flags.
func acceptValueForms(root *cobra.Command) {
	root.SetGlobalNormalizationFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		return pflag.NormalizedName(hyphenated(name))
	})
	for commands := []*cobra.Command{root}; len(commands) > 0; commands = append(commands[1:], commands[0].Commands()...) {
		commands[0].Flags().VisitAll(func(f *pflag.Flag) {
			if _, bounded := f.Value.(boundedFlag); !bounded && slices.Contains([]string{"int", "int64", "uint", "uint32", "uint64"}, f.Value.Type()) {
				f.Value = countFlag{f.Value}
			}
		})
	}
}

// countFlag is an integer flag that also takes what parseCount accepts.
type countFlag struct{ pflag.Value }

func (f countFlag) Set(s string) error {
	if f.Value.Set(s) == nil {
		return nil
	}
	n, err := parseCount(s)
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
	bounds key
}

// setBounds bounds an integer or duration flag. Every flag whose zero value means "not given" needs this, or a typed zero is ignored.
func setBounds(flags *pflag.FlagSet, name, least, most string) {
	f := flags.Lookup(name)
	bounds := key{name: name, kind: kindDuration, min: least, max: most}
	if f.Value.Type() != string(kindDuration) {
		bounds.kind, f.Value = kindInt, countFlag{f.Value}
	}
	f.Value = boundedFlag{f.Value, bounds}
}

func (f boundedFlag) Set(s string) error {
	if _, err := f.bounds.parse(s); err != nil {
		return err
	}
	return f.Value.Set(s)
}
