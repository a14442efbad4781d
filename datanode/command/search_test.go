package command_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// beginPausedBackfill creates an index whose backfill waits for CLIENT UNPAUSE. It needs a fake clock.
func beginPausedBackfill(t *testing.T, b *commandtest.Bench, s *command.Session) {
	exectest.WriteDocs(t, b, s, exectest.BackfilledDocs, 1)
	exectest.Expect(t, b, s, exectest.CreateDocIndex, "+OK", "CLIENT PAUSE 3600000 WRITE", "+OK")
}

// luaCallOf returns the Lua expression that calls a command.
func luaCallOf(line string) string {
	return "redis.call('" + strings.ReplaceAll(line, " ", "','") + "')"
}

// However often a query is tried during a backfill, it counts once, and the commands around it run once.
func TestQueryWaitsForBackfill(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		b := commandtest.New(t)
		s := b.Session(t, commandtest.AWriteSecret)
		exectest.WriteDocs(t, b, s, exectest.BackfilledDocs, 1)
		const building = "-TRYAGAIN the index 'docs' is still being built"
		exectest.Expect(t, b, s, exectest.CreateDocIndex, "+OK", "MULTI", "+OK", exectest.CountAll, "+QUEUED", "EXEC", "*1\r\n"+building, exectest.CountAll+" TIMEOUT 10", building)
		exectest.ExpectEval(t, b, s, "return "+luaCallOf(exectest.CountAll), building)
		monitor, _ := exectest.MonitorOf(t, b)
		exectest.SetLimits(t, b, &atollpb.Limits{CommandsPerSecond: exectest.HardLimit(4)})
		if got := b.Pipeline(t, s, exectest.Words("INCR n", exectest.CountAll, "INCR n")...); got != ":1\r\n"+exectest.TotalOf(exectest.BackfilledDocs)+":2\r\n" {
			t.Errorf("got %q", got)
		}
		if got := exectest.Pushed(monitor); strings.Count(got, "FT.SEARCH") != 1 {
			t.Errorf("MONITOR shows %q", got)
		}
	})
}

func TestQueryTimeLimit(t *testing.T) {
	const timeout = "-Timeout limit was reached: the command has run for longer than "
	b, s := exectest.SlowSearchNode(t, 10*time.Millisecond, nil)
	exectest.Expect(t, b, s, exectest.LongQuery+" TIMEOUT 15", timeout+"15 ms", exectest.LongQuery, exectest.TotalOf(150))

	b, s = exectest.SlowSearchNode(t, time.Minute+1, nil)
	exectest.Expect(t, b, s, exectest.LongQuery, timeout+"10000 ms", exectest.LongQuery+" TIMEOUT 0", timeout+"60000 ms", exectest.LongQuery+" TIMEOUT 999999999", timeout+"60000 ms",
		"MULTI", "+OK", "INCR n", "+QUEUED", exectest.LongQuery, "+QUEUED", "EXEC", "*2\r\n:1\r\n"+timeout,
		"FT.DROPINDEX docs DD", timeout, "DBSIZE", ":151", "FT._LIST", "*1")
}

func TestQueryEndsWhenItsClientHasGone(t *testing.T) {
	b, s := exectest.SlowSearchNode(t, 1100*time.Millisecond, func(_ *commandtest.Bench, s *command.Session) { s.Close() })
	if got := b.Pipeline(t, s, exectest.Words("INCR n", exectest.LongQuery+" TIMEOUT 0")...); !strings.HasPrefix(got, ":1\r\n-ERR ") {
		t.Errorf("got %q", got)
	}
	exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "GET n", "$1\r\n1")
}

func TestQueryMakesWayForARoleChange(t *testing.T) {
	for replica, want := range map[bool]string{false: "-TRYAGAIN the group's primary", true: "-TRYAGAIN the command was aborted"} {
		var change sync.WaitGroup
		b, s := exectest.SlowSearchNode(t, 1100*time.Millisecond, func(b *commandtest.Bench, _ *command.Session) {
			change.Go(func() { b.Node.Data.StopWrites(store.Quiesced) })
			for !b.Node.Data.RoleChangeOrClosePending() {
				time.Sleep(time.Millisecond)
			}
		})
		b.Node.SetReplica(replica)
		exectest.Expect(t, b, s, exectest.LongQuery+" TIMEOUT 0", want)
		change.Wait()
	}
}

