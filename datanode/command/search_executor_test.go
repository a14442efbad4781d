package command_test

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/store"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

const (
	createDocIndex = "FT.CREATE docs PREFIX 1 doc: SCHEMA tags TAG"
	countAll       = "FT.SEARCH docs * LIMIT 0 0"
	noDocIndex     = "-No such index"
	// backfilledDocs is more than FT.CREATE indexes at once.
	backfilledDocs = 1200
)

// totalOf returns the reply of a search that only counts.
func totalOf(n int) string { return fmt.Sprintf("*1\r\n:%d\r\n", n) }

// taggedDoc returns a command that writes a document with the given number of tags. Its index rows are far larger than the command.
func taggedDoc(key string, tags int) string {
	list := make([]string, tags)
	for i := range list {
		list[i] = strconv.Itoa(i)
	}
	return "HSET " + key + " tags " + strings.Join(list, ",")
}

func writeDocs(t *testing.T, b *commandtest.Bench, s *command.Session, count, tags int) {
	t.Helper()
	lines := make([]string, count)
	for i := range lines {
		lines[i] = taggedDoc(fmt.Sprint("doc:", i), tags)
	}
	if got := b.Pipeline(t, s, words(lines...)...); got != strings.Repeat(":1\r\n", count) {
		t.Fatalf("writing the documents: %.300q", strings.ReplaceAll(got, ":1\r\n", ""))
	}
}

// withDocIndex returns a node on which namespace a has an empty index, and a session of that namespace.
func withDocIndex(t *testing.T) (*commandtest.Bench, *command.Session) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	expect(t, b, s, createDocIndex, "+OK")
	return b, s
}

// beginPausedBackfill creates an index whose backfill waits for CLIENT UNPAUSE. It needs a fake clock.
func beginPausedBackfill(t *testing.T, b *commandtest.Bench, s *command.Session) {
	writeDocs(t, b, s, backfilledDocs, 1)
	expect(t, b, s, createDocIndex, "+OK", "CLIENT PAUSE 3600000 WRITE", "+OK")
}

func expectEval(t *testing.T, b *commandtest.Bench, s *command.Session, script, want string, keys ...string) {
	t.Helper()
	if got := b.Do(t, s, append([]string{"EVAL", script, strconv.Itoa(len(keys))}, keys...)...); !strings.HasPrefix(got, want) {
		t.Errorf("%.100s: got %.200q, want %q", script, got, want)
	}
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
		writeDocs(t, b, s, backfilledDocs, 1)
		const building = "-TRYAGAIN the index 'docs' is still being built"
		expect(t, b, s, createDocIndex, "+OK", "MULTI", "+OK", countAll, "+QUEUED", "EXEC", "*1\r\n"+building, countAll+" TIMEOUT 10", building)
		expectEval(t, b, s, "return "+luaCallOf(countAll), building)
		monitor, _ := monitorOf(t, b)
		bound(t, b, &atollpb.Limits{CommandsPerSecond: hard(4)})
		if got := b.Pipeline(t, s, words("INCR n", countAll, "INCR n")...); got != ":1\r\n"+totalOf(backfilledDocs)+":2\r\n" {
			t.Errorf("got %q", got)
		}
		if got := pushed(monitor); strings.Count(got, "FT.SEARCH") != 1 {
			t.Errorf("MONITOR shows %q", got)
		}
	})
}

// longQuery reads enough rows of slowSearchNode's index to check its time repeatedly.
const longQuery = "FT.SEARCH docs @tags:{10*|11*|12*|13*} LIMIT 0 0"

// slowSearchNode returns a node whose monotonic clock advances by step whenever it is read. Once a query has run for a second, each
// reading also calls during.
func slowSearchNode(t *testing.T, step time.Duration, during func(*commandtest.Bench, *command.Session)) (*commandtest.Bench, *command.Session) {
	b, s := withDocIndex(t)
	writeDocs(t, b, s, 150, 140)
	var now atomic.Int64
	now.Store(int64(b.Env.Elapsed())) // The clock must not go back.
	b.Env.Elapsed = func() time.Duration {
		if during != nil && s.Waiting() {
			during(b, s)
		}
		return time.Duration(now.Add(int64(step)))
	}
	return b, s
}

