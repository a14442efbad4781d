package command_test

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/datatype/datatypetest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/redis/hashslot"
)

// sumRule creates a rule across slots, whose open bucket has the sum 5.
const sumRule = "TS.CREATE s; TS.CREATE d; TS.CREATERULE s d AGGREGATION sum 10; TS.ADD s 1 5"

// seriesServer returns a session of b that has run commands.
func seriesServer(t *testing.T, b *commandtest.Bench, commands string) *memoryServer {
	t.Helper()
	m := &memoryServer{tb: t, bench: b, session: b.Session(t, commandtest.AWriteSecret)}
	m.mustRun(commands)
	return m
}

// mustRun runs commands that are separated by semicolons, one by one. None may fail, and the counters must be right afterwards.
func (m *memoryServer) mustRun(commands string) {
	m.tb.Helper()
	for text := range strings.SplitSeq(commands, ";") {
		if reply := m.bench.Do(m.tb, m.session, line(text)...); strings.Contains("\n"+reply, "\n-") {
			m.tb.Fatalf("%.100s: %.300q", text, reply)
		}
	}
	if err := datatypetest.Check(m.store(), commandtest.AID, 0); err != nil {
		m.tb.Fatal(err)
	}
}

// expectSeries checks the samples of a series and its open bucket, in the form "10=1 20=2".
func expectSeries(t *testing.T, m *memoryServer, key, want string) {
	t.Helper()
	var got []string
	reply := answer(t, m, "TS.RANGE", key, "-", "+", "LATEST")
	for _, x := range reply.List {
		got = append(got, x.List[0].Text+"="+x.List[1].Text)
	}
	if strings.Join(got, " ") != want || reply.Kind == '-' {
		t.Errorf("%s has %.300q %s, want %.300q", key, strings.Join(got, " "), reply.Text, want)
	}
}

func TestSeriesRulesWhereRedisIsWrong(t *testing.T) {
	for name, c := range map[string][2]string{
		"a late NaN is ignored like any other":     {"TS.MADD s 11 1 s 2 nan", "0=5 10=1"},
		"a late bucket becomes the last":           {"TS.MADD s 31 1 s 11 2; TS.DELETERULE s d; TS.INCRBY d 1 TIMESTAMP 50", "0=5 10=2 50=3"},
		"a late first sample stays in its bucket":  {"TS.DELETERULE s d; TS.CREATERULE s d AGGREGATION sum 10; TS.MADD s 0 1 s 11 2", "0=6 10=2"},
		"a deletion spares other buckets":          {"TS.MADD s 31 1 d 20 7; TS.DEL s 31 31; TS.ADD s 41 2", "0=5 20=7 40=2"},
		"a deletion reaches the open twa bucket":   {"TS.DELETERULE s d; TS.CREATERULE s d AGGREGATION twa 10; TS.MADD s 9 1 s 10 1 s 15 5; TS.DEL s 9 10", "0=5 10=5"},
		"the destination's retention has no reply": {"TS.ALTER d RETENTION 5; TS.ADD d 100 1; TS.ADD s 11 1", "100=1"},
		"the destination's IGNORE doesn't apply":   {"TS.ALTER d DUPLICATE_POLICY last IGNORE 50 50; TS.MADD s 11 6 s 21 7", "0=5 10=6 20=7"},
		"an overwritten destination has no rule":   {"TS.CREATE e; TS.CREATERULE s e AGGREGATION count 10; RENAME e d; TS.MADD s 2 7 s 11 7", "0=1 10=1"},
	} {
		t.Run(name, func(t *testing.T) { expectSeries(t, seriesServer(t, commandtest.New(t), sumRule+";"+c[0]), "d", c[1]) })
	}
}

