package command_test

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/datanode/script"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// scriptBudget is the node's memory budget in these tests. A namespace may hold 12 MiB of it, and retain 3 MiB.
const scriptBudget = 16 << 20

func newScriptBench(t *testing.T) *commandtest.Bench {
	return commandtest.NewWith(t, command.All(), command.Limits{BudgetBytes: scriptBudget, ScriptTime: time.Hour})
}

// bytesAllocatedBy returns how many bytes the process allocates while f runs, garbage included.
func bytesAllocatedBy(f func()) int {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return int(after.TotalAlloc - before.TotalAlloc)
}

// denseScript returns a script of about size bytes, whose compiled form is about 17 times as large.
func denseScript(size, result int) string {
	return "local a " + strings.Repeat("a=function()end;", size/16) + fmt.Sprint("return ", result)
}

func shaOf(text string) string { return script.Sum([]byte(text)).String() }

// All memory that a script makes the server hold is charged before it is allocated. Over the budget, the script fails and writes nothing.
func TestScriptMemoryIsCharged(t *testing.T) {
	sizetest.MediumOrLong(t)
	b := newScriptBench(t)
	s := b.Session(t, commandtest.AWriteSecret)
	b.Do(t, s, "SADD", "large", strings.Repeat("x", 1000))
	b.Do(t, s, "SADD", "small", "xy")
	const many = "local s,t=string.rep('x',1e5),{} for i=1,1000 do t[i]=s end "
	for name, call := range map[string][]string{
		"arguments":          {many + "redis.pcall('exists',unpack(t))"},
		"stored arguments":   {many + "for i=1,1000 do redis.call('set','k'..i,s) end"},
		"reply of a command": {"redis.pcall('srandmember','large',-50000)"},
		"values of a reply":  {"local t=redis.call('srandmember','small',-450000)"},
		"values":             {"local t={} for i=1,500 do t[i]=('x'):rep(1e5) end"},
		"ARGV":               {"return 1", strings.Repeat("x", scriptBudget)},
		"error text":         {"local s=('x'):rep(4e6) error({err=s})"},
		"formatted error":    {"local s=('x'):rep(4e6) pcall(assert,false,s)"},
		"cjson":              {many + "cjson.encode(t)"},
		"cmsgpack":           {many + "cmsgpack.pack(t)"},
		"struct":             {many + "struct.pack(('s'):rep(1000),unpack(t))"},
		"loadstring":         {"loadstring(('a=function()end;'):rep(1.5e5))"},
		"compilation":        {denseScript(2<<20, 1)},
		"captured variables": {nestedClosures(100)},
	} {
		args := append([]string{"EVAL", "redis.call('SET','written',1) " + call[0], "0"}, call[1:]...)
		var got string
		bytes := bytesAllocatedBy(func() { got = b.Do(t, s, args...) })
		if !strings.HasPrefix(got, "-LIMIT memory") || bytes > 6*scriptBudget {
			t.Errorf("%s: %.80q after allocating %d bytes", name, got, bytes)
		}
		if got := b.Do(t, s, "DEL", "written"); got != ":0\r\n" {
			t.Errorf("%s: the script's write was kept", name)
		}
		b.Do(t, s, "SCRIPT", "FLUSH")
		if used := b.Executor.Budget().Used(); used != 0 {
			t.Errorf("%s: %d bytes are still charged", name, used)
		}
	}
	// Arguments and replies that the script doesn't retain are released after each call.
	if got := b.Do(t, s, "EVAL", many+"for i=1,300 do redis.call('echo',s) end return 1", "0"); got != ":1\r\n" {
		t.Errorf("many large calls: %.80q", got)
	}
}

// nestedClosures returns a short script that is large when compiled: each of 80 nested functions captures the 60 variables that the innermost uses.
func nestedClosures(times int) string {
	names := make([]string, 60)
	for i := range names {
		names[i] = fmt.Sprint("v", i)
	}
	all := strings.Join(names, ",")
	return "local " + all + " " + strings.Repeat("do local f="+strings.Repeat("function() return ", 80)+all+strings.Repeat(" end", 81)+" ", times)
}

func TestScriptLogAndHeaderCopyLittle(t *testing.T) {
	b := newScriptBench(t)
	s := b.Session(t, commandtest.AWriteSecret)
	words := strings.Repeat("a ", 200_000)
	for name, call := range map[string][]string{
		"redis.log":       {"EVAL", "local s,t=('x'):rep(1024),{} for i=1,7900 do t[i]=s end redis.log(0,unpack(t))", "0"},
		"script's header": {"EVAL", "#!lua " + words + "\nreturn 1", "0"},
		"library header":  {"FUNCTION", "LOAD", "#!lua name=a " + words + "\nreturn 1"},
	} {
		if bytes := bytesAllocatedBy(func() { b.Do(t, s, call...) }); bytes > 6<<20 {
			t.Errorf("%s allocated %d bytes", name, bytes)
		}
	}
}

