package family_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"pgregory.net/rapid"
)

// A scan returns every element that exists from its start to its end, whatever changes between its steps. It returns each such element
// exactly once.
func TestScanReturnsWhatStays(t *testing.T) {
	c := exectest.NewMemoryServer(t, datatype.LimitsOf(8, 200))
	for _, kind := range []string{"SCAN", "HSCAN", "ZSCAN"} {
		t.Run(kind, func(t *testing.T) {
			rapid.Check(t, func(t *rapid.T) { checkScan(t, c, kind) })
		})
	}
}

func checkScan(t *rapid.T, c compare.Conn, kind string) {
	add := func(name string) {
		switch kind {
		case "SCAN":
			exectest.Ask(t, c, "SET", name, "v")
		case "HSCAN":
			exectest.Ask(t, c, "HSET", "k", name, "v")
		default:
			exectest.Ask(t, c, "ZADD", "k", strconv.Itoa(rapid.IntRange(0, 5).Draw(t, "score")), name)
		}
	}
	remove := func(name string) {
		switch kind {
		case "SCAN":
			exectest.Ask(t, c, "DEL", name)
		case "HSCAN":
			exectest.Ask(t, c, "HDEL", "k", name)
		default:
			exectest.Ask(t, c, "ZREM", "k", name)
		}
	}
	exectest.Ask(t, c, "FLUSHALL")
	add(strings.Repeat("l", 65)) // A collection without a long member would be returned in one call.
	var stay []string
	for i := range rapid.IntRange(1, 25).Draw(t, "stay") {
		stay = append(stay, fmt.Sprintf("s%02d", i*rapid.IntRange(1, 3).Draw(t, "gap")))
		add(stay[i])
	}
	churn := func() {
		for range rapid.IntRange(0, 4).Draw(t, "changes") {
			name := fmt.Sprintf("s%02dx", rapid.IntRange(0, 60).Draw(t, "name"))
			if rapid.Bool().Draw(t, "add") {
				add(name)
			} else {
				remove(name)
			}
		}
		if kind == "ZSCAN" { // change the score of a member that stays
			add(rapid.SampledFrom(stay).Draw(t, "moved"))
		}
	}
	seen := map[string]int{}
	count := strconv.Itoa(rapid.IntRange(1, 8).Draw(t, "count"))
	for cursor, steps := "0", 0; ; steps++ {
		churn()
		args := []string{kind, "k", cursor, "COUNT", count, "MATCH", "s*"}
		if kind == "SCAN" {
			args = slices.Delete(args, 1, 2)
		}
		reply := exectest.Ask(t, c, args...)
		each := 2
		if kind == "SCAN" {
			each = 1
		}
		for i := 0; i < len(reply.List[1].List); i += each {
			seen[reply.List[1].List[i].Text]++
		}
		if cursor = reply.List[0].Text; cursor == "0" {
			break
		}
		if steps > 1000 {
			t.Fatalf("the scan has no end")
		}
	}
	for _, name := range stay {
		if seen[name] != 1 {
			t.Fatalf("%s was returned %d times", name, seen[name])
		}
	}
}

// A pattern with a literal prefix becomes a range scan, which doesn't visit other keys.
func TestScanMatchIsARange(t *testing.T) {
	c := exectest.NewMemoryServer(t, datatype.DefaultLimits)
	for i := range 200 {
		exectest.Ask(t, c, "SET", fmt.Sprint("other", i), "v")
	}
	for i := range 15 {
		exectest.Ask(t, c, "SET", fmt.Sprint("some:", i, ":x"), "v")
	}
	first := exectest.Ask(t, c, "SCAN", "0", "MATCH", "some:*:x")
	second := exectest.Ask(t, c, "SCAN", first.List[0].Text, "MATCH", "some:*:x")
	if len(first.List[1].List) != 10 || len(second.List[1].List) != 5 || second.List[0].Text != "0" {
		t.Errorf("first %v\nsecond %v", first, second)
	}
}

