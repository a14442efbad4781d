package command_test

import (
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/atolldb/atoll/rpc/bubbletest"
)

// library returns the source of a library with one function.
func library(name, function, body, flags string) string {
	return fmt.Sprintf("#!lua name=%s\nredis.register_function{function_name='%s', callback=function(keys, args) %s end, flags={%s}}", name, function, body, flags)
}

func load(t *testing.T, b *commandtest.Bench, s *command.Session, code string) {
	t.Helper()
	var got string
	for range 3 { // The time limit of a load is real time, which a stalled machine exceeds.
		got = b.Do(t, s, "FUNCTION", "LOAD", "REPLACE", code)
		if !strings.Contains(got, "FUNCTION LOAD timeout") {
			break
		}
	}
	if got[0] != '$' {
		t.Fatalf("FUNCTION LOAD answered %q to %s", got, code)
	}
}

const (
	reads  = "return redis.call('GET', keys[1])"
	writes = "return redis.call('INCR', keys[1])"
)

// TestFunctionsOnAReplica: a read-only function runs on the replica, even in the first call after the library has changed. Any other
// function is forwarded.
func TestFunctionsOnAReplica(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	var forwarded []string
	b.Node.OnForward = func(_ command.ForwardOrigin, calls [][][]byte, reply func(command.ForwardReply)) error {
		forwarded = append(forwarded, string(calls[0][1]))
		reply(command.ForwardReply{RESP: []byte("+there\r\n")})
		return nil
	}
	for range 2 {
		b.Node.SetReplica(false)
		load(t, b, s, library("r", "reads", reads, "'no-writes'"))
		load(t, b, s, library("w", "writes", writes, ""))
		b.Do(t, s, "SET", "k", "1")
		b.Node.SetReplica(true)
		exectest.Expect(t, b, s, "FCALL writes 1 k", "+there", "FCALL reads 1 k", "$1\r\n1", "FCALL writes 1 k", "+there", "FCALL_RO reads 1 k", "$1\r\n1",
			"FCALL_RO writes 1 k", "-ERR Can not execute", "FCALL nosuch 0", "+there", "FUNCTION LIST", "*2", "FUNCTION FLUSH", "+there",
			"MULTI", "+OK", "FCALL writes 1 k", "+QUEUED", "EXEC", "-EXECABORT Transaction discarded because of: READONLY", "MULTI", "+OK", "FCALL reads 1 k", "+QUEUED", "EXEC", "*1\r\n$1\r\n1")
	}
	if got := strings.Join(forwarded, " "); got != "writes writes nosuch FLUSH writes writes nosuch FLUSH" {
		t.Errorf("passed on: %s", got)
	}
}

// TestFunctionsChangeWhileCalled: a call sees a library as it was either before or after a concurrent change, even if the change alters the
// function's flags.
func TestFunctionsChangeWhileCalled(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	load(t, b, s, library("l", "f", "return 'read'", "'no-writes'"))
	var callers sync.WaitGroup
	stop := make(chan struct{})
	for i := range 3 {
		s, key := b.Session(t, commandtest.AWriteSecret), fmt.Sprint("k", i)
		callers.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				if got := b.Do(t, s, "FCALL", "f", "1", key); got != "$4\r\nread\r\n" && got != "$7\r\nwritten\r\n" {
					t.Errorf("FCALL answered %q", got)
					return
				}
			}
		})
	}
	for range 100 {
		load(t, b, s, library("l", "f", "redis.call('INCR', keys[1]) return 'written'", ""))
		load(t, b, s, library("l", "f", "return 'read'", "'no-writes'"))
	}
	close(stop)
	callers.Wait()
}

// TestFunctionCallsBeginAnew: every call starts with the library's variables freshly initialized, and runs the function's current version.
func TestFunctionCallsBeginAnew(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	load(t, b, s, "#!lua name=l\nlocal n, t = 1, {}\nredis.register_function('f', function() n = n + 1 t[#t + 1] = n return n + #t end)")
	exectest.Expect(t, b, s, "FCALL f 0", ":3", "FCALL f 0", ":3")
	load(t, b, s, library("l", "f", "return KEYS", ""))
	exectest.Expect(t, b, s, "EVAL return#KEYS 1 k", ":1", "FCALL f 0", "-ERR user_function:2: Script attempted to access nonexistent global variable 'KEYS'", "EVAL return#KEYS 1 k", ":1")
}

