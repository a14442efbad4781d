package migration

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// TestImportOfStreams follows a redis-server under a random load of stream commands. The source refuses those that are newer than it is,
// so the test covers the most with Redis 8.8 or later in PATH.
func TestImportOfStreams(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	addr, source := startRedisSource(t, "--stream-node-max-entries", "7")
	server := cluster.StartServer(t)
	target := server.Redis(server.CreateNamespace("acme"))
	load := streamLoad{rng: rand.New(rand.NewPCG(seedtest.Seed(t), 0)), last: map[string]int{}, accepted: map[string]int{}}
	load.send(t, source, 2000)
	start := importStarter(t, server, "redis://"+addr, "--into", "acme", "--spool-dir", t.TempDir())
	defer t.Log(load.accepted)
	run := start()
	// Most entries are deleted soon, so the servers are compared after each round.
	for round := range 20 {
		if round > 0 {
			load.send(t, source, 1000)
		}
		mustDo(t, source, fmt.Sprint("SET round ", round))
		cluster.WaitFor(t, func() bool { return target.Get(t.Context(), "round").Val() == fmt.Sprint(round) })
		for key := range load.last {
			if want, got := streamState(t, source, key), streamState(t, target, key); got != want {
				t.Fatalf("round %d, stream %s:\nredis: %s\natoll: %s", round, key, want, got)
			}
		}
	}
	run.kill()
	run = start("--finish", "--verify")
	if load.accepted["XCFGSET"] > 0 {
		run.expect(5, "Left out: idempotency ids")
	} else {
		run.expect(0, "!Left out: idempotency ids")
	}
	mustDo(t, target, "SET own write")
}

// streamState describes the parts of a stream that Redis replicates.
func streamState(t *testing.T, c *redis.Client, key string) string {
	ask := func(args ...any) any {
		reply, err := c.Do(t.Context(), args...).Result()
		if err != nil {
			t.Fatal(args, err)
		}
		return reply
	}
	info := ask("XINFO", "STREAM", key).(map[any]any)
	var state strings.Builder
	fmt.Fprintln(&state, ask("XRANGE", key, "-", "+"), info["last-generated-id"], info["max-deleted-entry-id"], info["entries-added"])
	for _, group := range ask("XINFO", "GROUPS", key).([]any) {
		g := group.(map[any]any)
		fmt.Fprintln(&state, g["name"], g["last-delivered-id"])
		for _, entry := range ask("XPENDING", key, g["name"], "-", "+", 1<<30).([]any) {
			p := entry.([]any)
			fmt.Fprintln(&state, p[0], p[1], p[3]) // The id, the consumer and the delivery count.
		}
	}
	return state.String()
}

// streamLoad sends random stream commands.
type streamLoad struct {
	rng      *rand.Rand
	last     map[string]int // The last id of each stream.
	accepted map[string]int // The number of calls without an error, by command.
}

func (l *streamLoad) one(of ...string) string { return of[l.rng.IntN(len(of))] }

func (l *streamLoad) send(t *testing.T, c *redis.Client, n int) {
	p := c.Pipeline()
	for range n {
		for _, line := range l.next() {
			p.Do(t.Context(), cluster.RedisArgs(line)...)
		}
	}
	calls, _ := p.Exec(t.Context()) // Each call has its own error.
	for _, call := range calls {
		if _, refused := errors.AsType[redis.Error](call.Err()); call.Err() == nil {
			l.accepted[strings.ToUpper(call.Name())]++
		} else if !refused {
			t.Fatal(call.Err())
		}
	}
}

// next returns a few commands. It avoids what Redis doesn't replicate faithfully: reads of a consumer's history, MINID ~ with DELREF or
// ACKED, and an XDELEX that deletes references but no entry.
func (l *streamLoad) next() []string {
	key, g, c := l.one("a", "b", "c"), l.one("g", "h"), l.one("ann", "bob")
	recent := func() string { return fmt.Sprint(max(l.last[key]-l.rng.IntN(40), 1)) }
	add := func(options string) string {
		l.last[key]++
		return fmt.Sprintf("XADD %s %s %d-* f %d", key, options, l.last[key], l.rng.Int())
	}
	policy, ids := l.one("", "KEEPREF", "DELREF", "ACKED"), recent()+" "+recent()+" "+recent()
	length, limit := fmt.Sprint(20+l.rng.IntN(60)), l.one("", "LIMIT 0", "LIMIT 10")
	trim := l.one("MAXLEN "+length+" "+policy, "MAXLEN ~ "+length+" "+limit+" "+policy, "MINID "+recent()+" "+policy, "MINID ~ "+recent()+" "+limit)
	switch l.rng.IntN(14) {
	case 0:
		return []string{add(trim)}
	case 1:
		return []string{"XTRIM " + key + " " + trim}
	case 2:
		return []string{add(""), fmt.Sprint("XDELEX ", key, " ", policy, " IDS 4 ", ids, " ", l.last[key]), "XDEL " + key + " " + recent()}
	case 3:
		return []string{fmt.Sprint("XACKDEL ", key, " ", g, " ", policy, " IDS 3 ", ids), "XACK " + key + " " + g + " " + recent()}
	case 4, 5:
		return []string{fmt.Sprint("XREADGROUP GROUP ", g, " ", c, " COUNT 9 ", l.one("", "", "NOACK", "CLAIM 0", "CLAIM 5"), " STREAMS ", key, " >")}
	case 6:
		return []string{fmt.Sprint("XNACK ", key, " ", g, " ", l.one("SILENT", "FAIL", "FATAL"), " IDS 3 ", ids, " ", l.one("", "FORCE", "RETRYCOUNT 3"))}
	case 7:
		return []string{fmt.Sprint("XCLAIM ", key, " ", g, " ", c, " 0 ", ids, " ", l.one("", "FORCE", "JUSTID")), fmt.Sprint("XAUTOCLAIM ", key, " ", g, " ", c, " 0 0 COUNT 3")}
	case 8:
		return []string{l.one("XGROUP CREATE "+key+" "+g+" 0", "XGROUP SETID "+key+" "+g+" "+recent(), "XGROUP DELCONSUMER "+key+" "+g+" "+c)}
	case 9: // Only generated ids can be idempotent, so these entries have a stream of their own.
		l.last["once"] = 0
		iid := fmt.Sprint(l.rng.IntN(200))
		return []string{"XADD once MAXLEN ~ 50 * f v", "XADD once " + l.one("IDMP p "+iid, "IDMPAUTO p") + " * f " + iid, "XCFGSET once IDMP-MAXSIZE " + l.one("100", "100", "100", "101")}
	}
	return []string{add(""), add("")}
}
