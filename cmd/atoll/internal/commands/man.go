package commands

import (
	"context"
	"fmt"
	"os"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
)

// manCommand builds the "atoll man" command, which writes a manual page for each command. OS packages ship these pages.
func manCommand(p *cli.Program) *cobra.Command {
	c := p.Command("man DIRECTORY", "Write the manual pages of every command into a directory", cobra.ExactArgs(1), nil,
		func(_ context.Context, _ *config.Config, args []string) error {
			if err := os.MkdirAll(args[0], 0o755); err != nil {
				return fmt.Errorf("manual pages: %w", err)
			}
			root := Tree(p)
			root.InitDefaultCompletionCmd() // Cobra adds this command only to a tree that it executes.
			root.DisableAutoGenTag = true
			header := &doc.GenManHeader{Section: "1", Source: "Atoll " + cli.Version, Manual: "Atoll"}
			if err := doc.GenManTree(root, header, args[0]); err != nil {
				return fmt.Errorf("manual pages: %w", err)
			}
			return nil
		})
	c.Long = c.Short + `, such as /usr/local/share/man/man1.
The directory is created if it doesn't exist. If SOURCE_DATE_EPOCH (Unix seconds) is set, the pages have that date.`
	return c
}
