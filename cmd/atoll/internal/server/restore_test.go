package server

import (
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/atolldb/atoll/cmd/atoll/internal/cli"
	"github.com/atolldb/atoll/cmd/atoll/internal/config"
	"github.com/atolldb/atoll/cmd/atoll/internal/datadir"
	"github.com/atolldb/atoll/datanode"
	"github.com/atolldb/atoll/internal/host/machine"
	"github.com/atolldb/atoll/rpc/atomicfile"
)

// With --from, a new data directory is restored, a directory that was restored from the same source is used as it is, and any
// other directory is rejected.
func TestFrom(t *testing.T) {
	save, other := t.TempDir(), t.TempDir()
	made := func(from string) map[string]string {
		return map[string]string{datadir.OriginFile: `{"format":1,"from":"` + from + `"}`, "meta/x": "", "data/x": "", datadir.MarkerFile: ""}
	}
	tests := []struct {
		name   string
		files  map[string]string
		from   string
		begins bool
		refuse string
	}{
		{"new", nil, save, true, ""},
		{"begun, with nothing in it", map[string]string{datadir.MarkerFile: "", datadir.LockFile: "", "tls/key": ""}, save, true, ""},
		{"made from it", made(save), save, false, ""},
		{"made from it, which is gone", made("/nowhere/save"), "/nowhere/save", false, ""},
		{"made from another", made(other), save, false, "was made from another save, " + other},
		{"made for another point in time", map[string]string{datadir.OriginFile: `{"format":1,"from":"` + save + `","moment":"1h"}`}, save, false, "another point in time, 1h"},
		{"another format", map[string]string{datadir.OriginFile: `{"format":2}`}, save, false, "can't be read"},
		{"damaged", map[string]string{datadir.OriginFile: `{"form`}, save, false, "can't be read"},
		{"a metadata node", map[string]string{"meta/x": ""}, save, false, "already holds a node's data"},
		{"a data node", map[string]string{"data/x": ""}, save, false, "already holds a node's data"},
		{"cut short", map[string]string{datadir.RestoringFile: "", "meta/x": "", "data/x": ""}, save, true, ""},
		{"cut short at the end", map[string]string{datadir.RestoringFile: "", datadir.OriginFile: `{"format":1,"from":"` + other + `"}`}, save, true, ""},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "dir")
			for name, text := range tt.files {
				path := filepath.Join(dir, name)
				if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
					t.Fatal(err)
				}
				if err := atomicfile.Write(path, []byte(text)); err != nil {
					t.Fatal(err)
				}
			}
			n := fromNode(t, dir, tt.from)
			path, needsRestore, err := n.restoreSourcePath()
			switch {
			case tt.refuse != "":
				if err == nil || !strings.Contains(err.Error(), tt.refuse) {
					t.Errorf("it says %v, want %q", err, tt.refuse)
				}
			case err != nil || needsRestore != tt.begins || path != tt.from:
				t.Errorf("%q begins %v, %v", path, needsRestore, err)
			}
			d := &datadir.Dir{Path: dir}
			if err := d.CheckComplete(); (err != nil) != strings.HasPrefix(tt.name, "cut short") {
				t.Errorf("whole: %v", err)
			}
		})
	}
	// The save must not be inside the data directory, whose contents may be deleted.
	dir := t.TempDir()
	for _, inside := range []string{dir, filepath.Join(dir, "data", "saves", "x")} {
		if _, _, err := fromNode(t, dir, inside).restoreSourcePath(); err == nil || !strings.Contains(err.Error(), "in the data directory") {
			t.Errorf("%s: %v", inside, err)
		}
	}
	if _, _, err := fromNode(t, filepath.Join(dir, "copy"), filepath.Join(dir, "..copy")).restoreSourcePath(); err != nil {
		t.Errorf("beside it: %v", err)
	}
}

// If a restore is interrupted at its very end and then fails when repeated, the directory must not look restored.
func TestFailedRepeatOfARestore(t *testing.T) {
	dir, from := t.TempDir(), filepath.Join(t.TempDir(), "unmounted")
	for name, text := range map[string]string{datadir.RestoringFile: from, datadir.OriginFile: `{"format":1,"from":"` + from + `"}`} {
		if err := atomicfile.Write(filepath.Join(dir, name), []byte(text)); err != nil {
			t.Fatal(err)
		}
	}
	d := &datadir.Dir{Path: dir}
	r := &restoreJob{
		program: &cli.Program{Stderr: io.Discard}, log: slog.New(slog.DiscardHandler),
		origin: datadir.Origin{From: from}, fetch: &datanode.Fetch{Place: from}, meta: d, data: d,
	}
	if _, err := r.run(t.Context()); err == nil {
		t.Fatal("it restored from a destination that doesn't exist")
	}
	if needsRestore, err := r.origin.NeedsRestore(machine.Machine{}, dir); err != nil || !needsRestore {
		t.Errorf("the next start would serve an empty cluster: begins %v, %v", needsRestore, err)
	}
}

func fromNode(t *testing.T, dir, from string) *node {
	t.Helper()
	c, err := config.Load(pflag.NewFlagSet("test", pflag.ContinueOnError), []string{"ATOLL_DATA_DIR=" + dir, "ATOLL_FROM=" + from})
	if err != nil {
		t.Fatal(err)
	}
	return &node{log: slog.New(slog.DiscardHandler), config: c}
}
