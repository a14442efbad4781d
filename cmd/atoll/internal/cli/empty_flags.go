package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/pflag"

	"github.com/atolldb/atoll/cmd/atoll/internal/config"
)

// restrictingFlags restrict what a command grants, trusts, chooses or overwrites. An unset shell variable must not lift that restriction.
var restrictingFlags = []string{
	"role", "rules", "expires", "issuer", "for", "require-token", "read-only", "namespace", "into", "only", "at", "source-ca", "target-ca",
	"durability", "name",
}

const mayBeEmpty = "may-be-empty"

// AllowEmpty marks a flag for which the empty string has a documented meaning.
func AllowEmpty(flags *pflag.FlagSet, name string) {
	if err := flags.SetAnnotation(name, mayBeEmpty, []string{"true"}); err != nil {
		panic(err) // The flag doesn't exist.
	}
}

func checkRestrictingFlags(flags *pflag.FlagSet) error {
	for _, name := range restrictingFlags {
		if !flags.Changed(name) {
			continue
		}
		f := flags.Lookup(name)
		value := f.Value.String()
		if _, isKey := config.KeyOf(f); isKey || value == "" && f.Annotations[mayBeEmpty] != nil {
			continue
		}
		if strings.TrimSpace(value) == "" {
			return fmt.Errorf("--%s is empty: give a value, or leave the flag out", name)
		}
	}
	return nil
}
