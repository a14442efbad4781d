package clients

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/atolldb/atoll/integration/internal/cluster"
)

// sumScript adds ARGV[1] and the values of all keys, stores the sum in the first key, and publishes it.
const sumScript = `
local sum = tonumber(ARGV[1])
for _, key in ipairs(KEYS) do sum = sum + (redis.call('GET', key) or 0) end
redis.call('SET', KEYS[1], sum)
redis.call('PUBLISH', 'sums', sum)
return sum`

// useGoRedisScripts calls scripts through each of go-redis's script APIs.
func useGoRedisScripts(t *testing.T, o *redis.Options) {
	for _, protocol := range []int{2, 3} {
		own := *o
		own.Protocol = protocol
		c := connect(t, &own, protocol)
		ctx := t.Context()
		news := c.Subscribe(ctx, "sums")
		defer news.Close()
		if _, err := news.Receive(ctx); err != nil {
			t.Fatal(err)
		}
		want := func(r *redis.Cmd, want any) {
			t.Helper()
			if got, err := r.Result(); err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
				t.Errorf("%v: %v, want %v", r, err, want)
			}
		}
		sum := redis.NewScript(sumScript)
		want(sum.Run(ctx, c, []string{"a", "b"}, 5), 5) // tries EVALSHA, then falls back to EVAL
		if known, err := sum.Exists(ctx, c).Result(); err != nil || !slices.Equal(known, []bool{true}) {
			t.Errorf("the script is known: %v, %v", known, err)
		}
		want(sum.EvalSha(ctx, c, []string{"a", "b"}, 1), 6)
		if m, err := news.ReceiveMessage(ctx); err != nil || m.Payload != "5" {
			t.Errorf("published %v, %v", m, err)
		}

		commands, err := c.TxPipelined(ctx, func(p redis.Pipeliner) error {
			p.Set(ctx, "b", 100, 0)
			sum.EvalSha(ctx, p, []string{"a", "b"}, 0)
			p.Get(ctx, "a")
			return nil
		})
		if err != nil || commands[2].(*redis.StringCmd).Val() != "106" {
			t.Errorf("a script in a transaction: %v, %v", commands, err)
		}
		commands, err = c.Pipelined(ctx, func(p redis.Pipeliner) error {
			for range 200 {
				sum.EvalSha(ctx, p, []string{"c"}, 1)
			}
			return nil
		})
		if err != nil || fmt.Sprint(commands[199].(*redis.Cmd).Val()) != "200" {
			t.Errorf("scripts in a pipeline: %v, %v", commands[199], err)
		}

		get := redis.NewScript("return {redis.call('GET', KEYS[1]), {KEYS[1], 7}, ARGV[1]}")
		want(get.RunRO(ctx, c, []string{"c"}, "x"), "[200 [c 7] x]")
		want(c.EvalRO(ctx, "return #ARGV", nil, 1, 2, 3), 3)
		if err := sum.EvalRO(ctx, c, []string{"c"}, 0).Err(); err == nil || !strings.Contains(err.Error(), "Write commands are not allowed from read-only scripts") {
			t.Errorf("a script that writes, and may not: %v", err)
		}
		if err := c.Eval(ctx, "return redis.call('GET', KEYS[1])", []string{"none"}).Err(); !errors.Is(err, redis.Nil) {
			t.Errorf("nothing: %v", err)
		}
		if err := c.Eval(ctx, "return redis.error_reply('GONE for good')", nil).Err(); err == nil || err.Error() != "GONE for good" {
			t.Errorf("an error of the script's own: %v", err)
		}
		if err := c.ScriptKill(ctx).Err(); err == nil || !strings.HasPrefix(err.Error(), "NOTBUSY") {
			t.Errorf("nothing to kill: %v", err)
		}
	}
}

// useRueidisScripts calls scripts through rueidis's Lua helpers.
func useRueidisScripts(t *testing.T, o *redis.Options) {
	c, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{o.Addr}, Username: o.Username, Password: o.Password, SelectDB: 4, DisableCache: true})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx := t.Context()
	sum := rueidis.NewLuaScript(sumScript)
	if n, err := sum.Exec(ctx, c, []string{"a"}, []string{"2"}).AsInt64(); err != nil || n != 2 {
		t.Errorf("run: %d, %v", n, err)
	}
	calls := make([]rueidis.LuaExec, 100)
	for i := range calls {
		calls[i] = rueidis.LuaExec{Keys: []string{fmt.Sprint("k", i)}, Args: []string{fmt.Sprint(i)}}
	}
	for i, r := range sum.ExecMulti(ctx, c, calls...) {
		if n, err := r.AsInt64(); err != nil || n != int64(i) {
			t.Errorf("call %d of many: %d, %v", i, n, err)
		}
	}
	get := rueidis.NewLuaScriptReadOnly("return redis.call('GET', KEYS[1])", rueidis.WithLoadSHA1(true))
	if s, err := get.Exec(ctx, c, []string{"k7"}, nil).ToString(); err != nil || s != "7" {
		t.Errorf("read: %q, %v", s, err)
	}
	if err := get.Exec(ctx, c, []string{"none"}, nil).Error(); !rueidis.IsRedisNil(err) {
		t.Errorf("read nothing: %v", err)
	}
}

// useCLIScripts runs script files with redis-cli --eval.
func useCLIScripts(t *testing.T, o *redis.Options) {
	cluster.NeedProgram(t, "redis-cli")
	host, port, err := net.SplitHostPort(o.Addr)
	if err != nil {
		t.Fatal(err)
	}
	var env []string
	if o.Password != "" {
		env = append(env, "REDISCLI_AUTH="+o.Password)
	}
	name := filepath.Join(t.TempDir(), "script.lua")
	for _, c := range []struct{ source, want string }{
		{"return {KEYS, ARGV, 1.5, redis.status_reply('FINE')}", "k1\nk2\na\nb c\n1\nFINE\n"},
		{"return redis.error_reply('GONE for good')", "GONE for good\n\n"},
		{"return return", "ERR Error compiling script (new function): user_script:1: unexpected symbol near 'return'\n\n"},
	} {
		if err := os.WriteFile(name, []byte(c.source), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := client(t, "", env, "redis-cli", "-h", host, "-p", port, "--eval", name, "k1", "k2", ",", "a", "b c"); got != c.want {
			t.Errorf("%s: %q, want %q", c.source, got, c.want)
		}
	}
	if *programsAddr != "" {
		return
	}
	out := client(t, "", env, "redis-cli", "-h", host, "-p", port, "--ldb", "--eval", name)
	if want := "Eval debugging session can't start:\n(error) ERR Atoll has no script debugger"; !strings.Contains(out, want) {
		t.Errorf("--ldb: want %q in\n%s", want, out)
	}
}