// However a key goes away, a new series of its name has no part in its rule, and both keys are free for another rule.
func TestSeriesRuleEndsWithEitherKey(t *testing.T) {
	for _, end := range []string{"DEL $", "PEXPIRE $ 1", "MOVE $ 1", "COPY $ x; RENAME x $", "COPY $ x; COPY x $ REPLACE", "RENAME $ #", "evict"} {
		for key, other := range map[string]string{"s": "d", "d": "s"} {
			t.Run(end+key, func(t *testing.T) {
				var nowMS atomic.Int64
				b := commandtest.NewClocked(t, func() time.Time { return time.UnixMilli(1.8e12 + nowMS.Load()) })
				m := seriesServer(t, b, sumRule)
				if end == "evict" {
					settle(t, b, asCache(t, "volatile-ttl", 2, 0))
					m.mustRun("EXPIRE " + key + " 1000; SET x v; DEL x")
				} else {
					m.mustRun(strings.NewReplacer("$", key, "#", other).Replace(end))
				}
				nowMS.Add(2)
				m.mustRun("TS.ADD d 2 1; TS.DEL d - +; TS.ADD s 11 1; TS.ADD s 21 1")
				expectSeries(t, m, "d", "")
				m.mustRun("TS.CREATERULE d s AGGREGATION sum 10")
			})
		}
	}
}

func TestSeriesRuleAcrossSlotsPreventsSplits(t *testing.T) {
	m := seriesServer(t, commandtest.New(t), "PING")
	check := func(commands string, crosses bool) {
		t.Helper()
		m.mustRun(commands)
		if err := m.store().Namespace(commandtest.AID).CheckSplit(); errors.Is(err, store.ErrCrossSlotRule) != crosses {
			t.Errorf("after %s: %v", commands, err)
		}
	}
	check(sumRule, true)
	check("COPY s copy; RENAME d {s}d", false)
	check("RENAME s other", true)
	check("RENAME other {s}s", false)
	check("RENAME {s}d d; TS.ADD {s}s 11 1", true)
	expectSeries(t, m, "d", "0=5 10=1")
	check("TS.DELETERULE {s}s d; DEL d", false)
	for _, cleanup := range []string{"TS.ALTER s", "TS.ADD s 11 1", "EVAL redis.pcall('ts.deleterule','s','d') 1 s", "DEL s"} {
		check("DEL s;"+sumRule+"; DEL d;"+cleanup, false)
	}
}

// A restore of selected keys keeps their rules, but in a namespace with several shards only those within a slot.
func TestSeriesRulesInRestoreOfSelectedKeys(t *testing.T) {
	saved := seriesServer(t, commandtest.New(t), sumRule+"; TS.CREATE {s}d; TS.CREATERULE s {s}d AGGREGATION max 10; TS.ADD s 2 3")
	var tx store.Tx
	saved.store().Namespace(commandtest.AID).Begin(&tx, store.TxOptions{})
	defer tx.End()
	for sharded, want := range map[bool]string{false: "0=8 10=1", true: ""} {
		b := commandtest.New(t)
		if sharded {
			b.InstallShards(t, nil, 1, 1)
		}
		shardOf := func(key string) uint64 {
			return uint64(b.Node.Views.Current().Namespace(commandtest.AID).ShardOfSlot(hashslot.Of([]byte(key))).ID)
		}
		for _, key := range []string{"d", "s", "{s}d"} {
			if err := b.Executor.CopyKeyFromStore(t.Context(), shardOf(key), datatype.Space{Tx: &tx, DB: tx.DB(0)}, []byte(key)); err != nil {
				t.Fatal(err)
			}
		}
		if err := b.Node.Data.Namespace(shardOf("s")).CheckSplit(); (err == nil) != sharded {
			t.Errorf("sharded: %t, and the check for rules across slots says: %v", sharded, err)
		}
		m := seriesServer(t, b, "TS.ADD s 11 1")
		expectSeries(t, m, "d", want)
		expectSeries(t, m, "{s}d", "0=3 10=1")
		if sharded {
			expect(t, b, m.session, "TS.CREATERULE s d AGGREGATION sum 10", "-CROSSSLOT", "RENAME {s}d d", "-CROSSSLOT")
		}
	}
}

