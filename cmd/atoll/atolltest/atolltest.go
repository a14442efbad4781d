// Package atolltest runs the atoll program inside a test's process.
package atolltest

import (
	"context"
	"io"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/commands"
	"github.com/atolldb/atoll/internal/host/machine"
)

// Main runs one command line on the machine m, and returns its exit code. args doesn't include the program's name. Canceling ctx has
// the effect of SIGTERM.
func Main(ctx context.Context, m machine.Machine, args, environ []string, stdin io.Reader, stdout, stderr io.Writer) int {
	return cli.Execute(ctx, m, commands.Tree, args, environ, stdin, stdout, stderr)
}
