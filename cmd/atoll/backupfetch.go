package main

import (
	"context"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/datanode"
)

func (p *program) backupFetch() *cobra.Command {
	var name, when string
	c := p.command("fetch PLACE DIR", "Write a backup into a new directory, from which atoll server --from begins a cluster", cobra.ExactArgs(2),
		[]string{configKey, "output", "backup-access-key", "backup-secret-key", "backup-secret-key-file", "backup-key", "backup-key-file", "backup-rate"},
		func(ctx context.Context, c *config, args []string) error {
			keys, err := backupKeys(c)
			if err != nil {
				return err
			}
			if err := os.MkdirAll(args[1], 0o700); err != nil {
				return err
			}
			var at time.Time
			if when != "" {
				if at, err = momentOf(when, time.Now()); err != nil {
					return err
				}
			}
			f, err := datanode.FetchBackup(ctx, keys, args[0], name, args[1], at)
			if err != nil {
				return err
			}
			t := &table{head: []string{"NAME", "MADE", "FILES", "BYTES", "DIRECTORY"}}
			t.add(f.Name, f.Made, f.Files, f.Bytes, args[1])
			out := map[string]any{"name": f.Name, "made_at": f.Made, "index": f.Index, "files": f.Files, "bytes": f.Bytes, "directory": args[1]}
			if !f.Until.IsZero() { // the stored log may end before the moment
				t.head, t.rows[0] = append(t.head, "LAST ENTRY"), append(t.rows[0], f.Until.UTC().Format(time.DateTime))
				out["last_entry_at"] = f.Until.UTC()
			}
			return p.print(c, out, t)
		})
	c.Long = c.Short + `.

It needs no running cluster, and nothing but the PLACE that the schedule had and the keys for it. All of the backup is compared with its checksums. The
command may be repeated after it was cut short, and goes on.`
	c.Flags().StringVar(&name, "name", "", "the backup, as backup list names it (default: the newest)")
	c.Flags().StringVar(&when, "at", "", "a moment after a backup, which the stored log brings that up to: a time such as 2026-12-22T09:30:00Z, or how long ago, such as 15m")
	c.MarkFlagsMutuallyExclusive("name", "at")
	return c
}
