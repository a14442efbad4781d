package command_test

import (
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
)

func TestHelloChangesAllOrNothing(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	b.Do(t, s, "SELECT", "3")
	const refusal = "-ERR Client names cannot contain spaces, newlines or special characters.\r\n"
	if got := b.Do(t, s, "HELLO", "3", "AUTH", "default", commandtest.BWriteSecret, "SETNAME", "a b"); got != refusal {
		t.Errorf("got %q", got)
	}
	exectest.Play(t, b, s, []exectest.Exchange{
		{"NAMESPACE CURRENT", "$1\r\na\r\n"},
		{"GET nokey", "$-1\r\n"},
		{"HELLO 3 SETNAME x FOO", "-ERR Syntax error in HELLO option 'FOO'\r\n"},
		{"HELLO 3 SETNAME x AUTH default nope", "-WRONGPASS…"},
		{"CLIENT GETNAME", "$-1\r\n"},
	})
	if got := b.Do(t, s, "CLIENT", "INFO"); !strings.Contains(got, " db=3 ") {
		t.Errorf("got %q", got)
	}
}

func TestClientNames(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	long := strings.Repeat("n", 4097)
	exectest.Play(t, b, s, []exectest.Exchange{
		{"CLIENT SETNAME " + long[1:], "+OK\r\n"},
		{"CLIENT SETNAME " + long, "-ERR Client names cannot be longer than 4096 bytes.\r\n"},
		{"CLIENT SETINFO lib-name " + long, "-ERR lib-name cannot be longer than 4096 bytes.\r\n"},
		{"CLIENT SETINFO lib-ver \x01", "-ERR lib-ver cannot contain spaces, newlines or special characters.\r\n"},
	})
}

// TestNamespaceNames checks that invalid and reserved names are refused without asking the metadata leader.
func TestNamespaceNames(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AdminSecret)
	for _, line := range []string{"NAMESPACE ADD \xff s", "NAMESPACE SET \xff s", "NAMESPACE DEL \xff"} {
		exectest.Play(t, b, s, []exectest.Exchange{{line, "-ERR name is not valid UTF-8\r\n"}})
	}
	exectest.Play(t, b, s, []exectest.Exchange{
		{"NAMESPACE ADD * s", "-ERR the name of a namespace cannot be '*'\r\n"},
		{"NAMESPACE ADD default s", "-ERR the name of a namespace cannot be 'default'\r\n"},
	})
	exectest.Play(t, b, s, []exectest.Exchange{{"NAMESPACE DEL default", "-ERR forbidden to delete the default namespace\r\n"}})
	if len(b.Node.Calls) != 0 {
		t.Errorf("the leader was asked: %v", b.Node.Calls)
	}
}

// TestP6StrongerSessions checks that a session can't kill sessions with a more privileged role, and that a tenant can't see admins.
func TestP6StrongerSessions(t *testing.T) {
	b := commandtest.New(t)
	kill := func(s, victim *command.Session) string {
		return b.Do(t, s, "CLIENT", "KILL", "ID", strings.Trim(b.Do(t, victim, "CLIENT", "ID"), ":\r\n"))
	}
	admin, write := b.Session(t, commandtest.AdminSecret), b.Session(t, commandtest.AWriteSecret)
	read, read2 := b.Session(t, commandtest.AReadSecret), b.Session(t, commandtest.AReadSecret)
	open := b.Registry.Open(command.Peer{Remote: "127.0.0.1:1", Local: "127.0.0.1:2", Loopback: true}, 0, b.Env.Clock(), nil)
	b.Do(t, admin, "CLIENT", "SETNAME", "operator")
	other := b.Session(t, commandtest.DefaultSecret)
	for name, tt := range map[string]struct {
		s, victim *command.Session
		want      string
	}{
		"read-only kills read-write":     {read, write, ":0\r\n"},
		"read-only kills its own token":  {read, read2, ":1\r\n"},
		"read-write kills read-only":     {write, read, ":1\r\n"},
		"open kills admin":               {open, admin, ":0\r\n"},
		"default's token kills admin":    {other, admin, ":0\r\n"},
		"default's token kills open":     {other, open, ":1\r\n"},
		"admin kills another namespace":  {admin, write, ":1\r\n"},
		"read-only kills another's name": {read, other, ":0\r\n"},
	} {
		if got := kill(tt.s, tt.victim); got != tt.want {
			t.Errorf("%s: %q, want %q", name, got, tt.want)
		}
	}
	for _, s := range []*command.Session{open, other} {
		if got := b.Do(t, s, "CLIENT", "LIST"); strings.Contains(got, "operator") || !strings.Contains(got, "user=t-default") {
			t.Errorf("CLIENT LIST shows %q", got)
		}
		if got := b.Do(t, s, "INFO", "clients"); !strings.Contains(got, "connected_clients:2\r\n") {
			t.Errorf("INFO shows %q", got)
		}
	}
	exectest.Play(t, b, admin, []exectest.Exchange{{"CLIENT KILL USER t-a-ro TYPE pubsub", ":0\r\n"}})
	exectest.Play(t, b, write, []exectest.Exchange{
		{"CLIENT KILL USER nobody", "-ERR No such user 'nobody'\r\n"},
		{"CLIENT KILL USER t-b-rw", "-ERR No such user 't-b-rw'\r\n"},
		{"CLIENT KILL USER t-a-ro TYPE pubsub", ":0\r\n"},
		{"CLIENT KILL USER default", ":0\r\n"},
	})
	exectest.Play(t, b, open, []exectest.Exchange{{"CLIENT KILL USER t-admin", "-ERR No such user 't-admin'\r\n"}})
}

