package oracle

import (
	"crypto/sha1" //nolint:gosec // Redis names scripts so
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/atolldb/atoll/datanode/command/compare"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"pgregory.net/rapid"
)

// scriptStep draws a random script. It calls commands of all families, converts their replies, builds Lua values of all types, and may
// raise any kind of error midway. Later steps then see what it has written.
func scriptStep(t *rapid.T) []step {
	s := &scriptText{}
	s.b.WriteString(one(t, "head", "", "", "", "", "", "", "", "#!lua\n", "#!lua flags=no-writes\n", "#!lua flags=allow-oom,allow-stale\n",
		"#!lua flags=no-cluster,allow-cross-slot-keys\n", "#!lua flags=,\n", "#!lua flags=no-writes,nosuch\n", "#!lua name=x\n", "#!lua", "#!js\n"))
	if s.maps = rapid.IntRange(0, 3).Draw(t, "resp3") == 0; s.maps {
		s.b.WriteString("redis.setresp(3) ")
	}
	s.b.WriteString(scriptPrelude)
	for range rapid.IntRange(0, 6).Draw(t, "statements") {
		s.statement(t)
		s.b.WriteString(one(t, "space", "\n", " "))
	}
	last := s.last(t)
	text := s.b.String()
	if rapid.IntRange(0, 29).Draw(t, "cut") == 0 {
		text = text[:rapid.IntRange(0, len(text)).Draw(t, "at")]
	}
	return s.called(t, text, func(a, b compare.Value) bool { return last(a, b) || s.raised(a, b) })
}

// scriptPrelude defines look, which renders a whole Lua value in a deterministic order.
const scriptPrelude = `local r,look={} function look(v) if type(v)~='table' then return type(v)..':'..tostring(v) end local p={} ` +
	`for k,x in pairs(v) do p[#p+1]=look(k)..'='..look(x) end table.sort(p) return '{'..table.concat(p,' ')..'}' end` + "\n"

// scriptText builds a script. The script collects its results in the table r, each wrapped in a table of its own.
type scriptText struct {
	b          strings.Builder
	keys, argv []string
	parts      []func(a, b compare.Value) bool
	steps      []step // every command that the script may call
	plain      []int  // the parts that are byte-identical on both servers
	maps       bool   // the script has called redis.setresp(3)
}

// called returns the commands with which a client runs the script.
func (s *scriptText) called(t *rapid.T, text string, same func(a, b compare.Value) bool) []step {
	count := strconv.Itoa(len(s.keys))
	if rapid.IntRange(0, 29).Draw(t, "miscounted") == 0 {
		count = one(t, "count", "x", "-1", "1000", "1.5", "")
	}
	rest := slices.Concat([]string{count}, s.keys, s.argv)
	name := one(t, "by", "EVAL", "EVAL", "EVAL", "EVAL", "EVALSHA", "EVAL_RO", "EVALSHA_RO")
	if !strings.HasPrefix(name, "EVALSHA") {
		return []step{{slices.Concat([]string{name, text}, rest), same}}
	}
	sha := fmt.Sprintf("%x", sha1.Sum([]byte(text))) //nolint:gosec // as above
	steps := []step{exact("SCRIPT", "LOAD", text), exact("SCRIPT", "EXISTS", sha, "x"), {slices.Concat([]string{name, sha}, rest), same}}
	if rapid.IntRange(0, 9).Draw(t, "forgotten") == 0 {
		steps = slices.Insert(steps, 2, exact("SCRIPT", "FLUSH"))
	}
	return steps
}

func (s *scriptText) statement(t *rapid.T) {
	switch one(t, "statement", "command", "command", "command", "command", "command", "command", "value", "error", "SELECT", "PUBLISH", "redis", "maybe", "function") {
	case "command":
		s.commands(t)
	case "value":
		s.part(luaValue(t, 0), sameSorted)
	case "error":
		if rapid.IntRange(0, 2).Draw(t, "raise") == 0 {
			s.b.WriteString(luaFault(t))
		}
	case "SELECT":
		s.command(t, exact("SELECT", one(t, "db", "0", "1", "1", "16", "x")), "redis.pcall")
	case "PUBLISH":
		s.command(t, exact("PUBLISH", "c", value(t)), "redis.call")
	case "redis":
		s.part(luaOfRedis(t), sameSorted)
	case "maybe":
		fmt.Fprintf(&s.b, "if redis.call('EXISTS',%s)==1 then %s end", s.word(t, key(t)), luaFault(t))
	case "function":
		s.b.WriteString("local function f()\n")
		s.commands(t)
		s.b.WriteString("\nend " + one(t, "called", "f()", "pcall(f)", "coroutine.wrap(f)()"))
	}
}

// part appends a statement that stores value in r.
func (s *scriptText) part(value string, same func(a, b compare.Value) bool) {
	s.parts = append(s.parts, same)
	fmt.Fprintf(&s.b, "r[%d]={%s}", len(s.parts), value)
}

// commands appends the steps of one draw. If there are several, the later ones undo a difference between the servers, so they use
// redis.pcall to make sure that all run.
func (s *scriptText) commands(t *rapid.T) {
	steps := mixedStep(t)
	for i, st := range steps {
		by := "redis.pcall"
		if len(steps) == 1 {
			by = one(t, "call", "redis.call", "redis.call", "redis.call", "redis.pcall", "look", "pcall")
		}
		if i > 0 {
			s.b.WriteByte(' ')
		}
		s.command(t, st, by)
	}
}

