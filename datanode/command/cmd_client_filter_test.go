package command_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
)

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
