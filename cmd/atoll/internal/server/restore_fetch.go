package server

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/datanode"
	"github.com/atolldb/atoll/internal/base/units"
)

// storageKeys returns the configuration keys needed to read a backup destination, followed by more.
func storageKeys(more ...string) []string {
	return append([]string{config.FileKey, "output", "backup-credentials", "backup-access-key", "backup-secret-key", "backup-secret-key-file", "backup-key", "backup-key-file", "backup-rate"}, more...)
}

const atHelp = "point in time to restore, such as 2026-12-22T09:30:00Z or '10 minutes ago' (default: the end of the archived log)"

// BackupFetchCommand builds the "atoll backup fetch" command.
func BackupFetchCommand(p *cli.Program) *cobra.Command {
	var name, when string
	var group uint32
	c := p.Command("fetch PLACE DIR", "Download a backup into a new directory, for atoll server --from", cobra.ExactArgs(2), storageKeys(),
		func(ctx context.Context, c *config.Config, args []string) error {
			fetch, err := newFetch(c, args[0], when)
			if err != nil {
				return err
			}
			fetch.Name, fetch.Group = name, group
			f, err := runFetch(ctx, p, fetch, args[1])
			if err != nil {
				return err
			}
			t := &cli.Table{Header: []string{"NAME", "MADE", "FILES", "BYTES", "DIRECTORY"}}
			cells := []any{f.Name, f.Made, f.Files, cli.ByteSize(f.Bytes), args[1]}
			out := map[string]any{
				"name": f.Name, "made_at": f.Made, "index": f.Index, "files": f.Files, "bytes": f.Bytes, "directory": args[1],
				"reached_at": f.CompleteUntil().UTC(), "data_until": f.DataUntil.UTC(), "metadata_until": f.MetadataUntil.UTC(),
			}
			if !f.Until.IsZero() {
				out["last_entry_at"] = f.Until.UTC()
				if when != "" {
					t.Header, cells = append(t.Header, "LAST ENTRY"), append(cells, f.Until)
				}
			}
			if len(f.UnknownNamespaces) > 0 {
				out["unknown_namespaces"] = f.UnknownNamespaces
			}
			t.Add(cells...)
			if err := p.Print(c, out, t); err != nil {
				return err
			}
			// Omit the message for a script that got exactly the backup or the time that it asked for.
			if named := name != "" || f.CompleteUntil().Equal(fetch.At.Truncate(time.Millisecond)); !c.StructuredOutput() && (!named || p.Interactive()) {
				fmt.Fprintf(p.Stderr, "atoll: %s\n", reachedText(f))
			}
			notePromotion(p, f.PromotedAt, f.CutOffAt)
			if missing := missingFrom(f, fetch.At); missing != "" {
				return fmt.Errorf("%w: %s; %s holds what could be restored", cli.ErrIncomplete, missing, args[1])
			}
			return nil
		})
	c.Long = c.Short + `.

The command downloads the newest backup from the destination PLACE, replays the archived log and the archived changes of
namespaces and tokens, and prints the point in time reached. It needs no running cluster, only the destination and its
keys. All checksums are verified. It is safe to repeat the command after an interruption.

The exit code is 5 if the directory is usable but incomplete: the log has a gap or is damaged, --at is later than the
end of the archive, or there is data of namespaces whose names and tokens weren't backed up. It is also 5 if the time is
after a drill's region was cut off, and the cluster's own backups went on in PLACE/after-drill.`
	c.Flags().StringVar(&name, "name", "", "fetch this backup, as named by backup list, without replaying the log after it")
	c.Flags().StringVar(&when, "at", "", atHelp)
	c.Flags().Uint32Var(&group, "group", 0, "fetch the backup of this group (default: group 1)")
	c.MarkFlagsMutuallyExclusive("name", "at")
	return c
}

