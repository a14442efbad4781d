package importer

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/atolldb/atoll/datanode/rdb"
)

// errCommand is a command that the import can't go on with.
var errCommand = errors.New("the import has stopped at a command of the source")

// follower is the work on one connection to the source.
type follower struct {
	*Live
	replica *replica
	stream  *stream
	began   int64       // the offset of the spool's first byte, once the copy is read
	copied  int64       // bytes of the copy
	queued  [][]Command // for each namespace
	notes   []Note      // for the first namespace; like commands, they wait for the end of their transaction
	copying bool
	inMulti bool
	old     bool // a source before Redis 7, whose transactions have commands that have failed
	looked  int
}

// copyAll writes all values that the source begins with, and returns where its stream goes on.
func (f *follower) copyAll(ctx context.Context) (*bufio.Reader, error) {
	switch {
	case !f.Shard:
		if err := f.begin(ctx, Hold); err != nil {
			return nil, err
		}
	case !f.fresh:
		return nil, errAnew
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
		if f.looked++; f.looked%1024 == 0 {
			f.progress.copied.Store(in.Offset())
			f.progress.count(f.Routes.Targets)
		}
		if err := f.record(ctx, &rec, in.Flavour == rdb.Valkey); err != nil {
			return nil, err
		}
	}
	rest, end := in.Rest(), make([]byte, len(f.replica.mark))
	if _, err := io.ReadFull(rest, end); err != nil {
		return nil, err
	}
	if f.copied = in.Offset() + int64(len(end)); string(end) != f.replica.mark || f.replica.mark == "" && f.copied != f.replica.size {
		return nil, fmt.Errorf("%w: the source's data ends elsewhere than it says", errStream)
	}
	f.copying = false
	f.progress.follows(f.copied)
	if err := f.reached(ctx, true); err != nil {
		return nil, err
	}
	f.replica.ack()
	f.Log.Info("all data is copied, the writes since then follow", "source", f.Source.Host)
	return rest, nil
}

// begin empties the namespaces, and takes them for the import.
func (l *Live) begin(ctx context.Context, mode Mode) error {
	l.emptied = true
	mark := "copy " + rand.Text()
	for _, t := range l.Routes.Targets {
		if err := t.Open(ctx); err != nil { // another one's beginning may have ended this one's
			return err
		}
		if err := t.Begin(ctx, mode, mark); err != nil {
			return err
		}
	}
	return nil
}

func (f *follower) record(ctx context.Context, rec *rdb.Record, valkey bool) error {
	switch rec.Kind {
	case rdb.Key:
		to, err := f.Routes.of(rec.DB)
		if err != nil {
			return err
		}
		if to.Target < 0 {
			f.Routes.Targets[0].NoteUnselected("key in database "+strconv.Itoa(rec.DB), string(rec.Name))
			return nil
		}
		return f.Routes.Targets[to.Target].Load(ctx, &Value{DB: to.DB, Key: rec.Name, ExpireMS: rec.ExpireMS, Valkey: valkey, Form: rec.Form, Body: rec.Value})
	case rdb.Function:
		for i := range f.Routes.Targets {
			f.queue(i, 0, [][]byte{[]byte("FUNCTION"), []byte("LOAD"), []byte("REPLACE"), rec.Value})
		}
		return f.send(ctx, false)
	case rdb.Command:
		if err := f.route(strings.ToUpper(string(rec.Args[0])), rec.DB, rec.Args); err != nil {
			return err
		}
		return f.send(ctx, false)
	case rdb.Aux:
		return f.aux(string(rec.Name), string(rec.Value))
	case rdb.Skipped:
		return f.skipped(rec)
	}
	return nil
}

// aux takes a field in which an RDB file describes its server.
func (f *follower) aux(name, value string) error {
	if name == "repl-stream-db" && f.stream != nil { // a replica passes on its primary's stream, which doesn't repeat its last SELECT
		db, err := strconv.Atoi(value)
		if err != nil {
			return fmt.Errorf("%w: repl-stream-db is %.20q", rdb.ErrFormat, value)
		}
		f.stream.at.db = max(db, 0) // -1: a SELECT comes first
	}
	return nil
}

// skipped counts a record that Atoll can't store. A key stops the import, unless such keys are to be left out or its database isn't wanted.
func (f *follower) skipped(rec *rdb.Record) error {
	t := f.Routes.Targets[0]
	if rec.Name != nil {
		if to, err := f.Routes.of(rec.DB); err == nil && to.Target < 0 {
			t.NoteUnselected("key in database "+strconv.Itoa(rec.DB), string(rec.Name))
			return nil
		}
		if r := (&Refusal{Key: string(rec.Name), Text: "a namespace can't keep it: " + rec.What}); t.Refused == nil || !t.Refused(r) {
			return r
		}
	}
	t.NoteLeftOut(rec.What, string(rec.Name))
	return nil
}

// reached notes in all namespaces how far the stream is. With flush they have all of it.
func (f *follower) reached(ctx context.Context, flush bool) error {
	for _, t := range f.Routes.Targets {
		if t.behind(f.stream.at) {
			if err := t.Reached(ctx, t.markAt(f.stream.at)); err != nil {
				return err
			}
		}
		if flush {
			if err := t.Flush(ctx); err != nil {
				return err
			}
		}
	}
	f.progress.count(f.Routes.Targets)
	if flush {
		f.replica.acked.Store(f.stream.at.offset)
		f.progress.applied.Store(f.stream.at.offset)
	}
	return nil
}

