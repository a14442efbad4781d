package importer

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/atolldb/atoll/datanode/importer/internal/seriesinfo"
	"github.com/atolldb/atoll/datanode/internal/search/exchange"
	"github.com/atolldb/atoll/datanode/rdb"
)

// errCommand means that the source sent a command that the import can't apply.
var errCommand = errors.New("the import stopped at a command from the source that it can't apply")

// follower processes one connection to the source, or one set of files.
type follower struct {
	*Live
	replica *replica     // nil for files
	stream  *stream      // nil for files
	began   int64        // The replication offset at which the command stream begins.
	copied  int64        // The size of the RDB snapshot that precedes the command stream, in bytes.
	queued  [][]Command  // for each namespace
	notes   []queuedNote // Entries for the report. Like commands, they are queued until their transaction ends.
	copying bool
	inMulti bool
	old     bool // The source is older than Redis 7, so its transactions may include commands that failed.
	records int  // The number of RDB records and commands read so far.

	noteTarget *Target // The namespace whose report gets the notes about the current command.

	sawIndexes   bool // The source has sent a search index, or a command for one.
	atollIndexes bool // The file has Atoll's own definitions of its search indexes.

	defaults         *seriesinfo.Defaults // Nil until the source sends a time series, or a command for one.
	reportedDefaults bool                 // The report says that the defaults are unknown, or have a compaction policy.
	exported         exportedType
}

// fullSync imports the RDB snapshot that the source sends first, and returns the reader of the command stream after it.
func (f *follower) fullSync(ctx context.Context) (*bufio.Reader, error) {
	switch {
	case !f.Shard:
		if err := f.beginFromScratch(ctx, Hold); err != nil {
			return nil, err
		}
	case !f.fresh:
		return nil, errFullSync
	}
	f.fresh = false
	f.Log.Info("the source sends all its data", "source", f.Source.Host, "bytes", f.replica.size)
	f.copying = true
	in := rdb.NewReader(f.replica.spool, f.ValueMax)
	for {
		rec, err := in.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, err
		}
		if f.records++; f.records%1024 == 0 || len(rec.Value) > batchBytes {
			f.progress.copied.Store(in.Offset())
			f.progress.recordTotals(f.Routes.Targets)
		}
		if err := f.handleRecord(ctx, &rec, in.Flavour == rdb.Valkey); err != nil {
			return nil, err
		}
	}
	rest, end := in.Rest(), make([]byte, len(f.replica.mark))
	if _, err := io.ReadFull(rest, end); err != nil {
		return nil, err
	}
	if f.copied = in.Offset() + int64(len(end)); string(end) != f.replica.mark || f.replica.mark == "" && f.copied != f.replica.size {
		return nil, fmt.Errorf("%w: the source's snapshot doesn't end at the announced size or delimiter", errStream)
	}
	f.copying = false
	if err := f.commitOffset(ctx); err != nil {
		return nil, err
	}
	f.progress.markStreaming(f.copied)
	f.replica.ack()
	f.Log.Info("all data is copied, the writes since then follow", "source", f.Source.Host)
	return rest, nil
}

// beginFromScratch empties the namespaces, and makes them read-only for clients until the import ends.
func (l *Live) beginFromScratch(ctx context.Context, mode Mode) error {
	l.emptied = true
	mark := "copy " + rand.Text()
	for _, t := range l.Routes.Targets {
		if err := t.Open(ctx); err != nil { // Another target's Begin may have ended this target's import.
			return err
		}
		if err := t.Begin(ctx, mode, mark); err != nil {
			return err
		}
	}
	return nil
}

func (f *follower) handleRecord(ctx context.Context, rec *rdb.Record, valkey bool) error {
	f.exported.restore(rec, f.Routes.Targets[0])
	switch rec.Kind {
	case rdb.Key:
		to, err := f.Routes.forDB(rec.DB)
		if err != nil || isExportCheckpoint(rec.Name) {
			return err
		}
		if to.Target < 0 {
			f.Routes.Targets[0].ReportUnselected("key in database "+strconv.Itoa(rec.DB), string(rec.Name))
			return nil
		}
		t := f.Routes.Targets[to.Target]
		if rec.Form == rdb.TypeModule && !t.Stores(rec.Module.DataType().KeyType()) {
			rec.What = rec.Module.String()
			return f.reportSkipped(rec)
		}
		if rec.Lost != "" {
			t.ReportSkipped(rec.Lost, string(rec.Name))
		}
		if rec.Changed != "" {
			t.ReportConverted(rec.Changed, string(rec.Name))
		}
		if err := f.adaptSeries(ctx, t, rec); err != nil {
			return err
		}
		return t.Load(ctx, &Value{DB: to.DB, Key: rec.Name, ExpireMS: rec.ExpireMS, Valkey: valkey, Form: rec.Form, Body: rec.Value})
	case rdb.Function:
		if rec.Changed != "" {
			f.Routes.Targets[0].ReportConverted(rec.Changed, string(rec.Name))
		}
		for i := range f.Routes.Targets {
			f.queue(i, 0, [][]byte{[]byte("FUNCTION"), []byte("LOAD"), []byte("REPLACE"), rec.Value})
		}
		return f.sendQueued(ctx, false)
	case rdb.Command:
		return f.handleCommand(ctx, nameOf(rec.Args), rec.DB, rec.Args)
	case rdb.Aux:
		if string(rec.Name) == rdb.AuxIndex {
			f.atollIndexes = true
			return f.importIndex(ctx, exchange.DecodeAux(rec.Value))
		}
		return f.handleAux(string(rec.Name), rec.Value)
	case rdb.Skipped:
		if rec.HasIndexes() {
			return f.importModuleIndexes(ctx, rec)
		}
		return f.reportSkipped(rec)
	}
	return nil
}

