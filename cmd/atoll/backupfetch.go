package main

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/datanode"
)

// storageKeys are the configuration keys with which a place is read.
func storageKeys(more ...string) []string {
	return append([]string{configKey, "output", "backup-access-key", "backup-secret-key", "backup-secret-key-file", "backup-key", "backup-key-file", "backup-rate"}, more...)
}

const atHelp = "restore this moment, such as 2026-12-22T09:30:00Z or '10 minutes ago' (default: the end of the stored log)"

func (p *program) backupFetch() *cobra.Command {
	var name, when string
	c := p.command("fetch PLACE DIR", "Write a backup into a new directory, from which atoll server --from begins a cluster", cobra.ExactArgs(2), storageKeys(),
		func(ctx context.Context, c *config, args []string) error {
			fetch, err := newFetch(c, args[0], when)
			if err != nil {
				return err
			}
			fetch.Name = name
			f, err := p.fetch(ctx, fetch, args[1])
			if err != nil {
				return err
			}
			t := &table{head: []string{"NAME", "MADE", "FILES", "BYTES", "DIRECTORY"}}
			cells := []any{f.Name, f.Made, f.Files, byteSize(f.Bytes), args[1]}
			out := map[string]any{
				"name": f.Name, "made_at": f.Made, "index": f.Index, "files": f.Files, "bytes": f.Bytes, "directory": args[1],
				"reached_at": f.Reached().UTC(), "data_until": f.DataUntil.UTC(), "metadata_until": f.MetadataUntil.UTC(),
			}
			if !f.Until.IsZero() {
				out["last_entry_at"] = f.Until.UTC()
				if when != "" {
					t.head, cells = append(t.head, "LAST ENTRY"), append(cells, f.Until)
				}
			}
			if len(f.UnknownNamespaces) > 0 {
				out["unknown_namespaces"] = f.UnknownNamespaces
			}
			t.add(cells...)
			if err := p.print(c, out, t); err != nil {
				return err
			}
			// A script that got the backup or the moment it named needn't be told.
			if named := name != "" || f.Reached().Equal(fetch.At.Truncate(time.Millisecond)); !c.asRecords() && (!named || p.screen != nil) {
				fmt.Fprintf(p.stderr, "atoll: %s\n", reachedText(f))
			}
			if missing := missingFrom(f, fetch.At); missing != "" {
				return fmt.Errorf("%w: %s; %s holds what could be restored", errIncomplete, missing, args[1])
			}
			return nil
		})
	c.Long = c.Short + `.

It takes the newest backup, applies the stored log and the stored changes of namespaces and tokens up to their end, and prints the moment
reached. It needs no running cluster, only the PLACE of the schedule and its keys. Everything is compared with its checksums. The command
may be repeated after it was cut short.

The exit code is 5 if the directory is usable but something is missing: the log has a gap or a damaged part, --at is later than what is
stored, or there is data of namespaces whose names and tokens weren't stored.`
	c.Flags().StringVar(&name, "name", "", "take this backup, as backup list names it, without the log after it")
	c.Flags().StringVar(&when, "at", "", atHelp)
	c.MarkFlagsMutuallyExclusive("name", "at")
	return c
}

// newFetch prepares a fetch from a place, up to the moment that the value of --at names.
func newFetch(c *config, place, when string) (f *datanode.Fetch, err error) {
	f = new(datanode.Fetch)
	if f.Place, err = sourcePath(place); err != nil {
		return nil, err
	}
	if f.Config, err = backupKeys(c); err != nil || when == "" {
		return f, err
	}
	now := time.Now()
	if f.At, err = momentOf(when, now); err == nil && f.At.After(now) {
		err = fmt.Errorf("--at %q: %s is in the future", when, momentText(f.At))
	}
	return f, err
}

// fetch runs a fetch into a directory, and shows its progress.
func (p *program) fetch(ctx context.Context, f *datanode.Fetch, dir string) (datanode.FetchResult, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return datanode.FetchResult{}, err
	}
	defer p.showProgress(ctx, func() progress {
		log, done, total := f.Progress()
		if log {
			return progress{text: fmt.Sprintf("applying the log: %d entries", done), done: done, total: total}
		}
		return progress{text: fmt.Sprintf("fetching the backup: %d MiB", done>>20), done: done, total: total}
	})()
	return f.Run(ctx, dir)
}

// metadataLagMax is how far the stored metadata ends before the stored log in normal operation: nodes hear from the metadata service each second.
const metadataLagMax = 3 * time.Second

// reachedText says which moment a fetch has reached.
func reachedText(f datanode.FetchResult) string {
	text := "the moment reached is " + momentText(f.Reached())
	if f.DataUntil.Sub(f.MetadataUntil) > metadataLagMax || len(f.UnknownNamespaces) > 0 {
		text += fmt.Sprintf("; the data goes on to %s, but no later change of namespaces and tokens is stored: a token that was revoked in between works again", momentText(f.DataUntil))
	}
	return text
}

// missingFrom says what a fetch lacks of what was asked for; empty: nothing. at is zero for the end of the stored log.
func missingFrom(f datanode.FetchResult, at time.Time) string {
	var missing []string
	if f.Broken != nil {
		missing = append(missing, fmt.Sprintf("the stored log can't be followed to its end (%v)", f.Broken))
	}
	switch at = at.Truncate(time.Millisecond); {
	case f.DataUntil.Before(at):
		missing = append(missing, fmt.Sprintf("writes are known only up to %s, and not up to %s", momentText(f.DataUntil), momentText(at)))
	case f.MetadataUntil.Before(at):
		missing = append(missing, fmt.Sprintf("namespaces and tokens are known only up to %s, and not up to %s", momentText(f.MetadataUntil), momentText(at)))
	}
	if len(f.UnknownNamespaces) > 0 {
		ids := make([]string, len(f.UnknownNamespaces))
		for i, id := range f.UnknownNamespaces {
			ids[i] = strconv.FormatUint(id, 10)
		}
		missing = append(missing, fmt.Sprintf("the names and tokens of the namespaces with the ids %s weren't stored: the restored cluster lists their data as %sID, without tokens",
			strings.Join(ids, ", "), datanode.AdoptedPrefix))
	}
	return strings.Join(missing, "; ")
}