// markAt returns a namespace's mark for a place of the stream.
func (t *Target) markAt(at spot) string {
	at.share = t.share
	return at.String()
}

// behind reports whether a namespace hasn't what leads to a place of the stream.
func (t *Target) behind(at spot) bool {
	has, ok := parseSpot(t.given.mark)
	return !ok || has.offset < at.offset
}

// noteEvery is how often the namespaces learn of the place, at the least: whoever lies too far behind can't go on from there.
const noteEvery = time.Second

// execute executes the source's stream.
func (f *follower) execute(ctx context.Context) error {
	noted := time.Now()
	for {
		if f.stream.in.Buffered() == 0 && !f.inMulti {
			if err := f.reached(ctx, true); err != nil {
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
		if err := f.command(ctx, words); err != nil {
			return err
		}
		if f.inMulti {
			continue
		}
		if f.looked++; f.looked%64 == 0 && time.Since(noted) > noteEvery {
			if err := f.reached(ctx, true); err != nil {
				return err
			}
			noted = time.Now()
		}
	}
}

// command takes the next one.
func (f *follower) command(ctx context.Context, words [][]byte) error {
	name := strings.ToUpper(string(words[0][:min(len(words[0]), 64)]))
	switch {
	case name == "SELECT" && len(words) == 2:
		db, err := strconv.Atoi(string(words[1]))
		if err != nil || db < 0 {
			return fmt.Errorf("%w: SELECT %.20q", errStream, words[1])
		}
		f.stream.at.db = db
		return nil
	case name == "MULTI":
		f.inMulti = true
		return nil
	case name == "EXEC":
		f.inMulti = false
		return f.send(ctx, f.old)
	case name == "REPLCONF":
		if len(words) > 1 && named(words[1], "GETACK") {
			if err := f.reached(ctx, true); err != nil {
				return err
			}
			f.replica.ack()
		}
		return nil
	case name == "PING", name == "PUBLISH", name == "SPUBLISH", name == "SCRIPT":
		return nil
	}
	if err := f.route(name, f.stream.at.db, absolute(words, f.sent)); err != nil || f.inMulti {
		return err
	}
	return f.send(ctx, false)
}

// sent is when the source has sent the last command, about.
func (f *follower) sent() time.Time {
	at, _ := f.replica.spool.since(f.copied + f.stream.at.offset - f.began)
	return at
}

// route queues a command for the namespaces that it is for.
func (f *follower) route(name string, db int, words [][]byte) error {
	split := f.Routes.To != nil
	switch {
	case f.Skip[name]:
		f.note(LeftOut, "command "+name+" (--skip)", words)
		return nil
	case name == "FUNCTION":
		for i := range f.Routes.Targets {
			f.queue(i, 0, words)
		}
		return nil
	case f.Shard && name == "RESTORE-ASKING": // what MIGRATE sends to another shard
		return fmt.Errorf("%w: %w", errCommand, errSlots)
	case f.Shard && (name == "FLUSHALL" || name == "FLUSHDB"), split && (name == "SWAPDB" || name == "MOVE" || name == "COPY" && len(words) > 4):
		return fmt.Errorf("%w: %.200s reaches beyond one namespace, or one shard. Once the source has settled, begin anew with --replace", errCommand, bytes.Join(words, []byte(" ")))
	case name == "FLUSHALL" && split:
		for _, to := range f.Routes.To {
			f.queue(to.Target, to.DB, [][]byte{[]byte("FLUSHDB")})
		}
		return nil
	}
	to, err := f.Routes.of(db)
	switch {
	case err != nil:
	case to.Target < 0:
		f.note(Unselected, "command in database "+strconv.Itoa(db), words)
	default:
		f.queue(to.Target, to.DB, words)
	}
	return err
}

// note queues a note about a command, named by its first argument.
func (f *follower) note(o Outcome, kind string, words [][]byte) {
	name := ""
	if len(words) > 1 {
		name = string(words[1])
	}
	f.notes = append(f.notes, newNote(o, kind, name))
}

// queue keeps a command until it is sent, which is at the end of its transaction, if it is in one.
func (f *follower) queue(target, db int, words [][]byte) {
	if f.inMulti { // the words lie in the stream's buffer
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

// send gives each namespace what is queued for it. That leads to where the stream is, and whoever is there already has it.
func (f *follower) send(ctx context.Context, lenient bool) error {
	first, notes := f.Routes.Targets[0], f.notes
	f.notes = notes[:0]
	fresh := len(notes) > 0 && (f.copying || first.behind(f.stream.at))
	if fresh {
		for _, n := range notes {
			first.note(n.Outcome, n.Kind, strings.Join(n.Names, ""))
		}
	}
	for i, t := range f.Routes.Targets {
		commands := f.queued[i]
		if f.queued[i] = commands[:0]; len(commands) == 0 {
			continue
		}
		var err error
		switch {
		case f.copying:
			err = t.Apply(ctx, lenient, commands...)
		case t.behind(f.stream.at):
			err = t.ApplyTo(ctx, t.markAt(f.stream.at), lenient, commands...)
		}
		clear(commands)
		if err != nil {
			return err
		}
	}
	if fresh && !f.copying { // a new connection to the source must not bring the noted commands again
		return first.Reached(ctx, first.markAt(f.stream.at))
	}
	return nil
}