// Creating a rule needs both keys. Afterwards it runs for every client that writes the source.
func TestSeriesRulesAndTokens(t *testing.T) {
	b, app, _ := withRules(t, "+@all ~s ~mine %R~e %W~w")
	m := seriesServer(t, b, sumRule+"; TS.CREATE e; TS.CREATE mine; TS.CREATE secret; TS.CREATERULE secret mine AGGREGATION last 10; TS.ADD secret 1 7")
	expect(t, b, app, "TS.CREATERULE s e AGGREGATION sum 10", deniedKey, "TS.CREATERULE secret s AGGREGATION sum 10", deniedKey,
		"TS.MADD s 2 1 d 2 1", deniedKey, "TS.DELETERULE secret mine", deniedKey, "TS.GET mine LATEST", "*0", "TS.ADD s 11 1", ":11",
		"TS.DELETERULE s d", deniedKey, "TS.ADD w 1 1", ":1", "TS.MADD w 2 1", "*1\r\n:2", "TS.GET w", deniedKey, "TS.CREATERULE w s AGGREGATION sum 10", deniedKey)
	expectSeries(t, m, "d", "0=5 10=1")
	expectSeries(t, m, "mine", "0=7")
}

// Other clients notice a write of a destination, although no command names it.
func TestSeriesDestinationIsObserved(t *testing.T) {
	w, watcher := newWaiters(t)
	m, cache := seriesServer(t, w.b, sumRule), w.b.Session(t, commandtest.AReadSecret)
	expect(t, w.b, cache, "HELLO 3", "%", "CLIENT TRACKING ON", "+OK", "TS.GET d", "*0")
	expect(t, w.b, watcher, "WATCH d", "+OK", "TS.ADD s 2 1", ":2", "MULTI", "+OK", "EXEC", "*0", "WATCH d", "+OK")
	w.wait(commandtest.AReadSecret, "TS.READ d - BLOCK 0 1")
	m.mustRun("TS.ADD s 11 1")
	w.answered(0, "*1\r\n*2\r\n:0\r\n+6\r\n")
	expect(t, w.b, watcher, "MULTI", "+OK", "EXEC", "*-1")
	if got := pushed(cache); !strings.HasSuffix(got, frame("*", "d")) {
		t.Errorf("the caching client got %q", got)
	}
}

// A batch starts again if the destination's lock is taken. Each write must still take effect exactly once.
func TestSeriesRuleBesideOtherWriters(t *testing.T) {
	const rounds = 400
	b := commandtest.New(t)
	m := seriesServer(t, b, sumRule+"; TS.ALTER s DUPLICATE_POLICY sum; TS.ADD s 100 0")
	var writers sync.WaitGroup
	for _, pipeline := range [][][]string{
		{line("INCR n"), line("TS.ADD s 1 1")},
		{line("MULTI"), line("INCR n"), line("TS.MADD s 2 1"), line("EXEC")},
		{{"EVAL", "redis.call('incr', 'n') redis.pcall('ts.add', 's', 3, 1)", "2", "n", "s"}},
		{line("TS.ADD d 50 1 ON_DUPLICATE sum")},
		{line("TS.GET d LATEST"), line("TS.INFO d")},
	} {
		s := b.Session(t, commandtest.AWriteSecret)
		writers.Go(func() {
			for range rounds {
				if reply := b.Pipeline(t, s, pipeline...); strings.Contains("\n"+reply, "\n-") {
					t.Errorf("%q: %q", pipeline, reply)
					return
				}
			}
		})
	}
	writers.Wait()
	expectSeries(t, m, "d", fmt.Sprintf("0=%d 50=%d 100=0", 5+3*rounds, rounds))
	expect(t, b, m.session, "GET n", bulkReply(fmt.Sprint(3*rounds)))
}