func TestQueryTimeLimit(t *testing.T) {
	const timeout = "-Timeout limit was reached: the command has run for longer than "
	b, s := slowSearchNode(t, 10*time.Millisecond, nil)
	expect(t, b, s, longQuery+" TIMEOUT 15", timeout+"15 ms", longQuery, totalOf(150))

	b, s = slowSearchNode(t, time.Minute+1, nil)
	expect(t, b, s, longQuery, timeout+"10000 ms", longQuery+" TIMEOUT 0", timeout+"60000 ms", longQuery+" TIMEOUT 999999999", timeout+"60000 ms",
		"MULTI", "+OK", "INCR n", "+QUEUED", longQuery, "+QUEUED", "EXEC", "*2\r\n:1\r\n"+timeout,
		"FT.DROPINDEX docs DD", timeout, "DBSIZE", ":151", "FT._LIST", "*1")
}

func TestQueryEndsWhenItsClientHasGone(t *testing.T) {
	b, s := slowSearchNode(t, 1100*time.Millisecond, func(_ *commandtest.Bench, s *command.Session) { s.Close() })
	if got := b.Pipeline(t, s, words("INCR n", longQuery+" TIMEOUT 0")...); !strings.HasPrefix(got, ":1\r\n-ERR ") {
		t.Errorf("got %q", got)
	}
	expect(t, b, b.Session(t, commandtest.AWriteSecret), "GET n", "$1\r\n1")
}

func TestQueryMakesWayForARoleChange(t *testing.T) {
	for replica, want := range map[bool]string{false: "-TRYAGAIN the group's primary", true: "-TRYAGAIN the command was aborted"} {
		var change sync.WaitGroup
		b, s := slowSearchNode(t, 1100*time.Millisecond, func(b *commandtest.Bench, _ *command.Session) {
			change.Go(func() { b.Node.Data.StopWrites(store.Quiesced) })
			for !b.Node.Data.RoleChangeOrClosePending() {
				time.Sleep(time.Millisecond)
			}
		})
		b.Node.SetReplica(replica)
		expect(t, b, s, longQuery+" TIMEOUT 0", want)
		change.Wait()
	}
}

func TestQueryCountsAsExecutionTime(t *testing.T) {
	b, s := slowSearchNode(t, 10*time.Millisecond, nil)
	cost := func(line string) int {
		before := namespaceFigure(t, b, "namespace_execution_usec")
		b.Do(t, s, strings.Fields(line)...)
		return namespaceFigure(t, b, "namespace_execution_usec") - before
	}
	if long, short := cost(longQuery), cost("FT._LIST"); long <= short {
		t.Errorf("a long query costs %d, and a short command %d", long, short)
	}
}

func TestQueryIsChargedToTheMemoryBudget(t *testing.T) {
	sizetest.MediumOrLong(t)
	b := commandtest.NewWith(t, command.All(), command.Limits{BudgetBytes: 8 << 20})
	s := b.Session(t, commandtest.AWriteSecret)
	expect(t, b, s, createDocIndex, "+OK")
	for i := range 200 {
		expect(t, b, s, fmt.Sprint("HSET doc:", i, " tags a body ", i, strings.Repeat("v", 64<<10)), ":2")
	}
	expect(t, b, s, "FT.AGGREGATE docs * LOAD 1 @body GROUPBY 1 @body GROUPBY 0 REDUCE COUNT 0", "-LIMIT memory", countAll, totalOf(200))
}

func TestSearchCommandsStayOutOfEventLoops(t *testing.T) {
	b, s := withDocIndex(t)
	for _, line := range []string{countAll, "FT.AGGREGATE docs *", "FT.TAGVALS docs tags", "FT.DROPINDEX docs"} {
		j := b.Executor.NewBatcher()
		if !j.Begin() || added(j, s, pipelineOf(line)) {
			t.Fatalf("%s joins a batch of many connections", line)
		}
		j.End()
	}
}

