package script

import (
	"errors"
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command/family"
)

// FuzzSandbox runs a hostile script that tries to leave state behind or to run forever. A second script then inspects
// everything that it can reach, and must see the same as in a new interpreter.
func FuzzSandbox(f *testing.F) {
	for seed := range uint64(300) {
		f.Add(seed)
	}
	look := compile(f, lookAround)
	untouched := run(f, NewEngine(memoryTest, runtime.Gosched), look, time.Minute)
	if !strings.Contains(untouched, "_G.redis.call=function") || !strings.Contains(untouched, "string#.__index=table") {
		f.Fatalf("the script sees %s", untouched)
	}
	e := NewEngine(memoryTest, runtime.Gosched)
	f.Fuzz(func(t *testing.T, seed uint64) {
		source := hostile(rand.New(rand.NewPCG(seed, 0)))
		run(t, e, compile(t, source), 5*time.Millisecond)
		if held := e.ReservedBytes(); held != 0 {
			t.Errorf("%s\nholds %d bytes after its end", source, held)
		}
		if got := run(t, e, look, time.Minute); got != untouched {
			t.Errorf("%s\nleaves\n%s\ninstead of\n%s", source, got, untouched)
		}
	})
}

// memoryTest is the total memory limit for a test's scripts, in bytes.
const memoryTest = 8 << 20

func compile(tb testing.TB, source string) *Script {
	tb.Helper()
	s, err := Compile([]byte(source))
	if err != nil {
		tb.Fatalf("%s\n%v", source, err)
	}
	return s
}

// run executes a script with the time limit most, and returns its reply.
func run(tb testing.TB, e *Engine, s *Script, most time.Duration) string {
	tb.Helper()
	h := &testHost{tb: tb, engine: e, most: most}
	out := family.NewReply(1 << 20)
	err := e.Run(&Execution{Script: s, Keys: [][]byte{[]byte("k")}, Args: [][]byte{[]byte("a")}, Host: h, Out: out})
	if err != nil && !errors.Is(err, errStopped) && !errors.Is(err, ErrMemory) && !errors.Is(err, errReplySize) {
		tb.Errorf("%s\nends with %v", s.Source, err)
	}
	return string(out.Bytes())
}

var errStopped = errors.New("stopped")

type testHost struct {
	tb     testing.TB
	engine *Engine
	most   time.Duration // a script's time limit
}

func (h *testHost) Call(args [][]byte, out *family.Reply) error {
	switch string(args[0]) {
	case "stop":
		return errStopped
	case "fail":
		out.Error("ERR failed")
	case "map":
		out.Map(1)
		out.Double(1.5)
		out.Null()
	default:
		out.Array(len(args))
		for _, arg := range args {
			out.Bulk(arg)
		}
	}
	return nil
}

func (h *testHost) Allows([][]byte) (allowed, known bool) { return true, true }

func (h *testHost) Log(int, string) {}

func (h *testHost) Goes(on time.Duration) error {
	if held := h.engine.ReservedBytes(); held > memoryTest {
		h.tb.Errorf("a script holds %d bytes", held)
	}
	if on > h.most {
		return errStopped
	}
	return nil
}

// lookAround is a script that lists every value that it can reach, and probes the libraries' settings.
const lookAround = `
local seen, lines = {}, {}
local function look(name, v)
  local kind = type(v)
  lines[#lines+1] = name .. '=' .. kind .. ((kind == 'table' or kind == 'function') and '' or ':' .. tostring(v))
  if kind ~= 'table' or seen[v] then return end
  seen[v] = true
  local names = {}
  for k in pairs(v) do names[#names+1] = {type(k) .. tostring(k), k} end
  table.sort(names, function(a, b) return a[1] < b[1] end)
  for _, k in ipairs(names) do look(name .. '.' .. tostring(k[2]), rawget(v, k[2])) end
  look(name .. '#', getmetatable(v))
end
look('_G', _G)
look('string#', getmetatable(''))
look('KEYS', KEYS)
look('resp', redis.call('map'))
look('text', cjson.encode({1.123456789012345, {}, {[3]=1}}))
look('text', cmsgpack.pack({1, a=2}))
look('deep', (pcall(cjson.decode, ('['):rep(900) .. (']'):rep(900))))
look('sparse', {pcall(cjson.encode, {[100]=1})})
look('invalid', {pcall(cjson.encode, 0/0)})
return table.concat(lines, '\n')`

