package lua

import (
	"runtime"
	"testing"

	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// The accounted size of a script's live values must match their real heap usage. Each program returns several MB.
func TestCounted(t *testing.T) {
	sizetest.MediumOrLong(t) // Smaller programs would vanish in the noise of the heap.
	heap := func() int {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int(stats.HeapAlloc)
	}
	for _, program := range []string{
		"for i=1,2^18 do t[i]=i end",
		"for i=1,2^16 do t[i+0.5]=i end",
		"for i=1,1e5 do t[i]={} end",
		"for i=1,1e5 do t[i]={i} end",
		"for i=1,1e5 do t[i]={x=i} end",
		"for i=1,1e5 do t[i]='some text '..i end",
		"for i=1,50 do t[i]=('x'):rep(1e5) end",
		"for i=1,1e5 do t[i]=function() return i end end",
		"for i=1,1e5 do t[i]=('x'):gmatch('x') end",
		"for i=1,2000 do t[i]=coroutine.create(function() end) end",
		"for i=1,2000 do t[i]=coroutine.wrap(function() coroutine.yield() end) t[i]() end",
		"for i=1,2000 do local s='return '..i for j=1,100 do s=s..'+x' end t[i]=loadstring(s) end",
		"for i=1,1000 do t[i]=loadstring('return '..i,('x'):rep(1e4)..i) end",
		"for i=1,1000 do t[i]=loadstring('return \"'..('x'):rep(1e4)..i..'\"')() end",
		"for i=1,1000 do t[i]=loadstring('local '..('x'):rep(1e4)..i..'=1') end",
		"for i=1,1000 do local s,j=('x'):rep(1e4)..i,i pcall(coroutine.wrap(function() local s,j=s,j t[i]=function() return j end error(s) end)) end",
		"for i=1,1000 do t[i]=coroutine.wrap(function() local s,j=('x'):rep(1e4)..i,i local f=function() return j end coroutine.yield(f) return s end)() end",
		"for i=1,2000 do t['k'..i]=1 end for i=1,2000 do t['k'..i]=nil end local s=('x'):rep(1e4) for i=1,2000 do t[s:sub(i)]=1 t[s:sub(i)]=nil end",
		"for i=1,50 do local u={} for j=1,2^14 do u[j]=j end for j=1,2^14 do u[j]=nil end u.x=1 t[i]=u end",
		"for i=1,50 do local u={} for j=1,2^13 do u[-j]=j end for j=1,2^13 do u[-j]=nil end u.x=1 u.y=1 t[i]=u end",
		"for i=1,1000 do t[i]=cjson.decode('{\"a\":[1,2,3,{\"b\":\"some text\"}],\"c\":{}}') end",
		"for i=1,50 do t[i]=('x'):rep(1e5):sub(1,10) end",
	} {
		s := sandbox(t)
		p := compiled(t, "local t={} "+program+" return t")
		before := heap()
		results, err := s.Run(p, Limits{})
		if err != nil {
			t.Fatal(err)
		}
		real, counted := heap()-before, s.RecountLiveBytes()
		if real > counted+counted/2+1<<18 {
			t.Errorf("%s: %d bytes that are counted as %d", program, real, counted)
		}
		runtime.KeepAlive(results)
	}
}
