package ctl

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/datanode"
	"github.com/atolldb/atoll/internal/base/units"
	"github.com/atolldb/atoll/internal/cluster/metakey"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// BackupCommand builds the "atoll backup" command, which covers data and metadata. "atoll meta backup" covers only the
// metadata.
func BackupCommand(p *cli.Program) *cobra.Command {
	return cli.Group("backup", "Schedule, inspect and restore backups of data and metadata",
		backupSchedule(p), backupRun(p), backupList(p), backupShow(p), backupVerify(p), backupKey(p))
}

func backupList(p *cli.Program) *cobra.Command {
	var group uint32
	return withBackupGroup(&group, adminCommand(p, "list", "List the backups, and the time ranges that can be restored", cobra.NoArgs, nil,
		func(ctx context.Context, a *adminCall, _ []string) error { return a.listBackups(ctx, group) }))
}

func backupShow(p *cli.Program) *cobra.Command {
	var group uint32
	return withBackupGroup(&group, adminCommand(p, "show [NAME]", "Show a backup (default: the newest of each group)", cobra.MaximumNArgs(1), nil,
		func(ctx context.Context, a *adminCall, args []string) error {
			groups, err := a.groupsForBackupCommand(ctx, group, args)
			if err != nil {
				return err
			}
			list, err := eachBackupGroup(groups, func(group uint32) (adminapi.Backup, error) {
				return a.showBackup(ctx, group, argOr(args, "latest"))
			})
			return errors.Join(a.printBackups(list, len(groups) > 1), err)
		}))
}

func (a *adminCall) showBackup(ctx context.Context, group uint32, name string) (adminapi.Backup, error) {
	return callWithTimeout(ctx, a, func(ctx context.Context) (adminapi.Backup, error) {
		return a.client.GroupBackups(group).Show(ctx, name)
	})
}

const backupScheduleHelp = `.

PLACE is the backup destination: an absolute path that every data node can reach, such as a mounted volume, or
s3://HOST[:PORT]/BUCKET[/PREFIX] for S3-compatible storage. Use s3+http:// for a server without TLS, and add
?region=NAME if the storage needs a region. The storage credentials and the encryption key are configured on each data
node: backup-access-key and backup-secret-key, or backup-credentials for an AWS role, and backup-key.

Every live data node tests the destination first. It is rejected if a node can't write to it, if the nodes don't see
the same directory or have different backup keys, or if it belongs to another cluster.

One data node of each group makes that group's backups, a replica if there is one. Between backups it archives the
log, so that any point in time since the oldest backup can be restored.

With --meta-key-file, encrypted backups also include what atoll meta backup saves, for atoll meta restore. The file has
a second key from atoll backup key, or its public half. Only the public half is sent to the cluster, so data nodes can't
read the cluster's private keys.`

func backupSchedule(p *cli.Program) *cobra.Command {
	var in adminapi.ScheduleBackups
	var every time.Duration
	var daily, weekly int
	var metaKeyFile string
	var metaOff bool
	var c *cobra.Command
	c = adminCommand(p, "schedule", "Show or change the backup destination, interval and retention", cobra.NoArgs, []string{"wait"}, func(ctx context.Context, a *adminCall, _ []string) error {
		if c.Flags().Changed("keep-daily") {
			in.KeepDaily = &daily
		}
		if c.Flags().Changed("keep-weekly") {
			in.KeepWeekly = &weekly
		}
		if metaOff {
			in.MetaRecipient = new("")
		}
		if c.Flags().Changed("meta-key-file") {
			key, err := metakey.ReadFile(a.Config.Machine, metaKeyFile)
			if err != nil {
				return fmt.Errorf("--meta-key-file: %w", config.StripPath(err))
			}
			in.MetaRecipient = &key.Recipient
		}
		if in.EveryMs = every.Milliseconds(); in == (adminapi.ScheduleBackups{}) {
			all, err := a.client.Backups(ctx)
			if err != nil {
				return err
			}
			return a.print(all.Schedule, scheduleTable(all.Schedule))
		}
		out, err := a.client.ScheduleBackups(ctx, in, a.requestOptions()...)
		if err != nil {
			return err
		}
		a.warnLagging(out.Change)
		return a.print(out, scheduleTable(out.Schedule))
	})
	c.Long = c.Short + backupScheduleHelp
	f := c.Flags()
	f.StringVar(&in.Place, "to", "", "backup destination (PLACE)")
	config.AddDuration(f, &every, "every", 0, "interval between backups, 1m to 366d (initially 6h)")
	f.IntVar(&in.KeepLast, "keep", 0, "number of most recent backups to retain (initially 4)")
	config.SetBounds(f, "every", "1m", "366d")
	config.SetBounds(f, "keep", "1", "10000")
	f.IntVar(&daily, "keep-daily", 0, "also retain the last backup of this many days (initially 7)")
	f.IntVar(&weekly, "keep-weekly", 0, "also retain the last backup of this many weeks (initially 4)")
	f.BoolVar(&in.Off, "off", false, "stop making backups; existing backups are not deleted")
	f.StringVar(&metaKeyFile, "meta-key-file", "", "also back up the metadata service and its private keys, encrypted to the key in this file")
	f.BoolVar(&metaOff, "meta-off", false, "stop backing up the metadata service")
	c.MarkFlagsMutuallyExclusive("meta-key-file", "meta-off")
	c.MarkFlagsMutuallyExclusive("meta-key-file", "off")
	return c
}