// TestFunctionKill: FUNCTION STATS shows the running function. FUNCTION KILL ends it and rolls back its writes. SCRIPT KILL doesn't end it.
func TestFunctionKill(t *testing.T) {
	b := commandtest.New(t)
	s, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.BWriteSecret)
	load(t, b, s, library("l", "endless", "redis.call('SET', keys[1], 'v') while true do end", ""))
	ended, caller := make(chan string), b.Session(t, commandtest.AWriteSecret)
	go func() { ended <- b.Do(t, caller, "FCALL", "endless", "1", "k", "arg") }()
	for !strings.Contains(b.Do(t, s, "FUNCTION", "STATS"), "$4\r\nname\r\n$7\r\nendless\r\n$7\r\ncommand\r\n*5\r\n$5\r\nFCALL\r\n") {
		time.Sleep(time.Millisecond)
	}
	exectest.Expect(t, b, other, "FUNCTION KILL", "-NOTBUSY", "FUNCTION STATS", "*4\r\n$14\r\nrunning_script\r\n$-1")
	exectest.Expect(t, b, b.Session(t, commandtest.AReadSecret), "FUNCTION KILL", "-NOPERM", "SCRIPT KILL", "-NOPERM", "SCRIPT FLUSH", "-NOPERM", "FUNCTION STATS", "*4")
	exectest.Expect(t, b, s, "SCRIPT KILL", "-NOTBUSY", "FUNCTION KILL", "+OK")
	if got := <-ended; !strings.Contains(got, "FUNCTION KILL") {
		t.Errorf("the function that was ended answered %q", got)
	}
	exectest.Expect(t, b, s, "EXISTS k", ":0", "FUNCTION KILL", "-NOTBUSY")
}

// TestFunctionCounts: INFO and FUNCTION STATS report the current counts of the caller's namespace, also inside a transaction that changes
// them.
func TestFunctionCounts(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	info := func(secret string) map[string]string {
		_, fields := infoFields(t, &exectest.MemoryServer{TB: t, Bench: b, Session: b.Session(t, secret)}, "memory")
		return fields
	}
	two := library("a", "fa", reads, "") + "\nredis.register_function('fb', function() end)"
	load(t, b, s, two)
	load(t, b, s, library("c", "fc", reads, ""))
	before := info(commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "FCALL fa 1 k", "$-1")
	after, other, all := info(commandtest.AReadSecret), info(commandtest.BWriteSecret), info(commandtest.AdminSecret)
	for name, want := range map[string][3]string{"number_of_functions": {"3", "3", "0"}, "number_of_libraries": {"2", "2", "0"}, "used_memory_functions": {"0", all["used_memory_functions"], "0"}} {
		if got := [3]string{before[name], after[name], other[name]}; got != want {
			t.Errorf("%s before a call, after it and for others: %q, want %q", name, got, want)
		}
	}
	if after["used_memory_functions"] == "0" || after["used_memory_scripts"] != after["used_memory_functions"] {
		t.Errorf("memory after a call: %v", after)
	}
	counts := func(libraries, functions int) string {
		return fmt.Sprintf("$15\r\nlibraries_count\r\n:%d\r\n$15\r\nfunctions_count\r\n:%d\r\n", libraries, functions)
	}
	got := b.Pipeline(t, s, []string{"MULTI"}, []string{"FUNCTION", "DELETE", "a"}, []string{"FUNCTION", "STATS"}, []string{"INFO", "memory"}, []string{"EXEC"}, []string{"FUNCTION", "STATS"})
	if strings.Count(got, counts(1, 1)) != 2 || !strings.Contains(got, "number_of_functions:1\r\n") {
		t.Errorf("a transaction that deletes a library: %q", got)
	}
}

// TestFunctionLimits: functions count against the namespace's byte limit, and their number is limited. They can't be loaded until the
// cluster's format version supports them.
func TestFunctionLimits(t *testing.T) {
	bubbletest.Run(t, testFunctionLimits) // on a slow machine, registering 10,000 functions takes longer than script.LoadTime
}

