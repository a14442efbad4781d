package command_test

import (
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
