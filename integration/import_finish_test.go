package integration

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
	"github.com/atolldb/atoll/rpc/porttest"
)

// ends waits until the import exits, and checks its exit code and output. A text that begins with "!" must be absent.
func (r *importRun) ends(code int, texts ...string) {
	t := r.server.T
	t.Helper()
	err := r.cmd.Wait()
	if _, exited := errors.AsType[*exec.ExitError](err); err != nil && !exited {
		t.Fatal(err)
	}
	out := r.out.String()
	r.out.Reset()
	if got := r.cmd.ProcessState.ExitCode(); got != code {
		t.Fatalf("the import ends with %d, want %d:\n%s", got, code, out)
	}
	for _, text := range texts {
		if absent, not := strings.CutPrefix(text, "!"); strings.Contains(out, absent) == not {
			t.Errorf("want %q in:\n%s", text, out)
		}
	}
}

func (r *importRun) interrupt() {
	if err := r.cmd.Process.Signal(os.Interrupt); err != nil {
		r.server.T.Fatal(err)
	}
}

func redisAt(t *testing.T, addr string) *redis.Client {
	c := cluster.NewRedis(&redis.Options{Addr: addr, DisableIdentity: true, ReadTimeout: -1})
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// mustDo sends commands whose words are separated by spaces.
func mustDo(t *testing.T, c *redis.Client, lines ...string) {
	t.Helper()
	for _, line := range lines {
		var args []any
		for word := range strings.FieldsSeq(line) {
			args = append(args, word)
		}
		if err := c.Do(t.Context(), args...).Err(); err != nil {
			t.Fatalf("%s: %v", line, err)
		}
	}
}

// awaitPosition waits until the reply to IMPORT STATE contains text.
func awaitPosition(t *testing.T, target *redis.Client, text string) {
	t.Helper()
	cluster.WaitFor(t, func() bool {
		return strings.Contains(fmt.Sprint(target.Do(t.Context(), "IMPORT", "STATE").Val()), text)
	})
}

// TestImportExitCodes checks that an import says "Nothing is missing" only if it has copied everything, and that each
// other outcome has its exit code.
func TestImportExitCodes(t *testing.T) {
	sizetest.LongOnly(t)
	cluster.NeedProgram(t, "redis-server")
	t.Parallel()
	addr, _ := cluster.StartRedis(t, "redis-server", "--repl-diskless-sync-delay", "0")
	source, server := redisAt(t, addr), cluster.StartServer(t)
	target := server.Redis(server.CreateNamespace("acme"))
	long := strings.Repeat("k", 1<<20+1) // The name is longer than Atoll allows.
	mustDo(t, source, "SET a 1", "SET "+long+" 1")
	run := &importRun{server: server, args: []string{"import", "redis://" + addr + "/0", "--into", "acme"}}
	defer run.kill()

	run.start("--leave-out")
	awaitPosition(t, target, "psync")
	run.interrupt()
	run.ends(0, "Left out: key refused with", "not finished")
	run.start("--finish", "--verify")
	run.ends(1, "1 differ", "stay read-only")
	if err := target.Set(t.Context(), "own", 1, 0).Err(); err == nil {
		t.Error("the namespace takes writes after a comparison that has failed")
	}
	run.start("--finish")
	run.ends(5, `: 1 ("kkk`, "!Nothing is missing")

	mustDo(t, source, "DEL "+long, "CONFIG SET repl-diskless-sync no", "CONFIG SET rdb-key-save-delay 600000000")
	run.start("--finish", "--replace")
	cluster.WaitFor(t, func() bool {
		return strings.Contains(source.Info(t.Context(), "persistence").Val(), "rdb_bgsave_in_progress:1")
	})
	run.interrupt()
	run.ends(1, "interrupted")

	mustDo(t, source, "CONFIG SET rdb-key-save-delay 0", "FLUSHALL", "SET a 1")
	run.start("--finish", "--replace", "--verify")
	run.ends(0, "1 keys are compared, 0 differ", "Nothing is missing")
	mustDo(t, source, "ACL SETUSER reader on >secret ~* +@read +select +info +ping")
	run.args = []string{"import", "redis://reader:secret@" + addr, "--into", "acme"}
	run.start("--verify")
	run.ends(5, "1 keys are compared, 0 differ", "+function|list")
	mustDo(t, source, "MOVE a 1")
	run.args = []string{"import", addr + "/0", "--map", "0=acme"}
	run.start("--finish", "--replace")
	run.ends(0, `Not selected: key in database 1: 1 ("a")`, "!Nothing is missing")
}

// TestImportLargeTransaction imports a transaction that has more arguments than a node accepts in one command.
func TestImportLargeTransaction(t *testing.T) {
	sizetest.LongOnly(t)
	cluster.NeedProgram(t, "redis-server")
	t.Parallel()
	addr, _ := cluster.StartRedis(t, "redis-server", "--repl-diskless-sync-delay", "0", "--repl-backlog-size", "64mb")
	source, server := redisAt(t, addr), cluster.StartServer(t)
	target := server.Redis(server.CreateNamespace("acme"))
	run := &importRun{server: server, args: []string{"import", "redis://" + addr, "--into", "acme"}}
	defer run.kill()
	run.start()
	awaitPosition(t, target, "psync")
	run.interrupt()
	run.ends(0)
	if err := source.Eval(t.Context(), "for i = 1, 210000 do redis.call('INCRBY', 'n', 1) end return 1", nil).Err(); err != nil {
		t.Fatal(err)
	}
	run.start("--finish")
	run.ends(0, "0 keys and 210000 commands")
	if got := target.Get(t.Context(), "n").Val(); got != "210000" {
		t.Errorf("n is %q", got)
	}
}

// TestImportWithSentinel follows the steps of docs/migrate.md with a source that Sentinels monitor. The import must finish, and the
// Sentinels must not start a failover.
func TestImportWithSentinel(t *testing.T) {
	sizetest.LongOnly(t)
	cluster.NeedProgram(t, "redis-server")
	t.Parallel()
	addr, _ := cluster.StartRedis(t, "redis-server", "--repl-diskless-sync-delay", "0")
	host, port, _ := net.SplitHostPort(addr)
	cluster.StartRedis(t, "redis-server", "--replicaof", host, port)
	source, server := redisAt(t, addr), cluster.StartServer(t)
	server.CreateNamespace("acme")
	mustDo(t, source, "SET a 1")
	var sentinels []*redis.Client
	for range 3 {
		at, config := porttest.Addr(t), filepath.Join(t.TempDir(), "sentinel.conf")
		_, own, _ := net.SplitHostPort(at)
		if err := os.WriteFile(config, fmt.Appendf(nil, "bind %s\nport %s\nsentinel monitor mymaster %[1]s %[3]s 2\n", host, own, port), 0o600); err != nil {
			t.Fatal(err)
		}
		cmd := exec.Command("redis-server", config, "--sentinel")
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		defer (&importRun{cmd: cmd}).kill()
		sentinels = append(sentinels, redisAt(t, at))
	}
	for _, s := range sentinels {
		cluster.WaitFor(t, func() bool {
			others, _ := s.Do(t.Context(), "SENTINEL", "SENTINELS", "mymaster").Slice()
			return len(others) == 2
		})
	}
	run := &importRun{server: server, args: []string{"import", "redis://" + addr, "--into", "acme", "--replace", "--finish"}}
	defer run.kill()
	run.start()
	run.ends(0, "Nothing is missing") // The Sentinels' own messages must not keep the import from finishing.

	for _, s := range sentinels {
		mustDo(t, s, "SENTINEL SET mymaster down-after-milliseconds 3600000")
	}
	mustDo(t, source, "CLIENT PAUSE 600000 WRITE")
	run.start("--verify")
	run.ends(0, "0 differ", "Nothing is missing")
	mustDo(t, source, "CONFIG SET min-replicas-to-write 99", "CLIENT UNPAUSE")
	if err := source.Set(t.Context(), "late", 1, 0).Err(); err == nil {
		t.Error("the source still takes writes")
	}
	for _, s := range sentinels {
		if got := fmt.Sprint(s.Do(t.Context(), "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster").Val()); got != "["+host+" "+port+"]" {
			t.Errorf("the primary is %s", got)
		}
	}
}
