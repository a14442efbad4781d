package command_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// TestForwardedSessions runs WATCH, blocking commands and transactions from a client of a replica.
func TestForwardedSessions(t *testing.T) {
	primary, replica := exectest.NewReplicaAndPrimary(t)
	p, s := primary.Session(t, commandtest.AWriteSecret), replica.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, replica, s, "WATCH k", "+OK", "SELECT 1", "+OK", "MULTI", "+OK", "SET k v", "+QUEUED", "PING", "+QUEUED", "SELECT 2", "+QUEUED",
		"CLIENT SETNAME me", "+QUEUED", "SET k w", "+QUEUED", "GET k", "+QUEUED", "EXEC", "*6\r\n+OK\r\n+PONG\r\n+OK\r\n+OK\r\n+OK\r\n$1\r\nw\r\n",
		"CLIENT GETNAME", "$2\r\nme")
	exectest.Expect(t, primary, p, "SELECT 1", "+OK", "GET k", "$1\r\nv", "SELECT 2", "+OK", "GET k", "$1\r\nw")
	exectest.Expect(t, replica, s, "WATCH k", "+OK")
	replica.Node.WaitedFor = nil
	exectest.Expect(t, replica, s, "GET k", "$-1") // the test doesn't replicate to the replica's store
	if at := primary.Node.Data.Applied().Index; !slices.Equal(replica.Node.WaitedFor, []uint64{at}) {
		t.Errorf("the read behind WATCH waited for entries %d, want %d", replica.Node.WaitedFor, at)
	}
	exectest.Expect(t, primary, p, "SET k x", "+OK")
	exectest.Expect(t, replica, s, "MULTI", "+OK", "SET k y", "+QUEUED", "EXEC", "*-1")
	exectest.Expect(t, primary, p, "GET k", "$1\r\nx", "RPUSH l a", ":1")
	exectest.Expect(t, replica, s, "BLPOP l 0", "*2\r\n$1\r\nl\r\n$1\r\na", "BLPOP l 0.01", "*-1")
	exectest.Expect(t, replica, s, "MULTI", "+OK", "EVAL return{1,{ok='x'},{'a','b'}} 0", "+QUEUED", "RPUSH", "-ERR wrong", "EXEC", "-EXECABORT")
	exectest.Expect(t, replica, s, "MULTI", "+OK", "EVAL return{1,{ok='x'},{'a','b'}} 0", "+QUEUED", "EXEC", "*1\r\n*3\r\n:1\r\n+x\r\n*2\r\n$1\r\na")
}

// TestBlockingInForwardedSession: CLIENT UNBLOCK on a replica ends a wait that runs on the primary, and a disconnected client takes no
// element.
func TestBlockingInForwardedSession(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		primary, replica := exectest.NewReplicaAndPrimary(t)
		p, other := primary.Session(t, commandtest.AWriteSecret), replica.Session(t, commandtest.AWriteSecret)
		wait := func(s *command.Session, line string) (reply func() string) {
			done := make(chan string, 1)
			go func() { done <- replica.Pipeline(t, s, strings.Fields(line)) }()
			bubbletest.Wait()
			return func() string { return <-done }
		}
		for _, tt := range []struct{ how, want string }{{"TIMEOUT", "*-1\r\n"}, {"ERROR", "-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n"}} {
			s := replica.Session(t, commandtest.AWriteSecret)
			reply := wait(s, "BLPOP l 0")
			exectest.Expect(t, replica, other, fmt.Sprintf("CLIENT UNBLOCK %d %s", s.ID, tt.how), ":1")
			if got := reply(); got != tt.want {
				t.Errorf("%s: got %q", tt.how, got)
			}
			exectest.Expect(t, replica, other, fmt.Sprintf("CLIENT UNBLOCK %d", s.ID), ":0")
		}
		leaves, stays := replica.Session(t, commandtest.AWriteSecret), replica.Session(t, commandtest.AWriteSecret)
		gone, popped := wait(leaves, "BLPOP l 0"), wait(stays, "BLPOP l 0")
		exectest.Expect(t, replica, other, fmt.Sprint("CLIENT KILL ID ", leaves.ID), ":1")
		if got := gone(); got != "" {
			t.Errorf("who has left got %q", got)
		}
		exectest.Expect(t, primary, p, "RPUSH l a", ":1")
		if got := popped(); got != "*2\r\n$1\r\nl\r\n$1\r\na\r\n" {
			t.Errorf("who has stayed got %q", got)
		}
		primary.Node.SetReplicaAcks(1, 1)
		exectest.Expect(t, replica, other, "SET k v", "+OK", "WAIT 1 0", ":1", "WAIT 2 10", ":1")
	})
}

// breaking is a forwarded session whose calls fail with err, once that is set.
type breaking struct {
	command.PrimarySession
	err error
}

func (b *breaking) Call(ctx context.Context, calls [][][]byte, o command.PrimaryCallOptions) (command.ForwardReply, error) {
	if b.err != nil {
		return command.ForwardReply{}, b.err
	}
	return b.PrimarySession.Call(ctx, calls, o)
}

