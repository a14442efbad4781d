package importer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/internal/redis/keytype"
)

// File imports a server's files: an RDB file, append-only files, or a directory with either. Files may be compressed
// with gzip, zstd or bzip2.
//
// A file always yields the same values and commands in the same order, so an interrupted import skips what the
// namespaces already have. The namespaces are read-only for clients until the import ends. The commands of an
// append-only file run with a frozen clock, so that no key expires between them.
type File struct {
	Path     string
	Stdin    io.Reader // The input if Path is "-".
	SpoolDir string    // Directory for the temporary file that buffers piped input.
	SpoolMax int64     // Maximum size of that temporary file, in bytes.
	Routes   Routes
	Skip     map[string]bool // Upper-case names of the commands to leave out.
	ValueMax int             // Maximum size of a value, in bytes.
	Log      *slog.Logger
	Values   atomic.Int64 // The number of values and commands read so far, for progress reports.

	read, size atomic.Int64
}

// Progress returns the number of bytes read in the current pass over the files, and the files' total size, or 0 if that
// is unknown. It is safe to call concurrently with Run.
func (i *File) Progress() (read, size int64) { return i.read.Load(), i.size.Load() }

// Run performs the import. It returns once all data is written and the namespaces accept client writes again.
func (i *File) Run(ctx context.Context) error {
	in, err := i.openInput(ctx)
	if err != nil {
		return err
	}
	defer in.close()
	i.size.Store(in.size)
	if err := i.checkFirstRecord(ctx, in); err != nil {
		return fmt.Errorf("%w. Nothing was changed", err)
	}
	defer i.Routes.close()
	if err := i.beginOrResume(ctx, in); err != nil {
		return err
	}
	for _, name := range in.otherAOFParts() {
		i.Routes.Targets[0].ReportUnselected("other file of the same log (name the directory to import all)", name)
	}
	if in.unreadDump != "" {
		i.Routes.Targets[0].ReportUnselected("RDB file beside the append-only files (name it to import it instead)", in.unreadDump)
	}
	log, err := in.recordReader(i.ValueMax)
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }()
	if err := i.load(ctx, log); err != nil {
		return err
	}
	return endAll(ctx, i.Routes.Targets)
}

// checkFirstRecord reads the first record before any namespace is changed. If the import replaces existing data, checkFirstRecord reads all
// records, so that a damaged file destroys nothing.
func (i *File) checkFirstRecord(ctx context.Context, in *input) error {
	log, err := in.recordReader(i.ValueMax)
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }()
	log.KeepMax = min(log.KeepMax, 16<<20) // Larger values aren't loaded, but the checksum still covers them.
	for ctx.Err() == nil {
		rec, err := log.Next()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case rec.Kind != rdb.Aux && !i.Routes.Targets[0].Replace:
			return nil
		}
	}
	return context.Cause(ctx)
}

// beginOrResume opens the targets. A target that isn't in the middle of importing the same files starts over.
func (i *File) beginOrResume(ctx context.Context, in *input) error {
	i.Routes.assignConfigDigests(i.Skip) // The position counts only commands that are not skipped, so it depends on Skip.
	hasNewer := sync.OnceValue(func() bool { return i.mayHaveNewerRecords(ctx, in) })
	for _, t := range i.Routes.Targets {
		mark := in.mark + " " + t.share
		if err := t.Open(ctx); err != nil {
			return err
		}
		if t.Stores(keytype.JSON) { // The position counts only the values that are sent.
			mark += " modules"
		}
		isAt := func(mark string) bool { return slices.Equal(slices.Compact(t.ResumePoints()), []string{mark}) }
		if !isAt(mark) || hasNewer() { // The position of an earlier release doesn't count search indexes and newer types.
			mark += " indexes"
			if t.Stores(keytype.TimeSeries) {
				mark += " series"
			}
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if isAt(mark) {
			i.Log.Info("the import goes on where it was", "file", i.Path)
		} else if err := t.Begin(ctx, Hold, mark); err != nil {
			return err
		}
	}
	return nil
}

// mayHaveNewerRecords returns false if it has read all records, and none is about a search index or has a type that is
// newer than JSON.
func (i *File) mayHaveNewerRecords(ctx context.Context, in *input) bool {
	log, err := in.recordReader(i.ValueMax)
	if err != nil {
		return true
	}
	defer func() { _ = log.Close() }()
	for err == nil && ctx.Err() == nil {
		var rec rdb.Record
		rec, err = log.Next()
		newer := rec.Module.DataType().KeyType().MinFormatVersion() > keytype.JSON.MinFormatVersion()
		if err == nil && (newer || rec.HasIndexes() || rec.Kind == rdb.Aux && string(rec.Name) == rdb.AuxIndex || rec.Kind == rdb.Command && isSearchCommand(nameOf(rec.Args))) {
			return true
		}
	}
	return !errors.Is(err, io.EOF)
}

// load gives all records to the targets.
func (i *File) load(ctx context.Context, log *rdb.Log) error {
	f := follower{Live: &Live{Routes: i.Routes, Skip: i.Skip}, queued: make([][]Command, len(i.Routes.Targets)), copying: true, old: !log.Manifest}
	for {
		rec, err := log.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return fmt.Errorf("%w. The namespaces hold only part of the data and refuse writes: import a complete file, or run atoll ns end-import NAME", err)
		}
		if err := f.handleRecord(ctx, &rec, log.Flavour == rdb.Valkey); err != nil {
			return err
		}
		if rec.Kind != rdb.Aux {
			i.Values.Add(1)
		}
	}
	if log.Torn != "" {
		i.Routes.Targets[0].ReportSkipped("incomplete command at the end of the log", log.Torn)
	}
	if f.inMulti {
		i.Routes.Targets[0].ReportSkipped("transaction without EXEC at the end of the log", "")
	}
	return nil
}
