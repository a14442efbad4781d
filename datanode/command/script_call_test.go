package command_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// A long script is interrupted when the primary stops accepting writes, and is retried afterwards like any other write. Only the last
// attempt is charged.
func TestLongScriptSurvivesAChangeOfRole(t *testing.T) {
	b := commandtest.NewWith(t, command.All(), command.Limits{ForwardWrites: true, HoldTimeout: time.Hour, ScriptTime: time.Hour})
	s, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, b.Session(t, commandtest.AdminSecret), "CONFIG SET busy-reply-threshold 5", "+OK")
	exectest.SetLimits(t, b, &atollpb.Limits{OutBytesPerSecond: exectest.HardLimit(100_000)})
	done := make(chan string, 1)
	go func() {
		done <- b.Do(t, s, "EVAL", "redis.call('SET', 'k', string.rep('v', 1e6)) for i=1,7 do redis.call('GET', 'k') end while true do end", "1", "k")
	}()
	until := func(want string, words ...string) {
		for len(done) == 0 && !strings.HasPrefix(b.Do(t, other, words...), want) {
			time.Sleep(time.Millisecond)
		}
	}
	until("-BUSY ", "EXISTS", "k")
	b.Node.Data.StopWrites(store.Quiesced)
	b.Node.Data.ResumeAsPrimary()
	until("+OK", "SCRIPT", "KILL")
	if got := <-done; !strings.HasPrefix(got, "-ERR Script killed by user") {
		t.Errorf("the script answered %q", got)
	}
}

// A connection that is about to be closed doesn't wait for a script. BUSY would tell its client to kill a script that is not slow.
func TestClosingConnectionDoesNotWaitForAScript(t *testing.T) {
	b := commandtest.New(t)
	s, closing := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, b.Session(t, commandtest.AdminSecret), "CONFIG SET busy-reply-threshold 3600000", "+OK")
	closing.InterruptWaits()
	done := make(chan string)
	go func() { done <- b.Do(t, s, "EVAL", "while true do end", "1", "k") }()
	got := ":0\r\n"
	for got == ":0\r\n" {
		got = b.Do(t, closing, "EXISTS", "k")
	}
	if !strings.HasPrefix(got, "-TRYAGAIN ") {
		t.Errorf("got %q", got)
	}
	for b.Do(t, closing, "SCRIPT", "KILL") != "+OK\r\n" {
	}
	<-done
}

// In a script, a blocking command pops an element if there is one, and otherwise returns at once.
func TestScriptsCallBlockingCommands(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	call := func(line string) string {
		return b.Do(t, s, slices.Concat([]string{"EVAL", "return redis.call(unpack(ARGV))", "3", "l", "to", "z"}, strings.Fields(line))...)
	}
	for line, want := range map[string]string{
		"BLPOP l 0": exectest.Frame("*", "l", "a"), "BRPOP l 0": exectest.Frame("*", "l", "b"), "BLMOVE l to LEFT LEFT 0": "$1\r\na\r\n", "BRPOPLPUSH l to 0": "$1\r\nb\r\n",
		"BZPOPMIN z 0": exectest.Frame("*", "z", "a", "1"), "BZPOPMAX z 0": exectest.Frame("*", "z", "b", "2"),
	} {
		exectest.Expect(t, b, s, "FLUSHALL", "+OK")
		if got := call(line); got != "$-1\r\n" {
			t.Errorf("%s without elements: %q", line, got)
		}
		exectest.Expect(t, b, s, "RPUSH l a b", ":2", "ZADD z 1 a 2 b", ":2")
		if got := call(line); got != want {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
	b.Node.SetReplicaAcks(1, 0)
	for line, want := range map[string]string{"WAIT 5 0": ":1\r\n", "WAIT x 0": "-ERR value is not an integer", "WAITAOF 0 5 0": "*2\r\n"} {
		if got := call(line); !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
	exectest.Expect(t, b, s, "EVAL_RO redis.call('blpop','l',0) 1 l", "-ERR Write commands are not allowed")
}