func TestQueryCountsAsExecutionTime(t *testing.T) {
	b, s := exectest.SlowSearchNode(t, 10*time.Millisecond, nil)
	cost := func(line string) int {
		before := exectest.NamespaceFigure(t, b, "namespace_execution_usec")
		b.Do(t, s, strings.Fields(line)...)
		return exectest.NamespaceFigure(t, b, "namespace_execution_usec") - before
	}
	if long, short := cost(exectest.LongQuery), cost("FT._LIST"); long <= short {
		t.Errorf("a long query costs %d, and a short command %d", long, short)
	}
}

func TestQueryIsChargedToTheMemoryBudget(t *testing.T) {
	sizetest.MediumOrLong(t)
	b := commandtest.NewWith(t, command.All(), command.Limits{BudgetBytes: 8 << 20})
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, exectest.CreateDocIndex, "+OK")
	for i := range 200 {
		exectest.Expect(t, b, s, fmt.Sprint("HSET doc:", i, " tags a body ", i, strings.Repeat("v", 64<<10)), ":2")
	}
	exectest.Expect(t, b, s, "FT.AGGREGATE docs * LOAD 1 @body GROUPBY 1 @body GROUPBY 0 REDUCE COUNT 0", "-LIMIT memory", exectest.CountAll, exectest.TotalOf(200))
}

func TestSearchCommandsStayOutOfEventLoops(t *testing.T) {
	b, s := exectest.WithDocIndex(t)
	for _, line := range []string{exectest.CountAll, "FT.AGGREGATE docs *", "FT.TAGVALS docs tags", "FT.DROPINDEX docs"} {
		j := b.Executor.NewBatcher()
		if !j.Begin() || added(j, s, pipelineOf(line)) {
			t.Fatalf("%s joins a batch of many connections", line)
		}
		j.End()
	}
}

func TestIndexNeedsAllItsPrefixes(t *testing.T) {
	const denied = "-NOPERM this user has no permissions to access all keys that the index covers"
	b, s, free := exectest.WithRules(t, "%R~doc:* ~own:* %W~blind:*")
	exectest.Expect(t, b, free, exectest.CreateDocIndex, "+OK", "HSET doc:1 tags a", ":1", "HSET doc:2 tags a", ":1", "FT.ALIASADD current docs", "+OK",
		"FT.CREATE mixed PREFIX 2 own: secret: SCHEMA tags TAG", "+OK", "FT.CREATE all SCHEMA tags TAG", "+OK", "FT.ALIASADD hidden all", "+OK")
	exectest.Expect(t, b, s, exectest.CountAll, exectest.TotalOf(2), "FT._LIST", "*1\r\n", "FT.CREATE own PREFIX 1 own:a SCHEMA tags TAG", "+OK")
	for _, name := range []string{"mixed", "all", "hidden"} {
		for _, form := range []string{"FT.SEARCH % *", "FT.AGGREGATE % *", "FT.INFO %", "FT.EXPLAIN % *", "FT.TAGVALS % tags", "FT.DROPINDEX %",
			"FT.GET % secret:1", "FT.MGET % secret:1", "FT.ADD % own:1 1 FIELDS a b", "FT.DEL % own:1", "FT.HYBRID % SEARCH * VSIM @v x"} {
			exectest.Expect(t, b, s, strings.Replace(form, "%", name, 1), denied)
		}
	}
	for _, line := range []string{"FT.DROPINDEX docs", "FT.DROPINDEX docs DD", "FT.ALTER docs SCHEMA ADD n NUMERIC", "FT.ALIASADD other docs",
		"FT.ALIASDEL current", "FT.ALIASUPDATE current own", "FT.CREATE new SCHEMA tags TAG", "FT.CREATE new PREFIX 1 doc: SCHEMA tags TAG"} {
		exectest.Expect(t, b, s, line, denied)
	}
	exectest.Expect(t, b, s, "FT.ADD own doc:3 1 FIELDS a b", "-NOPERM", "FT.DEL own doc:1", "-NOPERM", "FT.GET own doc:1", "$-1",
		"FT.ADD own blind:1 1 REPLACE IF @a==1 FIELDS a b", "-NOPERM")
	exectest.ExpectEval(t, b, s, "return "+luaCallOf("FT.SEARCH all *"), denied)
	if log := b.Do(t, free, "ACL", "LOG"); !strings.Contains(log, "secret:*") {
		t.Errorf("ACL LOG is %q", log)
	}

	page := b.Do(t, s, strings.Fields("FT.AGGREGATE docs * LOAD 1 @tags WITHCURSOR COUNT 1")...)
	exectest.SetRules(t, b, "~own:*")
	exectest.Expect(t, b, s, "FT.CURSOR READ docs "+page[strings.LastIndex(page, ":")+1:], denied, "FT.DROPINDEX own DD", "+OK")
}

