package command_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
)

// MONITOR shows a script once, before its commands, even if the script is retried or fails.
func TestMonitorShowsAScriptFirst(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	b.Do(t, s, "FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('f', function() redis.call('get','k') end)")
	_, shown := exectest.MonitorOf(t, b)
	for _, tt := range []struct {
		call []string
		want string
	}{
		{[]string{"eval", "redis.call('set','k',1) redis.call('get','k')", "1", "k"}, "0 client eval,0 lua set,0 lua get"},
		{[]string{"eval", "redis.call('get','k') redis.call('select',2) redis.call('get','undeclared')", "1", "k"}, "0 client eval,0 lua get,2 lua select,2 lua get"},
		{[]string{"eval_ro", "redis.call('get','k') error('x')", "1", "k"}, "0 client eval_ro,0 lua get"},
		{[]string{"fcall", "f", "1", "k"}, "0 client fcall,0 lua get"},
		{[]string{"evalsha", "nosuch", "0"}, "0 client evalsha"},
	} {
		b.Do(t, s, tt.call...)
		if got := strings.Join(shown(), ","); got != tt.want {
			t.Errorf("%q is shown as\n%s, want\n%s", tt.call, got, tt.want)
		}
	}
}

// A script's commands aren't all buffered until it ends, and a long command is truncated to the line limit.
func TestMonitorOfALargeScript(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	monitor, shown := exectest.MonitorOf(t, b)
	b.Do(t, s, "eval", "for i=1,2000 do redis.call('exists','k') end", "1", "k")
	if got := shown(); len(got) != 2001 || got[0] != "0 client eval" {
		t.Errorf("%d lines, which begin with %q", len(got), got[:min(1, len(got))])
	}
	b.Do(t, s, "eval", "local s,t=string.rep('x',1e4),{} for i=1,500 do t[i]=s end redis.pcall('ping',unpack(t))", "0")
	if got := exectest.Pushed(monitor); len(got) > 100<<10 || !strings.Contains(got, "more arguments") {
		t.Errorf("a command of 5 MB is shown in %d bytes", len(got))
	}
}

// A script's commands enter the slow log before the script does, and the log's bounds apply to them too.
func TestSlowLogHasAScriptsCommands(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	admin := everythingIsSlow(t, b)
	b.Do(t, s, "eval", "redis.call('set','k',string.rep('v',1e5)) redis.call('get','k')", "1", "k")
	got := b.Do(t, s, "SLOWLOG", "GET", "3")
	names := slices.DeleteFunc(strings.Split(got, "\r\n"), func(w string) bool { return w != "eval" && w != "set" && w != "get" })
	if !slices.Equal(names, []string{"eval", "get", "set"}) || len(got) > 1000 {
		t.Errorf("the slow log has %.1000q", got)
	}
	exectest.Expect(t, b, admin, "CONFIG SET slowlog-max-len 5", "+OK")
	b.Do(t, s, "eval", "for i=1,100 do redis.call('exists','k') end", "1", "k")
	exectest.Expect(t, b, s, "SLOWLOG LEN", ":5")
}

