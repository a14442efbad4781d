package oracle

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"pgregory.net/rapid"
)

// TestDumpsAreCompatibleWithRedis: each server restores the other's dumps of keys that random commands have built.
func TestDumpsAreCompatibleWithRedis(t *testing.T) {
	setChecks(t, 3, 20)
	families := []func(*rapid.T) []step{stringStep, hllAmongOthers, hashStep, setStep, zsetStep, zrangeStep, listStep, geoStep, bigStep, bigStep, streamStep}
	for _, l := range []datatype.Limits{datatype.LimitsOf(4, 90), datatype.DefaultLimits} {
		options := []string{"--sanitize-dump-payload", "yes"}
		if l == datatype.DefaultLimits {
			options = append(options, oneNode...)
		} else {
			families = families[:len(families)-1] // no streamStep: Redis trims by node, and bigStep makes many nodes
		}
		o := &oracle{redis: compare.Redis(t, options...)(), atoll: exectest.NewMemoryServer(t, l), proto: 2}
		defer func() { t.Logf("%d commands without a difference", o.commands) }()
		rapid.Check(t, func(t *rapid.T) {
			o.check(t, rapid.SampledFrom(families).Draw(t, "family"))
			keys := o.compare(t, []step{{[]string{"KEYS", "*"}, unordered(1)}})[0]
			for _, k := range keys.List {
				o.roundTripDump(t, k.Text, "copy of "+k.Text)
			}
			o.compareDatabases(t)
		})
	}
}

// dumpStep draws RESTORE commands with valid and corrupt dumps of every encoding.
func dumpStep(t *rapid.T) []step {
	k := key(t)
	switch one(t, "command", "RESTORE", "RESTORE", "RESTORE", "DUMP", "new", "DEL") {
	case "DUMP": // the bytes may differ
		return []step{{[]string{"DUMP", k}, shape}}
	case "new":
		return newKey(t, k)
	case "DEL":
		return []step{exact("DEL", k)}
	}
	dump := rapid.SampledFrom(restorable).Draw(t, "dump").Dump
	args := []string{"RESTORE", k, one(t, "ttl", "0", "0", "0", "100000", "500000", "1", "-1", "x"), dump}
	if rapid.IntRange(0, 3).Draw(t, "absolute") == 0 {
		args[2] = absoluteMillis(t)
		args = append(args, "ABSTTL")
	}
	args = maybe(t, 2, args, "REPLACE")
	args = maybe(t, 4, args, one(t, "use", "IDLETIME", "FREQ"), one(t, "often", "0", "5", "255", "256", "-1", "x"))
	args = maybe(t, 8, args, one(t, "word", "IDLETIME", "FREQ", "x", "replace"))
	if args[2] == "1" { // a TTL of 1 ms might expire on only one server
		args[2] = "0"
	}
	return []step{exact(args...)}
}

// restorable omits the corrupt stream dumps, most of which Redis accepts and then crashes on, and the dumps in strictly.
var restorable = slices.DeleteFunc(append(exectest.OlderDumps(), exectest.StreamDumps()...), func(d exectest.OlderDump) bool {
	return strictly[d.Name] || !d.Whole && strings.HasPrefix(d.Name, "stream")
})

// roundTripDump restores each server's dump of a key into the other.
func (o *oracle) roundTripDump(t interface{ Fatal(...any) }, key, to string) {
	dump := func(c compare.Conn) string {
		replies, err := c.Do([]string{"DUMP", key})
		if err != nil || replies[0].Kind != '$' {
			t.Fatal("dump ", key, replies, err)
		}
		return replies[0].Text
	}
	ours, theirs := dump(o.atoll), dump(o.redis)
	for _, way := range []struct {
		into    compare.Conn
		payload string
	}{{o.redis, ours}, {o.atoll, theirs}} {
		replies, err := way.into.Do([]string{"RESTORE", to, "0", way.payload, "REPLACE"})
		if err != nil || replies[0].Text != "OK" {
			t.Fatal("restore ", fmt.Sprintf("%q into %T: %q", key, way.into, way.payload), replies, err)
		}
	}
	o.commands += 4
}