func TestScanCursors(t *testing.T) {
	b := commandtest.New(t)
	fill := func(secret string) *exectest.MemoryServer {
		m := &exectest.MemoryServer{TB: t, Bench: b, Session: b.Session(t, secret)}
		for i := range 30 {
			exectest.Ask(t, m, "SET", fmt.Sprintf("key%02d", i), "v")
			exectest.Ask(t, m, "HSET", "big", fmt.Sprint("field", i), "0123456789012345678901234567890123456789012345678901234567890123456789")
		}
		return m
	}
	a, other := fill(commandtest.AWriteSecret), fill(commandtest.BWriteSecret)
	cursor := exectest.Ask(t, a, "SCAN", "0", "COUNT", "3").List[0].Text
	if n, err := strconv.ParseUint(cursor, 10, 64); err != nil || n >= 1<<53 {
		t.Fatalf("cursor %s: %v", cursor, err)
	}
	want := exectest.Ask(t, a, "SCAN", cursor, "COUNT", "3").List[1]
	if again := exectest.Ask(t, a, "SCAN", cursor, "COUNT", "3").List[1]; !exectest.EqualValues(want, again) {
		t.Errorf("a repeated call answers %v after %v", again, want)
	}
	inHash := exectest.Ask(t, a, "HSCAN", "big", "0", "COUNT", "3").List[0].Text
	invalid := func(m *exectest.MemoryServer, words ...string) {
		t.Helper()
		replies, err := m.Do(words)
		if err != nil || replies[0].Text != "ERR invalid cursor" {
			t.Errorf("%q: %v, %v", words, replies, err)
		}
	}
	invalid(other, "SCAN", cursor)
	invalid(a, "SCAN", inHash)
	invalid(a, "HSCAN", "big", cursor)
	invalid(a, "SCAN", "123456789")
	invalid(a, "SCAN", "-1")
	exectest.Ask(t, a, "SELECT", "1")
	invalid(a, "SCAN", cursor)
	exectest.Ask(t, a, "SELECT", "0")
	exectest.Ask(t, a, "HSCAN", "big", inHash)

	// The cursors of abandoned scans evict only each other, and only within their namespace.
	safe := exectest.Ask(t, other, "SCAN", "0", "COUNT", "3").List[0].Text
	old := exectest.Ask(t, a, "SCAN", "0", "COUNT", "3").List[0].Text
	for range 1100 {
		exectest.Ask(t, a, "SCAN", "0", "COUNT", "3")
	}
	invalid(a, "SCAN", old)
	exectest.Ask(t, other, "SCAN", safe)

	// The cursor of an unfinished scan survives any number of finished scans.
	slow := exectest.Ask(t, a, "SCAN", "0", "COUNT", "3").List[0].Text
	for range 400 {
		for c := "0"; ; {
			if c = exectest.Ask(t, a, "SCAN", c, "COUNT", "10").List[0].Text; c == "0" {
				break
			}
		}
	}
	exectest.Ask(t, a, "SCAN", slow)
}

// HRANDFIELD and ZRANDMEMBER return existing elements, distinct ones for a positive count, and eventually every element.
func TestRandomElements(t *testing.T) {
	for _, limits := range []datatype.Limits{datatype.DefaultLimits, datatype.LimitsOf(3, 50)} {
		c := exectest.NewMemoryServer(t, limits)
		c.Bench.Env.Data.Random = rand.New(rand.NewPCG(1, 2)).Int64N
		for i := range 10 {
			exectest.Ask(t, c, "HSET", "h", fmt.Sprint("f", i), fmt.Sprint("v", i))
			exectest.Ask(t, c, "ZADD", "z", fmt.Sprint(i), fmt.Sprint("m", i))
		}
		for _, q := range []struct{ name, key, with, first, second string }{{"HRANDFIELD", "h", "WITHVALUES", "f", "v"}, {"ZRANDMEMBER", "z", "WITHSCORES", "m", ""}} {
			seen := map[string]int{}
			for round := range 300 {
				seen[exectest.Ask(t, c, q.name, q.key).Text]++
				for _, count := range []int{1, 4, 10, 50, -3, -2000} {
					if count < -100 && round >= sizetest.Pick(t, 3, 300) {
						continue
					}
					reply := exectest.Ask(t, c, q.name, q.key, strconv.Itoa(count), q.with).List
					want := min(count, 10)
					if count < 0 {
						want = -count
					}
					if len(reply) != 2*want {
						t.Fatalf("%s %d answers %d words", q.name, count, len(reply))
					}
					different := map[string]bool{}
					for i := 0; i < len(reply); i += 2 {
						name, value := reply[i].Text, reply[i+1].Text
						different[name] = true
						if name[:1] != q.first || value != q.second+name[1:] {
							t.Fatalf("%s %d answers %s with %s", q.name, count, name, value)
						}
					}
					if count > 0 && len(different) != want {
						t.Fatalf("%s %d repeats itself", q.name, count)
					}
				}
			}
			for name, n := range seen {
				if len(seen) != 10 || n < 5 {
					t.Errorf("%s answers %s %d times of 300, %d different ones", q.name, name, n, len(seen))
				}
			}
		}
	}
}

