package lua

import (
	"errors"
	"testing"
)

// FuzzCompile compiles arbitrary source, and runs it with tight limits if it compiles.
func FuzzCompile(f *testing.F) {
	for _, seed := range []string{
		"return 1", "local a,b=1 a,b=b,a return a..b", "for i=1,3 do if i==2 then break end end", "x={1,a=2,[3]=4;f()}",
		"repeat local x=1 until x", "local function f(...) return ... end return f(1,2)", "a.b:c'x'.d=1", "--[==[ ]==] return [[x]]",
		"return not a==b and c or -d^2", "while true do end", "goto x", "return 0x1p4,1e5,.5", "'\\065\\n", "function a.b.c:d() end",
		"local t=setmetatable({},{__index=function(t,k) return t[k+1] end}) return t[1]", "coroutine.wrap(function() coroutine.yield(1) end)()",
		"return pcall(error,{})", "local s='x' while true do s=s..s end", "return unpack({1,2,3},-5,5)", "table.sort({3,2,1},function() return true end)",
	} {
		f.Add(seed)
	}
	s := sandbox(f)
	f.Fuzz(func(t *testing.T, source string) {
		p, err := Compile(source, "@fuzz")
		if err != nil {
			return
		}
		s.Reset()
		_, err = s.Run(p, Limits{Steps: 1e5, Bytes: 1 << 20})
		var raised *Error
		var killed *Killed
		if err != nil && !errors.As(err, &raised) && !errors.As(err, &killed) {
			t.Fatalf("ended with %v", err)
		}
	})
}

// FuzzProgram runs the random program generated from a seed. That reaches more of the interpreter than most mutations of source text.
func FuzzProgram(f *testing.F) {
	for seed := range uint64(20) {
		f.Add(seed)
	}
	s := sandbox(f)
	f.Fuzz(func(t *testing.T, seed uint64) {
		p, err := Compile(program(seed), "@fuzz")
		if err != nil {
			t.Fatal(err)
		}
		s.Reset()
		global(t, s, "KEYS", s.NewTable(0, 0).Value())
		_, _ = s.Run(p, Limits{Steps: 1e5, Bytes: 1 << 20}) // Any error is acceptable.
	})
}
