package command_test

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
)

// TestExecIsOneEntry checks that a transaction is written to a single log entry, however many commands it has.
func TestExecIsOneEntry(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	before := b.Node.Data.Applied().Index
	const many = 300 // more commands than a batch normally takes
	lines := [][]string{{"MULTI"}}
	for i := range many {
		lines = append(lines, []string{"SET", "k" + strconv.Itoa(i), "v"})
	}
	want := "+OK\r\n" + strings.Repeat(exectest.Queued, many) + "*300\r\n" + strings.Repeat("+OK\r\n", many)
	if got := b.Pipeline(t, s, append(lines, []string{"EXEC"})...); got != want {
		t.Errorf("got %.200q", got)
	}
	if got := b.Node.Data.Applied().Index; got != before+1 {
		t.Errorf("the transaction made %d entries", got-before)
	}
}

func TestWatchSeesOthers(t *testing.T) {
	for name, tt := range map[string]struct {
		write string
		by    string // the writer's token
		want  string
	}{
		"another session's write":   {"SET k w", commandtest.AWriteSecret, exectest.NullArray},
		"the same content":          {"SET k v", commandtest.AWriteSecret, exectest.NullArray},
		"another key":               {"SET l w", commandtest.AWriteSecret, "*1\r\n$1\r\nv\r\n"},
		"another namespace's write": {"SET k w", commandtest.BWriteSecret, "*1\r\n$1\r\nv\r\n"},
		"another namespace's flush": {"FLUSHALL", commandtest.BWriteSecret, "*1\r\n$1\r\nv\r\n"},
		"a flush":                   {"FLUSHALL", commandtest.AWriteSecret, exectest.NullArray},
		"an append of nothing":      {"APPEND k ", commandtest.AWriteSecret, exectest.NullArray},
		"a read":                    {"GET k", commandtest.AWriteSecret, "*1\r\n$1\r\nv\r\n"},
	} {
		t.Run(name, func(t *testing.T) {
			b := commandtest.New(t)
			s, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, tt.by)
			b.Do(t, other, "SET", "k", "v")
			exectest.Expect(t, b, s, "SET k v", "+OK", "WATCH k", "+OK", "MULTI", "+OK", "GET k", exectest.Queued)
			b.Do(t, other, strings.Split(tt.write, " ")...)
			if got := b.Do(t, s, "EXEC"); got != tt.want {
				t.Errorf("EXEC answered %q, want %q", got, tt.want)
			}
			exectest.Expect(t, b, s, "MULTI", "+OK", "PING", exectest.Queued, "EXEC", "*1\r\n+PONG")
		})
	}
}

// TestWatchSeesWhatChangesNothing: some writes abort a watching transaction although they change nothing, as in Redis.
func TestWatchSeesWhatChangesNothing(t *testing.T) {
	for write, before := range map[string]string{"LTRIM k 0 -1": "RPUSH k a b", "SET k 1 EXAT 1": "PING"} {
		b := commandtest.New(t)
		s, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
		b.Do(t, other, strings.Fields(before)...)
		exectest.Expect(t, b, s, "WATCH k", "+OK", "MULTI", "+OK", "PING", exectest.Queued)
		b.Do(t, other, strings.Fields(write)...)
		if got := b.Do(t, s, "EXEC"); got != exectest.NullArray {
			t.Errorf("behind %s EXEC answered %q", write, got)
		}
	}
}

// TestWatchSeesSubRows checks that WATCH detects a write that changes only the member rows of a large collection, and not its key row.
func TestWatchSeesSubRows(t *testing.T) {
	b := commandtest.New(t)
	s, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	for i := range 600 {
		n := strconv.Itoa(i)
		b.Do(t, s, "HSET", "h", "f"+n, "v")
		b.Do(t, s, "RPUSH", "l", n)
		b.Do(t, s, "ZADD", "z", n, "m"+n)
	}
	for _, tt := range [][2]string{{"h", "HSET h f5 w"}, {"l", "LSET l 5 9"}, {"z", "ZADD z 7.5 m5"}, {"h", "HDEL h f6"}, {"z", "ZREM z m9"}} {
		exectest.Expect(t, b, s, "WATCH "+tt[0], "+OK")
		b.Do(t, other, strings.Fields(tt[1])...)
		exectest.Expect(t, b, s, "MULTI", "+OK", "EXEC", exectest.NullArray)
	}
}

