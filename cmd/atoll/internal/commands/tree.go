// Package commands assembles the tree of all atoll commands, with their examples and manual pages.
package commands

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/ctl"
	"github.com/atolldb/atoll/cmd/atoll/internal/help"
	"github.com/atolldb/atoll/cmd/atoll/internal/server"
	"github.com/atolldb/atoll/cmd/atoll/internal/transfer"
)

// Tree returns the root command with all its subcommands.
func Tree(p *cli.Program) *cobra.Command {
	meta := server.MetaCommand(p)
	help.AddCommands(meta, ctl.MetaSubcommands(p)...)
	help.AddCommands(meta, server.MetaRestoreCommand(p))
	backup := ctl.BackupCommand(p)
	help.AddCommands(backup, server.BackupFetchCommand(p), server.BackupRestoreCommand(p))

	root := cli.NewRoot(p, slices.Concat(
		help.Under("Run", server.Command(p), server.DataCommand(p), meta, ctl.ConfigCommand(p)),
		help.Under("Tenants", ctl.NamespaceCommand(p), ctl.TokenCommand(p), ctl.TopCommand(p)),
		help.Under("Cluster", ctl.StatusCommand(p), ctl.ConsoleCommand(p), ctl.HealthCommand(p),
			ctl.NodeCommand(p), ctl.GroupCommand(p), ctl.RegionCommand(p), ctl.ClusterCommand(p), ctl.UpgradeCommand(p), ctl.TLSCommand(p), ctl.AuditCommand(p)),
		help.Under("Sign-in", ctl.LoginCommand(p), ctl.LogoutCommand(p), ctl.AccessCommand(p)),
		help.Under("Data", ctl.RedisCLICommand(p), backup, transfer.ImportCommand(p), transfer.ExportCommand(p), ctl.LostCommand(p)),
		help.Under("Other", ctl.BenchCommand(p), ctl.DebugCommand(p), manCommand(p), p.VersionCommand()),
	)...)
	root.Long = root.Short + `.

To try it, start a server, and run the other commands in a second terminal in the same directory:
  atoll server                          # keeps its data in ./atoll-data
  atoll ns create acme                  # creates a tenant, prints its token
  atoll cli --token TOKEN SET hello 1   # or any Redis client, on port 6379

` + recoveryHelp()
	root.SetHelpCommandGroupID("Other")
	root.SetCompletionCommandGroupID("Other")
	ctl.AddCompletions(p, root)
	completeHelp(root, examples(), briefs())
	return root
}

// completeHelp gives a command and all its subcommands their examples, and says what their --help shows. Both maps are by command path.
func completeHelp(c *cobra.Command, examples map[string]string, briefs map[string]help.Brief) {
	path := strings.TrimPrefix(c.CommandPath(), "atoll ")
	if lines := examples[path]; lines != "" {
		c.Example = "  " + strings.ReplaceAll(lines, "\n", "\n  ")
	}
	if brief, ok := briefs[path]; ok {
		help.SetBrief(c, brief)
	}
	for _, sub := range c.Commands() {
		completeHelp(sub, examples, briefs)
	}
}