func testFunctionLimits(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	load(t, b, s, library("l", "f", reads, ""))
	dump := b.Do(t, s, "FUNCTION", "DUMP")
	dump = strings.TrimSuffix(dump[strings.Index(dump, "\n")+1:], "\r\n")
	exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) { a.Limits = &atollpb.Limits{Bytes: exectest.HardLimit(1000)} })
	long := library("m", "g", reads, "") + strings.Repeat(" ", 1000)
	for _, call := range [][]string{{"FUNCTION", "LOAD", long}, {"SET", "k", long}} {
		if got := b.Do(t, s, call...); !strings.HasPrefix(got, "-LIMIT bytes") {
			t.Errorf("%s beyond the limit answered %.100q", call[0], got)
		}
	}
	exectest.ChangeNamespace(t, b, func(*atollpb.Namespace) {})
	many := "#!lua name=many\nfor i = 1, %d do redis.register_function('f' .. i, function() end) end"
	for n, want := range map[int]string{10001: "-ERR Error registering functions: ERR a namespace may have at most 10000 functions", 10000: "-ERR a namespace may have at most 10000 functions", 9999: "$4\r\nmany"} {
		if got := b.Do(t, s, "FUNCTION", "LOAD", "REPLACE", fmt.Sprintf(many, n)); !strings.HasPrefix(got, want) {
			t.Errorf("%d functions: %.100q, want %q", n, got, want)
		}
	}
	exectest.Expect(t, b, s, "FCALL f9999 0", "$-1", "FUNCTION FLUSH", "+OK")

	v := commandtest.FullView(200)
	v.Cluster.FormatVersion = 1
	b.InstallView(t, v)
	for _, call := range [][]string{{"FUNCTION", "LOAD", library("l", "f", reads, "")}, {"FUNCTION", "RESTORE", dump}} {
		if got := b.Do(t, s, call...); !strings.HasPrefix(got, "-ERR functions can't be loaded until every node") {
			t.Errorf("%s in format version 1 answered %.100q", call[1], got)
		}
	}
	exectest.Expect(t, b, s, "FUNCTION LIST", "*0", "FUNCTION FLUSH", "+OK")
}

// TestFunctionDumpsAreCompatibleWithRedis: each server restores the other's dump under every policy, and a refused restore changes nothing.
func TestFunctionDumpsAreCompatibleWithRedis(t *testing.T) {
	sizetest.MediumOrLong(t)
	redis, atoll := compare.Redis(t)(), exectest.NewMemoryServer(t, datatype.DefaultLimits)
	do := func(c compare.Conn, words ...string) compare.Value {
		t.Helper()
		replies, err := c.Do(words)
		if err != nil {
			t.Fatal(err)
		}
		return replies[0]
	}
	sets := [][]string{
		{},
		{library("a", "fa", reads, "'no-writes'")},
		{library("a", "fa", writes, ""), library("b", "fb", "return '"+strings.Repeat("long ", 2000)+"'", "'allow-oom'")},
		{library("c", "fa", reads, "")},
		{library("b", "other", reads, ""), library("c", "fc", reads, "")},
	}
	for from := range sets {
		for to := range sets {
			for _, policy := range [][]string{{}, {"APPEND"}, {"REPLACE"}, {"FLUSH"}} {
				for _, way := range [][2]compare.Conn{{redis, atoll}, {atoll, redis}} {
					do(way[0], "FUNCTION", "FLUSH")
					for _, code := range sets[from] {
						do(way[0], "FUNCTION", "LOAD", code)
					}
					dump := do(way[0], "FUNCTION", "DUMP").Text
					var results [2]string
					for i, c := range way {
						do(c, "FUNCTION", "FLUSH")
						for _, code := range sets[to] {
							do(c, "FUNCTION", "LOAD", code)
						}
						reply := do(c, append([]string{"FUNCTION", "RESTORE", dump}, policy...)...)
						results[i] = fmt.Sprint(reply, do(c, "FUNCTION", "LIST", "WITHCODE").Sorted(1))
						if reply.Kind == '-' && len(sets[from]) > 1 { // the name in Redis's error depends on its hash table order
							_, results[i], _ = strings.Cut(results[i], "already exists")
						}
					}
					if results[0] != results[1] {
						t.Errorf("a dump of set %d over set %d, %v: %s\nand on the other server\n%s", from, to, policy, results[0], results[1])
					}
				}
			}
		}
	}
}

