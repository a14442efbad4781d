package command_test

import (
	"slices"
	"strings"
	"testing"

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
