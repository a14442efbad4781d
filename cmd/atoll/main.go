// Command atoll is a multi-tenant, disk-first database that speaks the Redis protocol: the server, and
// the commands of its operators.
package main

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/ctl"
	"github.com/atolldb/atoll/cmd/atoll/internal/server"
	"github.com/atolldb/atoll/cmd/atoll/internal/transfer"
	"github.com/atolldb/atoll/rpc"
)

func main() {
	rpc.SizeBuffers()
	os.Exit(cli.Execute(untilSignal(os.Stderr), commandTree, os.Args[1:], os.Environ(), os.Stdin, os.Stdout, os.Stderr))
}

// commandTree returns the root command with all its subcommands.
func commandTree(p *cli.Program) *cobra.Command {
	meta := server.MetaCommand(p)
	meta.AddCommand(ctl.MetaSubcommands(p)...)
	backup := ctl.BackupCommand(p)
	backup.AddCommand(server.BackupFetchCommand(p), server.BackupRestoreCommand(p))
	root := cli.NewRoot(p,
		server.Command(p), meta, server.DataCommand(p),
		ctl.NamespaceCommand(p), ctl.TokenCommand(p), ctl.NodeCommand(p), ctl.GroupCommand(p),
		ctl.LostCommand(p), backup, ctl.ClusterCommand(p), ctl.TLSCommand(p), ctl.AuditCommand(p),
		ctl.TopCommand(p), ctl.StatusCommand(p), ctl.HealthCommand(p), ctl.DebugCommand(p),
		ctl.BenchCommand(p), ctl.RedisCLICommand(p), ctl.ConfigCommand(p),
		transfer.ImportCommand(p), transfer.ExportCommand(p),
		manCommand(p), p.VersionCommand(),
	)
	ctl.AddCompletions(p, root)
	addExamples(root, examples())
	return root
}
