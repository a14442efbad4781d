package script

import (
	"errors"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
	"github.com/atolldb/atoll/datanode/internal/limit/budget"
	"github.com/atolldb/atoll/datanode/script/lua"
)

// allocated returns how many bytes the process allocates while f runs.
func allocated(f func()) int {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return int(after.TotalAlloc - before.TotalAlloc)
}

// A script can pass one string many times at no cost to its own heap. The server's copies must be charged before they are made.
func TestArgumentsAreChargedBeforeTheyAreCopied(t *testing.T) {
	for _, function := range []string{"call", "pcall", "acl_check_cmd"} {
		s := compile(t, "local s,t=string.rep('x',1e5),{} for i=1,1000 do t[i]=s end return redis."+function+"('fail',unpack(t))")
		e := NewEngine(memoryTest, runtime.Gosched)
		var err error
		bytes := allocated(func() {
			err = e.Run(&Execution{Script: s, Host: &testHost{tb: t, engine: e, most: time.Hour}, Out: family.NewReply(0), Memory: budget.New(memoryTest).NewAccount()})
		})
		if _, refused := errors.AsType[*budget.Error](err); !refused || bytes > memoryTest {
			t.Errorf("redis.%s allocated %d bytes and ended with %v", function, bytes, err)
		}
	}
}

// One namespace's endless scripts can't use up the memory that another namespace's script needs. Small scripts are charged too.
func TestMemoryIsSharedByNamespace(t *testing.T) {
	for source, scripts := range map[string]int{
		"local t={} for i=1,15 do t[i]=('x'):rep(1e5) end redis.call('ping') while true do end": 6,
		"while true do end": 100,
	} {
		t.Run("", func(t *testing.T) {
			c, node := newContest(t), budget.New(memoryTest)
			greedy, turns, s := node.NewAccount(), new(Turns), compile(t, source)
			var refused atomic.Int64
			for range scripts {
				h, before, used := &countingHost{slices: new(atomic.Int64), stop: &c.stop}, refused.Load(), greedy.Used()
				c.wg.Go(func() {
					err := c.engine.Run(&Execution{Script: s, Host: h, Memory: greedy, Turns: turns, Out: family.NewReply(0)})
					if _, ok := errors.AsType[*budget.Error](err); ok {
						refused.Add(1)
					}
				})
				waitUntil(func() bool { return refused.Load() > before || h.called.Load() || scripts > 6 && greedy.Used() > used })
			}
			if refused.Load() == 0 || greedy.Used() < memoryTest/4 {
				t.Errorf("%d of %d scripts were refused, and the others hold %d bytes", refused.Load(), scripts, greedy.Used())
			}
			x := &Execution{Script: compile(t, "local t={} for i=1,3 do t[i]=('x'):rep(1e5) end"), Memory: node.NewAccount(), Out: family.NewReply(0)}
			x.Host = &testHost{tb: t, engine: c.engine, most: time.Hour}
			if err := c.engine.Run(x); err != nil {
				t.Errorf("the script of another namespace: %v", err)
			}
		})
	}
}

// The size that the cache accounts for a script must be close to its real heap usage, for any kind of code.
func TestCompiledSize(t *testing.T) {
	heap := func() int {
		var stats runtime.MemStats
		runtime.GC()
		runtime.GC() // the second one empties the pools
		runtime.ReadMemStats(&stats)
		return int(stats.HeapAlloc)
	}
	for _, piece := range []string{"a=function()end;", "a=1;", "a=a+a*a;", "do local b,c,d end ", "a=function()return a,g,'x' end;", "--a comment\n"} {
		source := []byte("local a " + strings.Repeat(piece, (256<<10)/len(piece)))
		var c Cache
		before := heap()
		if _, err := c.Load(source); err != nil {
			t.Fatal(err)
		}
		taken := heap() - before
		if _, counted := c.Size(); counted < taken*4/5 || counted > 2*taken {
			t.Errorf("%q: %d bytes are counted as %d", piece, taken, counted)
		}
		runtime.KeepAlive(source)
	}
}

// Code that was evicted from the cache stays charged while it runs, and is released afterwards.
func TestEvictedCodeIsChargedWhileItRuns(t *testing.T) {
	account := budget.New(memoryTest).NewAccount()
	c, cache := newContest(t), &Cache{Memory: account}
	s, err := cache.Load([]byte("while true do end --" + strings.Repeat("x", 1<<20)))
	if err != nil {
		t.Fatal(err)
	}
	h := &countingHost{slices: new(atomic.Int64), stop: &c.stop}
	c.wg.Go(func() { _ = c.engine.Run(&Execution{Script: s, Host: h, Memory: account, Out: family.NewReply(0)}) })
	waitUntil(h.started.Load)
	cache.Flush()
	running := account.Used()
	c.stop.Store(true)
	c.wg.Wait()
	if _, kept := s.Text(); running < 1<<20 || account.Used() != 0 || kept {
		t.Errorf("%d bytes while it ran, %d afterwards; code kept: %v", running, account.Used(), kept)
	}
}

// Writing a reply that references a large table many times counts toward the step limit, so it can be stopped.
func TestReplyTakesSteps(t *testing.T) {
	s := compile(t, "local t={} for i=1,1e4 do t[i]=i end t[1]=t return t")
	e := NewEngine(memoryTest, runtime.Gosched)
	err := e.Run(&Execution{Script: s, Host: &testHost{tb: t, engine: e, most: time.Hour}, Steps: 1e6, Out: family.NewReply(1 << 20)})
	if !errors.Is(err, lua.ErrSteps) {
		t.Errorf("ended with %v", err)
	}
}

// Deep recursion can use megabytes of goroutine stack even if the script has almost no values, so the stack must be charged.
func TestDeepRecursionIsCharged(t *testing.T) {
	for name, source := range map[string]string{
		"pattern":      "string.find(('a'):rep(9000),('a?'):rep(9000))",
		"cjson.decode": "pcall(cjson.decode,('['):rep(999))",
		"cjson.encode": "local t={} t[1]=t pcall(cjson.encode,t)",
		"cmsgpack":     `pcall(cmsgpack.unpack,('\145'):rep(600))`,
		"calls":        "local function f() pcall(f) end f()",
		"reply":        "local t={} t[1]=t return t",
	} {
		e, node := NewEngine(memoryTest, runtime.Gosched), budget.New(512<<10)
		err := e.Run(&Execution{Script: compile(t, source), Host: &testHost{tb: t, engine: e, most: time.Hour}, Out: family.NewReply(0), Memory: node.NewAccount()})
		if _, refused := errors.AsType[*budget.Error](err); !refused || node.Used() != 0 {
			t.Errorf("%s: ended with %v, and %d bytes are still charged", name, err, node.Used())
		}
	}
}
