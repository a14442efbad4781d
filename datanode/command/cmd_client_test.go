package command_test

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/store"
)

func idOf(s *command.Session) string { return strconv.FormatInt(s.ID, 10) }

// TestUnblockNeedsTheRole: a read-only token can't unblock or kill a client that has a read-write token.
func TestUnblockNeedsTheRole(t *testing.T) {
	w, writer := exectest.NewWaiters(t)
	w.Wait(commandtest.AWriteSecret, "BLPOP k 0")
	id := idOf(w.Sessions[0])
	reader, other := w.Bench.Session(t, commandtest.AReadSecret), w.Bench.Session(t, commandtest.BWriteSecret)
	exectest.Expect(t, w.Bench, reader, "CLIENT UNBLOCK "+id, ":0", "CLIENT KILL ID "+id, ":0")
	exectest.Expect(t, w.Bench, other, "CLIENT UNBLOCK "+id, ":0", "CLIENT LIST ID "+id, "$0")
	exectest.Expect(t, w.Bench, writer, "CLIENT UNBLOCK "+id+" ERROR", ":1")
	w.Answered(0, "-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n")
}

// TestClientIDsAreTimestamps: client IDs come from the clock, so they don't reveal how many other clients have connected.
func TestClientIDsAreTimestamps(t *testing.T) {
	r := command.NewRegistry()
	now := time.Now()
	open := func(at time.Time) int64 { return r.Open(command.Peer{}, 0, at, nil).ID }
	first := open(now)
	for i := range 50 {
		open(now.Add(time.Duration(i+1) * time.Microsecond))
	}
	if got := open(now.Add(time.Second)) - first; got != time.Second.Microseconds() {
		t.Errorf("after a second the next id is %d more", got)
	}
	if got := open(now) - first; got != time.Second.Microseconds()+1 {
		t.Errorf("a clock that was set back makes an id that is %d more", got)
	}
}

// local opens a session from localhost, which may use the open default namespace without a token.
func local(t *testing.T, b *commandtest.Bench) *command.Session {
	s := b.Registry.Open(command.Peer{Remote: "127.0.0.1:1", Local: "127.0.0.1:6379", Loopback: true, SameHost: true}, 0, time.Now(), nil)
	t.Cleanup(func() { b.Registry.Remove(s) })
	return s
}

// TestOpenNamespaceSeesNoTenants: the open default namespace sees no trace of connections that authenticate for another namespace.
func TestOpenNamespaceSeesNoTenants(t *testing.T) {
	b := commandtest.New(t)
	open := local(t, b)
	b.Do(t, open, "PING")
	monitor := local(t, b)
	exectest.Expect(t, b, monitor, "MONITOR", "+OK")
	stats := func() string {
		var kept []string
		for line := range strings.Lines(b.Do(t, open, "INFO", "clients", "stats")) {
			if strings.HasPrefix(line, "connected_clients") || strings.HasPrefix(line, "total_connections_received") || strings.HasPrefix(line, "total_error") {
				kept = append(kept, strings.TrimSpace(line))
			}
		}
		return strings.Join(kept, " ")
	}
	before := stats()
	if before != "connected_clients:2 total_connections_received:2 total_error_replies:0" {
		t.Errorf("INFO says %s", before)
	}
	exectest.Expect(t, b, local(t, b), "AUTH "+commandtest.AWriteSecret, "+OK", "SET k v", "+OK")
	exectest.Expect(t, b, local(t, b), "HELLO 3 AUTH default "+commandtest.BWriteSecret, "%7")
	wrong := local(t, b)
	exectest.Expect(t, b, wrong, "AUTH nonsense", "-WRONGPASS")
	if after := stats(); after != before {
		t.Errorf("INFO says %s", after)
	}
	exectest.Expect(t, b, wrong, "PING", "+PONG") // only now does it join the open namespace
	if got := b.Do(t, monitor, "ECHO", "end"); strings.Contains(strings.ToLower(got), `"auth"`) || strings.Contains(got, `"SET"`) {
		t.Errorf("MONITOR shows %q", got)
	}
}