// bigStep builds values around and beyond the size limits of each dump encoding.
func bigStep(t *rapid.T) []step {
	n := rapid.SampledFrom([]int{1, 2, 127, 128, 129, 511, 512, 513, 2000}).Draw(t, "members")
	text := func(i int) string {
		switch i % 5 {
		case 0:
			return fmt.Sprint(i)
		case 1:
			return fmt.Sprint(-i * i * i * 1000)
		case 2:
			return strings.Repeat("x", i%70) + fmt.Sprint(i)
		}
		return fmt.Sprintf("member %d\x00\xff", i)
	}
	odd := one(t, "odd", "-1", strings.Repeat("a", 63), strings.Repeat("b", 64), strings.Repeat("c", 65), strings.Repeat("de", 2048), strings.Repeat("fgh", 3000), strings.Repeat("z", 70_000), "9223372036854775807")
	var args []string
	switch one(t, "type", "string", "list", "set", "numbers", "hash", "zset", "stream", "stream") {
	case "string":
		return []step{exact("SET", "a", strings.Repeat(odd, rapid.IntRange(1, 3).Draw(t, "times")))}
	case "list":
		args = []string{"RPUSH", "b"}
		for i := range n {
			args = append(args, text(i))
		}
		return []step{exact("DEL", "b"), exact(append(args, odd)...)}
	case "set":
		args = []string{"SADD", "c", odd}
		for i := range n {
			args = append(args, text(i))
		}
		return []step{exact("DEL", "c"), exact(args...)}
	case "numbers":
		factor := rapid.SampledFrom([]int{1, 100, 100_000, 1 << 40}).Draw(t, "factor")
		args = []string{"SADD", "numbers"}
		for i := range n {
			args = append(args, fmt.Sprint((i-n/2)*factor))
		}
		return []step{exact("DEL", "numbers"), exact(args...)}
	case "hash":
		args = []string{"HSET", "d", odd, "1", "f", odd}
		for i := range n {
			args = append(args, text(i), text(i+1))
		}
		return []step{exact("DEL", "d"), exact(args...)}
	case "stream":
		return bigStream(t, n, text, odd)
	}
	args = []string{"ZADD", "z", "-0.1", odd, "inf", "x", "1e300", "y", "-inf", "\x00", "1e17", "big"}
	for i := range n {
		args = append(args, fmt.Sprint(i%7), text(i))
	}
	return []step{exact("DEL", "z"), exact(args...)}
}

// bigStream builds a stream with many nodes, deleted entries, and groups with many pending entries.
func bigStream(t *rapid.T, n int, text func(int) string, odd string) []step {
	steps := []step{exact("DEL", "e")}
	other := rapid.IntRange(1, 50).Draw(t, "other fields")
	for i := range n {
		args := []string{"XADD", "e", fmt.Sprintf("%d-%d", 1+i/3, i%5+i%3*5), "f", text(i), "7", odd[:min(len(odd), 8000/n)]}
		if i%other == 0 {
			args = append(args, text(i), "")
		}
		steps = append(steps, exact(args...))
	}
	deleted := []string{"XDEL", "e"}
	for i := range n {
		if rapid.IntRange(0, 3).Draw(t, "delete") == 0 {
			deleted = append(deleted, steps[1+i].args[2])
		}
	}
	if len(deleted) > 2 {
		steps = append(steps, exact(deleted...))
	}
	for _, g := range []string{"12", "", strings.Repeat("group ", 20)}[:rapid.IntRange(0, 3).Draw(t, "groups")] {
		steps = append(steps, exact("XGROUP", "CREATE", "e", g, one(t, "from", "0", "$", "5-0")))
		for _, c := range []string{"12", "", strings.Repeat("consumer ", 20)} {
			steps = append(steps, exact("XGROUP", "CREATECONSUMER", "e", g, c), exact("XREADGROUP", "GROUP", g, c, "COUNT", one(t, "count", "1", "30", "500"), "STREAMS", "e", ">"))
		}
	}
	return steps
}

// TestRestoreAsRedis: both servers restore the encodings of older Redis versions to the same values, and refuse the same corrupt dumps.
func TestRestoreAsRedis(t *testing.T) {
	dial := compare.Redis(t, "--sanitize-dump-payload", "yes")
	o := &oracle{redis: dial(), atoll: exectest.NewMemoryServer(t, datatype.DefaultLimits), proto: 2}
	for _, c := range append(exectest.OlderDumps(), exectest.StreamDumps()...) {
		t.Run(c.Name, func(t *testing.T) {
			var answers [2]string
			for i, conn := range []compare.Conn{o.redis, o.atoll} {
				replies, err := conn.Do([]string{"DEL", "k"}, []string{"RESTORE", "k", "0", c.Dump}, []string{"TYPE", "k"})
				if err != nil {
					t.Fatal(err)
				}
				read := map[string][]string{"string": {"GET", "k"}, "list": {"LRANGE", "k", "0", "-1"}, "set": {"SMEMBERS", "k"}, "hash": {"HGETALL", "k"}, "zset": {"ZRANGE", "k", "0", "-1", "WITHSCORES"}, "stream": {"XINFO", "STREAM", "k", "FULL"}, "none": {"GET", "k"}}[replies[2].Text]
				content, err := conn.Do(read)
				if err != nil {
					t.Fatal(err)
				}
				group := map[string]int{"HGETALL": 2, "SMEMBERS": 1}[read[0]]
				if group > 0 {
					content[0] = content[0].Sorted(group)
				}
				answers[i] = fmt.Sprint(replies[1:], without(content[0], notCompared))
			}
			if answers[0] != answers[1] && !strictly[c.Name] {
				t.Errorf("redis: %s\natoll: %s", answers[0], answers[1])
			}
			if strings.Contains(answers[1], "ERR") == c.Whole {
				t.Errorf("%s", answers[1])
			}
		})
	}
}

// strictly names the dumps that Redis accepts but restores to broken values, so the servers aren't compared on them.
var strictly = map[string]bool{"cut string": true, "twice in a hash": true, "empty stream of Redis 5": true,
	"stream that ends before its last entry": true, "stream whose entry has no fields": true, "stream that has fewer entries": true}