// newFetch prepares a download from a backup destination. The argument when is the point in time to restore, as given
// in --at.
func newFetch(c *config.Config, destination, when string) (f *datanode.Fetch, err error) {
	f = new(datanode.Fetch)
	if f.Place, err = sourcePath(destination); err != nil {
		return nil, err
	}
	if f.Config, err = backupConfig(c); err != nil || when == "" {
		return f, err
	}
	now := time.Now()
	if f.At, err = units.ParseTime(when, now); err != nil {
		return f, fmt.Errorf("--at %w", err)
	}
	if f.At.After(now) {
		return f, fmt.Errorf("--at %q: %s is in the future", when, units.FormatTime(f.At))
	}
	return f, nil
}

// runFetch downloads a backup into a directory, and shows the progress.
func runFetch(ctx context.Context, p *cli.Program, f *datanode.Fetch, dir string) (datanode.FetchResult, error) {
	if err := f.Config.Machine.MkdirAll(dir, 0o700); err != nil {
		return datanode.FetchResult{}, err
	}
	defer p.ShowProgress(ctx, func() cli.Progress {
		log, done, total := f.Progress()
		if log {
			return cli.Progress{Text: fmt.Sprintf("applying the log: %d entries", done), Done: done, Total: total}
		}
		return cli.Progress{Text: fmt.Sprintf("fetching the backup: %d MiB", done>>20), Done: done, Total: total}
	})()
	return f.Run(ctx, dir)
}

// metadataLagMax is how far the archived metadata may lag the archived log in normal operation. Nodes hear from the
// metadata service every second.
const metadataLagMax = 3 * time.Second

// reachedText describes the point in time that a downloaded backup restores.
func reachedText(f datanode.FetchResult) string {
	text := "the point in time reached is " + units.FormatTime(f.CompleteUntil())
	if f.DataUntil.Sub(f.MetadataUntil) > metadataLagMax || len(f.UnknownNamespaces) > 0 {
		text += fmt.Sprintf("; the data is restored up to %s, but later changes to namespaces and tokens were not archived: "+
			"a token that was revoked between these two times is valid again", units.FormatTime(f.DataUntil))
	}
	return text
}

// promotionText warns that a destination may end with a drill's data. Nothing in it tells a drill from a real promotion.
func promotionText(at, cutOff time.Time) string {
	return "a standby region was promoted at " + units.FormatTime(at) + ", and took this destination over: " +
		"if that was a drill, it has the real cluster's data only up to " + cutOffText(cutOff)
}

// drillText says what a destination lacks after a drill has taken it over.
func drillText(promotedAt, cutOff time.Time, continuedAt string) string {
	return fmt.Sprintf("a region was promoted in a drill at %s, so this destination has the real cluster's data only up to %s, and the cluster's own backups went on at %s",
		units.FormatTime(promotedAt), cutOffText(cutOff), continuedAt)
}

// cutOffText names the time up to which a promoted region had every write. The zero time means that it is unknown.
func cutOffText(at time.Time) string {
	if at.IsZero() {
		return "the unknown time when that region was cut off"
	}
	return units.FormatTime(at) + ", when that region was cut off"
}

// notePromotion prints promotionText, unless at is zero.
func notePromotion(p *cli.Program, at, cutOff time.Time) {
	if !at.IsZero() {
		fmt.Fprintf(p.Stderr, "atoll: %s\n", promotionText(at, cutOff))
	}
}

// missingFrom describes what a downloaded backup lacks to restore the time at, or returns "" if nothing is missing. A
// zero time means the end of the archived log.
func missingFrom(f datanode.FetchResult, at time.Time) string {
	var missing []string
	if f.ContinuedAt != "" {
		missing = append(missing, drillText(f.PromotedAt, f.CutOffAt, f.ContinuedAt))
	}
	if f.Broken != nil {
		missing = append(missing, fmt.Sprintf("the archived log can't be replayed to its end (%v)", f.Broken))
	}
	switch at = at.Truncate(time.Millisecond); {
	case f.DataUntil.Before(at):
		missing = append(missing, fmt.Sprintf("the archive has writes only up to %s, not up to %s", units.FormatTime(f.DataUntil), units.FormatTime(at)))
	case f.MetadataUntil.Before(at):
		missing = append(missing, fmt.Sprintf("the archive has changes of namespaces and tokens only up to %s, not up to %s", units.FormatTime(f.MetadataUntil), units.FormatTime(at)))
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