func TestMonitor(t *testing.T) {
	b := commandtest.New(t)
	m, s, neighbour := b.Session(t, commandtest.AReadSecret), b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.BWriteSecret)
	admin, boss := b.Session(t, commandtest.AdminSecret), b.Session(t, commandtest.AdminSecret)
	exectest.Play(t, b, m, []exectest.Exchange{{"MONITOR", "+OK\r\n"}, {"GET k", "-ERR Replica can't interact with the keyspace\r\n"}, {"PING", "+PONG\r\n"}})
	exectest.Play(t, b, boss, []exectest.Exchange{{"MONITOR", "+OK\r\n"}})
	tenant := b.Session(t, commandtest.DefaultSecret) // admins are in this namespace too
	exectest.Play(t, b, tenant, []exectest.Exchange{{"MONITOR", "+OK\r\n"}})
	b.Pipeline(t, s, []string{"SET", "k", "\x00\n\"q"}, []string{"nosuch"}, []string{"CONFIG", "GET", "save"}, []string{"AUTH", "a", commandtest.AWriteSecret},
		[]string{"HELLO", "2", "AUTH", "a", commandtest.AWriteSecret}, []string{"HELLO", "AUTH", "a", commandtest.AWriteSecret}, []string{"HELLO", "auth", commandtest.AWriteSecret},
		[]string{"SELECT", "3"}, []string{"SET", "long", strings.Repeat("x", 5000)})
	b.Do(t, neighbour, "SET", "of-b", "1")
	b.Do(t, admin, "SET", "of-admin", "1")
	b.Do(t, admin, "NAMESPACE", "ADD", "new", "the-new-token")
	lines := func(s *command.Session) (list []string) {
		text := exectest.Pushed(s)
		if text == "" {
			t.Fatal("nothing was sent")
		}
		for line := range strings.SplitSeq(strings.TrimSuffix(text, "\r\n"), "\r\n") {
			_, rest, _ := strings.Cut(line, " ")
			list = append(list, rest)
		}
		return list
	}
	want := []string{
		`[0 192.0.2.1:1] "PING"`, `[0 192.0.2.1:1] "SET" "k" "\x00\n\"q"`, `[0 192.0.2.1:1] "AUTH" "(redacted)" "(redacted)"`,
		`[0 192.0.2.1:1] "HELLO" "2" "AUTH" "(redacted)" "(redacted)"`,
		`[0 192.0.2.1:1] "HELLO" "AUTH" "(redacted)" "(redacted)"`, `[0 192.0.2.1:1] "HELLO" "auth" "(redacted)"`, `[3 192.0.2.1:1] "SELECT" "3"`,
		`[3 192.0.2.1:1] "SET" "long" "` + strings.Repeat("x", 4096) + `... (904 more bytes)"`,
	}
	if got := lines(m); strings.Join(got, "\n") != strings.Join(want, "\n") {
		t.Errorf("the monitor reads %q, want %q", got, want)
	}
	got := strings.Join(lines(boss), "\n")
	for _, want := range []string{`[0 b 192.0.2.1:1] "SET" "of-b" "1"`, `[0 __namespace 192.0.2.1:1] "SET" "of-admin" "1"`, `[0 a 192.0.2.1:1] "SET" "k"`} {
		if !strings.Contains(got, want) {
			t.Errorf("an admin's monitor has no %q: %q", want, got)
		}
	}
	if strings.Contains(got, "secret") || strings.Contains(got, "the-new-token") {
		t.Errorf("a secret is shown: %q", got)
	}
	b.Do(t, tenant, "PING")
	if got := lines(tenant); fmt.Sprint(got) != `[[0 192.0.2.1:1] "PING"]` {
		t.Errorf("a tenant is shown an admin's commands: %q", got)
	}
	if list := b.Do(t, s, "CLIENT", "LIST"); !strings.Contains(list, " flags=O ") {
		t.Errorf("CLIENT LIST is %q", list)
	}
	b.Do(t, s, "PING")
	if got := lines(m); fmt.Sprint(got) != `[[3 192.0.2.1:1] "PING"]` { // without CLIENT LIST, as in Redis
		t.Errorf("the monitor reads %q", got)
	}
	exectest.Play(t, b, m, []exectest.Exchange{{"RESET", "+RESET\r\n"}, {"AUTH a-read-secret", "+OK\r\n"}, {"GET k", "$…"}})
}

// TestMonitorsAreBounded: a monitor that doesn't read is disconnected, and the number of monitors per namespace is limited.
func TestMonitorsAreBounded(t *testing.T) {
	b := commandtest.New(t)
	cut := make(chan struct{})
	m := b.Registry.Open(command.Peer{Remote: "192.0.2.9:1"}, 0, b.Env.Clock(), func() { close(cut) })
	defer b.Registry.Remove(m)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Play(t, b, m, []exectest.Exchange{{"AUTH a-read-secret", "+OK\r\n"}, {"MONITOR", "+OK\r\n"}})
	for range 15 {
		exectest.Play(t, b, b.Session(t, commandtest.AReadSecret), []exectest.Exchange{{"MONITOR", "+OK\r\n"}})
	}
	exectest.Play(t, b, b.Session(t, commandtest.AReadSecret), []exectest.Exchange{{"MONITOR", "-ERR too many MONITOR connections in this namespace: the limit is 16\r\n"}})
	exectest.Play(t, b, b.Session(t, commandtest.BWriteSecret), []exectest.Exchange{{"MONITOR", "+OK\r\n"}})
	value := strings.Repeat("v", 4096)
	for i := range 1000 {
		b.Do(t, s, "SET", "k", value)
		select {
		case <-cut:
			if i < 200 {
				t.Errorf("it was cut after %d lines", i)
			}
			return
		default:
		}
	}
	t.Error("a monitor that doesn't read is never cut")
}

// TestMonitorOfLargeCommands: a large command is truncated, so that it can't get a monitor disconnected that keeps reading.
func TestMonitorOfLargeCommands(t *testing.T) {
	b := commandtest.New(t)
	m, s := b.Session(t, commandtest.AReadSecret), b.Session(t, commandtest.AWriteSecret)
	exectest.Play(t, b, m, []exectest.Exchange{{"MONITOR", "+OK\r\n"}})
	mset := []string{"MSET"}
	for i := range 100 {
		mset = append(mset, fmt.Sprint("k", i), strings.Repeat("\x00", 4096))
	}
	b.Do(t, s, mset...)
	text := exectest.Pushed(m)
	if len(text) == 0 || len(text) > 100<<10 || !strings.HasSuffix(text, ` "... (192 more arguments)"`+"\r\n") {
		t.Errorf("the monitor reads %d bytes that end with %q", len(text), text[max(0, len(text)-40):])
	}
}
