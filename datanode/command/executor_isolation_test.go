package command_test

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// TestRepliesDontDependOnNeighbours sends every command to two nodes with the same clock. On one of them another tenant is busy. A reply that
// differs shows a counter that namespaces share.
func TestRepliesDontDependOnNeighbours(t *testing.T) {
	// These fields are random, or depend on real time.
	ids := regexp.MustCompile(`\b(id|age|idle)=-?\d+|^\$\d+|uptime_in_\w+:\d+|rdb_last_save_time:\d+|expired_\w+:\d+|FULLRESYNC \w+`)
	commands := sizetest.Sample(t, 60, exectest.Leaves())
	var replies [2][]string
	for world := range replies {
		var step atomic.Int64
		now := func() time.Time { return time.Unix(1_800_000_000+step.Load(), 0) }
		b := commandtest.NewClocked(t, now)
		b.Env.Clock, b.Env.Elapsed = now, func() time.Duration { return 0 }
		everythingIsSlow(t, b)
		neighbour, rng := b.Session(t, commandtest.BWriteSecret), rand.New(rand.NewPCG(3, 3))
		for i, l := range commands {
			if l.Spec.Scope == family.ScopeAdmin || slices.Contains(unrepeatable, l.String()) {
				continue
			}
			if world == 1 {
				fill(t, b, neighbour, "busy")
				b.Pipeline(t, neighbour, []string{"EVAL", fmt.Sprint("return ", i), "0"}, []string{"SCAN", "0", "COUNT", "1"}, []string{"PUBLISH", "c", "m"}, []string{"NOSUCH"})
				b.Session(t, commandtest.BWriteSecret)
			}
			s := b.Session(t, commandtest.AWriteSecret)
			fill(t, b, s, "own")
			step.Add(1)
			lines := l.Lines(t, rng)
			lines = slices.Concat([][]string{{"FLUSHALL"}, {"UNFLUSH"}, {"MEMORY", "USAGE", "k:hash"}}, lines[:min(len(lines), 6)], [][]string{{"SLOWLOG", "GET", "1"}})
			if l.String() == "info" {
				lines = append(lines, []string{"INFO", "everything"})
			}
			for _, line := range lines {
				replies[world] = append(replies[world], fmt.Sprintf("%q: %s", line, ids.ReplaceAllString(b.Do(t, s, line...), "")))
			}
			b.Registry.Remove(s)
		}
	}
	differing := 0
	for i, idle := range replies[0] {
		if busy := replies[1][i]; idle != busy && differing < 10 {
			differing++
			a, b := strings.Split(idle, "\n"), strings.Split(busy, "\n")
			at := 0
			for at < min(len(a), len(b))-1 && a[at] == b[at] {
				at++
			}
			t.Errorf("%s has %q beside an idle tenant, and %q beside a busy one", a[0], a[at], b[at])
		}
	}
}

// unrepeatable lists commands that reply at random, return a connection ID (which is a timestamp), or would wait on the frozen clock.
// UNFLUSH is listed because every step calls it anyway.
var unrepeatable = []string{
	"randomkey", "srandmember", "spop", "hrandfield", "zrandmember", "scan", "hscan", "sscan", "zscan", "acl genpass", "changes head",
	"client id", "hello", "lastsave", "client pause", "wait", "waitaof", "monitor", "unflush",
}

// Indexes and documents take their numbers from a counter that namespaces share, so the size of an index must not depend on them.
func TestIndexSizeDoesntDependOnNeighbours(t *testing.T) {
	var sizes [2]string
	for world := range sizes {
		b := commandtest.NewFrozen(t)
		s, neighbour := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.BWriteSecret)
		for range 50 * world {
			fillWithIndexes(t, b, neighbour, "busy")
		}
		fillWithIndexes(t, b, s, "own")
		sizes[world] = fmt.Sprint(b.Node.Data.Usage(commandtest.AID).Bytes, b.Do(t, s, "FT.INFO", "k:hash"))
	}
	if sizes[0] != sizes[1] {
		t.Errorf("got %q beside an idle tenant, and %q beside a busy one", sizes[0], sizes[1])
	}
}

// A flush's number is its timestamp. A later flush has a higher number, even within the same millisecond.
func TestFlushNumbers(t *testing.T) {
	now := time.UnixMilli(1_800_000_000_000)
	b := commandtest.NewClocked(t, func() time.Time { return now })
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "SET a 1", "+OK", "SELECT 1", "+OK", "SET b 1", "+OK", "MULTI", "+OK", "FLUSHDB", "+QUEUED", "SELECT 0", "+QUEUED", "FLUSHDB", "+QUEUED", "EXEC", "*3",
		"UNFLUSH 1800000000001", "*4\r\n:1800000000001\r\n", "GET a", "$1", "FLUSHDB", "+OK", "UNFLUSH 1800000000001", "-ERR no flush",
		"UNFLUSH", "*4\r\n:1800000000002\r\n", "UNFLUSH", "*4\r\n:1800000000000\r\n")
}
