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
