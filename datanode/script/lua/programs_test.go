package lua

import (
	"cmp"
	"errors"
	"flag"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/cockroachdb/datadriven"
)

// shown is a wrapper script. It runs the program in KEYS[1], and formats the results or the error as one string.
const shown = `
local source = KEYS[1]
local function show(v, depth)
	if type(v) ~= 'table' then
		if type(v) == 'string' then return '"' .. v .. '"' end
		if type(v) == 'function' or type(v) == 'thread' then return type(v) end
		return tostring(v)
	end
	if depth > 4 then return '{...}' end
	local parts = {}
	for k, x in pairs(v) do
		parts[#parts + 1] = (type(k) == 'string' and k or '[' .. show(k, depth + 1) .. ']') .. '=' .. show(x, depth + 1)
	end
	return '{' .. table.concat(parts, ' ') .. '}'
end
local function all(...)
	local parts = {}
	for i = 1, select('#', ...) do parts[i] = show((select(i, ...)), 1) end
	return table.concat(parts, ' ')
end
local program, message = loadstring(source, '@user_script')
if not program then return message end
return all(pcall(program))
`

// sandbox returns a sealed state with the libraries open, as a package that embeds the interpreter would set it up.
func sandbox(t testing.TB) *State {
	t.Helper()
	s := New()
	if err := s.OpenLibraries(); err != nil {
		t.Fatal(err)
	}
	s.Caught = func(v Value) []Value { // Redis' pcall returns the text of an error reply.
		if t := v.AsTable(); t != nil {
			reason := t.GetField("err")
			if _, ok := ToString(reason); ok {
				return []Value{reason}
			}
			return []Value{v, reason}
		}
		return []Value{v}
	}
	s.FinishSetup(Constant("KEYS"))
	return s
}

func global(t testing.TB, s *State, name string, v Value) {
	t.Helper()
	if err := s.SetGlobal(Constant(name), v); err != nil {
		t.Fatal(err)
	}
}

// execute runs a program in our interpreter.
func execute(t testing.TB, s *State, wrapper *Proto, program string) string {
	t.Helper()
	s.Reset()
	keys := s.NewTable(1, 0)
	if err := keys.SetInt(1, s.String(program)); err != nil {
		t.Fatal(err)
	}
	global(t, s, "KEYS", keys.Value())
	results, err := s.Run(wrapper, Limits{Steps: 1e7, Bytes: 256 << 20})
	var killed *Killed
	if errors.As(err, &killed) {
		return "killed: " + err.Error()
	}
	if err != nil {
		return "error: " + err.Error()
	}
	text, _ := ToString(results[0])
	return text
}

func wrapper(t testing.TB) *Proto {
	t.Helper()
	p, err := Compile(shown, "@shown")
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// redis returns a function that runs a program in a real redis-server.
func redis(t testing.TB) func(program string) string {
	t.Helper()
	conn := compare.Redis(t, "--busy-reply-threshold", "100000")()
	return func(program string) string {
		replies, err := conn.Do([]string{"EVAL", shown, "1", program})
		if err != nil {
			t.Fatal(err)
		}
		return replies[0].Text
	}
}

var record = flag.Bool("lua.record", false, "write the replies of a real redis-server into testdata/programs")

// TestPrograms runs the programs in testdata/programs. The expected results were recorded from redis-server 7.0.15.
func TestPrograms(t *testing.T) {
	s, p := sandbox(t), wrapper(t)
	run := func(program string) string { return execute(t, s, p, program) }
	if *record {
		run = redis(t)
	}
	datadriven.Walk(t, "testdata/programs", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			var out strings.Builder
			programs := []string{d.Input}
			if d.Cmd == "lines" {
				programs = strings.Split(d.Input, "\n")
			}
			for _, program := range programs {
				out.WriteString(printable(run(program)) + "\n")
			}
			return out.String()
		})
	})
}

// printable quotes text unless it is a single line of printable ASCII.
func printable(text string) string {
	if strings.IndexFunc(text, func(r rune) bool { return r < ' ' || r > '~' }) >= 0 {
		return strconv.Quote(text)
	}
	return text
}

// TestScratch runs each line of the file named by LUA_LINES as a program, and compares the result with that of a real redis-server.
func TestScratch(t *testing.T) {
	text, err := os.ReadFile(os.Getenv("LUA_LINES"))
	if err != nil {
		t.Skip("LUA_LINES names no file")
	}
	s, p, theirs := sandbox(t), wrapper(t), redis(t)
	for program := range strings.SplitSeq(strings.TrimSpace(string(text)), "\n") {
		if want, got := theirs(program), execute(t, s, p, program); want != got {
			t.Errorf("%s\nredis: %s\nours:  %s", program, want, got)
		}
	}
}

var generated = flag.Int("lua.generated", 0, "how many random programs are compared with a real redis-server (0: by test tier)")

var accidental = regexp.MustCompile("(?i)-?nan|0x[0-9a-f]{12}")

// Random programs, from fixed seeds, must give the same results as on a real redis-server.
func TestGenerated(t *testing.T) {
	s, p, theirs := sandbox(t), wrapper(t), redis(t)
	failures := 0
	for seed := range uint64(cmp.Or(*generated, sizetest.Pick(t, 100, 1000))) {
		source := program(seed)
		got := execute(t, s, p, source)
		if strings.HasPrefix(got, "killed: ") {
			continue // redis-server might run it forever.
		}
		// Ignore the sign of a NaN and the address of a function, which are arbitrary.
		if want := theirs(source); accidental.ReplaceAllString(want, "") != accidental.ReplaceAllString(got, "") {
			t.Errorf("seed %d: %s\nredis: %.1000s\nours:  %.1000s", seed, source, want, got)
			if failures++; failures == 5 {
				return
			}
		}
	}
}
