// Command atoll is a multi-tenant, disk-first database that speaks the Redis protocol. This one binary is both the
// server and the operator's tool.
//
// The command tree is in internal/commands. The commands are in internal/server (running and restoring nodes),
// internal/ctl (the operator's commands) and internal/transfer (import and export). They are built on internal/cli,
// internal/config, internal/help and internal/datadir.
package main

import (
	"os"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/commands"
	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/rpc"
)

func main() {
	rpc.SizeBuffers()
	os.Exit(cli.Execute(untilSignal(os.Stderr), machine.Machine{}, commands.Tree, os.Args[1:], os.Environ(), os.Stdin, os.Stdout, os.Stderr))
}
