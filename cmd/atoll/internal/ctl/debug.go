package ctl

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/cmd/atoll/internal/datadir"
	"github.com/atolldb/atoll/datanode"
	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/metadata"
	"github.com/atolldb/atoll/rpc/mtls"
)

// DebugCommand builds the "atoll debug" command.
func DebugCommand(p *cli.Program) *cobra.Command {
	pebble := cli.Group("pebble", "Run Pebble's tools on a stopped node's store, in DATA-DIR/data/generations/N/pebble", datanode.InspectCommands()...)
	pebble.Long = pebble.Short + ".\nThe tools exit with 0 even if they print errors. Use debug verify to check a data directory."
	return cli.Group("debug", "Collect diagnostics, or check a stopped node's files", debugBundle(p), debugVerify(p), pebble)
}

// finding is one problem that "atoll debug verify" reports.
type finding struct {
	File       string   `json:"file"`
	Offset     *int64   `json:"offset,omitempty"` // bytes
	What       string   `json:"what"`
	Namespaces []string `json:"namespaces,omitempty"` // The affected namespaces. "*" means all.
}

// verifyReport is the JSON output of "atoll debug verify".
type verifyReport struct {
	NodeID   string             `json:"node_id"`
	Findings []finding          `json:"findings"`
	Data     *datanode.Verified `json:"data,omitempty"`
	Metadata *metadata.Verified `json:"metadata,omitempty"`
}

func debugVerify(p *cli.Program) *cobra.Command {
	c := p.Command("verify", "Check the data directory of a stopped node", cobra.NoArgs, []string{config.FileKey, "data-dir", "output"},
		func(ctx context.Context, c *config.Config, _ []string) error {
			r, err := verifyDir(ctx, c.Machine, c.Text("data-dir"))
			if err != nil {
				return err
			}
			if err := printReport(p, c, r); err != nil {
				return err
			}
			if n := len(r.Findings); n > 0 {
				return fmt.Errorf("data directory %s failed verification, with %d findings", c.Text("data-dir"), n)
			}
			return nil
		})
	c.Long = `Check the data directory of a stopped node.

Every file is read, and none is modified. The command checks:
  - the checksums of the log, the sstables, the metadata views and Raft's store, the log's chain, and each row;
  - counters, sizes and the expiry index, recomputed after replaying the log in memory;
  - that the node's key matches its certificate, and that there are no stray files.

Each finding is one line, with the file, the offset if it is known, and the affected namespaces. The exit code is 0 if
there are no findings.`
	return c
}

func printReport(p *cli.Program, c *config.Config, r verifyReport) error {
	if c.StructuredOutput() {
		return p.Print(c, r, nil)
	}
	for _, f := range r.Findings {
		at, hit := "", ""
		if f.Offset != nil {
			at = fmt.Sprintf(":%d", *f.Offset)
		}
		switch {
		case slices.Equal(f.Namespaces, []string{"*"}):
			hit = " [hits all namespaces]"
		case len(f.Namespaces) > 0:
			hit = " [hits " + strings.Join(f.Namespaces, ", ") + "]"
		}
		fmt.Fprintf(cli.EscapeWriter{W: p.Stdout}, "%s%s: %s%s\n", f.File, at, strings.ReplaceAll(f.What, "\n", "; "), hit)
	}
	if d := r.Data; d != nil {
		fmt.Fprintf(p.Stdout, "data: %d entries up to %d, %d sstables, %d rows in %d namespaces, view %d\n",
			d.Entries, d.Index, d.Tables, d.Rows, d.Namespaces, d.Revision)
	}
	if m := r.Metadata; m != nil {
		fmt.Fprintf(p.Stdout, "metadata: %d entries, %d snapshots\n", m.Entries, m.Snapshots)
	}
	return nil
}

// verifyDir checks every entry of a data directory.
func verifyDir(ctx context.Context, m machine.Machine, path string) (r verifyReport, err error) {
	r.Findings = []finding{}
	d, err := datadir.OpenExisting(m, path)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	r.NodeID = d.NodeID
	entries, err := m.ReadDir(path)
	if err != nil {
		return r, err
	}
	for _, e := range entries {
		part, err := filepath.Join(path, e.Name()), error(nil)
		switch strings.TrimSuffix(e.Name(), ".tmp") {
		case "data":
			r.Data = new(datanode.Verified)
			*r.Data, err = datanode.Verify(ctx, part, d.NodeID, func(f datanode.Finding) { r.add(f.File, f.Offset, f.What, f.Namespaces) })
		case "meta":
			r.Metadata = new(metadata.Verified)
			*r.Metadata, err = metadata.Verify(ctx, part, d.NodeID, func(f metadata.Finding) { r.add(f.File, f.Offset, f.What, nil) })
		case "tls":
			err = mtls.Verify(part, d.NodeID, func(file, what string) { r.add(file, -1, what, nil) })
		case datadir.RestoringFile:
			r.add(part, -1, "a restore (--from or atoll backup restore) was interrupted: the directory is incomplete", []string{"*"})
		case datadir.ProbeDir:
			r.add(part, -1, "atoll node replace-data was interrupted: the node's next start moves its data back from this directory", []string{"*"})
		case datadir.MarkerFile, datadir.LockFile, datadir.AdminTokenFile, datadir.AdminTokenFile + metadata.AskedSuffix, datadir.OriginFile:
		default:
			// "atoll node replace-data" leaves a separate data directory.
			if strings.HasPrefix(e.Name(), datadir.ReplacedPrefix) || machine.IsSystemEntry(e.Name()) {
				continue
			}
			r.add(part, -1, "unexpected file or directory", nil)
		}
		if ctx.Err() != nil {
			return r, ctx.Err()
		}
		if err != nil { // Continue: on a damaged disk, the findings in the other parts still matter.
			r.add(part, -1, "it can't be checked: "+config.StripPath(err).Error(), []string{"*"})
		}
	}
	return r, nil
}

func (r *verifyReport) add(file string, offset int64, what string, namespaces []string) {
	f := finding{File: file, What: what, Namespaces: namespaces}
	if offset >= 0 {
		f.Offset = &offset
	}
	r.Findings = append(r.Findings, f)
}