// handleAux handles an AUX field of an RDB file, such as the Redis version.
func (f *follower) handleAux(name string, value []byte) error {
	switch {
	case name == "lua":
		f.scripts.add(value)
	case name == "redis-ver":
		f.old = beforeRedis7(string(value))
	// If the source is a replica, it relays its primary's stream, which doesn't repeat the last SELECT.
	case name == "repl-stream-db" && f.stream != nil:
		db, err := strconv.Atoi(string(value))
		if err != nil {
			return fmt.Errorf("%w: the field repl-stream-db has the invalid value %.20q", rdb.ErrFormat, value)
		}
		f.stream.at.db = max(db, 0) // -1 means that the stream starts with a SELECT.
	}
	return nil
}

// reportSkipped adds a record that Atoll can't store to the import's report. If the record is a key, the import stops, unless
// the user allowed skipping such keys or didn't select the key's database.
func (f *follower) reportSkipped(rec *rdb.Record) error {
	t := f.Routes.Targets[0]
	if rec.Name != nil {
		t = f.Routes.reportingTarget(rec.DB)
		if to, err := f.Routes.forDB(rec.DB); err == nil && to.Target < 0 {
			t.ReportUnselected("key in database "+strconv.Itoa(rec.DB), string(rec.Name))
			return nil
		}
		text := "Atoll can't store this value: " + rec.What
		if rec.Form == rdb.TypeModule {
			text += ", " + needsUpgrade
		}
		if r := (&Refusal{Key: string(rec.Name), Text: text}); t.Refused == nil || !t.Refused(r) {
			return r
		}
	}
	t.ReportSkipped(rec.What, string(rec.Name))
	return nil
}

// commitOffset records the stream's current offset in all targets, and waits until the node has applied everything.
func (f *follower) commitOffset(ctx context.Context) error {
	for _, t := range f.Routes.Targets {
		for _, w := range t.writers {
			if w.isBehind(f.stream.at) {
				if err := w.advanceTo(ctx, w.encodeResumePoint(f.stream.at)); err != nil {
					return err
				}
			}
		}
		if err := t.Flush(ctx); err != nil {
			return err
		}
	}
	f.progress.recordTotals(f.Routes.Targets)
	f.replica.acked.Store(f.stream.at.offset)
	f.progress.applied.Store(f.stream.at.offset)
	return nil
}

// encodeResumePoint encodes a position in the replication stream as a mark, the string that the shard stores so that the import
// can resume there.
func (w *shardWriter) encodeResumePoint(at streamPosition) string {
	at.share = w.target.share
	return at.String()
}

// isBehind reports whether the shard has not yet reached a position in the stream.
func (w *shardWriter) isBehind(at streamPosition) bool {
	has, ok := parseStreamPosition(w.given.mark)
	return !ok || has.offset < at.offset
}

// noteEvery is the longest interval at which the targets record the stream's offset. An offset that is too old may no
// longer be in the source's backlog.
const noteEvery = time.Second

// applyStream applies the commands of the source's replication stream to the targets.
func (f *follower) applyStream(ctx context.Context) error {
	noted := time.Now()
	for {
		if f.stream.in.Buffered() == 0 && !f.inMulti {
			if err := f.commitOffset(ctx); err != nil {
				return err
			}
			noted = time.Now()
		}
		words, err := f.stream.read()
		if err != nil {
			return err
		}
		if len(words) == 0 {
			continue
		}
		if err := f.handleReplicated(ctx, words); err != nil {
			return err
		}
		if f.inMulti {
			continue
		}
		if f.records++; f.records%64 == 0 && time.Since(noted) > noteEvery {
			if err := f.commitOffset(ctx); err != nil {
				return err
			}
			noted = time.Now()
		}
	}
}

// handleReplicated handles one command of the source's replication stream.
func (f *follower) handleReplicated(ctx context.Context, words [][]byte) error {
	name := nameOf(words)
	switch {
	case name == "SELECT" && len(words) == 2:
		db, err := strconv.Atoi(string(words[1]))
		if err != nil || db < 0 {
			return fmt.Errorf("%w: SELECT %.20q", errStream, words[1])
		}
		f.stream.at.db = db
		return nil
	case name == "REPLCONF":
		if len(words) > 1 && named(words[1], "GETACK") && !f.inMulti {
			if err := f.commitOffset(ctx); err != nil {
				return err
			}
			f.replica.ack()
		}
		return nil
	}
	return f.handleCommand(ctx, name, f.stream.at.db, words)
}
