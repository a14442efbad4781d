package ctl

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
)

// ConfigCommand builds the "atoll config" command, which prints the configuration that a node or a CLI command would
// run with.
func ConfigCommand(p *cli.Program) *cobra.Command {
	var names []string
	for _, k := range config.Keys() {
		names = append(names, k.Name)
	}
	var changed bool
	c := p.Command("config", "Show the effective configuration, and where each value comes from", cobra.NoArgs, names,
		func(_ context.Context, c *config.Config, _ []string) error {
			for _, name := range c.UnknownVars {
				fmt.Fprintf(p.Stderr, "atoll: %s: this environment variable is not a known setting, see docs/reference/configuration.md\n", name)
			}
			list := c.Settings(changed)
			t := &cli.Table{Header: []string{"KEY", "VALUE", "FROM"}}
			for _, s := range list {
				t.Add(s.Key, s.Value, s.From)
			}
			return p.Print(c, list, t)
		})
	c.Long = c.Short + `.

All keys are validated and shown, whether or not they are set; a value that a node would reject is rejected here too.
Pass a node's flags and --config to see the configuration that it would run with. Secrets are shown as "(set)", and
the user and password of a URL as "xxxxx".`
	c.Flags().BoolVar(&changed, "changed", false, "show only keys that differ from their defaults")
	return c
}
