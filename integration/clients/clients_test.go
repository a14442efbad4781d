package clients

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// python is Debian's interpreter, which finds Debian's packages.
const python = "/usr/bin/python3"

// client runs a client program and returns its output. The program must succeed and print nothing on stderr.
func client(t *testing.T, stdin string, env []string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), cluster.ClientWait)
	defer cancel()
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Env = append(os.Environ(), env...)
	cmd.Stdin = strings.NewReader(stdin)
	var stdout, stderr strings.Builder
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil || stderr.Len() > 0 {
		t.Fatalf("%s: %v\n%s%s", strings.Join(args, " "), err, stdout.String(), stderr.String())
	}
	return stdout.String()
}

// startWithTenant starts a server that has the namespace acme.
func startWithTenant(t *testing.T) (host, port, token string) {
	s := cluster.StartServer(t)
	host, port, err := net.SplitHostPort(s.RESPAddr)
	cluster.Must(t, err)
	return host, port, s.CreateNamespace("acme")
}

func TestRedisCLI(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	cluster.NeedProgram(t, "redis-cli")
	host, port, token := startWithTenant(t)
	run := func(stdin string, args ...string) string {
		t.Helper()
		return client(t, stdin, []string{"REDISCLI_AUTH=" + token}, append([]string{"redis-cli", "-h", host, "-p", port}, args...)...)
	}
	for _, protocol := range []string{"-2", "-3"} {
		out := run("set a 1\nget a\nhset h f v\nhgetall h\nzadd z 1 m\ndbsize\nselect 3\ndbsize\nnope\n", protocol)
		for _, want := range []string{"OK", "1", "f", "v", "ERR unknown command"} {
			if !strings.Contains(out, want) {
				t.Errorf("%s: %q isn't in\n%s", protocol, want, out)
			}
		}
		run("", protocol, "flushall")
	}
	run("", "mset", "k1", "v", "k2", "v", "other", "v")
	if got := strings.Fields(run("", "--scan", "--pattern", "k*")); len(got) != 2 {
		t.Errorf("--scan found %v", got)
	}
	if out := run("", "--bigkeys"); !strings.Contains(out, "Sampled 3 keys") {
		t.Errorf("--bigkeys:\n%s", out)
	}
	if out := run("*3\r\n$3\r\nSET\r\n$2\r\npk\r\n$1\r\nv\r\n", "--pipe"); !strings.Contains(out, "errors: 0, replies: 1") {
		t.Errorf("--pipe:\n%s", out)
	}
	if out := run("", "info", "server"); !strings.Contains(out, "redis_version:7.") || !strings.Contains(out, "atoll_version:") {
		t.Errorf("info server:\n%s", out)
	}
	if out := run("", "command", "docs", "get"); !strings.Contains(out, "get") {
		t.Errorf("command docs:\n%s", out)
	}
	if out := run("", "-r", "2", "ping"); strings.Count(out, "PONG") != 2 {
		t.Errorf("ping twice:\n%s", out)
	}
}

func TestRedisBenchmark(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	cluster.NeedProgram(t, "redis-benchmark")
	host, port, token := startWithTenant(t)
	for _, pipeline := range []string{"1", "16"} {
		out := client(t, "", nil, "redis-benchmark", "-h", host, "-p", port, "-a", token, "-n", "2000", "-c", "10", "-P", pipeline,
			"-r", "1000", "-q", "-t", "ping_inline,ping_mbulk,set,get,incr,hset,zadd,zpopmin,mset")
		for _, want := range []string{"PING_INLINE", "PING_MBULK", "SET", "GET", "INCR", "HSET", "ZADD", "ZPOPMIN", "MSET (10 keys)"} {
			if !strings.Contains(out, want+": ") || strings.Contains(out, "WARNING") || strings.Contains(out, "rror") {
				t.Errorf("-P %s: want %q, no warning and no error in\n%s", pipeline, want, out)
			}
		}
	}
}

func TestGoRedis(t *testing.T) {
	t.Parallel()
	s := cluster.StartServer(t)
	token := s.CreateNamespace("acme")
	for _, protocol := range []int{2, 3} {
		t.Run(fmt.Sprint("RESP", protocol), func(t *testing.T) {
			useGoRedis(t, s, token, protocol)
		})
	}
}

func useGoRedis(t *testing.T, s *cluster.Process, token string, protocol int) {
	ctx := t.Context()
	c := redis.NewClient(&redis.Options{Addr: s.RESPAddr, Password: token, Protocol: protocol, DB: 1, ClientName: "go"})
	defer c.Close()
	cluster.Must(t, c.FlushDB(ctx).Err())
	cluster.Must(t, c.Set(ctx, "s", "v", time.Minute).Err())
	if got, err := c.TTL(ctx, "s").Result(); err != nil || got <= 0 || got > time.Minute {
		t.Errorf("ttl %v, %v", got, err)
	}
	if _, err := c.Get(ctx, "none").Result(); !errors.Is(err, redis.Nil) {
		t.Errorf("a missing key: %v", err)
	}
	cluster.Must(t, c.HSet(ctx, "h", "a", 1, "b", 2).Err())
	if got, err := c.HGetAll(ctx, "h").Result(); err != nil || len(got) != 2 || got["b"] != "2" {
		t.Errorf("hgetall %v, %v", got, err)
	}
	cluster.Must(t, c.ZAdd(ctx, "z", redis.Z{Score: 1.5, Member: "x"}, redis.Z{Score: 2, Member: "y"}).Err())
	if got, err := c.ZRangeWithScores(ctx, "z", 0, -1).Result(); err != nil || len(got) != 2 || got[0].Score != 1.5 || got[1].Member != "y" {
		t.Errorf("zrange %v, %v", got, err)
	}
	commands, err := c.Pipelined(ctx, func(p redis.Pipeliner) error {
		for i := range 500 {
			p.Set(ctx, fmt.Sprint("p", i), i, 0)
		}
		p.HIncrBy(ctx, "h", "a", 41)
		return nil
	})
	if err != nil || len(commands) != 501 {
		t.Fatalf("pipeline of %d: %v", len(commands), err)
	}
	keys := map[string]bool{}
	for key := range c.Scan(ctx, 0, "p*", 50).Iterator().Vals(ctx) {
		keys[key] = true
	}
	if len(keys) != 500 {
		t.Errorf("scan found %d keys", len(keys))
	}
	if n, err := c.DBSize(ctx).Result(); err != nil || n != 503 {
		t.Errorf("dbsize %d, %v", n, err)
	}
	if name, err := c.ClientGetName(ctx).Result(); err != nil || name != "go" {
		t.Errorf("client name %q, %v", name, err)
	}
	cluster.Must(t, c.FlushDB(ctx).Err())
}

func TestPythonRedis(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	cluster.NeedProbe(t, "python3-redis", nil, python, "-c", "import redis")
	s := cluster.StartServer(t)
	token := s.CreateNamespace("acme")
	host, port, err := net.SplitHostPort(s.RESPAddr)
	if err != nil {
		t.Fatal(err)
	}
	if out := client(t, "", nil, python, "-W", "error::DeprecationWarning:__main__", "testdata/clients/python.py", host, port, token, s.AdminToken()); out != "ok\n" {
		t.Error(out)
	}
}

func TestNodeRedis(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	const path = "NODE_PATH=/usr/share/nodejs"
	cluster.NeedProbe(t, "node-redis", []string{path}, "node", "-e", "require('redis')")
	host, port, token := startWithTenant(t)
	if out := client(t, "", []string{path}, "node", "testdata/clients/node.js", host, port, token); out != "ok\n" {
		t.Error(out)
	}
}
