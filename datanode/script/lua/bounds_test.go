package lua

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// Programs that would run forever or use all memory are killed at the step or memory limit. A script must not be able to catch that.
func TestKilled(t *testing.T) {
	const steps, memory = "steps", "memory"
	for _, test := range []struct{ name, program, by string }{
		{"loop", "while true do end", steps},
		{"jump", "repeat until false", steps},
		{"counting loop", "for i=1,math.huge do end", steps},
		{"recursion by tail calls", "local function f() return f() end f()", steps},
		{"pcall", "while true do pcall(function() while true do end end) end", steps},
		{"xpcall", "while true do xpcall(function() while true do end end, function() while true do end end) end", steps},
		{"coroutine", "while true do coroutine.resume(coroutine.create(function() while true do end end)) end", steps},
		{"wrapped coroutine", "while true do pcall(coroutine.wrap(function() while true do end end)) end", steps},
		{"metamethod", "local t=setmetatable({},{__index=function(t,k) while true do end end}) while true do pcall(function() return t.x end) end", steps},
		{"comparison of sort", "local t={} for i=1,100 do t[i]=i end while true do pcall(table.sort,t,function(a,b) while true do end end) end", steps},
		{"sort of equals", "local t={} for i=1,1e5 do t[i]=0 end while true do table.sort(t) end", steps},
		{"errors", "while true do pcall(error) end", steps},
		{"errors with names", "local t={} while true do pcall(function() t.x.y=1 end) end", steps},
		{"iterator", "for k in function() return 1 end do end", steps},
		{"next", "local t={} for i=1,1000 do t[i]=i end while true do for k,v in pairs(t) do end end", steps},
		{"concat", "local t={} for i=1,1e5 do t[i]='' end while true do table.concat(t) end", steps},
		{"insert at the front", "local t={} for i=1,1e5 do t[i]=i end while true do table.insert(t,1,0) table.remove(t,1) end", steps},
		{"unpack", "local t={} for i=1,7000 do t[i]=i end while true do select('#',unpack(t)) end", steps},
		{"number of many digits", "local s='1' for i=1,20 do s=s..s end while true do local x=s+1 end", steps},
		{"tonumber of many digits", "local s='1' for i=1,20 do s=s..s end while true do tonumber(s) tonumber(s,9) math.floor(s) end", steps},
		{"rawequal of long strings", "local a,b='x','x' for i=1,20 do a=a..a b=b..b end while true do rawequal(a,b) end", steps},
		{"long source", "local s=' ' for i=1,20 do s=s..s end while true do loadstring(s) end", steps},
		{"names as long", "local k='x' for i=1,18 do k=k..k end local f=loadstring('KEYS.'..k..'()') while true do pcall(f) end", steps},
		{"next over a void", "local t={} for i=1,1e5 do t[i]=i end for i=1,1e5 do t[i]=nil end while true do next(t) end", steps},
		{"compiler", "local s='x=1 ' for i=1,12 do s=s..s end while true do loadstring(s) end", steps},
		{"comparison of long strings", "local a,b='x','x' for i=1,20 do a=a..a b=b..b end while true do local c=a==b end", steps},
		{"keys with one hash", "local t={} for i=1,2^18 do t[i*2^-40]=1 end while true do for i=1,1000 do local x=t[i*2^-41] end end", steps},

		{"growing table", "local t={} local i=0 while true do i=i+1 t[i]=i end", memory},
		{"growing hash", "local t={} local i=0 while true do i=i+1 t[i+0.5]=i end", memory},
		{"growing string", "local s='x' while true do s=s..s end", memory},
		{"many strings", "local t={} local i=0 while true do i=i+1 t[i]='some text '..i end", memory},
		{"nested tables", "local t={} while true do t={t} end", memory},
		{"closures", "local t={} local i=0 while true do i=i+1 t[i]=function() return i end end", memory},
		{"chain of closures", "local f while true do local g=f f=function() return g end end", memory},
		{"coroutines", "local t={} local i=0 while true do i=i+1 t[i]=coroutine.wrap(function() coroutine.yield() end) t[i]() end", memory},
		{"growing table under pcall", "local t={} while true do pcall(function() local i=#t while true do i=i+1 t[i]=i end end) end", memory},
		{"recursion", "local function f(...) return 1+f(1,2,3,...) end while true do pcall(f) end", memory},
		{"constructor", "local t={} for i=1,7000 do t[i]=i end local u={} while true do u[#u+1]={unpack(t)} end", memory},
		{"concat of much", "local s='x' for i=1,20 do s=s..s end local t={} for i=1,1000 do t[i]=s end return table.concat(t)", memory},
		{"compiled functions", "local t={} local s='x=1 ' for i=1,12 do s=s..s end while true do t[#t+1]=loadstring(s) end", memory},
		{"constants of compiled functions", "local t={} local s=('x'):rep(1e5) for i=1,1000 do t[i]=loadstring('return \"'..s..i..'\"')() end", memory},
		{"keys of compiled functions", "local t={} local s=('x'):rep(1e5) for i=1,1000 do loadstring('local t=... t[\"'..s..i..'\"]=1')(t) end", memory},
		{"names in compiled functions", "local t={} local s=('x'):rep(1e5) for i=1,1000 do t[i]=loadstring('local '..s..i..'=1','=x') end", memory},
		{"names of compiled functions", "local t={} local s=('x'):rep(1e5) for i=1,1000 do t[i]=loadstring('return 1',s..i) end", memory},
		{"keys without a value", "local t={} for i=1,1000 do t['k'..i]=1 end for i=1,1000 do t['k'..i]=nil end local s=('x'):rep(1e5) for i=1,1000 do t[s:sub(i)]=1 t[s:sub(i)]=nil end", memory},
		{"variables of lost coroutines", "local t={} for i=1,1000 do t[i]=coroutine.wrap(function() local s,j=('x'):rep(1e5)..i,i local f=function() return j end coroutine.yield(f) return s end)() end", memory},
		{"reader of load", "load(function() return 'x=1 ' end)", memory},
		{"join", "local s='x' for i=1,24 do s=s..s end return s..s..s..s..s..s..s..s", memory},
	} {
		t.Run(test.name, func(t *testing.T) {
			s := sandbox(t)
			p, err := Compile(test.program, "@user_script")
			if err != nil {
				t.Fatal(err)
			}
			limits, want := Limits{Steps: sizetest.Pick[int](t, 1e6, 3e6), Bytes: 16 << 20}, ErrSteps
			if test.by == memory {
				limits, want = Limits{Steps: 1e9, Bytes: sizetest.Pick(t, 2<<20, limits.Bytes)}, ErrMemory
			}
			_, err = s.Run(p, limits)
			var killed *Killed
			if !errors.As(err, &killed) || !errors.Is(err, want) {
				t.Fatalf("ended with %v, want %v", err, want)
			}
			s.Reset()
			if p, err = Compile("return 1+1", "@user_script"); err != nil {
				t.Fatal(err)
			}
			if results, err := s.Run(p, Limits{Steps: 1000, Bytes: 1 << 20}); err != nil || !RawEqual(results[0], Number(2)) {
				t.Fatalf("the next script: %v, %v", results, err)
			}
		})
	}
}