func TestFunctionListsOfKvrocks(t *testing.T) {
	m := exectest.NewMemoryServer(t, datatype.DefaultLimits)
	exectest.LoadTwoLibraries(t, m)
	entry := func(name, library string) string {
		return exectest.Frame("*", "function_name", name, "from_library", library)
	}
	exectest.Expect(t, m.Bench, m.Session, "FUNCTION LISTFUNC", "*3\r\n"+entry("Get_b", "one")+entry("get_a", "two")+entry("put", "one"),
		"FUNCTION LISTFUNC FUNCNAME get_", "*1\r\n"+entry("get_a", "two"),
		"FUNCTION LISTLIB one", "*6\r\n$12\r\nlibrary_name\r\n$3\r\none\r\n$6\r\nengine\r\n$3\r\nlua\r\n+functions\r\n"+exectest.Frame("*", "put", "Get_b"))
	exectest.Expect(t, m.Bench, m.Bench.Session(t, commandtest.BWriteSecret), "FUNCTION LISTFUNC", "*0")
}

// dumpOfLibraries returns a FUNCTION DUMP payload of n libraries, each of which ends with rest.
func dumpOfLibraries(n int, rest string) string {
	var dump []byte
	for i := range n {
		dump = datatype.AppendLibraryDump(dump, []byte(library(fmt.Sprint("l", i), fmt.Sprint("f", i), reads, "")+rest))
	}
	return string(datatype.EndLibraryDump(dump, 0))
}

// The work of loading, calling and deleting a library doesn't grow with the number of libraries.
func TestFunctionChangesTakeConstantWork(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	allocations := func() float64 {
		return testing.AllocsPerRun(20, func() {
			load(t, b, s, library("x", "x", reads, ""))
			load(t, b, s, library("x", "y", reads, ""))
			exectest.Expect(t, b, s, "FCALL y 1 k", "$-1", "FCALL x 1 k", "-ERR Function not found", "FUNCTION DELETE x", "+OK", "FCALL y 1 k", "-ERR Function not found")
		})
	}
	few := allocations()
	if got := b.Do(t, s, "FUNCTION", "RESTORE", dumpOfLibraries(1000, "")); got != "+OK\r\n" {
		t.Fatal(got)
	}
	// Under the race detector sync.Pool drops interpreters at random, which adds several hundred allocations to either count.
	if many := allocations(); many > few+3000 {
		t.Errorf("%.0f allocations without other libraries, %.0f beside 1000", few, many)
	}
	exectest.Expect(t, b, s, "FUNCTION LIST", "*1000", "FCALL F999 1 k", "$-1")
}

// A transaction that is rolled back leaves the functions as they were.
func TestFunctionChangesRollBack(t *testing.T) {
	b := newScriptBench(t)
	s := b.Session(t, commandtest.AWriteSecret)
	load(t, b, s, library("a", "old", reads, ""))
	got := b.Pipeline(t, s, []string{"MULTI"}, []string{"FUNCTION", "LOAD", "REPLACE", library("a", "new", reads, "")},
		[]string{"EVAL", "return ('x'):rep(1e9)", "0"}, []string{"EXEC"})
	if !strings.Contains(got, "exceeds the memory limit") {
		t.Fatalf("the transaction: %q", got)
	}
	exectest.Expect(t, b, s, "FCALL old 1 k", "$-1", "FCALL new 1 k", "-ERR Function not found")
}

