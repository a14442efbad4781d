package oracle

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
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"pgregory.net/rapid"
)

// TestOracleOfWaiters blocks a few connections on keys, one after the other, and has another connection write those keys, on Atoll and on
// redis-server. The served waiters, their replies, the writer's replies and the keyspace events must match.
func TestOracleOfWaiters(t *testing.T) {
	dial := compare.RedisDial(t, "--notify-keyspace-events", everyEvent)
	l := newListening(t, dial, command.All())
	b := l.oracle.atoll.Bench
	sides := [2]*waitingSide{
		newWaitingSide(t, func() compare.Conn { return compare.NewConn(dial()) }),
		newWaitingSide(t, func() compare.Conn {
			return &exectest.MemoryServer{TB: t, Bench: b, Session: b.Session(t, commandtest.AWriteSecret)}
		}),
	}
	setChecks(t, 10, len(families)) // one round per 40 commands of a family
	rounds := 0
	rapid.Check(t, func(t *rapid.T) {
		rounds++
		var waits, writes [][]string
		for range rapid.IntRange(1, len(sides[0].conns)).Draw(t, "waiters") {
			waits = append(waits, blockingLine(t))
		}
		for i := range rapid.SampledFrom([]int{1, 1, 2, 4}).Draw(t, "writes") {
			limit := 8
			if i > 0 {
				// redis-server orders ready keys by when a transaction creates them, Atoll by when it writes them. The orders differ if a
				// transaction writes an existing key that has nothing for its waiters, then another key, and then creates the first again.
				limit = 2
			}
			writes = append(writes, waitedLines(t, limit)...)
		}
		// If a SWAPDB makes several keys ready, redis-server serves them in hash table order. So only one SWAPDB is allowed, and it brings
		// in one key.
		swapped := false
		writes = slices.DeleteFunc(writes, func(line []string) bool {
			again := swapped && line[0] == "SWAPDB"
			swapped = swapped || line[0] == "SWAPDB"
			return again
		})
		other := rapid.SampledFrom([][]string{{"RPUSH", "a", "e"}, {"ZADD", "b", "1", "x"}, {"XADD", "c", "1-1", "f", "v"}}).Draw(t, "in the other database")
		var got [2]string
		for i, side := range sides {
			got[i] = side.play(t, other, waits, writes)
		}
		if got[0] != got[1] {
			t.Fatalf("%q, then %q:\nredis:\n%s\natoll:\n%s", waits, writes, got[0], got[1])
		}
		events := l.hear(t)
		for i := range events { // the keymiss events of clients that block may come in a different order
			events[i] = slices.DeleteFunc(events[i], func(event string) bool { return strings.Contains(event, "keymiss") })
		}
		if !slices.Equal(events[0], events[1]) {
			t.Fatalf("%q, then %q tell\nredis: %q\natoll: %q", waits, writes, events[0], events[1])
		}
	})
	t.Logf("%d rounds without a difference", rounds)
}

// TestOrderAfterExec has a transaction write two keys that one client waits for. The client gets the key that first had a type that any
// client waits for, even if that was another client's type, and whatever happened to the key afterwards.
func TestOrderAfterExec(t *testing.T) {
	dial, b := compare.Redis(t), commandtest.New(t)
	sides := [2]*waitingSide{
		newWaitingSide(t, dial),
		newWaitingSide(t, func() compare.Conn {
			return &exectest.MemoryServer{TB: t, Bench: b, Session: b.Session(t, commandtest.AWriteSecret)}
		}),
	}
	for _, of := range []struct{ waits, writes string }{
		{"BZPOPMIN c 0, BLPOP b a 0", "MULTI, ZADD a 1 x, RPUSH b e, DEL a, RPUSH a f, EXEC"},
		{"BZPOPMIN b 0, BLPOP b a 0", "MULTI, RPUSH a e, RPUSH b e, SWAPDB 0 1, RPUSH b f, RPUSH a f, EXEC"},
	} {
		var got [2]string
		for i, side := range sides {
			got[i] = side.play(t, []string{"PING"}, lines(of.waits), lines(of.writes))
		}
		if got[0] != got[1] || !strings.Contains(got[0], "\"a\"\n  \"f\"") {
			t.Errorf("%s, then %s:\nredis:\n%s\natoll:\n%s", of.waits, of.writes, got[0], got[1])
		}
	}
}

