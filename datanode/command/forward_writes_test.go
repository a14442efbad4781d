package command_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

func TestWritesOnAReplicaAreForwarded(t *testing.T) {
	primary, replica, _ := exectest.NewForwardingPair(t)
	s := replica.Session(t, commandtest.AWriteSecret)
	got := replica.Pipeline(t, s, []string{"SELECT", "2"}, []string{"HELLO", "3"}, []string{"SET", "k", "v"}, []string{"INCR", "k"},
		[]string{"PING"}, []string{"SET", "k", "w", "GET"}, []string{"SET", "absent", "w", "XX"}, []string{"GET", "k"})
	_, got, _ = strings.Cut(got, "modules\r\n*0\r\n")
	if want := "+OK\r\n-ERR value is not an integer or out of range\r\n+PONG\r\n$1\r\nv\r\n_\r\n_\r\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if len(replica.Node.WaitedFor) != 1 || replica.Node.WaitedFor[0] == 0 {
		t.Errorf("the read waited for %v", replica.Node.WaitedFor)
	}
	p := primary.Session(t, commandtest.AWriteSecret)
	primary.Do(t, p, "SELECT", "2")
	if got := primary.Do(t, p, "GET", "k"); got != "$1\r\nw\r\n" {
		t.Errorf("the primary has %q", got)
	}
	reader := replica.Session(t, commandtest.AReadSecret)
	if got := replica.Do(t, reader, "SET", "k", "x"); !strings.HasPrefix(got, "-NOPERM") {
		t.Errorf("a read-only token forwarded: %q", got)
	}
}

