package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/datanode"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// backupCommand is about the backups of the data. That of the metadata alone is meta backup.
func (p *program) backupCommand() *cobra.Command {
	return group("backup", "Have the cluster's data and metadata backed up, and look at the backups",
		p.backupSchedule(),
		p.adminCommand("list", "List the backups, and which moments can be had back", cobra.NoArgs, nil, func(ctx context.Context, a *adminCall, _ []string) error {
			return a.listBackups(ctx)
		}),
		p.adminCommand("show [NAME]", "Show a backup, or the newest", cobra.MaximumNArgs(1), nil, func(ctx context.Context, a *adminCall, args []string) error {
			b, err := a.client.ShowBackup(ctx, backupNamed(args))
			if err != nil {
				return err
			}
			return a.print(b, backupDetails(b))
		}),
		p.backupRun(), p.backupVerify(), p.backupFetch(), p.backupRestore(), p.backupKey())
}

func backupNamed(args []string) string {
	if len(args) == 0 {
		return "latest"
	}
	return args[0]
}

func (p *program) backupSchedule() *cobra.Command {
	var in adminapi.ScheduleBackups
	var every time.Duration
	var daily, weekly int
	var c *cobra.Command
	c = p.adminCommand("schedule", "Show or change where backups go, how often, and which stay", cobra.NoArgs, []string{"wait"}, func(ctx context.Context, a *adminCall, _ []string) error {
		if c.Flags().Changed("keep-daily") {
			in.KeepDaily = &daily
		}
		if c.Flags().Changed("keep-weekly") {
			in.KeepWeekly = &weekly
		}
		if in.EveryMs = every.Milliseconds(); in == (adminapi.ScheduleBackups{}) {
			all, err := a.client.Backups(ctx)
			if err != nil {
				return err
			}
			return a.print(all.Schedule, scheduleTable(all.Schedule))
		}
		out, err := a.client.ScheduleBackups(ctx, in, a.options()...)
		if err != nil {
			return err
		}
		a.warn(out.Change)
		return a.print(out, scheduleTable(out.Schedule))
	})
	c.Long = c.Short + `.

PLACE is an absolute path that every data node has, such as a mounted volume, or s3://HOST[:PORT]/BUCKET[/PREFIX] with S3-compatible storage; s3+http://
is for a server without TLS, and ?region=NAME for one with regions. The keys of the storage, and the one that encrypts the backups, are in the configuration
of each data node: backup-access-key, backup-secret-key and backup-key.

Every live data node tries the place first. It is refused if a node can't write there, if the nodes don't see the same directory or have different backup
keys, or if it belongs to another cluster.

One data node makes the backups, a replica if there is one. Between them it stores the log, so that any moment since the oldest backup can be had back.`
	f := c.Flags()
	f.StringVar(&in.Place, "to", "", "PLACE where backups go")
	addDuration(f, &every, "every", 0, "how often one is made, 1m to 366d (at first 6h)")
	f.IntVar(&in.KeepLast, "keep", 0, "how many of the newest stay (at first 4)")
	setBounds(f, "every", "1m", "366d")
	setBounds(f, "keep", "1", "10000")
	f.IntVar(&daily, "keep-daily", 0, "of how many days the last one stays, too (at first 7)")
	f.IntVar(&weekly, "keep-weekly", 0, "of how many weeks the last one stays, too (at first 4)")
	f.BoolVar(&in.Off, "off", false, "make no more backups; what is stored stays")
	return c
}

func scheduleTable(s *adminapi.BackupSchedule) *table {
	t := &table{head: []string{"BACKUPS TO", "EVERY", "KEEP", "DAILY", "WEEKLY"}}
	if s != nil {
		every := time.Duration(s.EveryMs) * time.Millisecond
		t.add(s.Place, cell{every.String(), writeDuration(every)}, s.KeepLast, s.KeepDaily, s.KeepWeekly)
	}
	return t
}

func (a *adminCall) listBackups(ctx context.Context) error {
	all, err := a.client.Backups(ctx)
	if err != nil {
		return err
	}
	if all.Schedule == nil {
		fmt.Fprintln(a.stderr, "atoll: no backups are made: atoll backup schedule --to PLACE")
	}
	a.tellBackupError(all.State)
	if s := all.State; len(s.Damaged) > 0 {
		fmt.Fprintf(a.stderr, "atoll: the last verification found the backup %s damaged: %s\n", s.Verified, s.Damaged[0])
	}
	t := &table{head: []string{"NAME", "MADE", "INDEX", "KEY"}}
	for _, b := range all.Backups {
		t.add(b.Name, b.MadeAt, b.Index, b.KeyID)
	}
	if err := a.print(all, t); err != nil || a.asRecords() || len(all.Log) == 0 {
		return err
	}
	fmt.Fprintln(a.stdout)
	t = &table{head: []string{"LOG FROM", "TO", "ENTRIES"}}
	for _, l := range all.Log {
		t.add(l.FromAt, l.ToAt, l.Last-l.First+1)
	}
	return a.print(nil, t)
}

func (a *adminCall) tellBackupError(s adminapi.BackupState) {
	if s.Error != "" {
		fmt.Fprintf(a.stderr, "atoll: %s: %s (%s)\n", s.Node, s.Error, momentText(s.ErrorAt))
	}
}

func backupDetails(b adminapi.Backup) *table {
	t := &table{head: []string{"FIELD", "VALUE"}}
	t.add("name", b.Name)
	t.add("made", b.MadeAt)
	t.add("made by", b.Node)
	t.add("cluster", b.ClusterID)
	t.add("last entry", b.Index)
	t.add("key", b.KeyID)
	t.add("files", b.Files)
	t.add("bytes", byteSize(b.Bytes))
	t.add("new bytes", byteSize(b.NewBytes))
	return t
}

func (p *program) backupKey() *cobra.Command {
	c := p.command("key", "Make a key that encrypts backups", cobra.NoArgs, []string{configKey, "output"}, func(_ context.Context, c *config, _ []string) error {
		key, err := datanode.NewBackupKey()
		if err != nil {
			return err
		}
		if c.asRecords() {
			return p.print(c, map[string]string{"key": key}, nil)
		}
		_, err = fmt.Fprintln(p.stdout, key)
		return err
	})
	c.Long = c.Short + `, for backup-key or backup-key-file in the configuration of every data node.

Keep a copy elsewhere: without it nobody can read the backups. It is a key of age (https://age-encryption.org), whose tool reads them too.`
	return c
}

// backupKeys are what this node's configuration has of keys for backups, itself or in files.
func backupKeys(c *config) (b datanode.BackupConfig, err error) {
	b = datanode.BackupConfig{AccessKey: c.text("backup-access-key"), RateBytes: c.number("backup-rate")}
	for _, k := range [...]struct {
		name string
		to   *string
	}{{"backup-secret-key", &b.SecretKey}, {"backup-key", &b.Key}} {
		file := c.text(k.name + "-file")
		if *k.to = c.text(k.name); *k.to != "" || file == "" {
			continue
		}
		data, err := readText(file)
		if err != nil {
			return b, fmt.Errorf("--%s-file (%s): %w", k.name, envName(k.name+"-file"), err)
		}
		if *k.to = strings.TrimSpace(string(data)); *k.to == "" { // or backups would be made without one
			return b, fmt.Errorf("--%s-file (%s): %s is empty", k.name, envName(k.name+"-file"), file)
		}
	}
	return b, nil
}
