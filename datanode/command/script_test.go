package command_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/atolldb/atoll/datanode/command"
	"github.com/atolldb/atoll/datanode/command/commandtest"
	"github.com/atolldb/atoll/datanode/command/internal/exectest"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/atollpb"
	"github.com/tidwall/redcon"
)

// TestScriptTries: a pipeline with scripts replies as if its commands ran one by one, even when a script has to be retried because it uses
// undeclared keys, runs long or publishes.
func TestScriptTries(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	const (
		undeclared = "redis.call('APPEND', 'secret', ARGV[1]) return redis.call('GET', 'secret')"
		long       = "local n = 0 for i = 1, 1e5 do n = n + i end redis.call('APPEND', KEYS[1], ARGV[1]) return redis.call('GET', KEYS[1])"
		publishing = "redis.call('APPEND', KEYS[1], ARGV[1]) redis.call('PUBLISH', 'c', 'm') return redis.call('GET', KEYS[1])"
	)
	want := ""
	for round := range 3 {
		got := b.Pipeline(t, s, []string{"SET", "k", "a"}, []string{"EVAL", undeclared, "0", "x"}, []string{"EVAL", long, "1", "k", "b"}, []string{"APPEND", "k", "c"},
			[]string{"EVAL", publishing, "1", "k", "d"}, []string{"MULTI"}, []string{"EVAL", undeclared, "0", "y"}, []string{"EVAL", publishing, "1", "k", "e"}, []string{"EXEC"})
		want += "x"
		replies := fmt.Sprintf("+OK\r\n$%d\r\n%s\r\n$2\r\nab\r\n:3\r\n$4\r\nabcd\r\n+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n$%d\r\n%sy\r\n$5\r\nabcde\r\n", len(want), want, len(want)+1, want)
		want += "y"
		if got != replies {
			t.Errorf("round %d: got %q, want %q", round, got, replies)
		}
	}
}

// TestScriptsOfTransactions: a transaction can call a script that it has loaded, but not a script that it has flushed.
func TestScriptsOfTransactions(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	const sha = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db" // SHA-1 of "return 1"
	got := b.Pipeline(t, s, []string{"MULTI"}, []string{"SCRIPT", "LOAD", "return 1"}, []string{"EVALSHA", sha, "0"}, []string{"SCRIPT", "FLUSH"}, []string{"EVALSHA", sha, "0"}, []string{"EXEC"})
	if want := "*4\r\n$40\r\n" + sha + "\r\n:1\r\n+OK\r\n-NOSCRIPT No matching script. Please use EVAL.\r\n"; !strings.HasSuffix(got, want) {
		t.Errorf("got %q", got)
	}
}

// TestScriptsAtOnce: concurrent scripts transfer amounts between declared or undeclared keys. The sum never changes, and no client sees
// half a transfer.
func TestScriptsAtOnce(t *testing.T) {
	b := commandtest.New(t)
	const move = `local from, to = KEYS[1] or ARGV[1], KEYS[2] or ARGV[2]
redis.call('DECR', from)
if ARGV[3] == 'long' then for i = 1, 1e5 do end end
redis.call('INCR', to)
return redis.call('GET', 'a') + redis.call('GET', 'b')`
	var wg sync.WaitGroup
	first := b.Session(t, commandtest.AWriteSecret)
	b.Do(t, first, "MSET", "a", "1000", "b", "1000")
	for i := range 6 {
		s := b.Session(t, commandtest.AWriteSecret)
		wg.Go(func() {
			for n := range 50 {
				var got string
				switch {
				case i == 0:
					got = b.Do(t, s, "MGET", "a", "b")
					var x, y int
					if fmt.Sscanf(strings.NewReplacer("\r\n", " ").Replace(got), "*2 $%d %d $%d %d", new(int), &x, new(int), &y); x+y != 2000 {
						t.Errorf("a reader saw %q", got)
					}
					continue
				case i%2 == 0:
					got = b.Do(t, s, "EVAL", move, "2", "a", "b")
				default:
					got = b.Do(t, s, "EVAL", move, "0", "b", "a", []string{"", "long"}[n%2])
				}
				if got != ":2000\r\n" {
					t.Errorf("a script saw %q", got)
				}
			}
		})
	}
	wg.Wait()
}

