package ctl

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/transfer"
)

// importReportWait is how long to wait for the primary to tell the metadata service that an import has ended. The
// primary sends that status at once, and again every second.
const importReportWait = 2 * time.Second

// endedImports is the JSON output of "atoll ns end-import".
type endedImports struct {
	Namespace string   `json:"namespace"`
	Ended     []string `json:"ended"`
}

func nsEndImport(p *cli.Program) *cobra.Command {
	keys := []string{"resp-addr", "resp-tls-addr", "resp-tls-cert", "resp-socket"}
	c := adminCommand(p, "end-import NAME", "End an unfinished import, so that the namespace takes writes again", cobra.ExactArgs(1), keys,
		func(ctx context.Context, a *adminCall, args []string) error {
			ended, err := transfer.EndImports(ctx, a.Config, a.client, args[0])
			if err != nil {
				return err
			}
			if len(ended) == 0 {
				fmt.Fprintf(a.Stderr, "atoll: %s has no unfinished import: nothing was changed\n", args[0])
			} else {
				a.awaitImportEnd(ctx, args[0])
				fmt.Fprintf(a.Stderr, "atoll: %s takes writes again. Its import did not finish, so its data may be incomplete\n", args[0])
			}
			t := cli.Row([]string{"NAMESPACE", "ENDED IMPORTS"}, args[0], ended)
			return a.print(endedImports{args[0], ended}, t)
		})
	c.Long = c.Short + `.

A namespace is "importing" and rejects writes until its import finishes, even if the import has failed or was
interrupted. To complete the import, run it again. This command abandons it instead: the keys that have arrived stay,
and the data may be incomplete. The import can't be resumed afterwards, so stop it first if it is still running.`
	return c
}

// awaitImportEnd waits briefly until the admin API shows that the import has ended, so that the user's next command
// doesn't show the namespace as "importing".
func (a *adminCall) awaitImportEnd(ctx context.Context, namespace string) {
	ctx, cancel := context.WithTimeout(ctx, importReportWait)
	defer cancel()
	for {
		if n, err := a.client.Namespace(ctx, namespace); err != nil || !n.Importing {
			return
		}
		time.Sleep(20 * time.Millisecond)
	}
}
