package family_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/datanode/store/storetest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/bubbletest"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// addGauge creates a series with the label kind=gauge, and a sample for each of the first thousands of milliseconds.
func addGauge(tb testing.TB, b *commandtest.Bench, s *command.Session, key string, thousands int) {
	b.Do(tb, s, "TS.CREATE", key, "LABELS", "kind", "gauge")
	for i := range thousands {
		args := []string{"TS.MADD"}
		for t := i * 1000; t < (i+1)*1000; t++ {
			args = append(args, key, fmt.Sprint(t), fmt.Sprint(float64(2000+t%97)/100))
		}
		if got := b.Do(tb, s, args...); strings.Contains(got, "-") {
			tb.Fatalf("got %.100q", got)
		}
	}
}

func TestSeriesQueryDifferencesFromRedis(t *testing.T) {
	const end = "9223372036854775807"
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "TS.ADD k 1 1 LABELS url a=b count 1", ":1", "TS.MADD k 11 nan k 21 3", "*2",
		"TS.QUERYINDEX url=a=b", "*1", "TS.QUERYINDEX url=a", "*0", "TS.MRANGE - + FILTER count=1 GROUPBY count REDUCE sum", "*1",
		"TS.REVRANGE k - + AGGREGATION last 10 EMPTY", exectest.SampleRows(20, 3, 10, 1, 0, 1),
		"TS.REVRANGE k - + ALIGN 5 AGGREGATION countall 8 EMPTY", exectest.SampleRows(21, 1, 13, 0, 5, 1, 0, 1),
		"TS.RANGE k 2 9 AGGREGATION last 5 EMPTY", exectest.SampleRows(0, 1, 5, 1),
		"TS.CREATE sum", "+OK", "TS.ADD raw 0 0", ":0", "TS.CREATERULE raw sum AGGREGATION sum 10", "+OK", "TS.MADD raw 10 5 raw 30 6", "*2",
		"TS.REVRANGE sum 0 20 LATEST AGGREGATION max 10", exectest.SampleRows(10, 5), "TS.REVRANGE sum - + LATEST AGGREGATION max 10", exectest.SampleRows(30, 6, 10, 5),
		"TS.RANGE k 6 5 AGGREGATION sum 10 EMPTY", "*0",
		"TS.RANGE k - + FILTER_BY_TS "+strings.Repeat("5 ", 128)+"21", exectest.SampleRows(21, 3),
		"TS.ADD k "+end+" 4", ":", "TS.READ k $ BLOCK 0 1", "*0",
		"TS.REVRANGE k - + COUNT 1 AGGREGATION sum 10 BUCKETTIMESTAMP end", exectest.SampleRows(end, 4))
}

func TestSeriesQueryAcceptsSyntaxOfKvrocks(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "TS.ADD k 10 1 LABELS t x", ":10", "TS.ADD k 70 2", ":70")
	for kvrocks, redis := range map[string]string{
		"TS.RANGE k - + AGGREGATION min 20 ALIGN 10 BUCKETTIMESTAMP mid EMPTY": "TS.RANGE k - + ALIGN 10 AGGREGATION min 20 BUCKETTIMESTAMP mid EMPTY",
		"TS.MGET FILTER t=(x,) WITHLABELS":                                     "TS.MGET WITHLABELS FILTER t=x",
		"TS.MRANGE - + FILTER t=x SELECTED_LABELS t COUNT 1":                   "TS.MRANGE - + COUNT 1 SELECTED_LABELS t FILTER t=x",
		"TS.MRANGE - + FILTER t=x GROUPBY t REDUCE count COUNT 1":              "TS.MRANGE - + COUNT 1 FILTER t=x GROUPBY t REDUCE count",
		"TS.MRANGE - + GROUPBY t REDUCE max FILTER t=x":                        "TS.MRANGE - + FILTER t=x GROUPBY t REDUCE max",
	} {
		exectest.Expect(t, b, s, redis, "*", kvrocks, b.Do(t, s, strings.Fields(redis)...))
	}
}

