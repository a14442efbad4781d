package command_test

import (
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
)

// In a namespace that ignores SELECT, clients stay in database 0, as in Kvrocks, and no command can move data into another database.
func TestIgnoredSelect(t *testing.T) {
	b := commandtest.New(t)
	s, before := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	b.Do(t, before, "SELECT", "3")
	b.Do(t, before, "SET", "old", "1")
	f := commandtest.FullView(101)
	for _, n := range f.Namespaces {
		n.IgnoreSelect = n.Id == commandtest.AID
	}
	b.InstallView(t, f)
	const noSuchDB = "-ERR DB index is out of range\r\n"
	const noImport = "-IMPORTAT 0 ERR only database 0 can be imported, because the namespace ignores SELECT and its clients couldn't reach other databases\r\n"
	for _, step := range []struct {
		line []string
		want string
	}{
		{[]string{"SELECT", "3"}, "+OK\r\n"},
		{[]string{"SET", "k", "v"}, "+OK\r\n"},
		{[]string{"SELECT", "99"}, "+OK\r\n"},
		{[]string{"GET", "k"}, "$1\r\nv\r\n"},
		{[]string{"MULTI"}, "+OK\r\n"},
		{[]string{"SELECT", "5"}, "+QUEUED\r\n"},
		{[]string{"GET", "k"}, "+QUEUED\r\n"},
		{[]string{"EXEC"}, "*2\r\n+OK\r\n$1\r\nv\r\n"},
		{[]string{"EVAL", "redis.call('SELECT', 2) return redis.call('GET', KEYS[1])", "1", "k"}, "$1\r\nv\r\n"},
		{[]string{"MOVE", "k", "3"}, noSuchDB},
		{[]string{"COPY", "k", "c", "DB", "3"}, noSuchDB},
		{[]string{"COPY", "k", "c", "DB", "0"}, ":1\r\n"},
		{[]string{"SWAPDB", "0", "3"}, noSuchDB},
		{[]string{"EVAL", "return redis.pcall('MOVE', KEYS[1], 3)", "1", "k"}, noSuchDB},
		{[]string{"IMPORT", "BEGIN", "i", "", "0"}, "+OK\r\n"},
		{[]string{"IMPORT", "LOAD", "i", "0", "1", "REDIS", "NEW", "3", "lost", "0", exectest.RDBString("x")}, noImport},
		{[]string{"IMPORT", "APPLY", "i", "0", "1", "STRICT", "3", "3", "SET", "lost", "x"}, noImport},
		{[]string{"IMPORT", "APPLY", "i", "0", "1", "STRICT", "0", "3", "SWAPDB", "0", "3"}, "-IMPORTAT 0 " + noSuchDB[1:]},
		{[]string{"DBSIZE"}, ":2\r\n"},
	} {
		if got := b.Do(t, s, step.line...); got != step.want {
			t.Errorf("%q: %q, want %q", step.line, got, step.want)
		}
	}
	if got := b.Do(t, before, "GET", "old"); got != "$1\r\n1\r\n" {
		t.Errorf("who had selected a database before has left it: %q", got)
	}
	b.Do(t, before, "SELECT", "3")
	if got := b.Do(t, before, "GET", "k"); got != "$1\r\nv\r\n" {
		t.Errorf("and after its next SELECT: %q", got)
	}
	other := b.Session(t, commandtest.BWriteSecret)
	b.Do(t, other, "SELECT", "3")
	if b.Do(t, other, "SET", "k", "b"); b.Do(t, other, "SELECT", "0") != "+OK\r\n" || b.Do(t, other, "GET", "k") != "$-1\r\n" {
		t.Error("another namespace ignores SELECT, too")
	}
}
