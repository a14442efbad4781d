package importer

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/rdb"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// A key that is loaded again and then rejected is counted as left out, so its older value must not stay.
func TestRefusedValueDeletesOlderOne(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		flush bool // The older value is in an earlier batch.
		newer *Value
	}{
		"earlier batch": {true, &Value{Key: []byte("k"), Form: 7, Body: []byte("\x01v")}},
		"same batch":    {false, &Value{Key: []byte("k"), Form: 7, Body: []byte("\x01v")}},
		"in pieces":     {false, largeList("k", 4200)},
	} {
		t.Run(name, func(t *testing.T) {
			n, ctx := &node{tb: t, bench: commandtest.New(t)}, t.Context()
			target := n.refusing(t, func(words []string) string {
				if words[1] == "LOAD" && words[len(words)-1] == "\x00\x00" { // The first piece of a list is an empty string.
					return "IMPORTAT 0 LIMIT value bytes"
				}
				return ""
			})
			target.Replace, target.Refused = true, func(*Refusal) bool { return true }
			load := func(db int, key string) error {
				return target.Load(ctx, &Value{DB: db, Key: []byte(key), Body: []byte("\x03old")})
			}
			err := errors.Join(load(0, "a"), load(0, "k"), load(1, "k"))
			if tt.flush {
				err = errors.Join(err, target.Flush(ctx))
			}
			if err := errors.Join(err, target.Load(ctx, tt.newer), load(0, "z"), target.End(ctx)); err != nil {
				t.Fatal(err)
			}
			s := n.bench.Session(t, commandtest.AWriteSecret)
			got := n.bench.Pipeline(t, s, []string{"EXISTS", "k"}, []string{"EXISTS", "a", "z"}, []string{"SELECT", "1"}, []string{"EXISTS", "k"})
			if report := ReportOf([]*Target{target}); got != ":0\r\n:2\r\n+OK\r\n:1\r\n" || report.Count(LeftOut) != 1 || target.Done.Commands != 0 {
				t.Errorf("EXISTS answers %q, the report is %v, and %+v are done", got, report, target.Done)
			}
		})
	}
}

// While connections break, each rejected value is counted once, and deletes no value that is loaded after it.
func TestRefusedValuesWhileConnectionsBreak(t *testing.T) {
	t.Parallel()
	n := &node{tb: t, bench: commandtest.New(t), rand: rand.New(rand.NewPCG(seedtest.Seed(t), 0)), breaks: 10}
	target, ctx := n.target("s"), t.Context()
	target.Replace, target.Refused = true, func(*Refusal) bool { return true }
	defer target.Close()
	err := errors.Join(target.Open(ctx), target.Begin(ctx, Hold, "0"))
	const keys = 12
	body := append(rdb.AppendLength(nil, 20<<10), make([]byte, 20<<10)...)
	for i := 0; i < keys && err == nil; i++ {
		for _, form := range []byte{0, 7, 0}[:2+i%2] { // The node rejects the form 7. Odd keys then get a value again.
			err = errors.Join(err, target.Load(ctx, &Value{Key: []byte{byte('a' + i)}, Form: form, Body: body}))
		}
	}
	if err := errors.Join(err, target.End(ctx)); err != nil {
		t.Fatal(err)
	}
	got := n.bench.Pipeline(t, n.bench.Session(t, commandtest.AWriteSecret), []string{"DBSIZE"}, strings.Fields("EXISTS b d f h j l"))
	if report := ReportOf([]*Target{target}); got != ":6\r\n:6\r\n" || report.Count(LeftOut) != keys {
		t.Errorf("the namespace answers %q, and the report is %v", got, report)
	}
}

// A value for a database that the namespace doesn't have is left out, although DEL is rejected there too.
func TestRefusedDatabase(t *testing.T) {
	t.Parallel()
	n, ctx := &node{tb: t, bench: commandtest.New(t)}, t.Context()
	target := n.refusing(t, func([]string) string { return "" })
	target.Replace, target.Refused = true, func(r *Refusal) bool { return r.Command == "" }
	err := errors.Join(target.Load(ctx, &Value{DB: 16, Key: []byte("k"), Body: []byte("\x01v")}), target.End(ctx))
	if report := ReportOf([]*Target{target}); err != nil || report.Count(LeftOut) != 1 {
		t.Errorf("the import ends with %v, and reports %v", err, report)
	}
}

// If a command of the replication stream is rejected, the keys that it writes are left out, and the import goes on.
func TestRefusedCommandLeavesOutItsKeys(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("n", datatype.NameMax+1)
	s := startSource(t, "--port")
	s.do("SADD set old", "SET kept 1", "SET new old", "HSET absent "+long+" v")
	m := newMove(t, s.addr)
	m.leaveOut = true
	m.interrupt(1)
	s.do("SELECT 1", "SADD set other", "SELECT 0", "MULTI", "INCR kept", "SADD set "+long, "INCR kept", "EXEC", "RENAME absent new", "INCR kept")
	m.leaveOut = false
	m.stops(`"SADD set"`)
	m.leaveOut = true
	if _, err := m.finish(); err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, n := range m.report {
		names = append(names, n.Names...)
	}
	if slices.Sort(names); !slices.Equal(slices.Compact(names), []string{"absent", "new", "set"}) {
		t.Errorf("the report is %v", m.report)
	}
	if got := m.ask("EXISTS set absent new") + m.ask("GET kept") + m.ask("SELECT 1", "SCARD set"); got != ":0\r\n$1\r\n4\r\n:1\r\n" {
		t.Errorf("the namespace answers %q", got)
	}
}

// Refusal.Keys is only set if deleting these keys makes up for the command.
func TestKeysOfRefusedCommand(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ command, text, keys string }{
		{"MSET a 1 b 2", "LIMIT value bytes: large", "a b"},
		{"SUNIONSTORE to a b", "WRONGTYPE", "to"},
		{"XGROUP CREATE s g 0", "ERR no such key", "s"},
		{"SET a 1", "LIMIT bytes: the namespace is full", ""},
		{"EVAL x 1 a", "ERR", ""},
		{"MOVE a 1", "ERR", ""},
		{"NOSUCH a", "ERR unknown command", ""},
		{"DEL a", "ERR", ""},
	} {
		n, ctx := &node{tb: t, bench: commandtest.New(t)}, t.Context()
		target := n.refusing(t, func(words []string) string {
			if words[1] == "APPLY" {
				return "IMPORTAT 0 " + tt.text
			}
			return ""
		})
		target.Refused = func(*Refusal) bool { return false }
		var c Command
		for word := range strings.FieldsSeq(tt.command) {
			c.Args = append(c.Args, []byte(word))
		}
		err := errors.Join(target.Apply(ctx, false, c), target.Flush(ctx))
		if r, _ := errors.AsType[*Refusal](err); r == nil || strings.Join(r.Keys(), " ") != tt.keys || tt.keys == "s" && !strings.Contains(r.Error(), `"s"`) {
			t.Errorf("%s is refused with %#v, want the keys %q", tt.command, r, tt.keys)
		}
	}
}
