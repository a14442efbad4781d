package oracle

import (
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// TestEveryCommandInAScript calls every command that both servers have from a script, with up to four arguments. Both must refuse the same
// commands, and report the same errors for the others.
func TestEveryCommandInAScript(t *testing.T) {
	sizetest.MediumOrLong(t)
	redis, atoll := compare.Redis(t)(), exectest.NewMemoryServer(t, datatype.DefaultLimits)
	const source = "local r=redis.pcall(unpack(ARGV)) return type(r)=='table' and r.err or 'fine'"
	called := 0
	try := func(words []string) {
		var texts [2]string
		for i, c := range []compare.Conn{redis, atoll} {
			replies, err := c.Do([]string{"FLUSHALL"}, slices.Concat([]string{"EVAL", source, "0"}, words))
			if err != nil {
				t.Fatalf("%q: %v", words, err)
			}
			texts[i] = replies[1].Text
		}
		// Atoll requires an admin token for commands that inspect the node.
		refused := strings.HasPrefix(texts[1], "ERR ACL failure in script: admin permission required")
		if called++; !strings.EqualFold(texts[0], texts[1]) && !refused {
			t.Errorf("%q\nredis: %s\natoll: %s", words, texts[0], texts[1])
		}
	}
	var walk func(prefix []string, specs []family.Spec)
	walk = func(prefix []string, specs []family.Spec) {
		for i := range specs {
			name := append(slices.Clone(prefix), specs[i].Name)
			known, err := redis.Do([]string{"COMMAND", "INFO", strings.Join(name, "|")})
			if err != nil {
				t.Fatal(err)
			}
			if len(known[0].List[0].List) == 0 || slices.Contains(exectest.ScriptableSince72, specs[i].Name) {
				continue
			}
			args := []string{"x", "1", "y", "2"}
			switch specs[i].Name {
			case "bitcount", "bitpos", "zrank", "zrevrank":
				args = args[:1] // Redis 7.2 parses the other arguments differently
			case "hsetnx", "xlen":
				args = args[:-specs[i].Arity-1] // Further arguments are those of Kvrocks, which TestKvrocksOracle compares.
			case "cluster", // refused as in a Redis without cluster support
				"replicaof", "slaveof", "migrate", "failover", "shutdown", "debug":
				args = nil // without arguments, so that the others can't disturb the server
			}
			for n := range len(args) + 1 {
				try(slices.Concat(name, args[:n]))
			}
			walk(name, specs[i].Subs)
		}
	}
	walk(nil, command.All())
	if called < 1000 {
		t.Errorf("only %d calls", called)
	}
}
