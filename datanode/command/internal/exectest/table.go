package exectest

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// Leaf is a command or subcommand that can be called. Words is its name, without arguments.
type Leaf struct {
	Words []string
	Spec  family.Spec
}

func (l Leaf) String() string { return strings.Join(l.Words, " ") }

// Lines returns random command lines for l, with its minimum number of arguments and up to three more.
func (l Leaf) Lines(t *testing.T, rng *rand.Rand) (list [][]string) {
	arity := l.Spec.Arity
	least := max(arity, -arity) - len(l.Words)
	for extra := range 4 {
		if arity > 0 && extra > 0 {
			break
		}
		n := least + extra
		for range sizetest.Pick(t, 1, 12) {
			line := slices.Clone(l.Words)
			for i := range n {
				w := filler[rng.IntN(len(filler))]
				if i == 0 && rng.IntN(3) > 0 {
					w = filler[rng.IntN(7)] // most begin with a key
				}
				line = append(line, w)
			}
			if at := l.Time(len(line)); at > 0 && at < len(line) {
				line[at] = "0.001"
				if !strings.HasPrefix(l.String(), "b") && l.String() != "debug sleep" {
					line[at] = "1"
				}
			}
			list = append(list, line)
		}
	}
	return list
}

// Time returns the index of the timeout or duration argument in a command line of n words, or 0 if the command has none.
func (l Leaf) Time(n int) int {
	switch l.String() {
	case "blpop", "brpop", "bzpopmin", "bzpopmax":
		return n - 1
	case "blmpop", "bzmpop":
		return 1
	case "blmove":
		return 5
	case "brpoplpush":
		return 3
	case "wait", "client pause", "debug sleep":
		return 2
	case "waitaof":
		return 3
	}
	return 0
}

// Leaves returns every command and subcommand of the table.
func Leaves() (list []Leaf) {
	for _, s := range command.All() {
		if s.Run != nil {
			list = append(list, Leaf{[]string{s.Name}, s})
		}
		for _, sub := range s.Subs {
			list = append(list, Leaf{[]string{s.Name, sub.Name}, sub})
		}
	}
	return list
}

// filler has arguments that make many random command lines valid, and many more almost valid.
var filler = strings.Fields("k:string k:hash k:zset k:list k:number absent hidden 0 1 2 -1 3 100 1.5 (1 [a + - * k* b " +
	"field GET MATCH COUNT WITHSCORES NX XX EX PX KEEPTTL BYSCORE BYLEX REV LIMIT REPLACE DB ASYNC AGGREGATE SUM " +
	"LEFT RIGHT BEFORE RANK MAXLEN on off yes id type normal addr all __namespace t-b-rw fields withvalues incr gt")

// EveryCommand yields the COMMAND INFO of redis-server and of Atoll for each command and subcommand that both have.
func EveryCommand(t *testing.T, redis, atoll compare.Conn, yield func(name string, want, got []compare.Value)) {
	t.Helper()
	compared := 0
	var look func(compare.Value)
	look = func(want compare.Value) {
		name := want.List[0].Text
		got := Answer(t, atoll, "COMMAND", "INFO", name).List[0]
		if got.Kind == '_' {
			return // Atoll doesn't have the command
		}
		compared++
		yield(name, want.List, got.List)
		for _, sub := range want.List[9].List {
			look(sub)
		}
	}
	for _, c := range Answer(t, redis, "COMMAND").List {
		look(c)
	}
	if compared < 250 {
		t.Errorf("%d commands were compared", compared)
	}
}

// ScriptableSince72 lists the commands that scripts may call in Redis 7.2 but not in 7.0.
var ScriptableSince72 = []string{"blpop", "brpop", "blmove", "brpoplpush", "bzpopmin", "bzpopmax", "wait"}