// TestWatchSeesExpiry checks that a key that expires after WATCH aborts the transaction, whether or not its row was swept. A key that had
// expired before WATCH doesn't.
func TestWatchSeesExpiry(t *testing.T) {
	for _, swept := range []bool{false, true} {
		c := exectest.NewClockedServer(t, datatype.DefaultLimits)
		b, s := c.Bench, c.Session
		runOut := func() {
			c.Now.Add(20)
			if !swept {
				return
			}
			if _, err := c.Do([]string{"SWEEP"}); err != nil {
				t.Fatal(err)
			}
		}
		exectest.Expect(t, b, s, "SET k v PX 20", "+OK", "WATCH k", "+OK")
		runOut()
		exectest.Expect(t, b, s, "MULTI", "+OK", "EXEC", exectest.NullArray)

		exectest.Expect(t, b, s, "SET k v PX 20", "+OK")
		c.Now.Add(20)
		exectest.Expect(t, b, s, "WATCH k", "+OK")
		runOut()
		exectest.Expect(t, b, s, "MULTI", "+OK", "EXEC", "*0\r\n")
	}
}

// TestTransactionsCount increments a counter from several sessions with WATCH, GET, MULTI, SET and EXEC. Every successful transaction must
// count exactly once.
func TestTransactionsCount(t *testing.T) {
	b := commandtest.New(t)
	const sessions, each = 8, 60
	var wg sync.WaitGroup
	for range sessions {
		s := b.Session(t, commandtest.AWriteSecret)
		wg.Go(func() {
			for range each {
				for {
					b.Do(t, s, "WATCH", "n")
					n := 0
					if parts := strings.Split(b.Do(t, s, "GET", "n"), "\r\n"); len(parts) > 1 && parts[1] != "" {
						n, _ = strconv.Atoi(parts[1])
					}
					reply := b.Pipeline(t, s, []string{"MULTI"}, []string{"INCR", "other"}, []string{"SET", "n", strconv.Itoa(n + 1)}, []string{"EXEC"})
					if strings.HasSuffix(reply, "+OK\r\n") {
						break
					}
				}
			}
		})
	}
	wg.Wait()
	s := b.Session(t, commandtest.AWriteSecret)
	want := fmt.Sprint(sessions * each)
	for _, key := range []string{"n", "other"} {
		if got := b.Do(t, s, "GET", key); got != fmt.Sprintf("$%d\r\n%s\r\n", len(want), want) {
			t.Errorf("%s is %q, want %s", key, got, want)
		}
	}
}

// TestWatchedButNotWritten checks that EXEC is serialized with writes to keys that it only watches. If two sessions each write the key that
// the other watches, at most one succeeds.
func TestWatchedButNotWritten(t *testing.T) {
	b := commandtest.New(t)
	keys := [2]string{"x", "y"}
	sessions := [2]*command.Session{b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)}
	executed := 0
	for range 1500 {
		b.Do(t, sessions[0], "DEL", "x", "y")
		var wg sync.WaitGroup
		var done [2]bool
		for i, s := range sessions {
			b.Do(t, s, "WATCH", keys[i])
		}
		for i, s := range sessions {
			wg.Go(func() {
				got := b.Pipeline(t, s, []string{"MULTI"}, []string{"SET", keys[1-i], "1"}, []string{"EXEC"})
				done[i] = strings.HasSuffix(got, "*1\r\n+OK\r\n")
			})
		}
		wg.Wait()
		if done[0] && done[1] {
			t.Fatal("both transactions were executed, and each wrote what the other watched")
		}
		if done[0] || done[1] {
			executed++
		}
	}
	if executed == 0 {
		t.Error("no transaction was executed")
	}
}

// TestExecIsRefusedWhole checks that a transaction is refused as a whole if a limit, a read-only namespace or the node's state refuses any
// part of it.
func TestExecIsRefusedWhole(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "SET a 1", "+OK")
	exectest.SetLimits(t, b, &atollpb.Limits{Keys: exectest.HardLimit(3)})
	exectest.Expect(t, b, s, "MULTI", "+OK", "SET b 1", exectest.Queued, "SET c 1", exectest.Queued, "SET d 1", exectest.Queued,
		"EXEC", "-EXECABORT Transaction discarded because of: LIMIT keys", "DBSIZE", ":1", "EXEC", "-ERR EXEC without MULTI",
		"MULTI", "+OK", "SET b 1", exectest.Queued, "DEL b", exectest.Queued, "SET b 1", exectest.Queued, "SET a 2", exectest.Queued, "SET c 1", exectest.Queued, "EXEC", "*5", "DBSIZE", ":3")
	exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) {})
	exectest.Expect(t, b, s, "MULTI", "+OK", "SET z 1", exectest.Queued)
	exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) { a.ReadOnly = true })
	exectest.Expect(t, b, s, "EXEC", "-EXECABORT Transaction discarded because of: NSREADONLY", "MULTI", "+OK", "GET a", exectest.Queued, "EXEC", "*1\r\n$1\r\n2")
	exectest.ChangeNamespace(t, b, func(*atollpb.Namespace) {})
	exectest.Expect(t, b, s, "MULTI", "+OK", "SET z 1", exectest.Queued)
	b.Node.Data.StopWrites(store.Quiesced)
	exectest.Expect(t, b, s, "EXEC", "-EXECABORT Transaction discarded because of: TRYAGAIN")
	b.Node.Data.ResumeAsPrimary()
	exectest.Expect(t, b, s, "EXISTS z", ":0", "PING", "+PONG")
	exectest.Expect(t, b, s, "MULTI", "+OK", "SET z 1", exectest.Queued)
	b.Node.SetLoading(true)
	exectest.Expect(t, b, s, "EXEC", "-EXECABORT Transaction discarded because of: LOADING")
	b.Node.SetLoading(false)
	exectest.Expect(t, b, s, "PING", "+PONG", "EXISTS z", ":0")
}

