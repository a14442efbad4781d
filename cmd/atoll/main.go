// Command atoll is a multi-tenant, disk-first database that speaks the Redis protocol. This one binary is both the
// server and the operator's tool.
//
// Package main only assembles the command tree. The commands are in internal/server (running and restoring nodes),
// internal/ctl (the operator's commands) and internal/transfer (import and export). They are built on internal/cli,
// internal/config and internal/datadir.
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
		ctl.NamespaceCommand(p), ctl.TokenCommand(p), ctl.AuditCommand(p),
		ctl.ClusterCommand(p), ctl.GroupCommand(p), ctl.NodeCommand(p), ctl.TLSCommand(p),
		backup, ctl.LostCommand(p), transfer.ImportCommand(p), transfer.ExportCommand(p),
		ctl.StatusCommand(p), ctl.HealthCommand(p), ctl.TopCommand(p), ctl.ConsoleCommand(p), ctl.DebugCommand(p),
		ctl.RedisCLICommand(p), ctl.BenchCommand(p),
		ctl.ConfigCommand(p), manCommand(p), p.VersionCommand(),
	)
	ctl.AddCompletions(p, root)
	addExamples(root, examples())
	return root
}
