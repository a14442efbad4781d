package changefeed_test

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/redis/keytype/keytypetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// feedAudit compares the feed with the differences between dumps of the whole namespace.
type feedAudit struct {
	*exectest.FeedReader
	server *exectest.ClockedServer
	dumps  map[string]string // Each key's DUMP and expiry time, by its name in the feed.
}

func newFeedAudit(t *testing.T, limits datatype.Limits) *feedAudit {
	server := exectest.NewClockedServer(t, limits)
	return &feedAudit{FeedReader: exectest.NewFeedReader(t, server.Bench, commandtest.AReadSecret), server: server}
}

func (a *feedAudit) dumpAll() map[string]string {
	dumps := map[string]string{}
	for db := range store.Databases {
		if a.server.Store().Namespace(commandtest.AID).DBCounters(db).Keys == 0 {
			continue
		}
		a.Bench.Do(a.T, a.Session, "SELECT", fmt.Sprint(db))
		for _, key := range a.Parse(a.Bench.Do(a.T, a.Session, "KEYS", "*")) {
			dumps[fmt.Sprint(db, ":", key.Text)] = a.Bench.Pipeline(a.T, a.Session, exectest.Line("DUMP", key.Text), exectest.Line("PEXPIRETIME", key.Text))
		}
	}
	return dumps
}

// check requires that the feed names each key that has changed since the last check, and returns their number.
func (a *feedAudit) check(cause string) (changed int) {
	now := a.dumpAll()
	named := a.Drain()
	all := maps.Clone(now)
	maps.Copy(all, a.dumps)
	for name := range all {
		if now[name] == a.dumps[name] {
			continue
		}
		changed++
		db, _, _ := strings.Cut(name, ":")
		if !slices.Contains(named, name) && !slices.Contains(named, db) {
			a.T.Errorf("%.200q has changed %q, but the feed names %q", cause, name, named)
		}
	}
	a.dumps = now
	return changed
}

// run executes a command, deletes what has expired, and checks the feed if anything can have changed.
func (a *feedAudit) run(args []string) (changed int) {
	before := a.server.Store().Applied().Index
	if args[0] != "PASS" {
		a.Bench.Do(a.T, a.server.Session, args...)
		if a.server.Store().Applied().Index == before {
			return 0
		}
	} else if _, err := a.server.Do(args, exectest.Line("SWEEP")); err != nil {
		a.T.Fatal(err)
	}
	return a.check(strings.Join(args, " "))
}

// commandsOfTranscript returns the commands of a transcript's "do" blocks.
func commandsOfTranscript(t *testing.T, path string) (commands [][]string) {
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	inBlock := false
	for row := range strings.SplitSeq(string(text), "\n") {
		switch {
		case row == "do" || strings.HasPrefix(row, "do "):
			inBlock = true
		case row == "----":
			inBlock = false
		case inBlock:
			args, err := compare.Split(row)
			if err != nil {
				t.Fatal(err)
			}
			commands = append(commands, args)
		}
	}
	return commands
}

// writesWithoutTranscript has examples of the write commands that change no key in any transcript.
func writesWithoutTranscript() [][]string {
	return append(exectest.Words("PSETEX k 100 v", "FLUSHALL", "UNFLUSH", "CAS k v w", "CAD k w", "SET k v", "DELIFEQ k v", "HSETEXPIRE h 100 a 1 b 2",
		"RPUSH l a b c d", "BLMOVE l m LEFT LEFT 1", "BRPOP l 1", "BRPOPLPUSH l m 1", "GEOADD g 1 1 a 1 1 b", "GEORADIUSBYMEMBER g a 1 km STORE z",
		"BZPOPMAX z 1", "JSON.SET j $ [1,2]", "JSON.FORGET j $[0]"),
		exectest.Line("IMPORT BEGIN i", "", "0", "HOLD", "REPLACE"), exectest.Line("IMPORT LOAD i 0 1 REDIS NEW 2 loaded 0", exectest.RDBString("x")),
		exectest.Line("IMPORT APPLY i 1 2 STRICT 3 3 SET applied x"))
}

// writesWithoutKeys are the write commands that never change a key's DUMP.
var writesWithoutKeys = []string{
	"import end", "import state", "function delete", "function flush", "function load", "function restore",
	"ft.create", "ft.alter", "ft.aliasadd", "ft.aliasupdate", "ft.aliasdel", "ft.config set",
	"ts.createrule", "ts.deleterule", // A DUMP has no rules. TestChangesNamesIndirectChanges covers these.
}