// TestConnectedClients: a tenant's connected_clients matches CLIENT LIST as sessions enter and leave the namespace.
func TestConnectedClients(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.DefaultSecret)
	count := func(s *command.Session) string {
		list := strings.Count(b.Do(t, s, "CLIENT", "LIST"), "id=")
		if got := b.Do(t, s, "INFO", "clients"); !strings.Contains(got, fmt.Sprintf("connected_clients:%d\r\n", list)) {
			return fmt.Sprintf("%d are listed, and INFO says %q", list, got)
		}
		return strconv.Itoa(list)
	}
	admin := b.Session(t, commandtest.AdminSecret)
	moved := b.Session(t, commandtest.DefaultSecret)
	for _, step := range []struct {
		do          []string
		own, admins string
	}{
		{[]string{"PING"}, "2", "3"},
		{[]string{"AUTH", commandtest.AdminSecret}, "1", "3"},
		{[]string{"AUTH", commandtest.AWriteSecret}, "1", "3"},
		{[]string{"AUTH", commandtest.DefaultSecret}, "2", "3"},
		{[]string{"RESET"}, "1", "3"},
	} {
		b.Do(t, moved, step.do...)
		if own, admins := count(s), count(admin); own != step.own || admins != step.admins {
			t.Errorf("after %s: %s, and to an admin %s", step.do, own, admins)
		}
	}
}

// TestClientLine checks that CLIENT INFO has the fields of Redis 7.4, in the same order.
func TestClientLine(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "WATCH a b", "+OK")
	line := b.Do(t, s, "CLIENT", "INFO")
	var names []string
	for _, field := range strings.Fields(line)[1:] {
		name, _, _ := strings.Cut(field, "=")
		names = append(names, name)
	}
	want := "id addr laddr fd name age idle flags db sub psub ssub multi watch qbuf qbuf-free argv-mem multi-mem rbs rbp obl oll omem " +
		"tot-mem events cmd user redir resp lib-name lib-ver namespace tot-cmds"
	if got := strings.Join(names, " "); got != want || !strings.Contains(line, " watch=2 ") {
		t.Errorf("CLIENT INFO answers %q", line)
	}
	exectest.Expect(t, b, s, "UNWATCH", "+OK", "CLIENT KILL MAXAGE x", "-ERR maxage is not an integer or out of range", "CLIENT KILL MAXAGE 0",
		"-ERR maxage should be greater than 0", "CLIENT KILL MAXAGE 100", ":0")
	if line = b.Do(t, s, "CLIENT", "INFO"); !strings.Contains(line, " watch=0 ") {
		t.Errorf("CLIENT INFO answers %q", line)
	}
}

// TestWaitingClientsAreBlocked: clients that wait for replicas, or for a pause to end, also count as blocked.
func TestWaitingClientsAreBlocked(t *testing.T) {
	w, s := exectest.NewWaiters(t)
	exectest.Expect(t, w.Bench, s, "SET k v", "+OK")
	w.Wait(commandtest.AWriteSecret, "WAIT 1 0")
	exectest.Expect(t, w.Bench, s, "CLIENT PAUSE 1000000 WRITE", "+OK")
	w.Wait(commandtest.AWriteSecret, "SET k w")
	if got := w.Bench.Do(t, s, "INFO", "clients"); !strings.Contains(got, "blocked_clients:2\r\n") {
		t.Errorf("the namespace's INFO says %q", got)
	}
	if got := strings.Count(w.Bench.Do(t, s, "CLIENT", "LIST"), " flags=b "); got != 2 {
		t.Errorf("%d have the flag", got)
	}
	exectest.Expect(t, w.Bench, s, "CLIENT UNPAUSE", "+OK")
	w.Answered(1, "+OK\r\n")
	exectest.Expect(t, w.Bench, s, "CLIENT UNBLOCK "+idOf(w.Sessions[0]), ":1")
	w.Answered(0, ":0\r\n")
	w.Blocked(0)
}

// TestSlowLogOfWaiting: a blocking command enters the slow log when it is served, and not at all if it is never served.
func TestSlowLogOfWaiting(t *testing.T) {
	w, s := exectest.NewWaiters(t)
	exectest.Expect(t, w.Bench, w.Bench.Session(t, commandtest.AdminSecret), "CONFIG SET slowlog-log-slower-than 0", "+OK")
	log := func() string { return strings.ToUpper(w.Bench.Do(t, s, "SLOWLOG", "GET", "-1")) }
	w.Wait(commandtest.AWriteSecret, "BLPOP k 0")
	w.Wait(commandtest.AWriteSecret, "BRPOP k 0")
	if got := log(); strings.Contains(got, "POP") {
		t.Errorf("before anybody is served it has %q", got)
	}
	exectest.Expect(t, w.Bench, s, "RPUSH k v", ":1")
	w.Answered(0, keyed("k", "v"))
	exectest.Expect(t, w.Bench, s, "CLIENT UNBLOCK "+idOf(w.Sessions[1]), ":1")
	w.Answered(1, "*-1\r\n")
	if got := log(); strings.Count(got, "BLPOP") != 1 || strings.Contains(got, "BRPOP") {
		t.Errorf("in the end it has %q", got)
	}
}

