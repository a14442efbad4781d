package family_test

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/redis/hashslot"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/seedtest"
)

// sumRule creates a rule across slots, whose open bucket has the sum 5.
const sumRule = "TS.CREATE s; TS.CREATE d; TS.CREATERULE s d AGGREGATION sum 10; TS.ADD s 1 5"

// seriesServer returns a session of b that has run commands.
func seriesServer(t *testing.T, b *commandtest.Bench, commands string) *exectest.MemoryServer {
	t.Helper()
	m := &exectest.MemoryServer{TB: t, Bench: b, Session: b.Session(t, commandtest.AWriteSecret)}
	m.MustRun(commands)
	return m
}

// expectSeries checks the samples of a series and its open bucket, in the form "10=1 20=2".
func expectSeries(t *testing.T, m *exectest.MemoryServer, key, want string) {
	t.Helper()
	var got []string
	reply := exectest.Answer(t, m, "TS.RANGE", key, "-", "+", "LATEST")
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
					exectest.ChangeNamespace(t, b, exectest.AsCache(t, "volatile-ttl", 2, 0))
					m.MustRun("EXPIRE " + key + " 1000; SET x v; DEL x")
				} else {
					m.MustRun(strings.NewReplacer("$", key, "#", other).Replace(end))
				}
				nowMS.Add(2)
				m.MustRun("TS.ADD d 2 1; TS.DEL d - +; TS.ADD s 11 1; TS.ADD s 21 1")
				expectSeries(t, m, "d", "")
				m.MustRun("TS.CREATERULE d s AGGREGATION sum 10")
			})
		}
	}
}

func TestSeriesRuleAcrossSlotsPreventsSplits(t *testing.T) {
	m := seriesServer(t, commandtest.New(t), "PING")
	check := func(commands string, crosses bool) {
		t.Helper()
		m.MustRun(commands)
		if err := m.Store().Namespace(commandtest.AID).CheckSplit(); errors.Is(err, store.ErrCrossSlotRule) != crosses {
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
	saved.Store().Namespace(commandtest.AID).Begin(&tx, store.TxOptions{})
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
			exectest.Expect(t, b, m.Session, "TS.CREATERULE s d AGGREGATION sum 10", "-CROSSSLOT", "RENAME {s}d d", "-CROSSSLOT")
		}
	}
}

// Creating a rule needs both keys. Afterwards it runs for every client that writes the source.
func TestSeriesRulesAndTokens(t *testing.T) {
	b, app, _ := exectest.WithRules(t, "+@all ~s ~mine %R~e %W~w")
	m := seriesServer(t, b, sumRule+"; TS.CREATE e; TS.CREATE mine; TS.CREATE secret; TS.CREATERULE secret mine AGGREGATION last 10; TS.ADD secret 1 7")
	exectest.Expect(t, b, app, "TS.CREATERULE s e AGGREGATION sum 10", exectest.DeniedKey, "TS.CREATERULE secret s AGGREGATION sum 10", exectest.DeniedKey,
		"TS.MADD s 2 1 d 2 1", exectest.DeniedKey, "TS.DELETERULE secret mine", exectest.DeniedKey, "TS.GET mine LATEST", "*0", "TS.ADD s 11 1", ":11",
		"TS.DELETERULE s d", exectest.DeniedKey, "TS.ADD w 1 1", ":1", "TS.MADD w 2 1", "*1\r\n:2", "TS.GET w", exectest.DeniedKey, "TS.CREATERULE w s AGGREGATION sum 10", exectest.DeniedKey)
	expectSeries(t, m, "d", "0=5 10=1")
	expectSeries(t, m, "mine", "0=7")
}