func lines(text string) [][]string {
	var all [][]string
	for line := range strings.SplitSeq(text, ", ") {
		all = append(all, strings.Fields(line))
	}
	return all
}

func blockingLine(t *rapid.T) []string {
	k := func() string { return one(t, "key", "a", "b", "c") }
	side := func() string { return one(t, "side", "LEFT", "RIGHT") }
	switch one(t, "wait", "BLPOP", "BRPOP", "BLMOVE", "BLMOVE", "BRPOPLPUSH", "BLMPOP", "BZPOPMIN", "BZPOPMAX", "BZMPOP", "XREAD", "XREAD") {
	case "BLPOP":
		return []string{"BLPOP", k(), k(), "0"}
	case "BRPOP":
		return []string{"BRPOP", k(), "0"}
	case "BLMOVE":
		return []string{"BLMOVE", k(), k(), side(), side(), "0"}
	case "BRPOPLPUSH":
		return []string{"BRPOPLPUSH", k(), k(), "0"}
	case "BLMPOP":
		return []string{"BLMPOP", "0", "2", k(), k(), side(), "COUNT", one(t, "count", "1", "2", "5")}
	case "BZPOPMIN":
		return []string{"BZPOPMIN", k(), k(), "0"}
	case "XREAD":
		if rapid.Bool().Draw(t, "one stream") {
			return []string{"XREAD", "BLOCK", "0", "STREAMS", k(), one(t, "after", "$", "0", "1-2")}
		}
		first := k() // distinct keys: if a key is named twice, Redis 7.0 reports it once to a client that blocked
		second := map[string]string{"a": "b", "b": "c", "c": "a"}[first]
		return []string{"XREAD", "COUNT", "2", "BLOCK", "0", "STREAMS", first, second, "$", one(t, "after", "$", "0")}
	case "BZPOPMAX":
		return []string{"BZPOPMAX", k(), "0"}
	}
	return []string{"BZMPOP", "0", "2", k(), k(), one(t, "end", "MIN", "MAX"), "COUNT", one(t, "count", "1", "3")}
}

// waitedLines draws a write that may serve waiters, or a transaction or script of at most limit writes. It avoids two cases in which
// redis-server 7.0 differs. If a key is overwritten with another type, Redis leaves its waiters blocked. If a transaction adds a stream
// entry and removes it again, Redis replies without entries.
func waitedLines(t *rapid.T, limit int) [][]string {
	k := func() string { return one(t, "key", "a", "b", "c") }
	line := func() []string {
		switch one(t, "write", "push", "push", "push", "ZADD", "ZADD", "SET", "DEL", "RENAME", "LMOVE", "LPOP", "COPY", "SWAPDB", "LLEN", "XADD", "XADD", "XADD") {
		case "push":
			args := []string{one(t, "end", "LPUSH", "RPUSH"), k()}
			for i := range rapid.IntRange(1, 4).Draw(t, "elements") {
				args = append(args, "e"+strconv.Itoa(i))
			}
			return args
		case "ZADD":
			return []string{"ZADD", k(), "1", "x", "2", "y", "0.5", one(t, "member", "x", "z")}
		case "XADD":
			return []string{"XADD", k(), "1-*", "f", one(t, "value", "v", "w")}
		case "SET":
			return []string{"SET", k(), "v"}
		case "DEL":
			return []string{"DEL", k()}
		case "RENAME":
			return []string{"RENAME", k(), k()}
		case "LMOVE":
			return []string{"LMOVE", k(), k(), "LEFT", "RIGHT"}
		case "LPOP":
			return []string{"LPOP", k()}
		case "COPY":
			return []string{"COPY", k(), k(), "REPLACE"}
		case "SWAPDB":
			return []string{"SWAPDB", "0", "1"}
		}
		return []string{"LLEN", k()}
	}
	switch rapid.IntRange(0, 5).Draw(t, "transaction") {
	case 0, 1:
	case 2:
		return [][]string{scriptOf(line, rapid.IntRange(1, limit).Draw(t, "inside"), rapid.Bool().Draw(t, "declared"))}
	default:
		return [][]string{line()}
	}
	lines := [][]string{{"MULTI"}}
	for range rapid.IntRange(1, limit).Draw(t, "inside") {
		lines = append(lines, line())
	}
	return append(lines, []string{"EXEC"})
}