// TestTransactionsOnReplicas checks a replica without a connection to its primary: it executes read-only transactions and refuses those
// that write.
func TestTransactionsOnReplicas(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "SET k v", "+OK", "WATCH k", "+OK", "MULTI", "+OK", "SET k w", exectest.Queued)
	b.Node.SetReplica(true)
	exectest.Expect(t, b, s, "EXEC", "*-1", "WATCH k", "-READONLY ", // the new primary may have changed the watched key
		"MULTI", "+OK", "GET k", exectest.Queued, "EXEC", "*1\r\n$1\r\nv",
		"MULTI", "+OK", "SET k w", exectest.Queued, "EXEC", "-EXECABORT Transaction discarded because of: READONLY")
	if got := len(b.Node.Calls); got != 0 {
		t.Errorf("%d calls were forwarded", got)
	}
}

// TestWatchAcrossEpochs checks that a new epoch aborts a watching transaction, because another primary may have written the key in between.
func TestWatchAcrossEpochs(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "WATCH k", "+OK", "MULTI", "+OK")
	b.Node.Data.StopWrites(store.Replica)
	st := b.Node.Data.Applied()
	if err := b.Node.Data.BeginEpoch(st.Epoch+1, st.History, st.MinRevision); err != nil {
		t.Fatal(err)
	}
	exectest.Expect(t, b, s, "EXEC", exectest.NullArray)
}

// TestTransactionStaysInItsNamespace checks that AUTH inside a transaction can't move it to another namespace.
func TestTransactionStaysInItsNamespace(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "MULTI", "+OK", "AUTH "+commandtest.BWriteSecret, exectest.Queued, "HELLO 3 AUTH b "+commandtest.BWriteSecret, exectest.Queued, "SET k a", exectest.Queued, "AUTH "+commandtest.AReadSecret, exectest.Queued,
		"EXEC", "*4\r\n-ERR the token belongs to another namespace, and a connection can't change its namespace inside a transaction\r\n-ERR the token belongs to another")
	exectest.Expect(t, b, b.Session(t, commandtest.BWriteSecret), "EXISTS k", ":0")
	exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "GET k", "$1\r\na")

	exectest.Expect(t, b, s, "SET k b", "-NOPERM", "AUTH "+commandtest.AWriteSecret, "+OK", "WATCH k", "+OK", "AUTH "+commandtest.BWriteSecret, "+OK")
	exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "SET k c", "+OK")
	exectest.Expect(t, b, s, "MULTI", "+OK", "GET k", exectest.Queued, "EXEC", "*1\r\n$-1")
}

func TestTransactionInRESP3(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "HELLO 3", "%7", "HSET h f v", ":1", "MULTI", "+OK", "HGETALL h", exectest.Queued, "HELLO 2", exectest.Queued, "HGETALL h", exectest.Queued, "EXEC", "*3\r\n%1\r\n$1\r\nf\r\n$1\r\nv\r\n*14",
		"HELLO 3", "%7", "WATCH h", "+OK", "HSET h f w", ":0", "MULTI", "+OK", "EXEC", "_\r\n")
}

// TestTransactionIsSeen checks that CLIENT LIST shows an open transaction, and that its queued commands count as the session's memory.
func TestTransactionIsSeen(t *testing.T) {
	b := commandtest.New(t)
	s, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	seen := func(want string) {
		t.Helper()
		id := strings.Trim(b.Do(t, s, "CLIENT", "ID"), ":\r\n")
		if got := b.Do(t, other, "CLIENT", "LIST", "ID", id); !strings.Contains(got, want) {
			t.Errorf("CLIENT LIST shows %q, want %q", got, want)
		}
	}
	seen(" multi=-1 ")
	before := s.MemoryBytes()
	exectest.Expect(t, b, s, "MULTI", "+OK", "SET k "+strings.Repeat("v", 100_000), exectest.Queued)
	if got := b.Do(t, other, "CLIENT", "LIST"); !strings.Contains(got, " multi=1 ") || !strings.Contains(got, "flags=x") {
		t.Errorf("CLIENT LIST shows %q", got)
	}
	if got := s.MemoryBytes() - before; got < 100_000 {
		t.Errorf("the session holds %d bytes more", got)
	}
	exectest.Expect(t, b, s, "DISCARD", "+OK")
	if got := s.MemoryBytes(); got > before+10_000 {
		t.Errorf("the session still holds %d bytes, before %d", got, before)
	}
	seen(" multi=-1 ")
	watchers := make([]*command.Session, 50)
	for i := range watchers {
		watchers[i] = b.Session(t, commandtest.AWriteSecret)
		b.Do(t, watchers[i], "WATCH", "k")
	}
	for _, w := range watchers {
		b.Registry.Remove(w) // as when the connection closes
	}
	exectest.Expect(t, b, s, "SET k v", "+OK")
}