// TestScriptEnds: a script that raises an error keeps its writes, as in Redis. A script that exceeds a limit is rolled back.
func TestScriptEnds(t *testing.T) {
	short := commandtest.NewWith(t, command.All(), command.Limits{ScriptTime: 300 * time.Millisecond, ScriptBytes: 8 << 20})
	roomy := commandtest.NewWith(t, command.All(), command.Limits{ScriptTime: time.Hour, ScriptBytes: 8 << 20})
	for _, c := range []struct{ script, reply, left string }{
		{"error('no')", "-ERR user_script:1: no script: ", ":1"},
		{"redis.call('LPUSH', KEYS[1], 1)", "-WRONGTYPE ", ":1"},
		{"while true do end", "-ERR the script has run for longer than script-time", ":0"},
		{"pcall(function() while true do end end) return 1", "-ERR the script has run for longer than script-time", ":0"},
		{"local t = {} while true do t[#t + 1] = {} end", "-ERR the script exceeds the memory limit", ":0"},
		{"local x = string.rep('x', 1e9)", "-ERR the script exceeds the memory limit", ":0"},
	} {
		b := roomy // only the memory limit can end the script here, however slow the machine is
		if strings.Contains(c.reply, "script-time") {
			b = short
		}
		s := b.Session(t, commandtest.AWriteSecret)
		b.Do(t, s, "DEL", "k")
		got := b.Do(t, s, "EVAL", "redis.call('SET', KEYS[1], 'v') "+c.script, "1", "k")
		if left := b.Do(t, s, "EXISTS", "k"); !strings.HasPrefix(got, c.reply) || !strings.HasPrefix(left, c.left) {
			t.Errorf("%s: %q, and %q is left", c.script, got, left)
		}
	}
	if held := short.Executor.ScriptMemoryBytes() + roomy.Executor.ScriptMemoryBytes(); held != 0 {
		t.Errorf("%d bytes are still held", held)
	}
}

// TestBusyScript: commands that need a long script's locks get BUSY, and other commands proceed. SCRIPT KILL ends the script even though it
// has written.
func TestBusyScript(t *testing.T) {
	b := commandtest.New(t)
	admin, s, other := b.Session(t, commandtest.AdminSecret), b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.BWriteSecret)
	b.Do(t, admin, "CONFIG", "SET", "busy-reply-threshold", "5")
	if got := b.Do(t, s, "SCRIPT", "KILL"); !strings.HasPrefix(got, "-NOTBUSY ") {
		t.Errorf("without a script: %q", got)
	}
	for _, c := range []struct{ keys, busy, free []string }{
		{[]string{"1", "k"}, []string{"GET", "k"}, []string{"SET", "another", "v"}},
		{[]string{"1", "k"}, []string{"FLUSHALL"}, []string{"PING"}},
		{[]string{"0"}, []string{"SET", "another", "v"}, []string{"TIME"}},
	} {
		done := make(chan string)
		go func() {
			words := append([]string{"EVAL", "redis.call('SET', 'k', 'v') while true do end"}, c.keys...)
			done <- b.Do(t, b.Session(t, commandtest.AWriteSecret), words...)
		}()
		for !strings.HasPrefix(b.Do(t, s, c.busy...), "-BUSY ") {
			select {
			case got := <-done:
				t.Fatalf("the script has ended with %q", got)
			case <-time.After(time.Millisecond): // the script hasn't started yet
			}
		}
		for _, line := range [][]string{c.free, {"SCRIPT", "EXISTS", "x"}} {
			if got := b.Do(t, s, line...); got[0] == '-' {
				t.Errorf("beside %q: %q got %q", c.keys, line, got)
			}
		}
		if got := b.Do(t, other, "SET", "k", "v"); got != "+OK\r\n" {
			t.Errorf("another namespace: %q", got)
		}
		if got := b.Do(t, other, "SCRIPT", "KILL"); !strings.HasPrefix(got, "-NOTBUSY ") {
			t.Errorf("another namespace may end it: %q", got)
		}
		if got := b.Do(t, s, "SCRIPT", "KILL"); got != "+OK\r\n" {
			t.Errorf("SCRIPT KILL: %q", got)
		}
		if got := <-done; !strings.HasPrefix(got, "-ERR Script killed by user") {
			t.Errorf("the script was answered %q", got)
		}
		if got := b.Do(t, s, "EXISTS", "k"); got != ":0\r\n" {
			t.Errorf("it has left something: %q", got)
		}
	}
}

