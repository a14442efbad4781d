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

func TestSlowLogEntries(t *testing.T) {
	b := commandtest.New(t)
	b.Env.Elapsed = func() time.Duration { return 0 } // a slow AUTH would be in the slow log
	s := b.Session(t, commandtest.AWriteSecret)
	b.Do(t, s, "CLIENT", "SETNAME", "me")
	everythingIsSlow(t, b)
	mset := []string{"MSET"}
	for i := range 40 {
		mset = append(mset, fmt.Sprint("w", i))
	}
	b.Pipeline(t, s, []string{"SET", "k", strings.Repeat("a", 300)}, mset, []string{"AUTH", "default", commandtest.AWriteSecret}, []string{"nosuch"},
		[]string{"HELLO", "3", "AUTH", "default", commandtest.AWriteSecret, "SETNAME", "me"}, []string{"HELLO", "2"}, []string{"ACL", "SETUSER", "app", "on", ">secret"})
	got := b.Do(t, s, "SLOWLOG", "GET", "-1")
	for _, want := range []string{
		"*6\r\n*6\r\n:5\r\n", "$3\r\nSET\r\n$1\r\nk\r\n$148\r\n" + strings.Repeat("a", 128) + "... (172 more bytes)\r\n",
		"*32\r\n$4\r\nMSET\r\n", "$3\r\nw29\r\n$23\r\n... (10 more arguments)\r\n$11\r\n192.0.2.1:1\r\n$2\r\nme\r\n",
		"*3\r\n$4\r\nAUTH\r\n$10\r\n(redacted)\r\n$10\r\n(redacted)\r\n",
		"$4\r\nAUTH\r\n$10\r\n(redacted)\r\n$10\r\n(redacted)\r\n$7\r\nSETNAME\r\n$2\r\nme\r\n",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("the slow log has no %q: %q", want, got)
		}
	}
	if strings.Contains(got, "nosuch") || strings.Contains(got, "secret") {
		t.Errorf("the slow log has what it mustn't: %q", got)
	}
	exectest.Play(t, b, s, []exectest.Exchange{
		{"SLOWLOG LEN", ":7\r\n"}, {"SLOWLOG RESET", "+OK\r\n"}, {"SLOWLOG GET 1", "*1\r\n*6\r\n:8\r\n…"},
	})
}

// TestSlowLogsAreTenants checks that a tenant sees only its own entries, and that only admins see admins' entries.
func TestSlowLogsAreTenants(t *testing.T) {
	b := commandtest.New(t)
	admin := everythingIsSlow(t, b)
	a, other, own := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.BWriteSecret), b.Session(t, commandtest.DefaultSecret)
	b.Do(t, a, "SET", "of-a", "1")
	b.Do(t, other, "SET", "of-b", "1")
	b.Do(t, admin, "SET", "of-admin", "1")
	b.Do(t, admin, "NAMESPACE", "ADD", "new", "the-new-token")
	for _, tt := range []struct {
		s    *command.Session
		sees string
	}{{a, "of-a"}, {other, "of-b"}, {own, ""}, {admin, "of-a of-b of-admin $1\r\na\r\n (redacted)"}} {
		got := b.Do(t, tt.s, "SLOWLOG", "GET", "-1")
		for _, key := range []string{"of-a", "of-b", "of-admin"} {
			if strings.Contains(got, key+"\r\n") != strings.Contains(tt.sees+" ", key+" ") {
				t.Errorf("one that is to see %q reads %q", tt.sees, got)
			}
		}
		if strings.Contains(got, "the-new-token") {
			t.Errorf("a secret is shown: %q", got)
		}
	}
	b.Do(t, a, "SLOWLOG", "RESET")
	if got := b.Do(t, other, "SLOWLOG", "GET", "-1"); !strings.Contains(got, "of-b") {
		t.Errorf("another's RESET has emptied the log: %q", got)
	}
	b.Do(t, admin, "SLOWLOG", "RESET")
	if got := b.Do(t, other, "SLOWLOG", "GET", "-1"); strings.Contains(got, "of-b") {
		t.Errorf("an admin's RESET has left %q", got)
	}
}

func TestSlowLogIsBounded(t *testing.T) {
	b := commandtest.New(t)
	admin := everythingIsSlow(t, b)
	s := b.Session(t, commandtest.AWriteSecret)
	b.Do(t, admin, "CONFIG", "SET", "slowlog-max-len", "3")
	for range 10 {
		b.Do(t, s, "PING")
	}
	exectest.Play(t, b, s, []exectest.Exchange{{"SLOWLOG LEN", ":3\r\n"}})
	b.Do(t, admin, "CONFIG", "SET", "slowlog-log-slower-than", "-1")
	b.Do(t, s, "SLOWLOG", "RESET")
	exectest.Play(t, b, s, []exectest.Exchange{{"PING", "+PONG\r\n"}, {"SLOWLOG LEN", ":0\r\n"}})
	b.Do(t, admin, "CONFIG", "SET", "slowlog-log-slower-than", "0", "slowlog-max-len", "0")
	exectest.Play(t, b, s, []exectest.Exchange{{"PING", "+PONG\r\n"}, {"SLOWLOG LEN", ":0\r\n"}})
}

// TestSlowIsACommandsOwnTime: each command in a batch is timed separately.
func TestSlowIsACommandsOwnTime(t *testing.T) {
	b := commandtest.New(t)
	b.Env.Elapsed = func() time.Duration { return 0 } // a slow AUTH would be in the slow log
	s := b.Session(t, commandtest.AWriteSecret)
	at, looks := time.Duration(0), 0
	b.Env.Elapsed = func() time.Duration {
		if looks++; looks == 4 { // the clock read after the second command
			at += 20 * time.Millisecond
		}
		return at
	}
	b.Pipeline(t, s, []string{"SET", "quick", "1"}, []string{"SET", "slow", "1"}, []string{"SET", "again", "1"})
	got := b.Do(t, s, "SLOWLOG", "GET")
	if !strings.HasPrefix(got, "*1\r\n") || !strings.Contains(got, ":20000\r\n*3\r\n$3\r\nSET\r\n$4\r\nslow\r\n") {
		t.Errorf("the slow log is %q", got)
	}
}