// scriptOf returns an EVAL whose script calls the given number of commands, each drawn from line.
func scriptOf(line func() []string, commands int, declared bool) []string {
	var b strings.Builder
	b.WriteString("return {")
	for range commands {
		var words []string
		for _, word := range line() {
			words = append(words, luaString(word))
		}
		b.WriteString("redis.pcall(" + strings.Join(words, ",") + "),")
	}
	b.WriteString("0}")
	if declared {
		return []string{"EVAL", b.String(), "3", "a", "b", "c"}
	}
	return []string{"EVAL", b.String(), "0"}
}

// waitingSide is one of the compared servers, with a writer and with connections that block.
type waitingSide struct {
	tb     testing.TB
	writer compare.Conn
	conns  []compare.Conn
	ids    []string
}

func newWaitingSide(tb testing.TB, dial func() compare.Conn) *waitingSide {
	w := &waitingSide{tb: tb, writer: dial()}
	for range 4 {
		c := dial()
		id, err := c.Do([]string{"CLIENT", "ID"})
		if err != nil {
			tb.Fatal(err)
		}
		w.conns, w.ids = append(w.conns, c), append(w.ids, id[0].Text)
	}
	return w
}

// blocked returns the number of blocked clients.
func (w *waitingSide) blocked(t rapid.TB) int {
	info, err := w.writer.Do([]string{"INFO", "clients"})
	if err != nil {
		t.Fatal(err)
	}
	_, text, _ := strings.Cut(info[0].Text, "blocked_clients:")
	text, _, _ = strings.Cut(text, "\r\n")
	n, err := strconv.Atoi(text)
	if err != nil {
		t.Fatalf("INFO says %q", info[0].Text)
	}
	return n
}

// play blocks the waiters and runs the writes. It returns all replies and the final content of the keys, as text.
func (w *waitingSide) play(t rapid.TB, other []string, waits, writes [][]string) string {
	if _, err := w.writer.Do([]string{"FLUSHALL"}, []string{"SELECT", "1"}, other, []string{"SELECT", "0"}); err != nil {
		t.Fatal(err)
	}
	replies := make([]chan string, len(waits))
	for i, line := range waits {
		replies[i] = make(chan string, 1)
		go func() {
			got, err := w.conns[i].Do(line)
			replies[i] <- fmt.Sprint(got, err)
		}()
		w.await(t, i+1)
	}
	var b strings.Builder
	got, err := w.writer.Do(writes...)
	fmt.Fprintln(&b, "writer:", got, err)
	left := w.blocked(t)
	if left > 0 { // served waiters no longer count as blocked
		for _, id := range w.ids {
			if _, err := w.writer.Do([]string{"CLIENT", "UNBLOCK", id, "ERROR"}); err != nil {
				t.Fatal(err)
			}
		}
	}
	for i := range replies {
		fmt.Fprintf(&b, "waiter %d: %s\n", i, <-replies[i])
	}
	w.await(t, 0)
	keys, err := w.writer.Do([]string{"TYPE", "a"}, []string{"TYPE", "b"}, []string{"TYPE", "c"}, []string{"LRANGE", "a", "0", "-1"}, []string{"LRANGE", "b", "0", "-1"},
		[]string{"LRANGE", "c", "0", "-1"}, []string{"ZRANGE", "a", "0", "-1"}, []string{"ZRANGE", "b", "0", "-1"}, []string{"ZRANGE", "c", "0", "-1"})
	fmt.Fprintln(&b, "left:", slices.Clone(keys), err)
	return b.String()
}

func (w *waitingSide) await(t rapid.TB, n int) {
	for end := time.Now().Add(time.Minute); w.blocked(t) != n; {
		if time.Now().After(end) {
			t.Fatalf("%d clients wait, not %d", w.blocked(t), n)
		}
	}
}