// TestBrokenForwardedSessions: when a forwarded session breaks, its watched keys are lost, and a transaction that may have been executed
// gets MAYBE.
func TestBrokenForwardedSessions(t *testing.T) {
	primary, replica := exectest.NewReplicaAndPrimary(t)
	var visit *breaking
	begin := replica.Node.OnVisit
	replica.Node.OnVisit = func(from command.ForwardOrigin) command.PrimarySession {
		visit = &breaking{PrimarySession: begin(from)}
		return visit
	}
	p, s := primary.Session(t, commandtest.AWriteSecret), replica.Session(t, commandtest.AWriteSecret)
	broken := errors.New("reset")
	exectest.Expect(t, replica, s, "WATCH a", "+OK")
	visit.err = broken
	exectest.Expect(t, replica, s, "WATCH b", "-READONLY ", "WATCH c", "+OK", "MULTI", "+OK", "SET k v", "+QUEUED", "EXEC", "*-1", "MULTI", "+OK", "SET k w", "+QUEUED", "EXEC", "*1\r\n+OK")
	for err, want := range map[error]string{broken: "-MAYBE ", command.ErrNotForwarded: "*-1"} {
		exectest.Expect(t, replica, s, "WATCH a", "+OK", "MULTI", "+OK", "SET k x", "+QUEUED")
		visit.err = err
		exectest.Expect(t, replica, s, "EXEC", want, "EXEC", "-ERR EXEC without MULTI")
	}
	exectest.Expect(t, primary, p, "GET k", "$1\r\nw")
	exectest.Expect(t, replica, s, "WATCH a", "+OK", "MULTI", "+OK", "EVAL redis.call('incr','n') 0", "+QUEUED")
	visit.err = broken
	exectest.Expect(t, replica, s, "EXEC", "-MAYBE ")
	for _, line := range []string{"BRPOP jobs 0", "XREAD BLOCK 0 STREAMS jobs $"} {
		worker := replica.Session(t, commandtest.AWriteSecret)
		exectest.Expect(t, replica, worker, "WATCH a", "+OK")
		visit.err = broken
		reply := replica.Pipeline(t, worker, strings.Fields(line))
		if _, dropped := worker.Closing(); reply != "" || !dropped {
			t.Errorf("%s got %q, and its connection ends: %v", line, reply, dropped)
		}
	}
	replica.Node.OnVisit = nil // an older primary, without forwarded sessions
	exectest.Expect(t, replica, s, "WATCH a", "-READONLY You can't", "BLPOP l 0", "-READONLY You can't", "WAIT 0 0", "-ERR WAIT cannot", "MULTI", "+OK", "SET k x", "+QUEUED",
		"EXEC", "-EXECABORT Transaction discarded because of: READONLY")
}

// TestForwardedSessionsCheckTheToken: the primary authorizes a forwarded session against its own view.
func TestForwardedSessionsCheckTheToken(t *testing.T) {
	primary, _ := exectest.NewReplicaAndPrimary(t)
	for _, tt := range []struct {
		token     string
		namespace uint64
		want      string
	}{
		{"t-a-rw", commandtest.AID, "+OK"}, {"t-a-ro", commandtest.AID, "-NOPERM"}, {"nope", commandtest.AID, "-NOAUTH"},
		{"t-a-rw", commandtest.BID, "-NOAUTH"}, {"", commandtest.AID, "-NOAUTH"}, {"", commandtest.DefaultID, "+OK"},
	} {
		g := primary.Executor.OpenForwardedSession()
		r := g.Execute(t.Context(), command.ForwardOrigin{TokenID: tt.token, NamespaceID: tt.namespace}, [][][]byte{{[]byte("SET"), []byte("k"), []byte("v")}}, command.PrimaryCallOptions{})
		if r.Refused != "" || !strings.HasPrefix(string(r.RESP), tt.want) {
			t.Errorf("token %q in namespace %d: %q, %q", tt.token, tt.namespace, r.Refused, r.RESP)
		}
		g.Close()
	}
	g := primary.Executor.OpenForwardedSession()
	defer g.Close()
	from := command.ForwardOrigin{TokenID: "t-a-rw", NamespaceID: commandtest.AID}
	get := [][][]byte{{[]byte("GET"), []byte("k")}}
	if r := g.Execute(t.Context(), from, get, command.PrimaryCallOptions{}); string(r.RESP) != "$1\r\nv\r\n" {
		t.Errorf("before the revocation: %q", r.RESP)
	}
	primary.InstallView(t, &atollpb.ViewFrame{FromRevision: 100, Revision: 101, Last: true, RemovedTokens: []string{"t-a-rw"}})
	if r := g.Execute(t.Context(), from, get, command.PrimaryCallOptions{}); !strings.HasPrefix(string(r.RESP), "-NOAUTH") {
		t.Errorf("after the revocation: %q", r.RESP)
	}
}