// TestFailedTransactionLeavesTheSession: a failed transaction leaves the session's subscriptions and selected database unchanged.
func TestFailedTransactionLeavesTheSession(t *testing.T) {
	b := commandtest.New(t)
	s, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "SET k v", "+OK")
	exectest.SetLimits(t, b, &atollpb.Limits{Keys: exectest.HardLimit(1)})
	fails := func(lines ...string) {
		t.Helper()
		exectest.Expect(t, b, s, "MULTI", "+OK")
		for _, line := range lines {
			exectest.Expect(t, b, s, line, exectest.Queued)
		}
		exectest.Expect(t, b, s, "SELECT 1", exectest.Queued, "SET more v", exectest.Queued, "EXEC", "-EXECABORT Transaction discarded because of: LIMIT keys", "GET k", "$1\r\nv")
	}
	fails("SUBSCRIBE a b", "PSUBSCRIBE *", "UNSUBSCRIBE a") // a subscribed RESP2 connection would refuse the GET
	exectest.Expect(t, b, other, "PUBLISH a 1", ":0", "PUBSUB NUMPAT", ":0")
	b.Do(t, s, "HELLO", "3")
	exectest.Expect(t, b, s, "SUBSCRIBE a", exectest.Frame(">", "subscribe", "a", 1))
	fails("UNSUBSCRIBE", "SUBSCRIBE a b", "PSUBSCRIBE *", "UNSUBSCRIBE a")
	exectest.Expect(t, b, other, "PUBLISH a 2", ":1", "PUBLISH b 3", ":0")
	if got, want := exectest.Pushed(s), exectest.Frame(">", "message", "a", "2"); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	exectest.Expect(t, b, s, "UNSUBSCRIBE", exectest.Frame(">", "unsubscribe", "a", 0))
}

// TestMessageDuringATransaction: a message published during a transaction is sent after EXEC's reply, unless the session has unsubscribed
// from all channels by then.
func TestMessageDuringATransaction(t *testing.T) {
	var b *commandtest.Bench
	meanwhile := family.Spec{Name: "meanwhile", Arity: 2, Scope: family.ScopeTenant, Flags: family.FlagSession, Run: func(c *family.Ctx) {
		c.Out.Int(int64(b.Executor.Publish(&command.Message{Namespace: commandtest.AID, Channel: []byte("a"), Payload: c.Args[1]})))
	}}
	b = commandtest.NewWith(t, append(command.All(), meanwhile), command.Limits{})
	s := b.Session(t, commandtest.AWriteSecret)
	for end, want := range map[string]string{"PING": exectest.Frame("*", "pong", "") + exectest.Frame("*", "message", "a", "1"), "UNSUBSCRIBE a": exectest.Frame("*", "unsubscribe", "a", 0)} {
		got := b.Pipeline(t, s, []string{"MULTI"}, []string{"SUBSCRIBE", "a"}, []string{"MEANWHILE", "1"}, strings.Fields(end), []string{"EXEC"}) + exectest.Pushed(s)
		if want := "+OK\r\n" + strings.Repeat(exectest.Queued, 3) + "*3\r\n" + exectest.Frame("*", "subscribe", "a", 1) + ":1\r\n" + want; got != want {
			t.Errorf("%s: got %q, want %q", end, got, want)
		}
		b.Do(t, s, "UNSUBSCRIBE")
	}
}

// A refused transaction leaves the connection's settings unchanged. After a failed HELLO 3, a RESP2 client couldn't parse RESP3 replies.
func TestRefusedTransactionChangesNoSetting(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.SetLimits(t, b, &atollpb.Limits{Keys: exectest.HardLimit(1)})
	exectest.Expect(t, b, s, "CLIENT SETNAME before", "+OK", "MULTI", "+OK", "HELLO 3", "+QUEUED", "CLIENT SETNAME after", "+QUEUED", "CLIENT REPLY OFF", "+QUEUED",
		"SET a 1", "+QUEUED", "SET b 1", "+QUEUED", "EXEC", "-EXECABORT Transaction discarded because of: LIMIT keys", "GET none", "$-1", "CLIENT GETNAME", "$6\r\nbefore")
}