func TestForwardErrors(t *testing.T) {
	_, replica, _ := exectest.NewForwardingPair(t)
	s := replica.Session(t, commandtest.AWriteSecret)
	write := func() string { return replica.Pipeline(t, s, []string{"SET", "a", "1"}, []string{"SET", "b", "1"}) }
	ok := command.ForwardReply{RESP: []byte("+OK\r\n"), Index: 7}
	const maybe, away = "-MAYBE the write may or may not have been done\r\n", "-READONLY the primary can't be reached from this replica, nothing was written: start the primary, or choose another with atoll group set-primary\r\n"
	for _, tt := range []struct {
		name    string
		replies []command.ForwardReply
		err     error
		want    string
	}{
		{"never asked", nil, command.ErrNotForwarded, away + away},
		{"broken off", nil, errors.New("reset"), maybe + maybe},
		{"broken off behind one", []command.ForwardReply{ok}, errors.New("reset"), "+OK\r\n" + maybe},
		{"too few without an error", []command.ForwardReply{ok}, nil, "+OK\r\n" + maybe},
		{"too many", []command.ForwardReply{ok, ok, ok}, nil, "+OK\r\n+OK\r\n"},
		{"refused", []command.ForwardReply{{Refused: "it moved"}, ok}, nil, "-TRYAGAIN it moved, nothing was written\r\n+OK\r\n"},
	} {
		replica.Node.OnForward = func(_ command.ForwardOrigin, _ [][][]byte, reply func(command.ForwardReply)) error {
			for _, r := range tt.replies {
				reply(r)
			}
			return tt.err
		}
		if got := write(); got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
	if got := replica.Do(t, s, "INFO", "commandstats"); !strings.Contains(got, "cmdstat_set:calls=12,") || !strings.Contains(got, ",failed_calls=7\r\n") {
		t.Errorf("7 of 12 calls failed: %s", got)
	}
	refusing := commandtest.NewWith(t, command.All(), command.Limits{})
	refusing.Node.SetReplica(true)
	if got := refusing.Do(t, refusing.Session(t, commandtest.AWriteSecret), "SET", "a", "1"); got != "-READONLY You can't write against a read only replica.\r\n" {
		t.Errorf("with replica_writes=refuse: %q", got)
	}
}

// TestSkipOnAReplica: CLIENT REPLY SKIP still applies to a read that is retried after waiting for the session's write.
func TestSkipOnAReplica(t *testing.T) {
	_, replica, _ := exectest.NewForwardingPair(t)
	s := replica.Session(t, commandtest.AWriteSecret)
	got := replica.Pipeline(t, s, []string{"SET", "a", "1"}, []string{"CLIENT", "REPLY", "SKIP"}, []string{"GET", "a"}, []string{"PING"})
	if want := "+OK\r\n+PONG\r\n"; got != want || len(replica.Node.WaitedFor) == 0 {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestRefusedWritesAreFollowedByTheirReason: after a forwarded write that changed nothing, the client's next read waits for the entry that
// made it a no-op. The replica may not have that entry yet.
func TestRefusedWritesAreFollowedByTheirReason(t *testing.T) {
	primary, replica, _ := exectest.NewForwardingPair(t)
	primary.Do(t, primary.Session(t, commandtest.AWriteSecret), "SET", "lock", "another")
	at := primary.Node.Data.Applied().Index
	s := replica.Session(t, commandtest.AWriteSecret)
	for _, refused := range [][]string{{"SET", "lock", "mine", "NX"}, {"EVAL", "return redis.call('SETNX', KEYS[1], 'mine')", "1", "lock"}} {
		replica.Node.WaitedFor = nil
		replica.Do(t, s, refused...)
		replica.Do(t, s, "GET", "lock")
		if got := replica.Node.WaitedFor; !slices.Equal(got, []uint64{at}) {
			t.Errorf("after %s the read waited for entries %d, want %d", refused[0], got, at)
		}
	}
}

// TestCountsOfAReplicaWait: commands that report on the data without a transaction also see the session's own writes.
func TestCountsOfAReplicaWait(t *testing.T) {
	primary, replica, _ := exectest.NewForwardingPair(t)
	s := replica.Session(t, commandtest.AWriteSecret)
	for _, counts := range [][]string{{"FUNCTION", "STATS"}, {"FUNCTION", "LIST"}, {"FUNCTION", "DUMP"}, {"MEMORY", "STATS"}} {
		load(t, replica, s, library("l", "f", reads, ""))
		at := primary.Node.Data.Applied().Index
		replica.Node.WaitedFor = nil
		replica.Do(t, s, counts...)
		if got := replica.Node.WaitedFor; !slices.Equal(got, []uint64{at}) {
			t.Errorf("%s waited for entries %d, want %d", counts, got, at)
		}
	}
}

// TestForwarderTrustsNobody sends the primary requests that a replica must not be allowed to make.
func TestForwarderTrustsNobody(t *testing.T) {
	primary, _, f := exectest.NewForwardingPair(t)
	good := command.ForwardOrigin{NamespaceID: commandtest.AID, TokenID: "t-a-rw", Proto: 2, MinRevision: 100}
	with := func(change func(*command.ForwardOrigin)) command.ForwardOrigin {
		s := good
		change(&s)
		return s
	}
	words := func(line string) (args [][]byte) {
		for w := range strings.FieldsSeq(line) {
			args = append(args, []byte(w))
		}
		return args
	}
	for _, tt := range []struct {
		name    string
		from    command.ForwardOrigin
		line    string
		refused bool
		resp    string
	}{
		{"write", good, "SET k v", false, "+OK"},
		{"read", good, "GET k", true, ""},
		{"session command", good, "AUTH x", true, ""},
		{"network command", good, "NAMESPACE ADD x y", false, "-ERR admin permission"},
		{"unknown token", with(func(s *command.ForwardOrigin) { s.TokenID = "nope" }), "SET k v", false, "-NOAUTH"},
		{"token of another namespace", with(func(s *command.ForwardOrigin) { s.NamespaceID = commandtest.BID }), "SET k v", false, "-NOAUTH"},
		{"no token", with(func(s *command.ForwardOrigin) { s.TokenID = "" }), "SET k v", false, "-NOAUTH"},
		{"read-only token", with(func(s *command.ForwardOrigin) { s.TokenID = "t-a-ro" }), "SET k v", false, "-NOPERM"},
		{"open default", with(func(s *command.ForwardOrigin) { s.TokenID, s.NamespaceID = "", commandtest.DefaultID }), "SET k v", false, "+OK"},
		{"newer view", with(func(s *command.ForwardOrigin) { s.MinRevision = 101 }), "SET k v", true, ""},
		{"no words", good, "", true, ""},
		{"database", with(func(s *command.ForwardOrigin) { s.DB = 16 }), "SET k v", true, ""},
	} {
		r := f.Execute(tt.from, words(tt.line))
		if (r.Refused != "") != tt.refused || !strings.HasPrefix(string(r.RESP), tt.resp) {
			t.Errorf("%s: refused %q, answered %q", tt.name, r.Refused, r.RESP)
		}
		if wrote := strings.HasPrefix(string(r.RESP), "+OK"); wrote != (r.Index > 0) {
			t.Errorf("%s: index %d", tt.name, r.Index)
		}
	}
	primary.Node.SetReplica(true)
	if r := f.Execute(good, words("SET k v")); r.Refused == "" {
		t.Error("a node that isn't the primary executed a forwarded write")
	}
}

// TestPanicsAreContained runs commands that panic in the middle of a pipeline.
func TestPanicsAreContained(t *testing.T) {
	explode := func(v any) func(*family.Ctx) {
		return func(c *family.Ctx) {
			c.Out.Array(3)
			c.Tx.Put(c.DB, []byte("half"), store.Row{Type: store.TypeString, Data: []byte("done")})
			panic(v)
		}
	}
	data := family.Spec{Arity: 1, Flags: family.FlagWrite, Scope: family.ScopeTenant}
	damage, bug := data, data
	damage.Name, damage.Run = "damage", explode(store.Damage{Err: fmt.Errorf("%w: block checksum", store.ErrUnreadable)})
	bug.Name, bug.Run = "bug", explode("index out of range")
	b := commandtest.NewWith(t, append(slices.Clone(command.All()), damage, bug), command.Limits{})
	for _, tt := range []struct {
		name, want string
		closes     bool
	}{{"damage", "-ERR the disk can't be read, nothing was written\r\n", false}, {"bug", "-ERR internal error, nothing was written\r\n", true}} {
		s := b.Session(t, commandtest.AWriteSecret)
		got := b.Pipeline(t, s, []string{"PING"}, []string{"SET", "k", "v"}, []string{tt.name}, []string{"GET", "half"})
		want := "+PONG\r\n" + tt.want + tt.want
		if !tt.closes {
			want += "$-1\r\n"
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", tt.name, got, want)
		}
		if closing, _ := s.Closing(); closing != tt.closes {
			t.Errorf("%s: closing is %v", tt.name, closing)
		}
		if got := b.Do(t, b.Session(t, commandtest.AWriteSecret), "EXISTS", "k", "half"); got != ":0\r\n" {
			t.Errorf("%s: something was written, or a lock is held: %q", tt.name, got)
		}
	}
}

// TestOutputLimit checks that a reply above the output limit is replaced by an error, and that the connection is closed.
func TestOutputLimit(t *testing.T) {
	b := commandtest.New(t)
	s := b.Registry.Open(command.Peer{Loopback: true}, 1000, b.Env.Clock(), nil)
	b.Do(t, s, "SET", "k", strings.Repeat("v", 900))
	if b.Do(t, s, "GET", "k"); s.Out.Overflowed() {
		t.Fatal("a reply within the limit was dropped")
	}
	got := b.Pipeline(t, s, []string{"GET", "k"}, []string{"GET", "k"}, []string{"SET", "k", "not executed"})
	if want := "$900\r\n" + strings.Repeat("v", 900) + "\r\n-LIMIT reply: "; !strings.HasPrefix(got, want) || strings.Count(got, "\r\n") != 3 {
		t.Errorf("got %.1100q", got)
	}
	if closing, _ := s.Closing(); !closing {
		t.Error("the connection goes on")
	}
}

// TestPopsThatDontFit: if a pop's reply exceeds the output limit and closes the connection, no element is removed.
func TestPopsThatDontFit(t *testing.T) {
	b := commandtest.New(t)
	b.Env.Data.Limits = datatype.LimitsOf(128, 2<<10) // A bulk add spreads a value too.
	long := strings.Repeat("v", 2000)
	for _, tt := range []struct {
		name     string
		fill     []string
		elements int
		count    []string
		pop      []string
	}{
		{"the only member", []string{"SADD", "k", long}, 1, []string{"SCARD", "k"}, []string{"SPOP", "k"}},
		{"a member of a spread set", []string{"SADD", "k", long + "1", long + "2", long + "3"}, 3, []string{"SCARD", "k"}, []string{"SPOP", "k"}},
		{"all members", []string{"SADD", "k", long, "a", "b"}, 3, []string{"SCARD", "k"}, []string{"SPOP", "k", "3"}},
		{"an element", []string{"RPUSH", "k", long}, 1, []string{"LLEN", "k"}, []string{"LPOP", "k"}},
		{"elements", []string{"RPUSH", "k", "a", long}, 2, []string{"LLEN", "k"}, []string{"LPOP", "k", "2"}},
		{"elements of the first list", []string{"RPUSH", "k", "a", long}, 2, []string{"LLEN", "k"}, []string{"LMPOP", "1", "k", "LEFT", "COUNT", "2"}},
		{"a scored member", []string{"ZADD", "k", "1", long}, 1, []string{"ZCARD", "k"}, []string{"ZPOPMIN", "k"}},
		{"scored members", []string{"ZADD", "k", "1", "a", "2", long}, 2, []string{"ZCARD", "k"}, []string{"ZPOPMIN", "k", "2"}},
		{"members of the first sorted set", []string{"ZADD", "k", "1", "a", "2", long}, 2, []string{"ZCARD", "k"}, []string{"ZMPOP", "1", "k", "MIN", "COUNT", "2"}},
		{"a string", []string{"SET", "k", long}, 1, []string{"EXISTS", "k"}, []string{"GETDEL", "k"}},
	} {
		s := b.Registry.Open(command.Peer{Loopback: true}, 1000, b.Env.Clock(), nil)
		other := b.Registry.Open(command.Peer{Loopback: true}, 1000, b.Env.Clock(), nil)
		b.Do(t, other, "DEL", "k")
		b.Do(t, other, tt.fill...)
		b.Do(t, s, tt.pop...)
		if closing, _ := s.Closing(); !closing {
			t.Errorf("%s: the connection goes on", tt.name)
		}
		if got := b.Do(t, other, tt.count...); got != fmt.Sprintf(":%d\r\n", tt.elements) {
			t.Errorf("%s: %q are left of %d", tt.name, got, tt.elements)
		}
	}
}

// TestBatchesOfLargeRows: a pipeline of short commands that write large rows is split into batches. So only a few such rows are in memory
// at a time, and a command that is too large doesn't make others fail.
func TestBatchesOfLargeRows(t *testing.T) {
	b := commandtest.NewWith(t, command.All(), command.Limits{RunBytes: 50_000})
	s := b.Session(t, commandtest.AWriteSecret)
	b.Do(t, s, "SET", "from", strings.Repeat("v", 60_000))
	var lines [][]string
	for i := range 10 {
		lines = append(lines, []string{"BITOP", "NOT", fmt.Sprint("k", i), "from"})
	}
	before := b.Node.Data.Applied().Index
	if got := b.Pipeline(t, s, lines...); got != strings.Repeat(":60000\r\n", 10) {
		t.Fatalf("got %q", got)
	}
	if entries := b.Node.Data.Applied().Index - before; entries != 10 {
		t.Errorf("%d entries for ten runs", entries)
	}
	lines = nil
	for i := range 10 {
		lines = append(lines, []string{"STRLEN", fmt.Sprint("k", i)})
	}
	if got := b.Pipeline(t, s, lines...); got != strings.Repeat(":60000\r\n", 10) {
		t.Errorf("got %q", got)
	}
}

// TestReadsWaitInOneHistory checks that a read on a replica waits for the session's acknowledged write, but not after the node has become
// the primary or the history has changed.
func TestReadsWaitInOneHistory(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*commandtest.Bench)
		waits  int
	}{
		"a replica":          {func(*commandtest.Bench) {}, 1},
		"the primary by now": {func(b *commandtest.Bench) { b.Node.SetReplica(false) }, 0},
		"another history": {func(b *commandtest.Bench) {
			b.InstallView(t, &atollpb.ViewFrame{FromRevision: 100, Revision: 101, Last: true,
				Groups: []*atollpb.Group{{Id: 1, Primary: "node-2", Epoch: 101, HistoryId: "forced"}}})
		}, 0},
	} {
		_, replica, _ := exectest.NewForwardingPair(t)
		replica.Node.OnForward = func(_ command.ForwardOrigin, _ [][][]byte, reply func(command.ForwardReply)) error {
			reply(command.ForwardReply{RESP: []byte("+OK\r\n"), Index: 1 << 40})
			return nil
		}
		s := replica.Session(t, commandtest.AWriteSecret)
		replica.Do(t, s, "SET", "k", "v")
		tt.change(replica)
		for range 2 {
			replica.Do(t, s, "GET", "k")
		}
		if got := len(replica.Node.WaitedFor); got != tt.waits {
			t.Errorf("%s: %d waits, want %d", name, got, tt.waits)
		}
	}
}

// Closing a session ends its waits for other nodes at once, because the session holds its buffers until they end.
func TestClosedSessionsWaitForNoOtherNode(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		_, replica, _ := exectest.NewForwardingPair(t)
		for what, words := range map[string][]string{"a forwarded write": {"SET", "k", "w"}, "a read behind one": {"GET", "k"}} {
			for _, early := range []bool{false, true} {
				s := replica.Session(t, commandtest.AWriteSecret)
				replica.Node.Stalled = nil
				replica.Do(t, s, "SET", "k", "v")
				replica.Node.Stalled = make(chan struct{})
				if early {
					s.Close()
				}
				began, done := time.Now(), make(chan struct{})
				go func() {
					defer close(done)
					replica.Do(t, s, words...)
				}()
				<-replica.Node.Stalled
				if !early {
					s.Close()
				}
				<-done
				if took := time.Since(began); took != 0 {
					t.Errorf("%s, closed before it is %v: it went on for %v", what, early, took)
				}
			}
		}
	})
}