func TestStop(t *testing.T) {
	s := sandbox(t)
	p, err := Compile("while true do pcall(function() while true do end end) end", "@user_script")
	if err != nil {
		t.Fatal(err)
	}
	reason := errors.New("killed by SCRIPT KILL")
	timer := time.AfterFunc(10*time.Millisecond, func() { s.Stop(reason) })
	defer timer.Stop()
	if _, err := s.Run(p, Limits{}); !errors.Is(err, reason) {
		t.Fatalf("ended with %v", err)
	}
}

// Programs may allocate many times their memory limit, as long as little of it is live.
func TestGarbage(t *testing.T) {
	sizetest.MediumOrLong(t)
	for _, program := range []string{
		"for i=1,1e6 do local t={i} end return 1",
		"local s for i=1,1e5 do s=('x'..i)..'some more text that makes it longer' end return 1",
		"for i=1,1e5 do local f=function() return i end end return 1",
		"local t for j=1,200 do t={} for i=1,1000 do t[i]=i end end return 1",
		"for i=1,2000 do coroutine.wrap(function() coroutine.yield() end)() end return 1",
		"local s='x' for i=1,16 do s=s..s end for i=1,1000 do local t=s..i end return 1",
		// A table's old storage doesn't count while the table grows.
		"for i=1,8000 do local u={} end local s=('x'):rep(3e5) local t={} for i=1,2^15 do t[i+0.5]=i end return #s",
		"local t={} for i=1,200 do pcall(coroutine.wrap(function() local s,j=('x'):rep(1e5)..i,i t[i]=function() return j end error(s) end)) end return 1",
	} {
		s := sandbox(t)
		p, err := Compile(program, "@user_script")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.Run(p, Limits{Steps: 1e9, Bytes: 2 << 20}); err != nil {
			t.Errorf("%s: %v", program, err)
		}
	}
}

