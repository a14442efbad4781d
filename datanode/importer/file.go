package importer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/rdb"
)

// File imports what a server has left on its disk: an RDB file, or the append-only files of a directory.
//
// A file gives the same units in the same order each time, so an import that was cut goes on behind those that the namespaces have. It has the namespaces to itself,
// as that from a server: the commands of a log are executed at a time at which nothing has run out.
type File struct {
	Path     string
	Routes   Routes
	Skip     map[string]bool // names of commands, in capitals, that are left out
	ValueMax int             // bytes of a value
	Log      *slog.Logger
	Values   atomic.Int64 // values and commands that were read, for whoever watches
}

// Run returns once the namespaces have everything, and are open to their clients.
func (i *File) Run(ctx context.Context) error {
	in, mark, err := openFile(i.Path, i.ValueMax)
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }()
	rec, err := in.Next() // before anything is emptied for it
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	i.Routes.divide(i.Skip) // a position counts the commands that were not left out
	for _, t := range i.Routes.Targets {
		mark := mark + " " + t.share
		if err := t.Open(ctx); err != nil {
			return err
		}
		defer t.Close()
		if has, _ := t.Mark(); has == mark {
			i.Log.Info("the import goes on where it was", "file", i.Path)
		} else if err := t.Begin(ctx, Hold, mark); err != nil {
			return err
		}
	}
	l := &Live{Routes: i.Routes, Skip: i.Skip}
	f := follower{Live: l, queued: make([][]Command, len(i.Routes.Targets)), copying: true}
	for ; err == nil; rec, err = in.Next() {
		if err := f.logged(ctx, &rec, in.Flavour == rdb.Valkey); err != nil {
			return err
		}
		i.Values.Add(1)
	}
	if !errors.Is(err, io.EOF) {
		return fmt.Errorf("%w. What stands before that is imported, and the namespace takes no writes: import a whole file with --replace, or see IMPORT END", err)
	}
	switch {
	case in.Torn != "":
		i.Log.Warn("the log is cut off, as after a power cut; all before is imported", "file", i.Path, "where", in.Torn)
		i.Routes.Targets[0].NoteLeftOut("incomplete command at the end of the log", in.Torn)
	case f.inMulti:
		i.Log.Warn("the log ends within a transaction, of which nothing had happened", "file", i.Path)
		i.Routes.Targets[0].NoteLeftOut("transaction without EXEC at the end of the log", "")
	}
	return endAll(ctx, i.Routes.Targets)
}

// logged takes the next record of a file.
func (f *follower) logged(ctx context.Context, rec *rdb.Record, valkey bool) error {
	if rec.Kind != rdb.Command {
		return f.record(ctx, rec, valkey)
	}
	name := strings.ToUpper(string(rec.Args[0][:min(len(rec.Args[0]), 64)]))
	switch {
	case name == "MULTI":
		f.inMulti = true
		return nil
	case name == "EXEC":
		f.inMulti = false
		return f.send(ctx, true) // Redis before 7 logs commands of a transaction that have failed, too
	case name == "PUBLISH", name == "SPUBLISH", name == "SCRIPT":
		return nil
	}
	if err := f.route(name, rec.DB, rec.Args); err != nil || f.inMulti {
		return err
	}
	return f.send(ctx, false)
}

// openFile opens a file or a directory, and returns a mark that stands for its content.
func openFile(path string, valueMax int) (in *rdb.Log, mark string, err error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, "", err
	}
	if !info.IsDir() {
		dir, name := filepath.Split(path)
		return rdb.OpenLogFile(os.DirFS(filepath.Clean(dir)), name, valueMax), markOf("file", info), nil
	}
	files := os.DirFS(path)
	if in, err = rdb.OpenLog(files, valueMax); err != nil {
		return nil, "", fmt.Errorf("%s: %w", path, err)
	}
	mark = "files"
	for _, name := range in.Files() {
		info, err := fs.Stat(files, name)
		if err != nil {
			return nil, "", err
		}
		if mark = markOf(mark, info); len(mark) > markMax {
			break // the newest differ, if any do, but the first do where a log was begun anew
		}
	}
	return in, mark, nil
}

const markMax = 900 // of the bytes that a position may have

func markOf(before string, info fs.FileInfo) string {
	return fmt.Sprintf("%s %d %d", before, info.Size(), info.ModTime().UnixNano())
}