// An entry becomes pending only if it was sent to the consumer. A reply is cut short when it grows large, and a read whose reply doesn't
// fit has no effect.
func TestGroupReadsAreAnswered(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	const entries, share = 40, 16 << 20 / 8 // share is an eighth of the minimum client-memory
	b.Executor.ConnLimits().MemoryBytes.Store(16 << 20)
	value := strings.Repeat("v", share/10)
	b.Do(t, s, "XGROUP", "CREATE", "k", "g", "0", "MKSTREAM")
	for i := range entries {
		b.Do(t, s, "XADD", "k", fmt.Sprint(i+1, "-0"), "f", value)
	}
	pending := func(want int) {
		t.Helper()
		if got := b.Do(t, s, "XPENDING", "k", "g"); !strings.HasPrefix(got, fmt.Sprintf("*4\r\n:%d\r\n", want)) {
			t.Errorf("XPENDING answers %q, want %d entries", got, want)
		}
	}
	small := b.Registry.Open(command.Peer{Loopback: true}, len(value)/2, b.Env.Clock(), nil)
	b.Do(t, small, "AUTH", commandtest.AWriteSecret)
	b.Pipeline(t, small, []string{"SET", "before", "v"}, []string{"XREADGROUP", "GROUP", "g", "c", "STREAMS", "k", ">"})
	if closing, _ := small.Closing(); !closing {
		t.Error("the connection goes on")
	}
	pending(0)
	for _, rereads := range []bool{false, true} {
		for got := 0; got < entries; {
			id := ">"
			if rereads {
				id = fmt.Sprint(got, "-0")
			}
			reply := b.Do(t, s, "XREADGROUP", "GROUP", "g", "c", "COUNT", "1000000", "STREAMS", "k", id)
			n := strings.Count(reply, value)
			if n == 0 || n == entries || len(reply) > 2*share {
				t.Fatalf("behind %d entries (read again: %v) come %d in %d bytes", got, rereads, n, len(reply))
			}
			if got += n; rereads {
				pending(entries)
			} else {
				pending(got)
			}
		}
	}
}