func TestSearchWithoutWriteAccess(t *testing.T) {
	b, s := exectest.WithDocIndex(t)
	exectest.Expect(t, b, b.Session(t, commandtest.AReadSecret), exectest.CountAll, exectest.TotalOf(0), "FT.AGGREGATE docs *", "*", "FT.DROPINDEX docs", "-NOPERM ", exectest.CreateDocIndex, "-NOPERM ")
	exectest.Expect(t, b, b.Session(t, commandtest.BWriteSecret), exectest.CountAll, exectest.NoDocIndex)
	exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) { a.ReadOnly = true })
	exectest.Expect(t, b, s, exectest.CountAll, exectest.TotalOf(0), "FT.DROPINDEX docs", "-NSREADONLY ")
}

func TestSearchInTransactionsAndScripts(t *testing.T) {
	b := commandtest.New(t)
	s, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	got := b.Pipeline(t, s, exectest.Words("MULTI", "HSET doc:1 tags a", exectest.CreateDocIndex, "HSET doc:2 tags a", exectest.CreateDocIndex, exectest.CountAll, "DEL doc:1", exectest.CountAll, "EXEC")...)
	if !strings.HasSuffix(got, "*7\r\n:1\r\n+OK\r\n:1\r\n-Index already exists\r\n"+exectest.TotalOf(2)+":1\r\n"+exectest.TotalOf(1)) {
		t.Errorf("got %q", got)
	}
	exectest.ExpectEval(t, b, s, luaCallOf("HSET doc:3 tags a")+" return "+luaCallOf(exectest.CountAll), exectest.TotalOf(2), "doc:3")
	b.Do(t, s, "FUNCTION", "LOAD", "#!lua name=l\nredis.register_function{function_name='count', flags={'no-writes'}, callback=function() return "+luaCallOf(exectest.CountAll)+" end}")
	exectest.Expect(t, b, s, "FCALL_RO count 0", exectest.TotalOf(2), "WATCH doc:2", "+OK")
	exectest.ExpectEval(t, b, other, "return "+luaCallOf("FT.ALTER docs SCHEMA ADD n NUMERIC"), "+OK")
	exectest.Expect(t, b, s, "MULTI", "+OK", "EXEC", "*0", "WATCH doc:2", "+OK")
	exectest.Expect(t, b, other, "FT.DROPINDEX docs DD", "+OK")
	exectest.Expect(t, b, s, "MULTI", "+OK", exectest.CreateDocIndex, "+QUEUED", "EXEC", "*-1", exectest.CountAll, exectest.NoDocIndex)
}