// TestPauseKeepsKeys: a key that expires during a pause is invisible, but it is deleted, and its event published, only after the pause.
func TestPauseKeepsKeys(t *testing.T) {
	var later atomic.Int64
	began := time.Now()
	b := commandtest.NewClocked(t, func() time.Time { return began.Add(time.Duration(later.Load())) })
	s, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.BWriteSecret)
	keys := func(namespace uint64) int64 { return b.Node.Data.Usage(namespace).Keys }
	swept := func(namespace uint64) {
		t.Helper()
		for end := time.Now().Add(time.Minute); keys(namespace) > 0; time.Sleep(time.Millisecond) {
			later.Add(int64(time.Second))
			b.Node.Data.Sweep(t.Context(), new(store.Tx))
			if time.Now().After(end) {
				t.Fatalf("a key of namespace %d stays", namespace)
			}
		}
	}
	for _, s := range []*command.Session{s, other} {
		exectest.Expect(t, b, s, "SET k v PX 10", "+OK")
	}
	exectest.Expect(t, b, s, "CLIENT PAUSE 1000000000 WRITE", "+OK")
	swept(commandtest.BID)
	if keys(commandtest.AID) != 1 {
		t.Error("a key of the paused namespace was deleted")
	}
	exectest.Expect(t, b, s, "GET k", "$-1", "CLIENT UNPAUSE", "+OK")
	swept(commandtest.AID)
}

// CLIENT LIST ID lists each client once, however often its ID is repeated. Otherwise a command of a few megabytes could produce a reply of
// hundreds of megabytes.
func TestClientListNamesEachOnce(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	id := idOf(s)
	got := b.Do(t, s, "CLIENT", "LIST", "ID", id, id, id)
	if n := strings.Count(got, "id="+id+" "); n != 1 {
		t.Errorf("it is there %d times: %q", n, got)
	}
}

// filterClients are the connections "me", "old" and "sub" of one namespace. Another namespace has a twin of each.
type filterClients struct {
	b      *commandtest.Bench
	me     *command.Session
	names  *strings.Replacer // Replaces =ME, =OLD, =SUB and =TWIN with the ids of connections.
	closed []string
}

func newFilterClients(t *testing.T) *filterClients {
	f := &filterClients{b: commandtest.NewFrozen(t)}
	now := f.b.Env.Clock()
	open := func(secret, name, remote string, age time.Duration, lines ...string) *command.Session {
		s := f.b.Registry.Open(command.Peer{Remote: remote, Local: "10.0.0.9:6379"}, 0, now.Add(-age), func() { f.closed = append(f.closed, name) })
		t.Cleanup(func() { f.b.Registry.Remove(s) })
		for _, line := range append([]string{"AUTH " + secret, "CLIENT SETNAME " + name}, lines...) {
			if got := f.b.Do(t, s, strings.Fields(line)...); got[0] == '-' {
				t.Fatalf("%s: %q", line, got)
			}
		}
		s.Touch(now.Add(-age / 2))
		return s
	}
	three := func(secret string) (me, old, sub *command.Session) {
		old = open(secret, "old", "10.0.0.11:2", time.Minute, "SELECT 3", "CLIENT NO-TOUCH on", "CLIENT NO-EVICT on", "CLIENT SETINFO LIB-NAME lib", "CLIENT SETINFO LIB-VER 1.0")
		sub = open(secret, "sub", "[::1]:3", 0, "CLIENT CAPA redirect", "CLIENT NO-TOUCH on", "SUBSCRIBE c")
		return open(secret, "me", "10.0.0.1:1", 0), old, sub
	}
	_, twin, _ := three(commandtest.BWriteSecret)
	me, old, sub := three(commandtest.AWriteSecret)
	f.me, f.names = me, strings.NewReplacer("=ME", idOf(me), "=OLD", idOf(old), "=SUB", idOf(sub), "=TWIN", idOf(twin))
	return f
}

func (f *filterClients) do(t *testing.T, line string) string {
	return f.b.Do(t, f.me, strings.Fields(f.names.Replace(line))...)
}