func TestSeriesQueryRefusesTooManyEmptyBuckets(t *testing.T) {
	const refused = "-LIMIT reply: the EMPTY buckets need more than the "
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "TS.ADD k 0 1 LABELS a b", ":0", "TS.ADD k 9223372036854775807 2", ":9")
	for _, form := range []string{"TS.RANGE k %s", "TS.REVRANGE k %s", "TS.NRANGE 1 k %s", "TS.MRANGE %s FILTER a=b", "TS.MREVRANGE %s FILTER a=b GROUPBY a REDUCE sum"} {
		exectest.Expect(t, b, s, fmt.Sprintf(form, "- + AGGREGATION twa 1 EMPTY"), refused, fmt.Sprintf(form, "5 99999999999 AGGREGATION sum 1 EMPTY"), refused,
			fmt.Sprintf(form, "- + COUNT 3 AGGREGATION last 1 EMPTY"), "*")
	}
}

func TestSeriesQueryIsChargedToTheMemoryBudget(t *testing.T) {
	b := commandtest.NewWith(t, command.All(), command.Limits{BudgetBytes: 8 << 20})
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "TS.ADD k 0 1 LABELS a b", ":0", "TS.ADD k 1000000 2", ":1",
		"TS.NRANGE 1 k - + AGGREGATION sum 1 EMPTY", "-LIMIT memory",
		"TS.MRANGE - + AGGREGATION sum 1 EMPTY FILTER a=b GROUPBY a REDUCE sum", "-LIMIT memory",
		"TS.QUERYINDEX a=("+strings.Repeat("b,", 400_000)+"b)", "-LIMIT memory", "TS.QUERYINDEX a=b", "*1")
	exectest.ExpectEval(t, b, s, "return #redis.call('TS.RANGE', 'k', '-', '+', 'AGGREGATION', 'sum', 1, 'EMPTY')", "-LIMIT memory", "k")
}

// TestSeriesQueryWorkIsBounded uses a clock on which every query times out that does enough work to look at it.
func TestSeriesQueryWorkIsBounded(t *testing.T) {
	sizetest.MediumOrLong(t)
	const timeout = "-LIMIT time: the query has run for longer than 1m0s"
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	addGauge(t, b, s, "k", 50)
	var creates []string
	for i := range 3000 {
		creates = append(creates, fmt.Sprint("TS.CREATE s", i, " LABELS env prod host ", i, " rack ", i/100, " slot ", i%30))
	}
	b.Pipeline(t, s, exectest.Words(creates...)...)
	exectest.Expect(t, b, s, "TS.QUERYINDEX env=prod env=(prod,test) host!=7", "*2999\r\n")
	var now atomic.Int64
	b.Env.Elapsed = func() time.Duration { return time.Duration(now.Add(int64(2 * time.Minute))) }
	for _, line := range []string{
		"TS.RANGE k - +", "TS.RANGE k - + FILTER_BY_VALUE 0 1", "TS.NRANGE 2 k k - +", "TS.READ k - BLOCK 0 45000", "TS.QUERYLABELS LABELS",
		"TS.QUERYINDEX env=prod env=prod", "TS.MGET FILTER env=prod", "TS.MRANGE - + FILTER kind=gauge GROUPBY kind REDUCE sum",
	} {
		exectest.Expect(t, b, s, line, timeout)
	}
	exectest.Expect(t, b, s, "TS.RANGE k 45000 45009", "*10\r\n", "TS.REVRANGE k - + COUNT 2 AGGREGATION twa 10 EMPTY", "*2\r\n",
		"TS.RANGE k - + FILTER_BY_TS 1 49999", "*2\r\n", "TS.REVRANGE k - + FILTER_BY_TS 1 49999", "*2\r\n",
		"TS.MREVRANGE - + COUNT 1 FILTER kind=gauge GROUPBY kind REDUCE sum", "*1\r\n",
		"TS.QUERYINDEX env=prod host=7", "*1\r\n$2\r\ns7", "TS.QUERYINDEX env=prod rack=0 slot=1", "*4\r\n")
}