func scheduleTable(s *adminapi.BackupSchedule) *cli.Table {
	t := &cli.Table{Header: []string{"BACKUPS TO", "EVERY", "KEEP", "DAILY", "WEEKLY"}}
	if s == nil {
		return t
	}
	every := time.Duration(s.EveryMs) * time.Millisecond
	cells := []any{s.Place, cli.Cell{Piped: every.String(), Terminal: units.FormatDuration(every)}, s.KeepLast, s.KeepDaily, s.KeepWeekly}
	if s.MetaKeyID != "" {
		t.Header = append(t.Header, "METADATA KEY")
		cells = append(cells, s.MetaKeyID)
	}
	t.Add(cells...)
	return t
}

func (a *adminCall) listBackups(ctx context.Context, group uint32) error {
	all, err := a.client.GroupBackups(group).List(ctx)
	if err != nil {
		return err
	}
	if all.Schedule == nil {
		fmt.Fprintln(a.Stderr, "atoll: no backups are scheduled: set a destination with atoll backup schedule --to PLACE")
	}
	states, several := all.Groups, len(all.Groups) > 0
	if !several {
		states = []adminapi.BackupState{all.State}
	}
	for _, s := range states {
		a.warnBackupError(s)
		if len(s.Damaged) > 0 {
			fmt.Fprintf(a.Stderr, "atoll: the last verification found the backup %s damaged: %s\n", s.Verified, s.Damaged[0])
		}
		if several && !slices.ContainsFunc(all.Backups, func(b adminapi.Backup) bool { return b.Group == s.Group }) {
			fmt.Fprintf(a.Stderr, "atoll: group %d has no backup yet\n", s.Group)
		}
	}
	t := newBackupTable(several, "NAME", "MADE", "INDEX", "KEY", "SIZE")
	t.TerminalColumns++
	for _, b := range all.Backups {
		size := ""
		if b.Bytes > 0 {
			size = cli.ByteSize(b.Bytes).String()
		}
		t.add(b.Group, b.Name, b.MadeAt, b.Index, b.KeyID, size)
	}
	if err := a.print(all, t.Table); err != nil || a.StructuredOutput() || len(all.Log) == 0 {
		return err
	}
	fmt.Fprintln(a.Stdout)
	t = newBackupTable(several, "LOG FROM", "TO", "ENTRIES")
	for _, l := range all.Log {
		t.add(l.Group, l.FromAt, l.ToAt, l.Last-l.First+1)
	}
	return a.print(nil, t.Table)
}

// printBackups prints the details of each backup. The JSON output is always one backup, which lists the others.
func (a *adminCall) printBackups(list []adminapi.Backup, several bool) error {
	switch {
	case len(list) == 0:
		return nil
	case !several:
		return a.print(list[0], backupDetails(list[0]))
	case a.StructuredOutput():
		return a.print(struct {
			adminapi.Backup
			Others []adminapi.Backup `json:"other_groups,omitempty"`
		}{list[0], list[1:]}, nil)
	}
	var tables []*cli.Table
	for _, b := range list {
		t := backupDetails(b)
		t.Add("group", b.Group)
		tables = append(tables, t)
	}
	return a.printTables(tables...)
}

func (a *adminCall) warnBackupError(s adminapi.BackupState) {
	if s.Error != "" {
		fmt.Fprintf(a.Stderr, "atoll: %s: %s (%s)\n", s.Node, s.Error, units.FormatTime(s.ErrorAt))
	}
}

func backupDetails(b adminapi.Backup) *cli.Table {
	t := &cli.Table{Header: []string{"FIELD", "VALUE"}}
	t.Add("name", b.Name)
	t.Add("made", b.MadeAt)
	t.Add("made by", b.Node)
	t.Add("cluster", b.ClusterID)
	t.Add("last entry", b.Index)
	t.Add("key", b.KeyID)
	t.Add("files", b.Files)
	t.Add("bytes", cli.ByteSize(b.Bytes))
	t.Add("new bytes", cli.ByteSize(b.NewBytes))
	if b.MetaKeyID != "" {
		t.Add("metadata key", b.MetaKeyID)
	}
	return t
}

func backupKey(p *cli.Program) *cobra.Command {
	c := p.Command("key", "Generate a key for encrypting backups", cobra.NoArgs, []string{config.FileKey, "output"}, func(_ context.Context, c *config.Config, _ []string) error {
		key, err := datanode.NewBackupKey()
		if err != nil {
			return err
		}
		if c.StructuredOutput() {
			return p.Print(c, map[string]string{"key": key}, nil)
		}
		_, err = fmt.Fprintln(p.Stdout, key)
		return err
	})
	c.Long = c.Short + `.

Set it as backup-key or backup-key-file on every data node. Keep a copy elsewhere: the backups can't be read without
it. It is an age key (https://age-encryption.org), so the age tool can decrypt the backups too.`
	return c
}