// Other clients notice a write of a destination, although no command names it.
func TestSeriesDestinationIsObserved(t *testing.T) {
	w, watcher := exectest.NewWaiters(t)
	m, cache := seriesServer(t, w.Bench, sumRule), w.Bench.Session(t, commandtest.AReadSecret)
	exectest.Expect(t, w.Bench, cache, "HELLO 3", "%", "CLIENT TRACKING ON", "+OK", "TS.GET d", "*0")
	exectest.Expect(t, w.Bench, watcher, "WATCH d", "+OK", "TS.ADD s 2 1", ":2", "MULTI", "+OK", "EXEC", "*0", "WATCH d", "+OK")
	w.Wait(commandtest.AReadSecret, "TS.READ d - BLOCK 0 1")
	m.MustRun("TS.ADD s 11 1")
	w.Answered(0, "*1\r\n*2\r\n:0\r\n+6\r\n")
	exectest.Expect(t, w.Bench, watcher, "MULTI", "+OK", "EXEC", "*-1")
	if got := exectest.Pushed(cache); !strings.HasSuffix(got, exectest.Frame("*", "d")) {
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
		{exectest.Line("INCR n"), exectest.Line("TS.ADD s 1 1")},
		{exectest.Line("MULTI"), exectest.Line("INCR n"), exectest.Line("TS.MADD s 2 1"), exectest.Line("EXEC")},
		{{"EVAL", "redis.call('incr', 'n') redis.pcall('ts.add', 's', 3, 1)", "2", "n", "s"}},
		{exectest.Line("TS.ADD d 50 1 ON_DUPLICATE sum")},
		{exectest.Line("TS.GET d LATEST"), exectest.Line("TS.INFO d")},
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
	exectest.Expect(t, b, m.Session, "GET n", bulkReply(fmt.Sprint(3*rounds)))
}

// A script that hasn't declared a rule's destination runs twice, but only the second run counts.
func TestScriptThatRestartsForARuleIsShownOnce(t *testing.T) {
	m := seriesServer(t, commandtest.New(t), sumRule)
	_, shown := exectest.MonitorOf(t, m.Bench)
	exectest.Expect(t, m.Bench, m.Session, "eval redis.call('type','s');redis.call('ts.add','s',11,1) 1 s", "$-1")
	if got := strings.Join(shown(), ","); strings.Count(got, "eval") != 1 || strings.Count(got, "type") != 1 {
		t.Errorf("MONITOR shows %s", got)
	}
	expectSeries(t, m, "d", "0=5 10=1")
}

const errBucketExpired = "-ERR TSDB: the sample was not added, because a compaction rule"

// addEachMinute returns a command that adds 1 to the series s in each of the minutes [from, to).
func addEachMinute(from, to int) string {
	var b strings.Builder
	for minute := from; minute < to; minute++ {
		fmt.Fprintf(&b, " s %d 1", minute*60_000)
	}
	return "TS.MADD" + b.String()
}

func TestDailySumOfAnHourlySeries(t *testing.T) {
	const rule, late, nextDay = "TS.CREATERULE s d AGGREGATION sum 86400000;", ";TS.ADD s 86339000 1", ";TS.ADD s 86400000 1"
	day := rule + addEachMinute(0, 1440)
	for name, tt := range map[string]struct {
		commands, want string
		since          uint64 // The first format version in which the case works.
	}{
		"open":             {day + late, "0=1441", 4},
		"closed":           {day + nextDay + late, "0=1441 86400000=1", 4},
		"upsert":           {day + ";TS.ADD s 86280000 5 ON_DUPLICATE last", "0=1444", 4},
		"increment":        {day + ";TS.INCRBY s 2 TIMESTAMP 86340000", "0=1442", 4},
		"renamed":          {day + ";RENAME s x;RENAME x s" + late, "0=1441", 4},
		"created midway":   {addEachMinute(0, 1000) + ";" + rule + addEachMinute(1000, 1440) + late, "0=441", 4},
		"lowered":          {"TS.ALTER s RETENTION 0;" + day + ";TS.ALTER s RETENTION 5000" + late, "0=1441", 4},
		"removed":          {day + ";TS.ALTER s RETENTION 0" + late, "0=1441", 4},
		"raised, closed":   {day + nextDay + ";TS.ALTER s RETENTION 999999999" + late, "0=1441 86400000=1", 4},
		"removed, closed":  {day + nextDay + ";TS.ALTER s RETENTION 0" + late, "0=1441 86400000=1", 5},
		"deletion":         {day + ";TS.ALTER s RETENTION 0;TS.DEL s 86280000 86280000", "0=1439", 5},
		"opened again":     {day + nextDay + ";TS.DEL s 86400000 +" + late, "0=1441", 5},
		"wholly deleted":   {day + ";TS.ALTER s RETENTION 0;TS.DEL s - +;TS.MADD s 5 1 s 4 1", "0=2", 4},
		"older than all":   {rule + addEachMinute(1440, 2880) + ";TS.ALTER s RETENTION 0;TS.MADD s 5 1 s 4 1", "0=2 86400000=1440", 5},
		"rule without key": {day + ";TS.ALTER s RETENTION 0;DEL d;TS.CREATE d;TS.ADD s 5 1", "", 4},
	} {
		for format := tt.since; format <= 5; format++ {
			t.Run(fmt.Sprint(name, " ", format), func(t *testing.T) {
				b := commandtest.New(t)
				exectest.SetFormat(t, b, format)
				expectSeries(t, seriesServer(t, b, "TS.CREATE s RETENTION 3600000;TS.CREATE d;"+tt.commands), "d", tt.want)
			})
		}
	}
	m := seriesServer(t, commandtest.New(t), "TS.CREATE s RETENTION 3600000;TS.CREATE d;"+day+";TS.ALTER s RETENTION 0")
	exectest.Expect(t, m.Bench, m.Session, "TS.ADD s 60000 1", errBucketExpired, "TS.DEL s 60000 60000", "-ERR TSDB: When a series has compactions")
	expectSeries(t, m, "d", "0=1440")
}

// TestRetentionDoesNotChangeBuckets repeats each accepted write on a twin without retention. Their destinations must stay equal.
// A rule that has been upgraded is in the same state as one that has been imported.
func TestRetentionDoesNotChangeBuckets(t *testing.T) {
	sizetest.MediumOrLong(t)
	steps := sizetest.Pick(t, 500, 4000)
	for i, aggregator := range exectest.Line("sum avg min max range count countnan countall first last std.p std.s var.p var.s twa") {
		for name, upgradeAt := range map[string]int{"new": 0, "upgraded": 100, "old": steps} {
			t.Run(aggregator+" "+name, func(t *testing.T) {
				b := commandtest.New(t)
				exectest.SetFormat(t, b, 4)
				m := seriesServer(t, b, strings.ReplaceAll("TS.CREATE s RETENTION 40; TS.CREATE twin; TS.CREATE d; TS.CREATE want;"+
					"TS.CREATERULE s d AGGREGATION $ 150 7; TS.CREATERULE twin want AGGREGATION $ 150 7", "$", aggregator))
				rng := rand.New(rand.NewPCG(seedtest.Seed(t), uint64(i)))
				now := 1000
				for step := range steps {
					if step == upgradeAt {
						b.InstallView(t, commandtest.FullView(1000))
					}
					now += rng.IntN(3)
					if step >= upgradeAt && rng.IntN(40) == 0 {
						m.MustRun(fmt.Sprint("TS.ALTER s RETENTION ", []int{0, 40, 40, 160}[rng.IntN(4)]))
					}
					write := randomSeriesWrite(rng, now, aggregator != "twa")
					reply := b.Do(t, m.Session, exectest.Line(strings.Replace(write, "$", "s", 1))...)
					if reply[0] != '-' {
						b.Do(t, m.Session, exectest.Line(strings.Replace(write, "$", "twin", 1))...)
					}
					if strings.HasPrefix(reply, errBucketExpired) && (name == "new" || aggregator == "sum") {
						t.Fatalf("step %d, %s: %s", step, write, reply)
					}
					requireSameBuckets(t, m, write)
				}
			})
		}
	}
}

// randomSeriesWrite returns a write to the series $ that is at most 40 ms late. Without anyBucket, it changes no earlier sample near the
// edge of a bucket, because a rule doesn't update the neighboring time-weighted average.
func randomSeriesWrite(rng *rand.Rand, now int, anyBucket bool) string {
	at, kind := now, rng.IntN(12)
	if kind < 4 {
		at -= rng.IntN(41)
	}
	value := fmt.Sprint(rng.NormFloat64())
	if offset := (at - 7) % 150; !anyBucket && (offset < 25 || offset > 125) {
		return fmt.Sprint("TS.ADD $ ", now, " ", value)
	}
	switch {
	case kind == 0:
		return fmt.Sprint("TS.DEL $ ", at, " ", at+rng.IntN(4))
	case kind == 4:
		return fmt.Sprint("TS.INCRBY $ ", value, " TIMESTAMP ", at)
	case anyBucket && rng.IntN(10) == 0:
		value = "nan"
	}
	return fmt.Sprint("TS.ADD $ ", at, " ", value, " ON_DUPLICATE ", exectest.Line("block last first min max sum")[rng.IntN(6)])
}

func requireSameBuckets(t *testing.T, m *exectest.MemoryServer, after string) {
	t.Helper()
	got, want := exectest.Answer(t, m, "TS.RANGE", "d", "-", "+", "LATEST"), exectest.Answer(t, m, "TS.RANGE", "want", "-", "+", "LATEST")
	equal := len(got.List) == len(want.List)
	for i := 0; equal && i < len(got.List); i++ {
		a, b := got.List[i].List, want.List[i].List
		x, _ := strconv.ParseFloat(a[1].Text, 64)
		y, _ := strconv.ParseFloat(b[1].Text, 64)
		equal = a[0].Text == b[0].Text && (a[1].Text == b[1].Text || math.Abs(x-y) < 1e-9)
	}
	if !equal {
		t.Fatalf("after %s: got %v, want %v", after, exectest.Line(got.String()), exectest.Line(want.String()))
	}
}
