package command_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
)

// begun runs a command on a new goroutine. Once the command blocks, it returns a channel for the reply.
func begun(t *testing.T, b *commandtest.Bench, s *command.Session, words ...string) <-chan string {
	t.Helper()
	reply := make(chan string, 1)
	go func() { reply <- b.Do(t, s, words...) }()
	for !s.Waiting() {
		select {
		case got := <-reply:
			t.Fatalf("%q didn't wait, and answered %q", words, got)
		case <-time.After(time.Millisecond):
		}
	}
	return reply
}

func TestWaitForReplicas(t *testing.T) {
	b := commandtest.New(t)
	s, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	b.Do(t, s, "SET", "k", "v")
	exectest.Play(t, b, s, []exectest.Exchange{{"WAIT 0 0", ":0\r\n"}, {"WAIT 1 1", ":0\r\n"}, {"WAITAOF 1 0 0", "*2\r\n:1\r\n:0\r\n"}})
	reply := begun(t, b, s, "WAIT", "2", "0")
	exectest.Play(t, b, other, []exectest.Exchange{{"SET k w", "+OK\r\n"}, {"FLUSHALL", "+OK\r\n"}}) // WAIT blocks no other client
	b.Node.SetReplicaAcks(1, 0)
	b.Node.SetReplicaAcks(2, 0)
	if got := <-reply; got != ":2\r\n" {
		t.Errorf("WAIT answered %q", got)
	}
	reply = begun(t, b, s, "WAITAOF", "1", "1", "0")
	b.Node.SetReplicaAcks(2, 1)
	if got := <-reply; got != "*2\r\n:1\r\n:1\r\n" {
		t.Errorf("WAITAOF answered %q", got)
	}
	exectest.Play(t, b, s, []exectest.Exchange{
		{"WAITAOF 2 0 0", "-ERR value is out of range, value must between 0 and 1\r\n"}, {"WAITAOF 0 -1 0", "-ERR value is out of range, must be positive\r\n"},
		{"WAITAOF 0 x 0", "-ERR value is not an integer or out of range\r\n"}, {"WAITAOF 0 0 -1", "-ERR timeout is negative\r\n"},
	})
}

// WAIT and WAITAOF don't block in a transaction, as in Redis.
func TestWaitInTransaction(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Play(t, b, s, []exectest.Exchange{
		{"MULTI", "+OK\r\n"}, {"SET k v", "+QUEUED\r\n"}, {"WAIT 1 0", "+QUEUED\r\n"}, {"WAITAOF 0 1 0", "+QUEUED\r\n"},
		{"EXEC", "*3\r\n+OK\r\n:0\r\n*2\r\n:1\r\n:0\r\n"}, {"GET k", "$1\r\nv\r\n"},
	})
	exectest.Play(t, b, s, []exectest.Exchange{{"SET k w", "+OK\r\n"}, {"MULTI", "+OK\r\n"}, {"WAITAOF 1 0 0", "+QUEUED\r\n"}})
	if got := b.Do(t, s, "EXEC"); !strings.HasPrefix(got, "*1\r\n*2\r\n:") || b.Node.Syncs.Load() > 0 {
		t.Errorf("WAITAOF had %d fsyncs and answered %q", b.Node.Syncs.Load(), got)
	}
}

func TestUnblockWait(t *testing.T) {
	b := commandtest.New(t)
	s, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	for mode, want := range map[string]string{"": ":0\r\n", " TIMEOUT": ":0\r\n", " ERROR": "-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n"} {
		reply := begun(t, b, s, "WAIT", "1", "0")
		exectest.Play(t, b, other, []exectest.Exchange{{fmt.Sprint("CLIENT UNBLOCK ", s.ID, mode), ":1\r\n"}})
		if got := <-reply; got != want {
			t.Errorf("CLIENT UNBLOCK%s: WAIT answered %q", mode, got)
		}
		exectest.Play(t, b, other, []exectest.Exchange{{fmt.Sprint("CLIENT UNBLOCK ", s.ID), ":0\r\n"}})
	}
}

func TestWaitEnds(t *testing.T) {
	b := commandtest.NewWith(t, command.All(), command.Limits{})
	s := b.Session(t, commandtest.AWriteSecret)
	reply := begun(t, b, s, "WAIT", "1", "0")
	b.Node.SetReplica(true)
	b.Node.SetReplicaAcks(0, 0)
	if got := <-reply; !strings.HasPrefix(got, "-UNBLOCKED ") {
		t.Errorf("on a node that is no primary any more it answered %q", got)
	}
	exectest.Play(t, b, s, []exectest.Exchange{{"WAIT 0 0", "-ERR WAIT cannot be used with replica instances…"}, {"WAITAOF 0 0 0", "-ERR WAITAOF cannot be used…"}})
	b.Node.SetReplica(false)
	reply = begun(t, b, s, "WAIT", "1", "0")
	s.Close()
	if got := <-reply; got != ":0\r\n" {
		t.Errorf("on a closed connection it answered %q", got)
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