// A query names no keys, so its results aren't tracked. The documents that FT.DROPINDEX deletes are invalidated.
func TestSearchWithClientTracking(t *testing.T) {
	b, s := exectest.WithDocIndex(t)
	exectest.WriteDocs(t, b, s, 2, 1)
	tracker := b.Session(t, commandtest.AReadSecret)
	exectest.Expect(t, b, tracker, "HELLO 3", "%", "CLIENT TRACKING ON", "+OK", "HGET doc:1 tags", "$1", "FT.SEARCH docs *", "%")
	exectest.Expect(t, b, s, "FT.ALTER docs SCHEMA ADD n NUMERIC", "+OK", "HSET doc:0 n 1", ":1")
	if got := exectest.Pushed(tracker); got != "" {
		t.Errorf("the client got %q", got)
	}
	exectest.Expect(t, b, s, "FT.DROPINDEX docs DD", "+OK")
	if got := exectest.Pushed(tracker); !strings.HasSuffix(got, exectest.Frame("*", "doc:1")) {
		t.Errorf("the client got %q, want an invalidation", got)
	}
}

func TestQueryShowsNoWriteThatCanBeLost(t *testing.T) {
	b, s := exectest.WithDocIndex(t)
	exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) { a.Durability = atollpb.Durability_DURABILITY_REPLICATED })
	b.Node.Data.SetCommitWaiter(exectest.StalledReplicas{Last: b.Node.Data.Applied().Index})
	exectest.Expect(t, b, s, exectest.CountAll, exectest.TotalOf(0), "HSET doc:1 tags a", "-MAYBE ", "GET other", "$-1", exectest.CountAll, "-TRYAGAIN the command would read")
	exectest.ExpectEval(t, b, s, "return "+luaCallOf(exectest.CountAll), "-TRYAGAIN the command would read", "other")
}

func TestWhereIndexesCanBeCreated(t *testing.T) {
	const sharded = "-ERR search indexes are not supported in a namespace that has several shards"
	b := commandtest.New(t)
	old := commandtest.FullView(101)
	old.Cluster.FormatVersion = 3
	b.InstallView(t, old)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, exectest.CreateDocIndex, "-ERR search indexes can't be created until", "MULTI", "+OK", "SET k v", "+QUEUED", exectest.CreateDocIndex, "+QUEUED", "EXEC", "-EXECABORT ")

	b.InstallView(t, inClusterMode(commandtest.FullView(102)))
	exectest.Expect(t, b, s, exectest.CreateDocIndex, "+OK", "HSET doc:1 tags a", ":1", "HSET doc:2 tags a", ":1", exectest.CountAll, exectest.TotalOf(2), "FT.DROPINDEX docs DD", "+OK", "DBSIZE", ":0")

	exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) { a.Reshard = &atollpb.Reshard{State: atollpb.MoveState_MOVE_STATE_RUNNING} })
	exectest.Expect(t, b, s, exectest.CreateDocIndex, sharded)
	b.InstallShards(t, nil, 1, 1)
	exectest.Expect(t, b, s, exectest.CreateDocIndex, sharded, "FT._LIST", sharded, exectest.CountAll, sharded, "NAMESPACE PIN 30", "+OK", exectest.CreateDocIndex, "-ERR FT.CREATE is not allowed")
}

func TestVectorsInMonitorAndSlowLog(t *testing.T) {
	b := commandtest.New(t)
	s, vector := b.Session(t, commandtest.AWriteSecret), strings.Repeat("\r\n\x00\x3f", 768)
	exectest.Expect(t, b, b.Session(t, commandtest.AdminSecret), "CONFIG SET slowlog-log-slower-than 0", "+OK")
	exectest.Expect(t, b, s, "FT.CREATE v SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM 768 DISTANCE_METRIC L2", "+OK")
	monitor, _ := exectest.MonitorOf(t, b)
	b.Do(t, s, "FT.SEARCH", "v", "*=>[KNN 1 @v $p]", "PARAMS", "2", "p", vector, "DIALECT", "2")
	if got := exectest.Pushed(monitor); strings.Count(got, "\n") != 1 || !strings.Contains(got, `"\r\n\x00?`) {
		t.Errorf("MONITOR shows %.300q", got)
	}
	if got := b.Do(t, s, "SLOWLOG", "GET", "1"); !strings.Contains(got, vector[:128]+"... (2944 more bytes)") {
		t.Errorf("the slow log has %.500q", got)
	}
}