// SCRIPT LOAD keeps a script until SCRIPT FLUSH, or says that there is no room. EVAL runs a script whether or not it can be cached.
func TestLoadedScriptsStay(t *testing.T) {
	sizetest.MediumOrLong(t)
	b := newScriptBench(t)
	s := b.Session(t, commandtest.AWriteSecret)
	exectest.Expect(t, b, s, "EVAL return(1) 0", ":1", "SCRIPT LOAD return(1)", "$40", "SCRIPT LOAD return(2)", "$40")
	for i := range 10_050 {
		b.Do(t, s, "EVAL", fmt.Sprint("return ", i), "0")
	}
	exectest.Expect(t, b, s, "EVALSHA "+shaOf("return(1)")+" 0", ":1", "EVALSHA "+shaOf("return(2)")+" 0", ":2",
		"EVALSHA "+shaOf("return 10049")+" 0", ":10049", "EVALSHA "+shaOf("return 0")+" 0", "-NOSCRIPT")

	const size = 32 << 10
	loaded := 0
	for ; b.Do(t, s, "SCRIPT", "LOAD", denseScript(size, loaded))[0] == '$'; loaded++ {
		if loaded == 6 {
			t.Fatal("SCRIPT LOAD keeps more compiled code than the namespace may retain")
		}
	}
	if got := b.Do(t, s, "SCRIPT", "LOAD", denseScript(size, loaded)); loaded < 4 || !strings.HasPrefix(got, "-LIMIT memory") || !strings.Contains(got, "SCRIPT FLUSH") {
		t.Errorf("after %d scripts: %q", loaded, got)
	}
	// This script has to be run twice, for its undeclared key, although it can't be cached.
	uncached := "redis.call('INCR','undeclared') " + denseScript(4*size, 7)
	for range 2 {
		if got := b.Do(t, s, "EVAL", uncached, "0"); got != ":7\r\n" {
			t.Errorf("EVAL with a full cache: %q", got)
		}
	}
	exectest.Expect(t, b, s, "GET undeclared", "$1\r\n2", "SCRIPT EXISTS "+shaOf(uncached), "*1\r\n:0")
	for i := range loaded {
		exectest.Expect(t, b, s, "EVALSHA "+shaOf(denseScript(size, i))+" 0", fmt.Sprint(":", i))
	}
	exectest.Expect(t, b, s, "SCRIPT FLUSH", "+OK")
	if used := b.Executor.Budget().Used(); used != 0 {
		t.Errorf("%d bytes are charged after SCRIPT FLUSH", used)
	}
}

// A namespace's cached EVAL scripts are evicted to make room for another namespace's SCRIPT LOAD.
func TestOneOffScriptsOfOthersAreEvicted(t *testing.T) {
	b := newScriptBench(t)
	s, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.BWriteSecret)
	for i := range 20 {
		b.Do(t, other, "EVAL", denseScript(16<<10, i), "0")
	}
	if used := b.Executor.Budget().Used(); used < 1<<20 || used > scriptBudget/4 {
		t.Errorf("cached scripts are charged %d bytes", used)
	}
	if got := b.Do(t, s, "SCRIPT", "LOAD", denseScript(128<<10, 1)); got[0] != '$' {
		t.Errorf("SCRIPT LOAD: %q", got)
	}
}

// A replica answers from its own cache, whatever scripts the primary knows.
func TestScriptFlushOnAReplica(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	b.Node.OnForward = func(_ command.ForwardOrigin, _ [][][]byte, reply func(command.ForwardReply)) error {
		reply(command.ForwardReply{RESP: []byte("+there\r\n")})
		return nil
	}
	b.Node.SetReplica(true)
	call := "EVALSHA " + shaOf("return(1)") + " 0"
	exectest.Expect(t, b, s, "SCRIPT LOAD return(1)", "$40", call, "+there", "SCRIPT FLUSH", "+OK", call, "-NOSCRIPT")
}

// Many small caches of EVAL scripts can fill the node's budget. They are evicted only for a namespace that retains little itself.
func TestSmallCachesMakeRoomForSmallNamespaces(t *testing.T) {
	b := newScriptBench(t)
	s, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.BWriteSecret)
	for i := range 20 {
		b.Do(t, other, "EVAL", fmt.Sprint("return ", i), "0")
	}
	for _, size := range []int{4096, 1} { // other namespaces use up the rest of the budget
		for b.Executor.Budget().NewAccount().ChargeRetained(size) == nil {
		}
	}
	if got := b.Do(t, s, "SCRIPT", "LOAD", denseScript(16<<10, 1)); !strings.HasPrefix(got, "-LIMIT memory") {
		t.Errorf("a large script: %q", got)
	}
	exectest.Expect(t, b, other, "SCRIPT EXISTS "+shaOf("return 0"), "*1\r\n:1")
	exectest.Expect(t, b, s, "SCRIPT LOAD return(1)", "$40")
}

// A script that touches an undeclared key is retried with the whole namespace locked, even if it has left the cache in between. Otherwise
// this test never ends.
func TestRetryDoesNotDependOnTheCache(t *testing.T) {
	const text = "return redis.call('INCR','undeclared')"
	t.Run("flushed", func(t *testing.T) {
		b := newScriptBench(t)
		s := b.Session(t, commandtest.AWriteSecret)
		got := b.Pipeline(t, s, []string{"MULTI"}, []string{"SCRIPT", "FLUSH"}, []string{"SCRIPT", "LOAD", text}, []string{"EVALSHA", shaOf(text), "0"}, []string{"EXEC"})
		if !strings.HasSuffix(got, "\r\n:1\r\n") {
			t.Errorf("the transaction: %q", got)
		}
	})
	t.Run("no room", func(t *testing.T) {
		b := newScriptBench(t)
		s := b.Session(t, commandtest.AWriteSecret)
		for i := 0; b.Do(t, s, "SCRIPT", "LOAD", fmt.Sprint("return ", i))[0] == '$'; i++ {
		}
		lines := [][]string{{"MULTI"}}
		for i := range 40 {
			lines = append(lines, []string{"EVAL", fmt.Sprint("return 1000000+", i), "0"})
		}
		lines = append(lines, []string{"EVAL", text, "0"}, []string{"EXEC"})
		if got := b.Pipeline(t, s, lines...); !strings.HasSuffix(got, "\r\n:1\r\n") {
			t.Errorf("the transaction: %q", got)
		}
	})
}