func TestFunctionRestoreIsBounded(t *testing.T) {
	sizetest.MediumOrLong(t)
	b := newScriptBench(t)
	s := b.Session(t, commandtest.AWriteSecret)
	described := "\nredis.register_function{function_name='d', callback=function() end, description='x'..d}"
	for name, c := range map[string]struct{ dump, want string }{
		"decompression": {dumpOfLibraries(60, strings.Repeat(" ", 1<<20)), "-LIMIT memory"},
		"compilation":   {dumpOfLibraries(1, " "+denseScript(2<<20, 1)), "-LIMIT memory"},
		"descriptions":  {dumpOfLibraries(200, " local d='x' for i=1,19 do d=d..d end"+described), "-ERR"},
	} {
		var got string
		if bytes := bytesAllocatedBy(func() { got = b.Do(t, s, "FUNCTION", "RESTORE", c.dump) }); !strings.HasPrefix(got, c.want) || bytes > 3*scriptBudget {
			t.Errorf("%s: %.80q after allocating %d bytes", name, got, bytes)
		}
		exectest.Expect(t, b, s, "FUNCTION LIST", "*0", "FUNCTION FLUSH", "+OK")
	}
	exectest.ChangeNamespace(t, b, func(a *atollpb.Namespace) { a.Limits = &atollpb.Limits{ValueBytes: exectest.HardLimit(1000)} })
	for padding, want := range map[int]string{5000: "-LIMIT value", 500: "+OK"} {
		dump := dumpOfLibraries(1, strings.Repeat(" ", padding))
		if got := b.Do(t, s, "FUNCTION", "RESTORE", dump, "FLUSH"); len(dump) > 1000 || !strings.HasPrefix(got, want) {
			t.Errorf("a library of over %d bytes in a dump of %d: %q", padding, len(dump), got)
		}
	}
}

// Compiled libraries are cached within the budget, and one that doesn't fit can still be called.
func TestLibrariesAreCharged(t *testing.T) {
	b := newScriptBench(t)
	s := b.Session(t, commandtest.AWriteSecret)
	for _, c := range []struct{ size, least int }{{64 << 10, 1 << 20}, {256 << 10, 0}} {
		load(t, b, s, library("l", "f", denseScript(c.size, c.size), ""))
		exectest.Expect(t, b, s, "FCALL f 0", fmt.Sprint(":", c.size), "FCALL f 0", fmt.Sprint(":", c.size))
		if used := b.Executor.Budget().Used(); used < c.least || used > scriptBudget/4 {
			t.Errorf("a library of %d bytes is charged %d", c.size, used)
		}
	}
}

// FUNCTION LOAD leaves the count of long scripts as it was. Commands look for a long script that holds their locks only while it is positive.
func TestBusyAfterFunctionLoad(t *testing.T) {
	b := commandtest.New(t)
	s, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	load(t, b, s, library("l", "f", "while true do end", ""))
	done := make(chan string)
	go func() { done <- b.Do(t, s, "FCALL", "f", "1", "k") }()
	for !strings.Contains(b.Do(t, other, "FUNCTION", "STATS"), "duration_ms") {
		runtime.Gosched()
	}
	if n := other.LongScripts(); n != 1 {
		t.Errorf("%d long scripts are counted", n)
	}
	exectest.Expect(t, b, other, "FUNCTION KILL", "+OK")
	<-done
}

// A function's arguments stay charged although its library's code, which runs first, can't reach them. FUNCTION STATS is charged for its copy of them.
func TestArgumentsOfARunningFunctionAreCharged(t *testing.T) {
	const size = 7 << 20
	b := newScriptBench(t)
	s, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	load(t, b, s, library("l", "f", "redis.call('PING') while true do end", "")+"\nfor i=1,5000 do local garbage={i} end")
	done := make(chan string)
	go func() { done <- b.Do(t, s, "FCALL", "f", "1", "k", strings.Repeat("x", size)) }()
	for !strings.Contains(b.Do(t, other, "INFO", "commandstats"), "cmdstat_ping") || other.LongScripts() == 0 {
		runtime.Gosched()
	}
	if used := b.Executor.Budget().Used(); used < size {
		t.Errorf("%d bytes are charged for %d bytes of arguments", used, size)
	}
	var got string
	if bytes := bytesAllocatedBy(func() { got = b.Do(t, other, "FUNCTION", "STATS") }); !strings.HasPrefix(got, "-LIMIT memory") || bytes > size/2 {
		t.Errorf("FUNCTION STATS: %.80q after allocating %d bytes", got, bytes)
	}
	exectest.Expect(t, b, other, "FUNCTION KILL", "+OK")
	<-done
}