// TestChangesNamesEveryWrite replays all transcripts, with values in one row and in many. Every write command of the table
// must change a key in them.
func TestChangesNamesEveryWrite(t *testing.T) {
	sizetest.MediumOrLong(t)
	var paths []string
	for _, pattern := range []string{"../../../family/testdata/transcript*/*", "../searchcmd/testdata/transcript*/*"} {
		found, err := filepath.Glob(pattern)
		if err != nil || len(found) == 0 {
			t.Fatalf("no transcripts match %s: %v", pattern, err)
		}
		paths = append(paths, found...)
	}
	scripts := map[string][][]string{"others": writesWithoutTranscript()}
	for _, path := range paths {
		if filepath.Base(path) != "functiontimeout" { // It only takes time.
			scripts[path] = commandsOfTranscript(t, path)
		}
	}
	changes, total := map[string]int{}, 0
	for name, commands := range scripts {
		t.Run(name, func(t *testing.T) {
			for _, limits := range []datatype.Limits{datatype.DefaultLimits, datatype.LimitsOf(1, 40)} {
				audit := newFeedAudit(t, limits)
				for _, args := range commands {
					changed := audit.run(args)
					total += changed
					for n := range min(len(args), 2) {
						changes[strings.ToLower(strings.Join(args[:n+1], " "))] += changed
					}
				}
			}
		})
	}
	for _, l := range exectest.Leaves() {
		if l.Spec.Flags&family.FlagWrite != 0 && (changes[l.String()] == 0) != slices.Contains(writesWithoutKeys, l.String()) {
			t.Errorf("%v has changed %d keys: correct writesWithoutTranscript or writesWithoutKeys", l, changes[l.String()])
		}
	}
	t.Logf("checked %d changes", total)
}

// TestChangesNamesEveryType takes a small and a large value of each type through the changes that all types share.
func TestChangesNamesEveryType(t *testing.T) {
	sizetest.MediumOrLong(t)
	for _, sample := range keytypetest.Samples(t) {
		t.Run(sample.Key, func(t *testing.T) {
			a := newFeedAudit(t, datatype.DefaultLimits)
			require := func(cause string, changed int) {
				if changed == 0 {
					t.Errorf("%s has changed nothing", cause)
				}
			}
			a.Bench.Pipeline(t, a.Bench.Session(t, commandtest.BWriteSecret), sample.WriteCommands("k")...)
			a.Bench.Pipeline(t, a.server.Session, sample.WriteCommands("k")...)
			require("the creation", a.check("the creation"))
			for _, args := range exectest.Words("PEXPIRE k 10", "PERSIST k", "RENAME k j", "COPY j k DB 1", "DEL j", "SWAPDB 0 1", "PEXPIRE k 10", "PASS 11") {
				require(args[0], a.run(args))
			}
			exectest.RestoreFromB(t, a.Bench)
			require("the restore", a.check("the restore"))
			a.run(exectest.Line("UNLINK k"))
			exectest.CopyFromB(t, a.Bench, "k")
			require("the restore of a key", a.check("the restore of a key"))
		})
	}
}

func TestChangesNamesIndirectChanges(t *testing.T) {
	for _, limits := range []datatype.Limits{datatype.DefaultLimits, datatype.LimitsOf(1, 40)} {
		a := newFeedAudit(t, limits)
		exectest.Expect(t, a.Bench, a.server.Session, "HSET h a 1 b 2", ":2", "HPEXPIRE h 10 FIELDS 1 a", "*1", "HPEXPIRE h 20 FIELDS 1 b", "*1",
			"TS.CREATE raw", "+OK", "TS.CREATE sum", "+OK", "TS.CREATERULE raw sum AGGREGATION sum 10", "+OK", "TS.ADD raw 1 1", ":1")
		a.check("the creation")
		want := []int{1, 1, 2, 2}
		for i, args := range exectest.Words("PASS 11", "PASS 11", "TS.ADD raw 20 1", "TS.DEL raw 0 5") {
			if got := a.run(args); got != want[i] {
				t.Errorf("%q has changed %d keys, want %d", args, got, want[i])
			}
		}
		for _, change := range []string{"TS.DELETERULE raw sum", "TS.CREATERULE raw sum AGGREGATION max 10"} {
			exectest.Expect(t, a.Bench, a.server.Session, change, "+OK")
			a.Want("0:raw", "0:sum")
		}
	}
	b, s := exectest.NewCache(t, "allkeys-lru", 1, 0)
	exectest.Expect(t, b, s, "SET evicted v", "+OK")
	r := exectest.NewFeedReader(t, b, commandtest.AReadSecret)
	exectest.Expect(t, b, s, "SET new v", "+OK")
	r.Want("0:evicted", "0:new")
}