// CLIENT LIST and CLIENT KILL select the same connections with each filter, and never those of another namespace.
func TestClientFilters(t *testing.T) {
	for filter, want := range map[string]string{
		"ID =OLD =TWIN =ME": "old me", "ID =OLD ID =SUB": "old sub", "NOT-ID =OLD =ME": "sub", "NOT-ID =OLD ID =OLD =SUB": "sub", "ID =OLD =SUB NOT-ID =OLD": "sub", "ID =OLD =SUB DB 3": "old",
		"ADDR 10.0.0.11:2": "old", "NOT-ADDR 10.0.0.11:2": "sub me", "LADDR 10.0.0.9:6379": "old sub me", "NOT-LADDR 10.0.0.9:6379": "",
		"IP 10.0.0.1": "me", "IP ::1": "sub", "NOT-IP ::1": "old me", "NAME old": "old", "not-name old": "sub me", "NAME old NAME sub": "sub",
		"LIB-NAME lib": "old", "NOT-LIB-NAME lib": "sub me", "LIB-VER 1.0": "old", "NOT-LIB-VER 1.0": "sub me",
		"TYPE normal": "old me", "TYPE pubsub": "sub", "NOT-TYPE normal": "sub", "TYPE replica": "", "USER default": "", "NOT-USER default": "old sub me",
		"DB 3": "old", "NOT-DB 3": "sub me", "CAPA r": "sub", "NOT-CAPA r": "old me",
		"FLAGS T": "old sub", "FLAGS Te": "old", "FLAGS N": "me", "NOT-FLAGS TP": "old me", "FLAGS T NOT-FLAGS e": "sub",
		"MAXAGE 60": "old", "MAXAGE 61": "", "IDLE 30": "old", "IDLE 31": "",
	} {
		t.Run(filter, func(t *testing.T) {
			f := newFilterClients(t)
			var listed []string
			for _, m := range regexp.MustCompile(` name=(\w+)`).FindAllStringSubmatch(f.do(t, "CLIENT LIST "+filter), -1) {
				listed = append(listed, m[1])
			}
			if !sameWords(listed, want) {
				t.Errorf("CLIENT LIST shows %q, want %q", listed, want)
			}
			if f.do(t, "CLIENT KILL "+filter); !sameWords(f.closed, strings.TrimSuffix(want, "me")) {
				t.Errorf("CLIENT KILL closed %q, want %q without the caller", f.closed, want)
			}
		})
	}
}

func TestClientKillWithAnEmptyValue(t *testing.T) {
	for name := range strings.FieldsSeq("FLAGS CAPA NAME ADDR LADDR IP LIB-NAME LIB-VER") {
		for _, filter := range []string{name, "NOT-" + name} {
			f := newFilterClients(t)
			if got := f.b.Do(t, f.me, "CLIENT", "KILL", filter, ""); got != ":0\r\n" || len(f.closed) > 0 {
				t.Errorf("CLIENT KILL with an empty %s answers %q and closes %q", filter, got, f.closed)
			}
		}
	}
}

func sameWords(got []string, want string) bool {
	return slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(strings.FieldsSeq(want)))
}

// Where Valkey's errors for ids differ from those of Redis, Atoll has those of Redis.
func TestClientIDErrors(t *testing.T) {
	b := commandtest.New(t)
	exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "CLIENT LIST ID x", "-ERR Invalid client ID", "CLIENT LIST ID 1 x", "-ERR Invalid client ID",
		"CLIENT LIST ID 0", "$0", "CLIENT LIST ID", exectest.BadSyntax, "CLIENT KILL ID x", "-ERR client-id should be greater than 0")
}

func TestClientFlagsAndReset(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "CLIENT NO-TOUCH on", "+OK", "CLIENT NO-EVICT on", "+OK", "CLIENT CAPA redirect", "+OK")
	if line := b.Do(t, s, "CLIENT", "INFO"); !strings.Contains(line, " flags=eT ") || !strings.Contains(line, " capa=r\n") {
		t.Errorf("CLIENT INFO answers %q", line)
	}
	exectest.Expect(t, b, s, "RESET", "+RESET", "AUTH "+commandtest.AWriteSecret, "+OK")
	if line := b.Do(t, s, "CLIENT", "INFO"); !strings.Contains(line, " flags=N ") {
		t.Errorf("after RESET, CLIENT INFO answers %q", line)
	}
}
