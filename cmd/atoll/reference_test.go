package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/commands"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/internal/testkit/goldentest"
)

const referenceFile = "../../docs/reference/configuration.md"

// TestConfigReference checks that the reference page matches the configuration table.
func TestConfigReference(t *testing.T) {
	goldentest.Check(t, referenceFile, reference())
}

// reference renders the page: the table of configuration keys, with the commands that accept each key.
func reference() string {
	var b strings.Builder
	b.WriteString(`# Configuration

Generated from the table in cmd/atoll/internal/config/keys.go by ` + "`go test ./cmd/atoll -run TestConfigReference -update`" + `.

Each key is a flag (` + "`--resp-addr`" + `), an environment variable (` + "`ATOLL_RESP_ADDR`" + `) and a key of the YAML file that
` + "`--config`" + ` names (` + "`resp-addr: 127.0.0.1:6379`" + `). Flags override the environment, which overrides the file, which
overrides the defaults. Values out of bounds and unknown keys in the file are errors.

Sizes are bytes, or a number followed by KiB, MiB, GiB or TiB (or Ki, Mi, Gi, Ti); MB and similar units are rejected as
ambiguous. Numbers may be written as 100k, 1.5M or 1_000, and durations as 250ms, 10s, 1h30m or 30d. Keys and flags may
use underscores in place of hyphens.

| key | variable | type | default | bounds | commands | description |
|---|---|---|---|---|---|---|
`)
	users := usersOf(commands.Tree(&cli.Program{}))
	for _, k := range config.Keys() {
		bounds := strings.Join(k.Choices, ", ")
		if k.Min != "" {
			bounds = k.FormatBounds()
		}
		byDef := k.Default
		if byDef != "" {
			byDef = "`" + byDef + "`"
		}
		fmt.Fprintf(&b, "| `%s` | `%s` | %s | %s | %s | %s | %s |\n", k.Name, config.EnvName(k.Name), k.Kind, byDef, bounds, strings.Join(users[k.Name], ", "), k.Help)
	}
	return b.String()
}

// usersOf maps each configuration key to the commands that accept it. All operator commands are listed as "operator".
func usersOf(c *cobra.Command) map[string][]string {
	users := map[string][]string{}
	var visit func(c *cobra.Command)
	visit = func(c *cobra.Command) {
		who := "operator"
		switch c.Name() {
		case "server", "meta", "data", "health":
			who = c.Name()
		case "config": // It accepts every key, but only to display it.
			return
		}
		c.Flags().VisitAll(func(f *pflag.Flag) {
			if _, ok := config.FindKey(f.Name); ok && !slices.Contains(users[f.Name], who) {
				users[f.Name] = append(users[f.Name], who)
			}
		})
		for _, sub := range c.Commands() {
			visit(sub)
		}
	}
	visit(c)
	for _, who := range users {
		slices.Sort(who)
	}
	return users
}

// Every configuration key must be accepted by some command, appear in the table once, and have a valid default.
func TestEveryKeyIsTaken(t *testing.T) {
	users := usersOf(commands.Tree(&cli.Program{}))
	seen := map[string]bool{}
	for _, k := range config.Keys() {
		if len(users[k.Name]) == 0 {
			t.Errorf("no command takes --%s", k.Name)
		}
		if seen[k.Name] {
			t.Errorf("%s is in the table twice", k.Name)
		}
		seen[k.Name] = true
		if _, err := k.Parse(k.Default); err != nil {
			t.Errorf("the default of %s: %v", k.Name, err)
		}
	}
}