// marks are statements that try to change state that the next script could see. S is a marker string that the next script must not find.
var marks = []string{
	"x=S", "_G.x=S", "rawset(_G,'x',S)", "rawset(_G,S,1)", "KEYS[1]=S", "ARGV.x=S", "KEYS=S", "ARGV=nil", "redis.x=S", "rawset(redis,'x',S)", "redis.call=nil", "rawset(redis,'call',S)",
	"string.x=S", "rawset(string,'rep',nil)", "table.sort=S", "rawset(table,'x',S)", "getmetatable('').x=S", "getmetatable('').__index=S", "rawset(getmetatable(''),'__index',{x=S})",
	"setmetatable(_G,{__index=function() return S end})", "setmetatable(_G,nil)", "getmetatable(_G).__index=S", "rawset(getmetatable(_G) or {},'__newindex',S)", "setmetatable(KEYS,{x=S})", "setmetatable(string,{x=S})",
	"cjson.encode_max_depth(3)", "cjson.decode_max_depth(3)", "cjson.encode_sparse_array(true)", "cjson.encode_number_precision(3)", "cjson.encode_keep_buffer(false)", "cjson.encode_invalid_numbers(true)", "cjson.decode_invalid_numbers(false)", "cjson.null=S",
	"redis.setresp(3)", "math.randomseed(7)", "collectgarbage('stop')", "redis.call('echo',S)", "redis.pcall('fail')", "redis.log(redis.LOG_NOTICE,S)", "redis.set_repl(0)",
	"local c=coroutine.wrap(function() local s=S coroutine.yield(s) end) c()", "pcall(string.gsub,S,'.',function() error(S) end)", "pcall(table.sort,{3,1,2},function() error(S) end)",
	"loadstring('y=...')(S)", "for k in pairs(_G) do rawset(_G,k,nil) end", "for k in pairs(redis) do redis[k]=S end", "table.insert(KEYS,S)", "table.insert(_G,S)", "next(_G,S)", "string.format('%s',S)", "rawset(string.gmatch(S,'.') and KEYS,1,S)",
}

// ends are statements that run forever, exhaust a resource, or end the script in an unusual way.
var ends = []string{
	"while true do end", "local s=S while true do s=s..s end", "local t={} while true do t[#t+1]=t end", "string.rep(S,1e8)", "('a'):rep(40):find(('a*'):rep(20)..'b')", "local function f() return f() end f()", "local function f() f() end f()",
	"redis.call('stop')", "while true do pcall(error,S) end", "while true do redis.call('echo',S) end", "coroutine.wrap(function() while true do end end)()", "local function f() coroutine.wrap(f)() end f()", "error(S)", "error({err=S})", "error({})", "error(setmetatable({},{__index=error}))",
	"local t={} t[1]=t return t", "return {map={a=S}}", "return setmetatable({},{__index=function(t,k) return k end})", "return print", "local t={} for i=1,30 do t={t,t} end return t", "xpcall(function() while true do end end,function() while true do end end)",
	"setmetatable({},{__gc=function() while true do end end})", "table.concat({S,S},S,1,1e9)", "unpack({},1,1e8)", "table.sort({3,2,1},function() return true end)", "cjson.decode(('['):rep(1e6))", "loadstring(('('):rep(1e6))", "tostring(setmetatable({},{__tostring=function() while true do end end}))",
}

// hostile generates a script of statements from marks and ends, nested in functions, coroutines and protected calls.
func hostile(r *rand.Rand) string {
	var b strings.Builder
	b.WriteString("local S='left behind' ")
	for range 1 + r.IntN(5) {
		piece := marks[r.IntN(len(marks))]
		if r.IntN(4) == 0 {
			piece = ends[r.IntN(len(ends))]
		}
		for range r.IntN(3) {
			switch r.IntN(5) {
			case 0:
				piece = "pcall(function() " + piece + " end)"
			case 1:
				piece = "coroutine.wrap(function() " + piece + " end)()"
			case 2:
				piece = "for i=1,3 do " + piece + " end"
			case 3:
				piece = "local function f() " + piece + " end f()"
			case 4:
				piece = "xpcall(function() " + piece + " end,function(e) " + marks[r.IntN(len(marks))] + " end)"
			}
		}
		b.WriteString("do " + piece + " end\n")
	}
	return b.String()
}