// All namespaces share the sweeper.
func TestSweeperDoesNotWaitForSeriesRange(t *testing.T) {
	var ahead atomic.Int64
	o := storetest.Options(t, vfs.NewMem(), "data")
	o.Now = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	var onYield atomic.Pointer[func()]
	o.Yield = func() {
		if f := onYield.Swap(nil); f != nil {
			(*f)()
		}
	}
	b := commandtest.NewOver(t, storetest.OpenWith(t, o))
	s, swept := b.Session(t, commandtest.AWriteSecret), make(chan int, 1)
	addGauge(t, b, s, "k", 3)
	exectest.Expect(t, b, s, "EXPIRE k 3600", ":1")
	onYield.Store(new(func() {
		ahead.Store(int64(2 * time.Hour))
		go func() { swept <- b.Node.Data.Sweep(t.Context(), new(store.Tx)) }()
		select {
		case <-swept:
		case <-time.After(time.Minute):
			t.Error("the sweeper has waited for the key that the range reads")
		}
	}))
	exectest.Expect(t, b, s, "TS.RANGE k - +", "*3000\r\n", "EXISTS k", ":0")
}

func TestSeriesQueryFollowsTokenRules(t *testing.T) {
	const denied = "-NOPERM TSDB: current user doesn't have read permission"
	b, s, free := exectest.WithRules(t, "%R~own:* %W~private")
	exectest.Expect(t, b, free, "TS.CREATE own:1 LABELS all 1 team a", "+OK", "TS.CREATE private LABELS all 1 team b hidden 1", "+OK",
		"TS.CREATERULE private own:1 AGGREGATION sum 10", "+OK", "TS.ADD private 1 7", ":1", "TS.RANGE own:1 - + LATEST", exectest.SampleRows(0, 7))
	exectest.Expect(t, b, s, "TS.MGET FILTER all=1", denied, "TS.MRANGE - + FILTER all=1", denied, "TS.MREVRANGE - + FILTER all=1 GROUPBY all REDUCE sum", denied,
		"TS.MGET LATEST FILTER all=1 team!=b", "*1\r\n*3\r\n$5\r\nown:1\r\n*0\r\n*0\r\n", "TS.RANGE own:1 - + LATEST", "*0",
		"TS.QUERYLABELS VALUES team", "*1\r\n$1\r\na", "TS.QUERYLABELS LABELS", "*2", "TS.QUERYINDEX all=1", "*2")
	if got := exectest.ACLLogOf(t, &exectest.MemoryServer{TB: t, Bench: b, Session: free}, "count", "object"); !slices.Equal(got, []string{"3 private"}) {
		t.Errorf("ACL LOG has %q", got)
	}
	exectest.Expect(t, b, s, "TS.NRANGE 2 own:1 private - +", exectest.DeniedKey, "TS.READ private -", exectest.DeniedKey)
	exectest.ExpectEval(t, b, s, "return redis.call('TS.MGET', 'FILTER', 'all=1')", denied)
	exectest.Expect(t, b, b.Session(t, commandtest.BWriteSecret), "TS.QUERYINDEX all=1", "*0", "TS.QUERYLABELS LABELS", "*0")
}

func TestSeriesQueryReadsOneSnapshot(t *testing.T) {
	m := exectest.NewMemoryServer(t, datatype.DefaultLimits)
	writer := m.Bench.Session(t, commandtest.AWriteSecret)
	const keys = 20
	for i := range keys {
		exectest.Answer(t, m, "TS.ADD", fmt.Sprint(i), "0", "0", "RETENTION", "300", "LABELS", "a", "b")
	}
	var writes sync.WaitGroup
	var done atomic.Bool
	defer writes.Wait()
	writes.Go(func() {
		defer done.Store(true)
		for now := 1; now < 1500; now++ {
			args := []string{"TS.MADD"}
			for i := range keys {
				args = append(args, fmt.Sprint(i), fmt.Sprint(now), fmt.Sprint(now*now))
			}
			m.Bench.Do(t, writer, args...)
		}
	})
	for more := true; more; {
		more = !done.Load()
		for _, row := range exectest.Answer(t, m, strings.Fields("TS.MRANGE - + FILTER a=b GROUPBY a REDUCE count")...).List[0].List[2].List {
			if row.List[1].Text != fmt.Sprint(keys) {
				t.Fatalf("the query saw a part of a TS.MADD: %v", row)
			}
		}
	}
}

