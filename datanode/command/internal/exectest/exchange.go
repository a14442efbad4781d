package exectest

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
)

// Exchange is one command line and its reply; a reply that ends in … is a prefix.
//
// It is an alias of an unnamed type, so that go vet accepts literals without field names.
type Exchange = struct{ Send, Want string }

// Play sends the commands one by one, and checks their replies.
func Play(t *testing.T, b *commandtest.Bench, s *command.Session, script []Exchange) {
	t.Helper()
	for _, x := range script {
		got := b.Do(t, s, strings.Fields(x.Send)...)
		if prefix, ok := strings.CutSuffix(x.Want, "…"); ok {
			if !strings.HasPrefix(got, prefix) {
				t.Errorf("%s answered %q, want it to begin with %q", x.Send, got, prefix)
			}
			continue
		}
		if got != x.Want {
			t.Errorf("%s answered %q, want %q", x.Send, got, x.Want)
		}
	}
}

// Expect takes pairs of a command and the expected prefix of its reply, and executes the commands one by one.
func Expect(t *testing.T, b *commandtest.Bench, s *command.Session, pairs ...string) {
	t.Helper()
	for i := 0; i < len(pairs); i += 2 {
		if got := b.Do(t, s, strings.Fields(pairs[i])...); !strings.HasPrefix(got, pairs[i+1]) {
			t.Errorf("%s: got %.200q, want %q", pairs[i], got, pairs[i+1])
		}
	}
}

// ExpectEval runs a script, and checks the prefix of its reply.
func ExpectEval(t *testing.T, b *commandtest.Bench, s *command.Session, script, want string, keys ...string) {
	t.Helper()
	if got := b.Do(t, s, append([]string{"EVAL", script, strconv.Itoa(len(keys))}, keys...)...); !strings.HasPrefix(got, want) {
		t.Errorf("%.100s: got %.200q, want %q", script, got, want)
	}
}

// MustRun sends commands, none of which may fail.
func MustRun(t *testing.T, b *commandtest.Bench, s *command.Session, lines ...string) {
	t.Helper()
	for _, line := range lines {
		if got := b.Do(t, s, strings.Fields(line)...); got[0] == '-' || strings.Contains(got, "\n-") {
			t.Fatalf("%.60s: got %.200q", line, got)
		}
	}
}

// ExpectOnNewSession sends commands on a new session. The last element of each line is the expected prefix of the reply. An empty string is sent as
// an empty argument.
func ExpectOnNewSession(t *testing.T, b *commandtest.Bench, lines ...[]string) {
	t.Helper()
	s := b.Session(t, commandtest.AWriteSecret)
	for _, l := range lines {
		n := len(l) - 1
		if got := b.Do(t, s, l[:n]...); !strings.HasPrefix(got, l[n]) {
			t.Errorf("%q answered %q, want %q", l[:n], got, l[n])
		}
	}
}

// Line splits s into the words of a command, and appends more words unchanged.
func Line(s string, more ...string) []string { return append(strings.Fields(s), more...) }

// Words splits each line into the words of a command.
func Words(lines ...string) (list [][]string) {
	for _, l := range lines {
		list = append(list, strings.Fields(l))
	}
	return list
}

// Numbered returns the lines count times, with each # replaced by a number from 1 on.
func Numbered(count int, lines ...string) (all []string) {
	for i := range count {
		for _, line := range lines {
			all = append(all, strings.ReplaceAll(line, "#", fmt.Sprint(i+1)))
		}
	}
	return all
}

// Answer executes one command and returns its reply, which may be an error reply.
func Answer(t *testing.T, c compare.Conn, words ...string) compare.Value {
	t.Helper()
	got, err := c.Do(words)
	if err != nil {
		t.Fatalf("%q: %v", words, err)
	}
	return got[0]
}

// Ask executes one command, which must not fail.
func Ask(t interface{ Fatalf(string, ...any) }, c compare.Conn, words ...string) compare.Value {
	replies, err := c.Do(words)
	if err != nil {
		t.Fatalf("%q: %v", words, err)
	}
	if replies[0].Kind == '-' {
		t.Fatalf("%q: %s", words, replies[0].Text)
	}
	return replies[0]
}

// InfoOf returns fields of INFO stats.
func InfoOf(c compare.Conn, fields ...string) (string, error) {
	replies, err := c.Do([]string{"INFO", "stats"})
	if err != nil {
		return "", err
	}
	var found []string
	for line := range strings.Lines(replies[0].Text) {
		if name, _, _ := strings.Cut(line, ":"); slices.Contains(fields, name) {
			found = append(found, strings.TrimSpace(line))
		}
	}
	return strings.Join(found, " "), nil
}

// LookupCounters are the fields of INFO stats that count lookups of keys.
var LookupCounters = []string{"keyspace_hits", "keyspace_misses"}

// Eventually polls f until it returns true, and fails the test after two minutes.
func Eventually(t *testing.T, what string, f func() bool) {
	t.Helper()
	for end := time.Now().Add(2 * time.Minute); !f(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("there is no %s", what)
		}
	}
}