// TestScriptsInSharedBatch: scripts in a cross-connection batch serve blocked clients and obey the limits, as they do in
// a batch of their own.
func TestScriptsInSharedBatch(t *testing.T) {
	w, first := exectest.NewWaiters(t)
	f := commandtest.FullView(101)
	f.Namespaces[1].Limits = &atollpb.Limits{Keys: &atollpb.Limit{Hard: 2}}
	w.Bench.InstallView(t, f)
	w.Wait(commandtest.AWriteSecret, "BLPOP q 0")
	second := w.Bench.Session(t, commandtest.AWriteSecret)
	push := redcon.Command{Args: [][]byte{[]byte("EVAL"), []byte("return redis.call('RPUSH', KEYS[1], 'v')"), []byte("1"), []byte("q")}}
	set := redcon.Command{Args: [][]byte{[]byte("EVAL"), []byte("return redis.call('SET', KEYS[1], 'v')"), []byte("1"), []byte("k")}}
	j := w.Bench.Executor.NewBatcher()
	got := executeShared(t, j, []*command.Session{first, second}, [][]redcon.Command{{push}, {set}})
	if want := []string{":1\r\n", "+OK\r\n"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	w.Answered(0, keyed("q", "v"))
	set.Args[3] = []byte("one")
	if got := executeShared(t, j, []*command.Session{first}, [][]redcon.Command{{set}}); got[0] != "+OK\r\n" {
		t.Errorf("below the limit: %q", got)
	}
	if got := w.Bench.Do(t, second, "SET", "too many", "v"); !strings.HasPrefix(got, "-LIMIT keys") {
		t.Errorf("at the limit: %q", got)
	}
}

// TestScriptWords: a script's later commands don't overwrite the arguments of its earlier writes, even when a value is large enough to be
// stored without a copy.
func TestScriptWords(t *testing.T) {
	sizetest.MediumOrLong(t)
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	const script = `for _, size in ipairs({10, 5000, 3000000}) do
  for _, command in ipairs({{'SET', 'GET'}, {'HSET', 'HGET', 'f'}, {'RPUSH', 'LINDEX'}}) do
    for _, c in ipairs({'a', 'b'}) do
      redis.call('DEL', c)
      if command[3] then redis.call(command[1], c, command[3], string.rep(c, size)) else redis.call(command[1], c, string.rep(c, size)) end
    end
    local got = redis.call(unpack({command[2], 'a', command[3] or (command[2] == 'LINDEX' and 0 or nil)}))
    if got ~= string.rep('a', size) then return command[1] .. size end
  end
end
return 'ok'`
	if got := b.Do(t, s, "EVAL", script, "0"); got != "$2\r\nok\r\n" {
		t.Errorf("a value has changed, or a reply is wrong: %s", got)
	}
}

// TestScriptPanics: a panic in the interpreter closes the script's connection, and doesn't affect other clients.
func TestScriptPanics(t *testing.T) {
	b := commandtest.NewWith(t, append(command.All(), command.BrokenScript()), command.Limits{})
	s, other := b.Session(t, commandtest.AWriteSecret), b.Session(t, commandtest.AWriteSecret)
	if got := b.Do(t, s, "BROKEN", "for i = 1, 1e6 do end return 1", "1", "k"); !strings.HasPrefix(got, "-ERR internal error") {
		t.Errorf("the script: %q", got)
	}
	if got := b.Do(t, other, "SET", "k", "v"); got != "+OK\r\n" {
		t.Errorf("after it: %q", got)
	}
	if got := b.Do(t, other, "SCRIPT", "KILL"); !strings.HasPrefix(got, "-NOTBUSY ") {
		t.Errorf("SCRIPT KILL: %q", got)
	}
}

// TestLargeScriptTriesAgain: what one attempt has learned about a script (here, that it uses undeclared keys) carries over to the retry,
// even if the script is too large for the cache.
func TestLargeScriptTriesAgain(t *testing.T) {
	b := commandtest.NewWith(t, command.All(), command.Limits{ScriptBytes: 1 << 20})
	s := b.Session(t, commandtest.AWriteSecret)
	text := "for i = 1, 99 do redis.call('SET', 'key' .. i, 'v') end return 1 --" + strings.Repeat("x", 200<<10)
	if got := b.Do(t, s, "EVAL", text, "0"); got != ":1\r\n" {
		t.Errorf("got %q", got)
	}
}

func TestScriptShowStaysInItsNamespace(t *testing.T) {
	b := commandtest.New(t)
	const show = "SCRIPT SHOW 63143b6f8007b98c53ca2149822777b3566f9241"
	exectest.Expect(t, b, b.Session(t, commandtest.AWriteSecret), "SCRIPT LOAD return", "$40", show, "$6\r\nreturn")
	exectest.Expect(t, b, b.Session(t, commandtest.BWriteSecret), show, "-NOSCRIPT")
}

// TestNoDebugger checks that scripts are refused after SCRIPT DEBUG. redis-cli --ldb shows the second reply to EVAL.
func TestNoDebugger(t *testing.T) {
	b := commandtest.New(t)
	s := b.Session(t, commandtest.AWriteSecret)
	const refusal = "-ERR Atoll has no script debugger"
	exectest.Expect(t, b, s,
		"SCRIPT DEBUG YES", "+OK",
		"EVAL return(redis.call('SET','k','v')) 0", "*1\r\n+<endsession>\r\n"+refusal,
		"EXISTS k", ":0",
		"EVAL return(1) 0", ":1",
		"SCRIPT DEBUG SYNC", "+OK",
		"EVALSHA e0e1f9fabfc9d4800c877a703b823ac0578ff8db 0", refusal,
		"SCRIPT DEBUG YES", "+OK",
		"SCRIPT DEBUG NO", "+OK",
		"EVAL return(1) 0", ":1",
		"SCRIPT DEBUG YES", "+OK",
		"RESET", "+RESET",
		"AUTH "+commandtest.AWriteSecret, "+OK",
		"EVAL return(1) 0", ":1",
		"SCRIPT DEBUG YES", "+OK",
		"MULTI", "+OK",
		"EVAL return(redis.call('SET','k','v')) 0", "+QUEUED",
		"EXEC", "*1\r\n"+refusal,
		"EXISTS k", ":0",
		"SCRIPT DEBUG MAYBE", "-ERR Use SCRIPT DEBUG YES/SYNC/NO",
	)
}

// benchLibrary returns a typical library: five functions in about 100 lines, with constants and helpers.
func benchLibrary() string {
	var b strings.Builder
	b.WriteString("#!lua name=bench\nlocal prefix, limits = 'p:', {low = 1, middle = 10, high = 100}\n")
	for i := range 5 {
		fmt.Fprintf(&b, "local function help%d(keys, args)\n%s  return redis.call('INCR', keys[1])\nend\n", i, strings.Repeat("  if args[1] == 'never' then redis.call('DEL', prefix .. limits.low) end\n", 11))
		fmt.Fprintf(&b, "local function f%d(keys, args)\n  return help%d(keys, args)\nend\nredis.register_function('f%d', f%d)\n", i, i, i, i)
	}
	return b.String()
}

// BenchmarkScript measures a pipeline of 16 calls, with and without scripts.
func BenchmarkScript(b *testing.B) {
	for _, c := range []struct {
		name string
		args []string
	}{
		{"INCR", []string{"INCR", "k"}},
		{"nothing", []string{"EVAL", "return 1", "1", "k"}},
		{"EVAL", []string{"EVAL", "return redis.call('INCR', KEYS[1])", "1", "k"}},
		{"FCALL", []string{"FCALL", "f4", "1", "k"}},
		{"twenty", []string{"EVAL", "for i = 1, 10 do redis.call('HSET', KEYS[1], 'f' .. i, i) redis.call('HGET', KEYS[1], 'f' .. i) end", "1", "h"}},
	} {
		bench := commandtest.New(b)
		s := bench.Session(b, commandtest.AWriteSecret)
		bench.Do(b, s, "HSET", "h", "f", "v")
		bench.Do(b, s, "FUNCTION", "LOAD", benchLibrary())
		var cmd redcon.Command
		for _, a := range c.args {
			cmd.Args, cmd.Raw = append(cmd.Args, []byte(a)), append(cmd.Raw, a...)
		}
		cmds := make([]redcon.Command, 16)
		for i := range cmds {
			cmds[i] = cmd
		}
		b.Run(c.name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				s.Out.Reset(1 << 20)
				if err := bench.Executor.Execute(b.Context(), s, cmds, func() error { return nil }); err != nil || s.Out.Bytes()[0] == '-' {
					b.Fatal(err, string(s.Out.Bytes()))
				}
			}
		})
	}
}
