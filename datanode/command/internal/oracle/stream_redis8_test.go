package oracle

import (
	"fmt"
	"slices"
	"strconv"
	"testing"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"pgregory.net/rapid"
)

// TestOracleOfRedis8Streams mixes the stream commands of Redis 8 with the older ones, and compares lag and entries-read too.
func TestOracleOfRedis8Streams(t *testing.T) {
	dial := exectest.Redis8(t, oneNode...)
	setChecks(t, 5, 4)
	for _, proto := range []int{2, 3} {
		t.Run(fmt.Sprint("resp", proto), func(t *testing.T) {
			o := &oracle{redis: dial(), atoll: exectest.NewMemoryServer(t, datatype.DefaultLimits), proto: proto}
			rapid.Check(t, func(t *rapid.T) { o.check(t, stream8Step) })
			t.Logf("%d commands without a difference", o.commands)
		})
	}
}

func stream8Step(t *rapid.T) []step {
	k, g := one(t, "stream", "a", "a", "a", "a", "b"), one(t, "group", "g1", "g1", "g2", "g3")
	policy := func(args []string) []string {
		args = append(args, one(t, "policy", "KEEPREF", "DELREF", "delref", "ACKED", "ACKED"))
		return maybe(t, 30, args, "ACKED")
	}
	var steps []step
	switch one(t, "command", "fill", "fill", "read", "read", "XDELEX", "XACKDEL", "XACKDEL", "XTRIM", "XADD", "CLAIM", "older", "older") {
	case "fill":
		steps = append(steps, exact("XGROUP", "CREATE", k, g, "0", "MKSTREAM"))
		for ms := range 12 {
			if rapid.IntRange(0, 2).Draw(t, "adds") == 0 && len(steps) < 5 {
				steps = append(steps, exact("XADD", k, fmt.Sprint(ms, "-*"), "f", "v"), exact("XADD", k, fmt.Sprint(ms, "-*"), "f", "w"))
			}
		}
	case "read":
		steps = append(steps, exact(append(maybe(t, 3, []string{"XREADGROUP", "GROUP", g, consumer(t), "COUNT", one(t, "count", "1", "3", "0")}, "NOACK"), "STREAMS", k, ">")...))
	case "XDELEX":
		steps = append(steps, exact(idBlock(t, policy([]string{"XDELEX", k}))...))
	case "XACKDEL":
		steps = append(steps, exact(idBlock(t, policy([]string{"XACKDEL", k, g}))...))
	case "XTRIM":
		steps = append(steps, exact(policy(trimming(t, []string{"XTRIM", k}))...))
	case "XADD":
		steps = append(steps, exact(append(trimming(t, policy([]string{"XADD", k})), streamID(t), "f", "v")...))
	case "CLAIM":
		steps = claimSteps(t, k, g)
	default:
		// SCAN with TYPE counts keyspace hits in Redis 7.0, and none in Redis 8.
		steps = slices.DeleteFunc(streamStep(t), func(s step) bool { return s.args[0] == "SCAN" })
	}
	return append(steps, step{[]string{"XINFO", "STREAM", k, "FULL", "COUNT", "0"}, func(a, b compare.Value) bool {
		return alike(without(a, notInAtoll), without(b, notInAtoll))
	}})
}

// idBlock appends IDS with its count and ids, which are seldom wrong.
func idBlock(t *rapid.T, args []string) []string {
	n := rapid.IntRange(1, 8).Draw(t, "ids")
	count := strconv.Itoa(n)
	if rapid.IntRange(0, 19).Draw(t, "odd count") == 7 {
		count = one(t, "count", "0", "-1", "x", "1", "9")
	}
	args = append(args, "IDS", count)
	for range n {
		args = append(args, fmt.Sprint(rapid.IntRange(0, 12).Draw(t, "ms"), "-", rapid.IntRange(0, 2).Draw(t, "seq")))
	}
	return maybe(t, 30, args, one(t, "word", "x", "IDS", "DELREF", streamID(t)))
}

// claimSteps makes some entries idle and claims them. Their delivery times differ, because Redis orders equal times by the order of the
// deliveries, and Atoll by id. The first step claims the idle entries that earlier steps have left, whose times may be equal.
func claimSteps(t *rapid.T, k, g string) []step {
	read := func(options ...string) []string {
		return slices.Concat([]string{"XREADGROUP", "GROUP", g, consumer(t)}, options, []string{"STREAMS", k, one(t, "after", ">", ">", ">", ">", "0")})
	}
	inAnyOrder := func(a, b compare.Value) bool { return alike(sortedEntries(a), sortedEntries(b)) }
	steps := []step{{[]string{"XREADGROUP", "GROUP", g, "c1", "CLAIM", "500000", "STREAMS", k, ">"}, inAnyOrder}}
	for _, at := range rapid.Permutation([]string{"10000", "20000", "30000", "40000"}).Draw(t, "times") {
		steps = append(steps, exact("XCLAIM", k, g, consumer(t), "0", streamID(t), "TIME", at, "FORCE", "JUSTID"))
	}
	options := maybe(t, 4, []string{"CLAIM", one(t, "min idle", "500000", "500000", "500000", "99999999999999", "-1", "x"), "COUNT", bigCount(t)}, "NOACK")
	return append(steps, step{read(options...), alike})
}

// sortedEntries sorts the entries in a reply of XREADGROUP for one stream.
func sortedEntries(v compare.Value) compare.Value {
	switch {
	case len(v.List) == 0:
		return v
	case v.Kind == '*':
		v = v.List[0]
	}
	return v.List[1].Sorted(1)
}