func TestIndexNeedsAllItsPrefixes(t *testing.T) {
	const denied = "-NOPERM this user has no permissions to access all keys that the index covers"
	b, s, free := withRules(t, "%R~doc:* ~own:* %W~blind:*")
	expect(t, b, free, createDocIndex, "+OK", "HSET doc:1 tags a", ":1", "HSET doc:2 tags a", ":1", "FT.ALIASADD current docs", "+OK",
		"FT.CREATE mixed PREFIX 2 own: secret: SCHEMA tags TAG", "+OK", "FT.CREATE all SCHEMA tags TAG", "+OK", "FT.ALIASADD hidden all", "+OK")
	expect(t, b, s, countAll, totalOf(2), "FT._LIST", "*1\r\n", "FT.CREATE own PREFIX 1 own:a SCHEMA tags TAG", "+OK")
	for _, name := range []string{"mixed", "all", "hidden"} {
		for _, form := range []string{"FT.SEARCH % *", "FT.AGGREGATE % *", "FT.INFO %", "FT.EXPLAIN % *", "FT.TAGVALS % tags", "FT.DROPINDEX %",
			"FT.GET % secret:1", "FT.MGET % secret:1", "FT.ADD % own:1 1 FIELDS a b", "FT.DEL % own:1", "FT.HYBRID % SEARCH * VSIM @v x"} {
			expect(t, b, s, strings.Replace(form, "%", name, 1), denied)
		}
	}
	for _, line := range []string{"FT.DROPINDEX docs", "FT.DROPINDEX docs DD", "FT.ALTER docs SCHEMA ADD n NUMERIC", "FT.ALIASADD other docs",
		"FT.ALIASDEL current", "FT.ALIASUPDATE current own", "FT.CREATE new SCHEMA tags TAG", "FT.CREATE new PREFIX 1 doc: SCHEMA tags TAG"} {
		expect(t, b, s, line, denied)
	}
	expect(t, b, s, "FT.ADD own doc:3 1 FIELDS a b", "-NOPERM", "FT.DEL own doc:1", "-NOPERM", "FT.GET own doc:1", "$-1",
		"FT.ADD own blind:1 1 REPLACE IF @a==1 FIELDS a b", "-NOPERM")
	expectEval(t, b, s, "return "+luaCallOf("FT.SEARCH all *"), denied)
	if log := b.Do(t, free, "ACL", "LOG"); !strings.Contains(log, "secret:*") {
		t.Errorf("ACL LOG is %q", log)
	}

	page := b.Do(t, s, strings.Fields("FT.AGGREGATE docs * LOAD 1 @tags WITHCURSOR COUNT 1")...)
	setRules(t, b, "~own:*")
	expect(t, b, s, "FT.CURSOR READ docs "+page[strings.LastIndex(page, ":")+1:], denied, "FT.DROPINDEX own DD", "+OK")
}

func TestSearchWithoutWriteAccess(t *testing.T) {
	b, s := withDocIndex(t)
	expect(t, b, b.Session(t, commandtest.AReadSecret), countAll, totalOf(0), "FT.AGGREGATE docs *", "*", "FT.DROPINDEX docs", "-NOPERM ", createDocIndex, "-NOPERM ")
	expect(t, b, b.Session(t, commandtest.BWriteSecret), countAll, noDocIndex)
	settle(t, b, func(a *atollpb.Namespace) { a.ReadOnly = true })
	expect(t, b, s, countAll, totalOf(0), "FT.DROPINDEX docs", "-NSREADONLY ")
}

func TestSearchInTransactionsAndScripts(t *testing.T) {
	b := commandtest.New(t)
	s, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	got := b.Pipeline(t, s, words("MULTI", "HSET doc:1 tags a", createDocIndex, "HSET doc:2 tags a", createDocIndex, countAll, "DEL doc:1", countAll, "EXEC")...)
	if !strings.HasSuffix(got, "*7\r\n:1\r\n+OK\r\n:1\r\n-Index already exists\r\n"+totalOf(2)+":1\r\n"+totalOf(1)) {
		t.Errorf("got %q", got)
	}
	expectEval(t, b, s, luaCallOf("HSET doc:3 tags a")+" return "+luaCallOf(countAll), totalOf(2), "doc:3")
	b.Do(t, s, "FUNCTION", "LOAD", "#!lua name=l\nredis.register_function{function_name='count', flags={'no-writes'}, callback=function() return "+luaCallOf(countAll)+" end}")
	expect(t, b, s, "FCALL_RO count 0", totalOf(2), "WATCH doc:2", "+OK")
	expectEval(t, b, other, "return "+luaCallOf("FT.ALTER docs SCHEMA ADD n NUMERIC"), "+OK")
	expect(t, b, s, "MULTI", "+OK", "EXEC", "*0", "WATCH doc:2", "+OK")
	expect(t, b, other, "FT.DROPINDEX docs DD", "+OK")
	expect(t, b, s, "MULTI", "+OK", createDocIndex, "+QUEUED", "EXEC", "*-1", countAll, noDocIndex)
}

