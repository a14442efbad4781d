package command_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
)

func callOf(words ...string) (args [][]byte) {
	for _, w := range words {
		args = append(args, []byte(w))
	}
	return args
}

// TestForwardedMemoryIsCharged: the arguments, queues and replies that a primary holds for a replica's clients count for their namespace, and are released.
func TestForwardedMemoryIsCharged(t *testing.T) {
	b := commandtest.NewWith(t, command.All(), command.Limits{BudgetBytes: 16 << 20})
	s, f := b.Session(t, commandtest.AWriteSecret), command.NewForwarder(b.Executor)
	from := command.ForwardOrigin{NamespaceID: commandtest.AID, TokenID: "t-a-rw"}
	value := strings.Repeat("x", 1<<20)
	held := func(what string, least, limit int) {
		t.Helper()
		if used := s.MemoryAccount().Used(); used < least || used > limit {
			t.Errorf("%s: %d bytes are charged, want %d to %d", what, used, least, limit)
		}
	}
	b.Do(t, s, "SET", "k", value)
	r, release := f.ExecuteChargingReply(t.Context(), from, callOf("GETEX", "k"))
	if len(r.RESP) < len(value) {
		t.Errorf("GETEX: %.100q", r.RESP)
	}
	held("a reply in transit", len(value)/2, 3*len(value))
	release()
	held("after it has arrived", 0, 0)
	if r := f.Execute(from, callOf("DEL", "k", strings.Repeat(value, 13))); !strings.HasPrefix(string(r.RESP), "-LIMIT memory") {
		t.Errorf("large arguments: %.100q", r.RESP)
	}

	g := b.Executor.OpenForwardedSession()
	call := func(calls ...[][]byte) string {
		return string(g.Execute(t.Context(), from, calls, command.PrimaryCallOptions{}).RESP)
	}
	call(callOf("MULTI"), callOf("DEL", "k"), callOf("ECHO", value), callOf("ECHO", value))
	held("a queue", len(value), 3*len(value))
	for range 12 {
		call(callOf("ECHO", value))
	}
	if got := call(callOf("EXEC")); !strings.HasPrefix(got, "-EXECABORT Transaction discarded because of: LIMIT memory") {
		t.Errorf("a large transaction: %.100q", got)
	}
	exectest.Expect(t, b, s, "EXISTS k", ":1")
	if got := call(callOf("MULTI"), callOf("GET", "k"), callOf("EXEC")); len(got) < len(value) {
		t.Errorf("the next transaction: %.100q", got)
	}
	held("the reply to EXEC", len(value)/2, 3*len(value))
	g.Close()
	held("after the session", 0, 0)
}

// TestForwardedReadsNeverAnswerMaybe: if the connection to the primary breaks, only commands that may have written get MAYBE.
func TestForwardedReadsNeverAnswerMaybe(t *testing.T) {
	_, replica := exectest.NewReplicaAndPrimary(t)
	broken := errors.New("reset")
	replica.Node.OnForward = func(command.ForwardOrigin, [][][]byte, func(command.ForwardReply)) error { return broken }
	var visit *breaking
	begin := replica.Node.OnVisit
	replica.Node.OnVisit = func(from command.ForwardOrigin) command.PrimarySession {
		visit = &breaking{PrimarySession: begin(from)}
		return visit
	}
	s := replica.Session(t, commandtest.AWriteSecret)
	for line, writes := range map[string]bool{
		"SORT l": false, "SORT l STORE m": true, "GETEX k": false, "GETEX k PERSIST": true, "BITFIELD k GET u8 0": false, "BITFIELD k INCRBY u8 0 1": true,
		"GEORADIUS g 0 0 1 m": false, "GEORADIUS g 0 0 1 m STOREDIST d": true, "GET k": false, "EVAL_RO return(1) 0": false, "EVAL return(1) 0": true,
	} {
		alone := replica.Do(t, s, strings.Fields(line)...)
		exectest.Expect(t, replica, s, "WATCH a", "+OK", "MULTI", "+OK", line, "+QUEUED")
		visit.err = broken
		if exec := replica.Do(t, s, "EXEC"); strings.HasPrefix(alone, "-MAYBE") != writes || strings.HasPrefix(exec, "-MAYBE") != writes {
			t.Errorf("%s answers %q alone, and %q in a transaction", line, alone, exec)
		}
	}
}

// TestForwardedFunctionMayHaveWritten: a replica may not know the primary's functions. After a nil reply to EXEC the client would call the function again.
func TestForwardedFunctionMayHaveWritten(t *testing.T) {
	_, replica := exectest.NewReplicaAndPrimary(t)
	var visit *breaking
	begin := replica.Node.OnVisit
	replica.Node.OnVisit = func(from command.ForwardOrigin) command.PrimarySession {
		visit = &breaking{PrimarySession: begin(from)}
		return visit
	}
	s := replica.Session(t, commandtest.AWriteSecret)
	for line, want := range map[string]string{"FCALL f 0": "-MAYBE", "FCALL_RO f 0": "*-1"} {
		exectest.Expect(t, replica, s, "WATCH a", "+OK", "MULTI", "+OK", line, "+QUEUED")
		visit.err = errors.New("reset")
		exectest.Expect(t, replica, s, "EXEC", want)
	}
}