// A count too large for any reply closes the connection at its output limit, without building the whole reply first.
func TestRandomCountIsBounded(t *testing.T) {
	b := commandtest.New(t)
	s := b.Registry.Open(command.Peer{Remote: "192.0.2.1:1", Local: "192.0.2.2:6379"}, 1<<20, time.Now(), nil)
	defer b.Registry.Remove(s)
	b.Do(t, s, "AUTH", commandtest.AWriteSecret)
	b.Do(t, s, "HSET", "h", "f", "v")
	b.Do(t, s, "HRANDFIELD", "h", "-4000000000000000000", "WITHVALUES")
	if closing, _ := s.Closing(); !closing {
		t.Error("the session goes on")
	}
}

// A crafted pattern can cost its full length for each byte of a name. Matching is bounded, so that other clients don't have to wait.
func TestPatternsAreBounded(t *testing.T) {
	sizetest.MediumOrLong(t)
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	long, bad := strings.Repeat("a", 60_000), "*["+strings.Repeat("b", 1<<20)
	b.Do(t, s, "SET", long, "1")
	b.Do(t, s, "HSET", "h", long, "1")
	listener := b.Session(t, commandtest.AWriteSecret)
	b.Do(t, listener, "SUBSCRIBE", long[:4096])
	for _, words := range [][]string{
		{"KEYS", bad}, {"SCAN", "0", "MATCH", bad}, {"HSCAN", "h", "0", "MATCH", bad}, {"PUBSUB", "CHANNELS", bad},
		{"CONFIG", "GET", bad}, {"CONFIG", "GET", "maxclients", bad}, {"COMMAND", "LIST", "FILTERBY", "PATTERN", bad},
	} {
		if got := b.Do(t, s, words...); !strings.HasPrefix(got, "-LIMIT pattern") {
			t.Errorf("%s answered %.100q", words[0], got)
		}
	}
	if got := b.Do(t, s, "KEYS", "*"+strings.Repeat("a", 60)+"*"); !strings.HasPrefix(got, "*1") {
		t.Errorf("an ordinary pattern answered %.100q", got)
	}
}

// A pattern that would make a naive matcher backtrack exponentially costs no more than a harmless one.
func TestKeysIsBounded(t *testing.T) {
	c := exectest.NewMemoryServer(t, datatype.DefaultLimits)
	name, pattern := slices.Repeat([]byte("a"), 500), slices.Repeat([]byte("a*"), 500)
	exectest.Ask(t, c, "SET", string(name), "v")
	if got := exectest.Ask(t, c, "KEYS", string(pattern)+"b"); len(got.List) != 0 {
		t.Error(got)
	}
}

// A scan step continues past names that are too long to store in a cursor, so cursors stay small.
func TestScanOfLongNames(t *testing.T) {
	c := exectest.NewMemoryServer(t, datatype.LimitsOf(1, 40))
	long := strings.Repeat("n", 300<<10)
	exectest.Ask(t, c, "MSET", "a"+long, "", "b"+long, "", "c", "", "d", "")
	reply := exectest.Ask(t, c, "SCAN", "0", "COUNT", "1")
	if n := len(reply.List[1].List); n != 3 {
		t.Errorf("the first step found %d keys", n)
	}
	if rest := exectest.Ask(t, c, "SCAN", reply.List[0].Text).List[1]; len(rest.List) != 1 || rest.List[0].Text != "d" {
		t.Errorf("the second step found %v", rest)
	}
}

// TestPicksAmongOwnRows: in a set that the same transaction has created, picking a few random members isn't much slower than picking half
// of them, which takes a single pass.
func TestPicksAmongOwnRows(t *testing.T) {
	sizetest.LongOnly(t)
	const members = 60_000
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	add := []string{"SADD", "k"}
	for i := range members {
		add = append(add, fmt.Sprint("member:", i))
	}
	took := func(count int) time.Duration {
		least := time.Hour
		for range 2 {
			b.Do(t, s, "DEL", "k")
			began := time.Now()
			b.Pipeline(t, s, []string{"MULTI"}, add, []string{"SRANDMEMBER", "k", fmt.Sprint(count)}, []string{"EXEC"})
			least = min(least, time.Since(began))
		}
		return least
	}
	few, limit := took(members/64), took(members/2)
	if few > 4*limit {
		t.Errorf("%d members took %v, and %d took %v", members/64, few, members/2, limit)
	}
}