// A query names no keys, so its results aren't tracked. The documents that FT.DROPINDEX deletes are invalidated.
func TestSearchWithClientTracking(t *testing.T) {
	b, s := withDocIndex(t)
	writeDocs(t, b, s, 2, 1)
	tracker := b.Session(t, commandtest.AReadSecret)
	expect(t, b, tracker, "HELLO 3", "%", "CLIENT TRACKING ON", "+OK", "HGET doc:1 tags", "$1", "FT.SEARCH docs *", "%")
	expect(t, b, s, "FT.ALTER docs SCHEMA ADD n NUMERIC", "+OK", "HSET doc:0 n 1", ":1")
	if got := pushed(tracker); got != "" {
		t.Errorf("the client got %q", got)
	}
	expect(t, b, s, "FT.DROPINDEX docs DD", "+OK")
	if got := pushed(tracker); !strings.HasSuffix(got, frame("*", "doc:1")) {
		t.Errorf("the client got %q, want an invalidation", got)
	}
}

// stalledReplicas is a group whose replicas have the log only up to an index.
type stalledReplicas struct{ last uint64 }

func (g stalledReplicas) Kept(index uint64, _ store.Durability) bool { return index <= g.last }
func (stalledReplicas) Takes() (now, soon bool)                      { return true, true }
func (stalledReplicas) Appending(uint64)                             {}
func (g stalledReplicas) Keep(index uint64, _ store.Durability) error {
	if index > g.last {
		return store.ErrMaybe
	}
	return nil
}

func TestQueryShowsNoWriteThatCanBeLost(t *testing.T) {
	b, s := withDocIndex(t)
	settle(t, b, func(a *atollpb.Namespace) { a.Durability = atollpb.Durability_DURABILITY_REPLICATED })
	b.Node.Data.SetCommitWaiter(stalledReplicas{b.Node.Data.Applied().Index})
	expect(t, b, s, countAll, totalOf(0), "HSET doc:1 tags a", "-MAYBE ", "GET other", "$-1", countAll, "-TRYAGAIN the command would read")
	expectEval(t, b, s, "return "+luaCallOf(countAll), "-TRYAGAIN the command would read", "other")
}

func TestWhereIndexesCanBeCreated(t *testing.T) {
	const sharded = "-ERR search indexes are not supported in a namespace that has several shards"
	b := commandtest.New(t)
	old := commandtest.FullView(101)
	old.Cluster.FormatVersion = 3
	b.InstallView(t, old)
	s := b.Session(t, commandtest.AWriteSecret)
	expect(t, b, s, createDocIndex, "-ERR search indexes can't be created until", "MULTI", "+OK", "SET k v", "+QUEUED", createDocIndex, "+QUEUED", "EXEC", "-EXECABORT ")

	b.InstallView(t, inClusterMode(commandtest.FullView(102)))
	expect(t, b, s, createDocIndex, "+OK", "HSET doc:1 tags a", ":1", "HSET doc:2 tags a", ":1", countAll, totalOf(2), "FT.DROPINDEX docs DD", "+OK", "DBSIZE", ":0")

	settle(t, b, func(a *atollpb.Namespace) { a.Reshard = &atollpb.Reshard{State: atollpb.MoveState_MOVE_STATE_RUNNING} })
	expect(t, b, s, createDocIndex, sharded)
	b.InstallShards(t, nil, 1, 1)
	expect(t, b, s, createDocIndex, sharded, "FT._LIST", sharded, countAll, sharded, "NAMESPACE PIN 30", "+OK", createDocIndex, "-ERR FT.CREATE is not allowed")
}

func TestVectorsInMonitorAndSlowLog(t *testing.T) {
	b := commandtest.New(t)
	s, vector := b.Session(t, commandtest.AWriteSecret), strings.Repeat("\r\n\x00\x3f", 768)
	expect(t, b, b.Session(t, commandtest.AdminSecret), "CONFIG SET slowlog-log-slower-than 0", "+OK")
	expect(t, b, s, "FT.CREATE v SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM 768 DISTANCE_METRIC L2", "+OK")
	monitor, _ := monitorOf(t, b)
	b.Do(t, s, "FT.SEARCH", "v", "*=>[KNN 1 @v $p]", "PARAMS", "2", "p", vector, "DIALECT", "2")
	if got := pushed(monitor); strings.Count(got, "\n") != 1 || !strings.Contains(got, `"\r\n\x00?`) {
		t.Errorf("MONITOR shows %.300q", got)
	}
	if got := b.Do(t, s, "SLOWLOG", "GET", "1"); !strings.Contains(got, vector[:128]+"... (2944 more bytes)") {
		t.Errorf("the slow log has %.500q", got)
	}
}
