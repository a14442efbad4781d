package command_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
)

// In a script, a blocking command pops an element if there is one, and otherwise returns at once.
func TestScriptsCallBlockingCommands(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	call := func(line string) string {
		return b.Do(t, s, slices.Concat([]string{"EVAL", "return redis.call(unpack(ARGV))", "3", "l", "to", "z"}, strings.Fields(line))...)
	}
	for line, want := range map[string]string{
		"BLPOP l 0": exectest.Frame("*", "l", "a"), "BRPOP l 0": exectest.Frame("*", "l", "b"), "BLMOVE l to LEFT LEFT 0": "$1\r\na\r\n", "BRPOPLPUSH l to 0": "$1\r\nb\r\n",
		"BZPOPMIN z 0": exectest.Frame("*", "z", "a", "1"), "BZPOPMAX z 0": exectest.Frame("*", "z", "b", "2"),
	} {
		exectest.Expect(t, b, s, "FLUSHALL", "+OK")
		if got := call(line); got != "$-1\r\n" {
			t.Errorf("%s without elements: %q", line, got)
		}
		exectest.Expect(t, b, s, "RPUSH l a b", ":2", "ZADD z 1 a 2 b", ":2")
		if got := call(line); got != want {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
	b.Node.SetReplicaAcks(1, 0)
	for line, want := range map[string]string{"WAIT 5 0": ":1\r\n", "WAIT x 0": "-ERR value is not an integer", "WAITAOF 0 5 0": "*2\r\n"} {
		if got := call(line); !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
	exectest.Expect(t, b, s, "EVAL_RO redis.call('blpop','l',0) 1 l", "-ERR Write commands are not allowed")
}
