package ctl

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/cmd/atoll/internal/datadir"
	"github.com/atolldb/atoll/metadata"
)

func metaBackup(p *cli.Program) *cobra.Command {
	c := adminCommand(p, "backup FILE", "Write a snapshot of the metadata into a new file", cobra.ExactArgs(1), nil,
		func(ctx context.Context, a *adminCall, args []string) error {
			return writeBackup(p, a.Config, args[0], func(f *os.File) error {
				_, err := a.client.BackupMetadata(ctx, f)
				return err
			})
		})
	c.Long = c.Short + ", and verify it.\nThe file contains the cluster's private keys and token hashes, so protect it like a secret."
	return c
}

func metaSalvage(p *cli.Program) *cobra.Command {
	c := p.Command("salvage FILE", "Write a snapshot of the metadata from a stopped node's disk", cobra.ExactArgs(1), []string{config.FileKey, "data-dir", "output"},
		func(_ context.Context, c *config.Config, args []string) (err error) {
			d, err := datadir.OpenExisting(c.Machine, c.Text("data-dir"))
			if err != nil {
				return err
			}
			defer func() { err = errors.Join(err, d.Close()) }()
			return writeBackup(p, c, args[0], func(f *os.File) error { return metadata.Salvage(filepath.Join(d.Path, "meta"), f) })
		})
	c.Long = c.Short + `, and verify it.

Use this when a majority of the metadata nodes is permanently lost: the remaining nodes can't elect a leader, so they
can't make a backup. If several disks are left, use the one that gives the highest revision, then run atoll meta
restore. The disk is not modified. The snapshot may include changes that were in flight when the majority was lost and
were never acknowledged.`
	return c
}

// writeBackup creates a metadata snapshot file, verifies it and prints its revision. It removes the file after an
// error.
func writeBackup(p *cli.Program, c *config.Config, name string, write func(f *os.File) error) (err error) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("backup %s: %w", name, config.StripPath(err))
	}
	defer func() {
		if err = errors.Join(err, f.Close()); err != nil {
			err = errors.Join(err, os.Remove(name))
		}
	}()
	if err := write(f); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return fmt.Errorf("backup %s: %w", name, config.StripPath(err))
	}
	if _, err := f.Seek(0, 0); err != nil {
		return fmt.Errorf("backup %s: %w", name, config.StripPath(err))
	}
	revision, err := metadata.CheckBackup(f)
	if err != nil {
		return fmt.Errorf("backup %s: %w", name, err)
	}
	t := cli.Row([]string{"FILE", "REVISION"}, name, revision)
	return p.Print(c, map[string]any{"file": name, "revision": revision}, t)
}
