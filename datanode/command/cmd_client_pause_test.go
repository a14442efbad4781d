package command_test

import (
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
)

// heldByPause sends all but the last line, pauses writes, and reports whether the last line waits until the pause is over.
func heldByPause(t *testing.T, b *commandtest.Bench, s *command.Session, lines ...[]string) bool {
	t.Helper()
	pauser := b.Session(t, commandtest.AWriteSecret)
	b.Pipeline(t, s, lines[:len(lines)-1]...)
	exectest.Expect(t, b, pauser, "CLIENT PAUSE 3600000 WRITE", "+OK")
	done := make(chan string, 1)
	go func() { done <- b.Do(t, s, lines[len(lines)-1]...) }()
	for len(done) == 0 && !s.Waiting() {
		runtime.Gosched()
	}
	held := len(done) == 0
	exectest.Expect(t, b, pauser, "CLIENT UNPAUSE", "+OK")
	if got := <-done; strings.Contains("\n"+got, "\n-") {
		t.Errorf("%q answered %q", lines, got)
	}
	return held
}

// CLIENT PAUSE WRITE blocks every command that may write or publish, alone or in a transaction, and no other command.
func TestPauseHoldsWhatMayWrite(t *testing.T) {
	const library = "#!lua name=l\nredis.register_function('w', function() return 1 end)\n" +
		"redis.register_function{function_name='r', callback=function() return 1 end, flags={'no-writes'}}"
	for _, tt := range []struct {
		call []string
		held bool
	}{
		{[]string{"EVAL", "return redis.call('set','k',1)", "1", "k"}, true},
		{[]string{"EVAL", "#!lua\nreturn 1", "0"}, true},
		{[]string{"EVALSHA", "e0e1f9fabfc9d4800c877a703b823ac0578ff8db", "0"}, true},
		{[]string{"FCALL", "w", "0"}, true},
		{[]string{"PUBLISH", "c", "m"}, true},
		{[]string{"SPUBLISH", "c", "m"}, true},
		{[]string{"PFCOUNT", "p"}, true},
		{[]string{"SET", "k", "v"}, true},
		{[]string{"EVAL", "#!lua flags=no-writes\nreturn 1", "0"}, false},
		{[]string{"EVAL_RO", "return 1", "0"}, false},
		{[]string{"FCALL", "r", "0"}, false},
		{[]string{"FCALL_RO", "r", "0"}, false},
		{[]string{"GET", "k"}, false},
	} {
		b := commandtest.New(t)
		s := b.Session(t, commandtest.AWriteSecret)
		b.Pipeline(t, s, []string{"FUNCTION", "LOAD", library}, []string{"SCRIPT", "LOAD", "return 1"}, []string{"FCALL", "r", "0"})
		if got := heldByPause(t, b, s, tt.call); got != tt.held {
			t.Errorf("%q held: %v", tt.call, got)
		}
		if got := heldByPause(t, b, s, []string{"MULTI"}, []string{"GET", "k"}, tt.call, []string{"EXEC"}); got != tt.held {
			t.Errorf("%q in MULTI held: %v", tt.call, got)
		}
	}
}

// A script or function whose flags aren't known yet at EXEC is assumed to write.
func TestPauseHoldsUnknownScripts(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	if !heldByPause(t, b, s, []string{"MULTI"}, []string{"SCRIPT", "LOAD", "return 1"}, []string{"EVALSHA", "e0e1f9fabfc9d4800c877a703b823ac0578ff8db", "0"}, []string{"EXEC"}) {
		t.Error("a script that the transaction loads isn't held")
	}
	b.Do(t, s, "FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('w', function() return 1 end)")
	if !heldByPause(t, b, s, []string{"MULTI"}, []string{"FCALL", "w", "0"}, []string{"EXEC"}) {
		t.Error("the first call of a function isn't held")
	}
}

// A paused replica doesn't forward scripts, just as it doesn't forward other writes.
func TestPauseHoldsForwardedScripts(t *testing.T) {
	_, replica, _ := exectest.NewForwardingPair(t)
	if !heldByPause(t, replica, replica.Session(t, commandtest.AWriteSecret), []string{"EVAL", "return redis.call('set','k',1)", "1", "k"}) {
		t.Error("the script isn't held")
	}
}