func (s *scriptText) command(t *rapid.T, st step, by string) {
	args, always := s.words(t, st), isExact(st)
	switch {
	case by == "pcall":
		s.part("pcall(redis.call,"+args+")", func(a, b compare.Value) bool {
			if len(a.List) != 2 || len(b.List) != 2 {
				return sameSorted(a, b)
			}
			return s.converted(st)(a.List[1], b.List[1]) || st.same(asError(a.List[1]), asError(b.List[1]))
		})
	case by == "look" && always:
		s.part("look(redis.call("+args+"))", sameSorted)
	case by == "look":
		by = "redis.call"
		fallthrough
	default:
		s.part(by+"("+args+")", func(a, b compare.Value) bool {
			return len(a.List) == 1 && len(b.List) == 1 && s.converted(st)(a.List[0], b.List[0]) || sameSorted(a, b)
		})
	}
	if always {
		s.plain = append(s.plain, len(s.parts))
	}
}

func asError(v compare.Value) compare.Value { return compare.Value{Kind: '-', Text: v.Text} }

// raised compares errors that a command has raised, allowing the differences that the command's step allows.
func (s *scriptText) raised(a, b compare.Value) bool {
	x, at, _ := strings.Cut(a.Text, " script: ")
	y, other, _ := strings.Cut(b.Text, " script: ")
	return a.Kind == '-' && b.Kind == '-' && at != "" && at == other && slices.ContainsFunc(s.steps, func(st step) bool {
		return st.same(compare.Value{Kind: '-', Text: x}, compare.Value{Kind: '-', Text: y})
	})
}

// isExact reports whether both servers reply to a step with the same bytes.
func isExact(s step) bool {
	return reflect.ValueOf(s.same).Pointer() == reflect.ValueOf(exectest.EqualValues).Pointer()
}

// converted compares replies that have passed through Lua, where maps are unordered. A RESP2 client gets maps as arrays.
func (s *scriptText) converted(st step) func(a, b compare.Value) bool {
	return func(a, b compare.Value) bool {
		a, b = sorted(a, false), sorted(b, false)
		if st.same(a, b) || !s.maps {
			return st.same(a, b)
		}
		a, b = sorted(a, true), sorted(b, true)
		return exectest.EqualValues(a, b) || !isExact(st) && shape(a, b)
	}
}

// words returns the Lua arguments of a call.
func (s *scriptText) words(t *rapid.T, st step) string {
	s.steps = append(s.steps, st)
	plain := s.plain
	if strings.HasSuffix(st.args[0], "SCAN") || strings.HasPrefix(st.args[0], "BIT") {
		// Don't use earlier replies as arguments. A smaller COUNT would expose cursors, which differ, and Redis 7.2 validates the arguments
		// of the bit commands in another order.
		s.plain = nil
	}
	words := make([]string, len(st.args))
	for i, arg := range st.args {
		words[i] = s.word(t, arg)
	}
	s.plain = plain
	return strings.Join(words, ",")
}

// word returns one argument in Lua: an element of KEYS or ARGV, a string or number literal, or the reply of an earlier command.
func (s *scriptText) word(t *rapid.T, arg string) string {
	declared := slices.Contains(keyPool, arg)
	switch mode := rapid.IntRange(0, 19).Draw(t, "word"); {
	case declared && mode < 14:
		return "KEYS[" + position(&s.keys, arg) + "]"
	case mode == 19 && len(s.plain) > 0 && !declared:
		return fmt.Sprintf("r[%d][1]", rapid.SampledFrom(s.plain).Draw(t, "of part"))
	case mode > 15:
		return "ARGV[" + position(&s.argv, arg) + "]"
	case mode > 10:
		if n, err := strconv.Atoi(arg); err == nil && strconv.Itoa(n) == arg && max(n, -n) < 1<<50 {
			return arg
		}
	}
	return luaString(arg)
}

// position returns the 1-based index of word in list, and appends the word if it is missing.
func position(list *[]string, word string) string {
	i := slices.Index(*list, word)
	if i < 0 {
		i = len(*list)
		*list = append(*list, word)
	}
	return strconv.Itoa(i + 1)
}

// last appends the script's return statement, and returns the function that compares the script's replies.
func (s *scriptText) last(t *rapid.T) func(a, b compare.Value) bool {
	switch one(t, "last", "return r", "return r", "return r", "return r", "value", "command", "none") {
	case "value":
		s.b.WriteString("return " + luaValue(t, 0))
		return sameSorted
	case "command":
		steps := mixedStep(t)
		if len(steps) > 1 {
			break
		}
		s.b.WriteString("return " + one(t, "by", "redis.call(", "redis.pcall(") + s.words(t, steps[0]) + ")")
		return s.converted(steps[0])
	case "none":
		return exectest.EqualValues
	}
	s.b.WriteString("return r")
	return func(a, b compare.Value) bool {
		if a.Kind != '*' || b.Kind != '*' || len(a.List) != len(b.List) || len(a.List) > len(s.parts) {
			return exectest.EqualValues(a, b)
		}
		for i := range a.List { // an error may have cut the list short
			if !s.parts[i](a.List[i], b.List[i]) {
				return false
			}
		}
		return true
	}
}