// Source code that is designed to break compilers must compile quickly, and give C Lua's error if there is one. A compiler that
// takes quadratic time would hit the test timeout.
func TestHostileSource(t *testing.T) {
	many := func(text string, n int) string { return strings.Repeat(text, n/sizetest.Pick(t, 20, 1)) }
	for _, test := range []struct{ name, source, want string }{
		{"braces", "x=" + many("{", 3e6), "chunk has too many syntax levels"},
		{"parentheses", "x=" + many("(", 3e6), "chunk has too many syntax levels"},
		{"calls", "f" + many("(f", 3e6), "chunk has too many syntax levels"},
		{"minus", "x=" + many("- ", 3e6) + "1", "chunk has too many syntax levels"},
		{"not", "x=" + many("not ", 2e5) + "1", "chunk has too many syntax levels"},
		{"concat", "x=1" + many(" .. 1", 2e5), "chunk has too many syntax levels"},
		{"power", "x=1" + many("^1", 2e5), "chunk has too many syntax levels"},
		{"blocks", many("do ", 2e5), "chunk has too many syntax levels"},
		{"ifs", many("if x then ", 2e5), "chunk has too many syntax levels"},
		{"loops", many("while x do ", 2e5), "chunk has too many syntax levels"},
		{"functions", many("function f() ", 2e5), "chunk has too many syntax levels"},
		{"expressions of functions", "x=" + many("function() return ", 2e5), "chunk has too many syntax levels"},
		{"indexes", "x=a" + many("[a", 2e5), "chunk has too many syntax levels"},
		{"targets", "a" + many(",a", 2e5) + "=1", "has more than 199 variables in assignment"},
		{"locals", many("local a ", 2e5), "has more than 200 local variables"},
		{"parameters", "function f(a" + many(",a", 2e5) + ") end", "has more than 200 local variables"},
		{"arguments", "f(1" + many(",1", 2e5) + ")", "function or expression too complex"},
		{"quotes", many(`"`, 3e6), ""},
		{"long brackets", "x=[" + many("=", 3e6) + "[", "unfinished long string"},
		{"unfinished brackets", many("]=", 2e5), "unexpected symbol"},
		{"zeros", many("\x00", 3e6), "unexpected symbol"},

		{"or", "x=a" + many(" or a", 1e6), ""},
		{"and", "x=a" + many(" and a", 2e5), ""},
		{"comparisons", "x=a" + many("<a", 1e5), ""},
		{"sum", "x=a" + many("+a", 2e5), ""},
		{"elseifs", "if a then" + many(" elseif a then", 1e5) + " end", ""},
		{"breaks", "while a do" + many(" if a then break end", 5e5) + " end", ""},
		{"fields", "x=a" + many(".a", 2e5), ""},
		{"statements", many("x=1 ", 2e5), ""},
		{"values", "x={" + many("1,", 2e5) + "}", ""},
		{"strings", "x={" + many("'abc',", 2e5) + "}", ""},
		{"huge string", "x='" + many("x", 1e7) + "'", ""},
		{"lines", many("\n", 1e7), ""},
		{"globals below many locals", nested(60, 190, many("x=y ", 2e5)), ""},
		{"variable far outside", nested(60, 190, many("x=a0 ", 2e5)), ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			_, err := Compile(test.source, "@user_script")
			if test.want != "" && (err == nil || !strings.Contains(err.Error(), test.want)) || test.want == "" && test.name != "quotes" && err != nil {
				t.Errorf("ended with %.200v, want %q", err, test.want)
			}
		})
	}
}

// nested returns the source of nested functions that each declare the given number of locals. body is in the innermost function.
func nested(functions, locals int, body string) string {
	var b strings.Builder
	for range functions {
		for i := range locals {
			b.WriteString("local a")
			b.WriteByte(byte('0' + i%10))
			b.WriteByte(' ')
		}
		b.WriteString("f=function() ")
	}
	return b.String() + body + strings.Repeat(" end", functions)
}
