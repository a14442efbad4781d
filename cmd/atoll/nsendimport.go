package main

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/datanode/importer"
)

// importReportWait bounds the wait for the primary to report that an import has ended. It reports at once, and again every second.
const importReportWait = 2 * time.Second

// endedImports is what ns end-import prints as JSON.
type endedImports struct {
	Namespace string   `json:"namespace"`
	Ended     []string `json:"ended"`
}

func (p *program) nsEndImport() *cobra.Command {
	keys := []string{"resp-addr", "resp-tls-addr", "resp-tls-cert", "resp-socket"}
	c := p.adminCommand("end-import NAME", "End an unfinished import, so that the namespace takes writes again", cobra.ExactArgs(1), keys,
		func(ctx context.Context, a *adminCall, args []string) error {
			ended, err := a.endImports(ctx, args[0])
			if err != nil {
				return err
			}
			if len(ended) == 0 {
				fmt.Fprintf(a.stderr, "atoll: %s has no unfinished import: nothing was changed\n", args[0])
			} else {
				a.awaitImportEnd(ctx, args[0])
				fmt.Fprintf(a.stderr, "atoll: %s takes writes again. Its import did not finish, so its data may be incomplete\n", args[0])
			}
			t := &table{head: []string{"NAMESPACE", "ENDED IMPORTS"}}
			t.add(args[0], ended)
			return a.print(endedImports{args[0], ended}, t)
		})
	c.Long = c.Short + `.

A namespace is "importing" and refuses writes from the start of an import to its end, also after the import has failed or was interrupted. To complete
the import, run it again. This command gives it up instead: the keys that have arrived stay, and the data may be incomplete. The import can't be resumed
afterwards, so stop one that is still running first.`
	return c
}

// endImports ends all imports of a namespace, and returns their names.
func (a *adminCall) endImports(ctx context.Context, namespace string) ([]string, error) {
	if _, err := a.client.Namespace(ctx, namespace); err != nil {
		return nil, err
	}
	token, err := adminToken(a.config)
	if err != nil {
		return nil, err
	}
	d := &destination{config: a.config, namespace: namespace, token: token, admin: a.client}
	defer d.close(ctx)
	conn, err := d.dial(ctx)
	if err != nil {
		return nil, fmt.Errorf("connect to a data node: %w", err)
	}
	defer func() { _ = conn.Close() }()
	names, err := importNames(ctx, conn)
	if err != nil {
		return nil, fmt.Errorf("list the imports of %s: %w", namespace, err)
	}
	for _, name := range names {
		if _, err := conn.Do(ctx, "IMPORT", "END", name); err != nil {
			return nil, fmt.Errorf("end the import %q of %s: %w", name, namespace, err)
		}
	}
	return names, nil
}

func importNames(ctx context.Context, conn *importer.Conn) ([]string, error) {
	reply, err := conn.Do(ctx, "IMPORT", "STATE")
	if err != nil {
		return nil, err
	}
	rows, ok := reply.([]any)
	if !ok {
		return nil, fmt.Errorf("unexpected reply %v", reply)
	}
	names := []string{}
	for _, row := range rows {
		fields, _ := row.([]any) // name, position, whether it holds the namespace
		if len(fields) == 0 {
			return nil, fmt.Errorf("unexpected reply %v", reply)
		}
		names = append(names, fmt.Sprintf("%s", fields[0]))
	}
	return names, nil
}

// awaitImportEnd waits briefly until the admin API knows of the end, so that the next command doesn't show "importing".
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
