package importer

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// nameOf returns a command's name in capitals.
func nameOf(words [][]byte) string { return strings.ToUpper(string(words[0][:min(len(words[0]), 64)])) }

// handleCommand handles one command from a replication stream or a file.
func (f *follower) handleCommand(ctx context.Context, name string, db int, words [][]byte) error {
	words = f.scripts.resolve(name, words)
	switch name {
	case "MULTI":
		f.inMulti = true
		return nil
	case "EXEC":
		f.inMulti = false
		return f.sendQueued(ctx, f.old)
	case "PING", "PUBLISH", "SPUBLISH", "SCRIPT":
		return nil
	}
	if isSearchCommand(name) { // RediSearch's indexes belong to database 0, whichever database the client has selected.
		db = 0
	}
	f.noteTarget = f.Routes.reportingTarget(db)
	if err := f.reportIndexRisks(ctx, name, words); err != nil {
		return err
	}
	if strings.HasPrefix(name, "TS.") {
		if err := f.readSeriesDefaults(ctx); err != nil {
			return err
		}
	}
	words = conditionFirst(name, words)
	if timed := absolute(name, words, f.lastSentAt); timed != nil {
		if f.replica == nil && !f.Skip[name] {
			f.queueReportNote(Converted, "relative expiry, counted from now", words)
		}
		words = timed
	}
	if err := f.route(name, db, words); err != nil || f.inMulti {
		return err
	}
	return f.sendQueued(ctx, false)
}

// lastSentAt returns the approximate time at which the source sent the last command. For a file that is now, because Redis
// also counts a file's relative expiries from the time of loading.
func (f *follower) lastSentAt() time.Time {
	if f.replica == nil {
		return time.Now()
	}
	at, _ := f.replica.spool.arrivalTime(f.copied + f.stream.at.offset - f.began)
	return at
}

// route queues a command for the namespaces that it is for.
func (f *follower) route(name string, db int, words [][]byte) error {
	split := f.Routes.To != nil
	switch {
	case writesExportCheckpoint(name, words):
		return nil
	case f.Skip[name]:
		f.queueReportNote(LeftOut, "command "+name+" (--skip)", words)
		return nil
	case name == "FUNCTION":
		for i := range f.Routes.Targets {
			f.queue(i, 0, words)
		}
		return nil
	// MIGRATE sends RESTORE-ASKING to another shard. Redis 8 sends TRIMSLOTS when a shard has given up slots.
	case f.Shard && (name == "RESTORE-ASKING" || name == "TRIMSLOTS"):
		return fmt.Errorf("%w: %w", errCommand, ErrSlotsMigrating)
	case f.Shard && (name == "FLUSHALL" || name == "FLUSHDB"), split && (name == "SWAPDB" || name == "MOVE" || name == "COPY" && len(words) > 4):
		return fmt.Errorf("%w: %.200s affects more than one namespace or shard. When the source no longer runs such commands, start over with --replace", errCommand, bytes.Join(words, []byte(" ")))
	case name == "FLUSHALL" && split:
		for _, to := range f.Routes.To {
			f.queue(to.Target, to.DB, [][]byte{[]byte("FLUSHDB")})
		}
		return nil
	}
	search := isSearchCommand(name)
	f.sawIndexes = f.sawIndexes || search
	to, err := f.Routes.forDB(db)
	switch {
	case err != nil:
	case to.Target < 0:
		f.queueReportNote(Unselected, "command in database "+strconv.Itoa(db), words)
	case search:
		f.queueSearchCommand(to, name, words)
	case strings.HasPrefix(name, "TS."):
		f.queueSeriesCommand(to, name, words)
	default:
		if words = f.adaptStreamCommand(name, words); words != nil {
			f.queue(to.Target, to.DB, words)
		}
	}
	return err
}

// queuedNote is an entry for the report that a writer stores.
type queuedNote struct {
	Note
	writer *shardWriter
}

// queueReportNote queues an entry for the import's report about a command, such as a skipped one. The command's first argument
// identifies it there.
func (f *follower) queueReportNote(o Outcome, kind string, words [][]byte) {
	name := ""
	if len(words) > 1 {
		name = string(words[1])
	}
	f.notes = append(f.notes, queuedNote{newNote(o, kind, name), f.noteTarget.firstWriter()})
}

// queue buffers a command for a target. Queued commands are sent together when their transaction ends.
func (f *follower) queue(target, db int, words [][]byte) {
	if f.inMulti { // Copy the arguments, since the stream reuses its buffer.
		words = slices.Clone(words)
		for i := range words {
			words[i] = bytes.Clone(words[i])
		}
	}
	if !f.copying {
		f.progress.written.Store(f.stream.at.offset)
	}
	f.queued[target] = append(f.queued[target], Command{db, words})
}

// sendQueued passes the queued commands to their namespaces. It skips a shard whose position shows that it already has
// these commands.
func (f *follower) sendQueued(ctx context.Context, lenient bool) error {
	notes := slices.DeleteFunc(f.notes, func(n queuedNote) bool { return !f.copying && !n.writer.isBehind(f.stream.at) })
	f.notes = notes[:0]
	for _, n := range notes {
		n.writer.addToReport(n.Outcome, n.Kind, strings.Join(n.Names, ""))
	}
	for i, t := range f.Routes.Targets {
		commands := f.queued[i]
		if f.queued[i] = commands[:0]; len(commands) == 0 {
			continue
		}
		err := t.divide(commands, func(w *shardWriter, part []Command) error {
			switch {
			case f.copying:
				return w.apply(ctx, "", lenient, part...)
			case w.isBehind(f.stream.at):
				return w.apply(ctx, w.encodeResumePoint(f.stream.at), lenient, part...)
			}
			return nil
		})
		clear(commands)
		if err != nil {
			return err
		}
	}
	if f.copying {
		return nil
	}
	for _, n := range notes { // Advance the position, so that the reported commands aren't counted again after a reconnect.
		if err := n.writer.advanceTo(ctx, n.writer.encodeResumePoint(f.stream.at)); err != nil {
			return err
		}
	}
	return nil
}
