package ctl

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
)

// ConfigCommand shows the configuration that a node or an operator's command would run with.
func ConfigCommand(p *cli.Program) *cobra.Command {
	var names []string
	for _, k := range config.Keys() {
		names = append(names, k.Name)
	}
	var changed bool
	c := p.Command("config", "Show the effective configuration, and where each value comes from", cobra.NoArgs, names,
		func(_ context.Context, c *config.Config, _ []string) error {
			for _, name := range c.UnknownVars {
				fmt.Fprintf(p.Stderr, "atoll: %s: there is no such variable, see CONFIG.md\n", name)
			}
			list := c.Settings(changed)
			t := &cli.Table{Header: []string{"KEY", "VALUE", "FROM"}}
			for _, s := range list {
				t.Add(s.Key, s.Value, s.From)
			}
			return p.Print(c, list, t)
		})
	c.Long = c.Short + `.

Every key of every command is shown, whether given or not, after its check: a value out of bounds is
refused as a node would refuse it. Give the flags and --config of a node to see what it would run with.
Secrets are shown as "(set)", and the user and password of a URL as "xxxxx".`
	c.Flags().BoolVar(&changed, "changed", false, "only what differs from the defaults")
	return c
}