func TestSeriesReadBlocks(t *testing.T) {
	w, s := exectest.NewWaiters(t)
	exectest.Expect(t, w.Bench, s, "TS.CREATE k", "+OK", "TS.CREATE sum", "+OK", "TS.CREATERULE k sum AGGREGATION sum 10", "+OK", "TS.ADD k 1 1", ":1")
	for _, args := range []string{"k $ BLOCK 0 1", "k + MAX_COUNT 3 BLOCK 0 3", "sum $ BLOCK 0 1", "new $ BLOCK 0 1", "k 9 BLOCK 0 9", "k - BLOCK 0 9", "sum - BLOCK 0 9"} {
		w.Wait(commandtest.AWriteSecret, "TS.READ "+args)
	}
	exectest.Expect(t, w.Bench, s, "TS.ADD k 5 2", ":5", "DEL new", ":0", "TS.CREATE new", "+OK", "TS.MADD k 3 3 k 10 4 new 0 5", "*3",
		fmt.Sprint("CLIENT UNBLOCK ", w.Sessions[4].ID), ":1")
	for i, want := range []string{exectest.SampleRows(5, 2), exectest.SampleRows(1, 1, 3, 3, 5, 2), exectest.SampleRows(0, 6), exectest.SampleRows(0, 5), exectest.SampleRows(10, 4)} {
		w.Answered(i, want)
	}
	exectest.Expect(t, w.Bench, s, "DEL k", ":1", "SET sum v", "+OK")
	w.Answered(5, "*0\r\n")
	w.Answered(6, "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n")
}

// A writer's batch has no time limit for the clients that it serves, so it must leave long work to them.
func TestSeriesReadDoesLongWorkInItsOwnBatch(t *testing.T) {
	w, s := exectest.NewWaiters(t)
	var now, step atomic.Int64
	w.Bench.Env.Elapsed = func() time.Duration { return time.Duration(now.Add(step.Load())) }
	addGauge(t, w.Bench, s, "k", 40)
	w.Wait(commandtest.AWriteSecret, "TS.READ k 1 BLOCK 0 40001")
	exectest.Expect(t, w.Bench, s, "TS.ADD k 40001 1", ":4", "TS.ADD k 40002 2", ":4") // The first sample is not enough.
	w.Answered(0, w.Bench.Do(t, s, "TS.RANGE", "k", "1", "+"))

	w.Wait(commandtest.AWriteSecret, "TS.READ k 1 BLOCK 0 40003")
	step.Store(int64(2 * time.Minute))
	exectest.Expect(t, w.Bench, s, "TS.MADD k 40003 3 k 40004 4", "*2")
	w.Answered(1, "-LIMIT time: the query has run for longer than 1m0s; use a shorter range or fewer series\r\n")
}

func TestSeriesReadTimesOutWithWhatItHas(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		w, s := exectest.NewWaiters(t)
		exectest.Expect(t, w.Bench, s, "TS.ADD k 1 1", ":1")
		began := time.Now()
		w.Wait(commandtest.AWriteSecret, "TS.READ k $ BLOCK 5000 3")
		exectest.Expect(t, w.Bench, s, "TS.ADD k 2 7", ":2")
		if w.Answered(0, exectest.SampleRows(2, 7)); time.Since(began).Round(time.Second) != 5*time.Second {
			t.Errorf("the reply came after %v", time.Since(began))
		}
	})
}

func BenchmarkSeriesQuery(b *testing.B) {
	bench := commandtest.New(b)
	s := bench.Session(b, commandtest.AWriteSecret)
	addGauge(b, bench, s, "k", 1000)
	for i := range 1000 {
		bench.Do(b, s, "TS.ADD", fmt.Sprint(i), "1", "1", "LABELS", "kind", "short", "host", fmt.Sprint(i))
	}
	for _, line := range []string{
		"TS.RANGE k - + AGGREGATION avg 1000", "TS.RANGE k - + AGGREGATION max 1000", "TS.REVRANGE k - + AGGREGATION twa 1000",
		"TS.RANGE k 0 99999", "TS.REVRANGE k - + COUNT 1", "TS.MGET FILTER kind=short",
	} {
		b.Run(line, func(b *testing.B) {
			for b.Loop() {
				bench.Do(b, s, strings.Fields(line)...)
			}
		})
	}
}