// A paused blocking command watches its connection once, and runs when the pause has ended.
func TestPauseHoldsBlockingCommand(t *testing.T) {
	b := commandtest.New(t)
	s, watches := b.Session(t, commandtest.AWriteSecret), 0
	s.OnBlockingWait(func() func() {
		if watches++; watches > 1 {
			panic("the connection is watched again and again")
		}
		return func() {}
	})
	if !heldByPause(t, b, s, []string{"RPUSH", "jobs", "job"}, []string{"BLPOP", "jobs", "0"}) || watches != 1 {
		t.Errorf("BLPOP wasn't held, or watched its connection %d times", watches)
	}
}

func TestClientPause(t *testing.T) {
	b := commandtest.New(t)
	b.Env.Elapsed = func() time.Duration { return 0 } // a slow AUTH would be in the slow log
	s, other, neighbour := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.BWriteSecret)
	admin, reader := b.Session(t, commandtest.AdminSecret), b.Session(t, commandtest.AReadSecret)
	exectest.Play(t, b, reader, []exectest.Exchange{{"CLIENT PAUSE 1000000", "-NOPERM…"}, {"CLIENT UNPAUSE", "-NOPERM…"},
		{"SLOWLOG RESET", "-NOPERM…"}, {"LATENCY RESET", "-NOPERM…"}, {"SLOWLOG LEN", ":0\r\n"}})
	exectest.Play(t, b, s, []exectest.Exchange{{"CLIENT PAUSE 1000000 WRITE", "+OK\r\n"}, {"GET k", "$-1\r\n"}})
	exectest.Play(t, b, neighbour, []exectest.Exchange{{"SET k 1", "+OK\r\n"}})
	write := begun(t, b, other, "SET", "k", "v")
	exectest.Play(t, b, s, []exectest.Exchange{{"GET k", "$-1\r\n"}, {"CLIENT PAUSE 1000000", "+OK\r\n"}})
	read := begun(t, b, reader, "GET", "k")
	exectest.Play(t, b, s, []exectest.Exchange{{"CLIENT UNPAUSE", "+OK\r\n"}})
	if got := <-write; got != "+OK\r\n" {
		t.Errorf("the paused write answered %q", got)
	}
	<-read // may run before or after the write
	exectest.Play(t, b, admin, []exectest.Exchange{{"CLIENT PAUSE 1000000", "+OK\r\n"}})
	write = begun(t, b, neighbour, "SET", "k", "2")
	exectest.Play(t, b, s, []exectest.Exchange{{"CLIENT UNPAUSE", "+OK\r\n"}}) // ends only the tenant's own pause, and there is none
	for !neighbour.Waiting() {                                                 // the session wakes briefly whenever a pause changes
		select {
		case got := <-write:
			t.Fatalf("a tenant has ended an admin's pause: %q", got)
		case <-time.After(time.Millisecond):
		}
	}
	neighbour.Close()
	if got := <-write; got != "" {
		t.Errorf("the write of a connection that is gone answered %q", got)
	}
	other = b.Session(t, commandtest.BWriteSecret) // during a pause, a new client can only authenticate
	read = begun(t, b, other, "GET", "k")
	fresh := b.Session(t, "")
	exectest.Play(t, b, fresh, []exectest.Exchange{{"HELLO 2 AUTH default " + commandtest.AdminSecret, "*14\r\n…"}, {"CLIENT UNPAUSE", "+OK\r\n"}})
	<-read
	if got := b.Do(t, b.Session(t, commandtest.BWriteSecret), "GET", "k"); got != "$1\r\n1\r\n" {
		t.Errorf("the write of a connection that is gone was done: %q", got)
	}
}

// TestPauseIsOver: a pause times out, and the rest of the pipeline then runs in order.
func TestPauseIsOver(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	got := b.Pipeline(t, s, []string{"CLIENT", "PAUSE", "5", "WRITE"}, []string{"GET", "k"}, []string{"SET", "k", "v"}, []string{"GET", "k"})
	if got != "+OK\r\n$-1\r\n+OK\r\n$1\r\nv\r\n" {
		t.Errorf("answered %q", got)
	}
}