// TestKillByNothingEndsNobody sends CLIENT KILL with an empty argument, as a shell script with an unset variable would.
func TestKillByNothingEndsNobody(t *testing.T) {
	b := commandtest.New(t)
	admin, write := b.Session(t, commandtest.AdminSecret), b.Session(t, commandtest.AWriteSecret)
	all := []*command.Session{admin, write, b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.BWriteSecret)}
	for _, s := range []*command.Session{admin, write} {
		for _, tt := range []struct{ line, want string }{
			{"CLIENT KILL ", "-ERR No such client\r\n"},
			{"CLIENT KILL ADDR ", ":0\r\n"},
			{"CLIENT KILL LADDR ", ":0\r\n"},
			{"CLIENT KILL USER ", "-ERR No such user ''\r\n"},
			{"CLIENT KILL TYPE normal ADDR ", ":0\r\n"},
		} {
			if got := b.Do(t, s, strings.Split(tt.line, " ")...); got != tt.want {
				t.Errorf("%q answered %q, want %q", tt.line, got, tt.want)
			}
		}
	}
	for i, s := range all {
		if closing, _ := s.Closing(); closing {
			t.Errorf("session %d was ended", i)
		}
	}
}

func TestConnectionsAreCountedOnce(t *testing.T) {
	primary, replica, _ := exectest.NewForwardingPair(t)
	s := replica.Session(t, commandtest.AWriteSecret)
	for range 5 {
		exectest.Play(t, replica, s, []exectest.Exchange{{"SET k v", "+OK\r\n"}})
	}
	p := primary.Session(t, commandtest.AWriteSecret)
	for range 3 {
		exectest.Play(t, primary, p, []exectest.Exchange{{"RESET", "+RESET\r\n"}, {"AUTH " + commandtest.AWriteSecret, "+OK\r\n"}})
	}
	if got := primary.Do(t, p, "INFO", "namespace"); !strings.Contains(got, "namespace_connections:1\r\n") {
		t.Errorf("got %q", got)
	}
	open := primary.Registry.Open(command.Peer{Loopback: true}, 0, primary.Env.Clock(), nil)
	primary.Do(t, open, "RESET")
	if got := primary.Do(t, open, "INFO", "namespace"); !strings.Contains(got, "namespace_connections:1\r\n") {
		t.Errorf("the open namespace: %q", got)
	}
}

func TestReplicaReadOnlySetting(t *testing.T) {
	for forward, want := range map[bool]string{true: "no", false: "yes"} {
		b := commandtest.NewWith(t, command.All(), command.Limits{ForwardWrites: forward})
		s := b.Session(t, commandtest.AWriteSecret)
		value := "$" + map[string]string{"no": "2", "yes": "3"}[want] + "\r\n" + want + "\r\n"
		exectest.Play(t, b, s, []exectest.Exchange{
			{"CONFIG GET replica-read-only", "*2\r\n$17\r\nreplica-read-only\r\n" + value},
			{"CONFIG GET slave-read-only", "*2\r\n$15\r\nslave-read-only\r\n" + value},
		})
	}
}

// TestReplyModesWhileLoading: CLIENT REPLY OFF and SKIP also suppress LOADING errors.
func TestReplyModesWhileLoading(t *testing.T) {
	b := commandtest.New(t)
	for mode, want := range map[string]string{"SKIP": "-LOADING", "OFF": ""} {
		s := b.Session(t, commandtest.AWriteSecret)
		b.Do(t, s, "CLIENT", "REPLY", mode)
		b.Node.SetLoading(true)
		got := b.Pipeline(t, s, []string{"GET", "k"}, []string{"GET", "k"})
		if b.Node.SetLoading(false); !strings.HasPrefix(got, want) || strings.Count(got, "\n") != min(len(want), 1) {
			t.Errorf("%s: %q", mode, got)
		}
	}
}

// TestReplyModesAndReset checks that RESET after CLIENT REPLY SKIP or OFF replies as in Redis.
func TestReplyModesAndReset(t *testing.T) {
	b := commandtest.New(t)
	for mode, want := range map[string]string{"SKIP": "+OK\r\n$1\r\n1\r\n", "OFF": "+RESET\r\n+OK\r\n$1\r\n1\r\n"} {
		s := b.Session(t, commandtest.AWriteSecret)
		got := b.Pipeline(t, s, []string{"CLIENT", "REPLY", mode}, []string{"RESET"}, []string{"AUTH", commandtest.AWriteSecret}, []string{"PING", "1"})
		if got != want {
			t.Errorf("%s: %q, want %q", mode, got, want)
		}
	}
}
