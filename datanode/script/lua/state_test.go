package lua

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
)

func compiled(t testing.TB, source string) *Proto {
	t.Helper()
	p, err := Compile(source, "@user_script")
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// TestShared runs one compiled function in many states at once, for the race detector.
func TestShared(t *testing.T) {
	p := compiled(t, `
		local t = {name = 'x', 1, 2, 3}
		local function f(...) return select('#', ...), ... end
		for i = 1, 100 do t['k' .. i % 7] = f(i, i) end
		local parts = {}
		for k, v in pairs(t) do parts[#parts + 1] = k .. '=' .. v end
		return table.concat(parts, ' '), ('x'):len()`)
	var group sync.WaitGroup
	texts := make([]string, 8)
	for i := range texts {
		s := sandbox(t)
		group.Go(func() {
			for range 50 {
				s.Reset()
				results, err := s.Run(p, Limits{Steps: 1e6, Bytes: 1 << 20})
				if err != nil {
					texts[i] = err.Error()
					return
				}
				texts[i], _ = results[0].AsString()
			}
		})
	}
	group.Wait()
	for _, text := range texts {
		if text != texts[0] || text == "" {
			t.Fatalf("%q and %q", text, texts[0])
		}
	}
}

// Nothing that a script changes or leaves behind may be visible after Reset.
func TestReset(t *testing.T) {
	s := sandbox(t)
	look := compiled(t, `
		local seen = {}
		for k, v in pairs(_G) do seen[#seen + 1] = k end
		local t = {[{}] = 1, [{}] = 2, [{}] = 3}
		for k, v in pairs(t) do seen[#seen + 1] = v end
		return table.concat(seen, ' ') .. math.random() .. collectgarbage('count') .. tostring({})`)
	run := func() string {
		s.Reset()
		results, err := s.Run(look, Limits{Steps: 1e6, Bytes: 1 << 20})
		if err != nil {
			t.Fatal(err)
		}
		text, _ := results[0].AsString()
		return text
	}
	fresh := run()
	for _, source := range []string{
		"math.random() return 1", "error('x')", "local function f() return 1+f() end f()", "while true do end", "local t={} while true do t={t} end",
		"coroutine.wrap(function() error('x') end)()", "local co=coroutine.create(function() coroutine.yield() end) coroutine.resume(co)",
		"pcall(rawset,_G,'x',1) pcall(function() string.x=1 end) pcall(function() getmetatable('').__add=1 end)",
		"coroutine.wrap(function() coroutine.wrap(function() while true do end end)() end)()", "KEYS[1]=5 KEYS.x=1",
	} {
		s.Reset()
		global(t, s, "KEYS", s.NewTable(0, 0).Value())
		if len(source)%2 == 0 {
			global(t, s, "other", s.NewTable(0, 0).Value()) // a global that wasn't passed to FinishSetup
		}
		_, _ = s.Run(compiled(t, source), Limits{Steps: 1e5, Bytes: 1 << 20})
		if got := run(); got != fresh {
			t.Errorf("after %s:\n%s\n%s", source, got, fresh)
		}
		s.Reset()
		for i, v := range s.main.stack {
			if v != Nil {
				t.Errorf("after %s: the stack has a %s at %d", source, v.Kind(), i)
			}
		}
	}
}

// However a script modifies KEYS, the next script must see only its own keys.
func TestSetList(t *testing.T) {
	s := sandbox(t)
	keys := Constant("KEYS")
	for n, texts := range [][]string{{"a", "b", "c"}, {}, {"d"}, make([]string, 100), {"e", "f"}} {
		list := make([][]byte, len(texts))
		for i := range texts {
			list[i] = []byte(texts[i])
		}
		s.Reset()
		if err := s.SetGlobalArray(keys, list); err != nil {
			t.Fatal(err)
		}
		results, err := s.Run(compiled(t, `
			assert(getmetatable(KEYS) == nil and KEYS.x == nil)
			local text = table.concat(KEYS, ' ') .. #KEYS
			KEYS.x = 1 KEYS[#KEYS + 1] = 'more'
			setmetatable(KEYS, {__index = function() return 'wrong' end})
			return text`), Limits{})
		if err != nil {
			t.Fatal(err)
		}
		if got, want := results[0].text(), strings.Join(texts, " ")+strconv.Itoa(len(texts)); got != want {
			t.Errorf("script %d: %q, want %q", n, got, want)
		}
	}
}

// An error must report the source and the line at which it was raised.
func TestErrorPlace(t *testing.T) {
	s := sandbox(t)
	for _, test := range []struct {
		source string
		line   int
	}{
		{"\nerror('x')", 2},
		{"\n\nlocal x = nil + 1", 3},
		{"local function f()\nerror({})\nend\nf()", 2},
		{"math.floor({},\n1)", 1},
		{"return (\nnil)()", 2},
	} {
		s.Reset()
		_, err := s.Run(compiled(t, test.source), Limits{})
		raised, ok := err.(*Error)
		if !ok || raised.Line != test.line || raised.Source != "@user_script" {
			t.Errorf("%q: %#v", test.source, err)
		}
	}
}

func TestFunctionsInGo(t *testing.T) {
	s := New()
	if err := s.OpenLibraries(); err != nil {
		t.Fatal(err)
	}
	err := s.Register(s.Globals, map[string]Function{
		"twice": func(c *Call) error { return c.Return(Number(2 * c.NumberArg(1))) },
		"apply": func(c *Call) error {
			results, err := c.Call(c.Arg(1), c.Arg(2), True)
			if err != nil {
				return err
			}
			return c.Return(results...)
		},
		"fail":    func(c *Call) error { return fmt.Errorf("no such key") },
		"failAt":  func(c *Call) error { return c.Errorf("no such key %d", c.IntArg(1)) },
		"nothing": func(c *Call) error { return nil },
		"options": func(c *Call) error {
			t := c.TableArg(1)
			return c.Return(t.GetField("a"), t.GetInt(1), c.String(c.StringArgOr(2, "default")), number(float64(c.IntArgOr(3, 7))))
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	s.FinishSetup()
	p := wrapper(t)
	for _, test := range []struct{ program, want string }{
		{"return twice(4), twice('5')", "true 8 10"},
		{"twice()", `false "user_script:1: bad argument #1 to 'twice' (number expected, got no value)"`},
		{"return apply(function(a, b) return b, a end, 1)", "true true 1"},
		{"apply(function() error('x') end)", `false "user_script:1: x"`},
		{"apply(5)", `false "attempt to call a number value"`},
		{"fail()", `false "no such key"`},
		{"failAt(3)", `false "user_script:1: no such key 3"`},
		{"return nothing(), 1", "true nil 1"},
		{"return options({a=1, 2})", `true 1 2 "default" 7`},
		{"return options({a=1, 2}, 'x', 8.9)", `true 1 2 "x" 8`},
		{"options(1)", `false "user_script:1: bad argument #1 to 'options' (table expected, got number)"`},
	} {
		if got := execute(t, s, p, test.program); got != test.want {
			t.Errorf("%s: %s, want %s", test.program, got, test.want)
		}
	}
}

func BenchmarkReset(b *testing.B) {
	s, p := sandbox(b), compiled(b, "return 1")
	keys := Constant("KEYS")
	b.ReportAllocs()
	for b.Loop() {
		s.Reset()
		if err := s.SetGlobal(keys, s.NewTable(0, 0).Value()); err != nil {
			b.Fatal(err)
		}
		if _, err := s.Run(p, Limits{Steps: 1e6, Bytes: 1 << 20}); err != nil {
			b.Fatal(err)
		}
	}
}
