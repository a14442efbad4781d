package migration

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/porttest"
)

// TestImportExitCodes checks that an import says "Nothing is missing" only if it has copied everything, and that each
// other outcome has its exit code.
func TestImportExitCodes(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	addr, source := startRedisSource(t)
	server := cluster.StartServer(t)
	target := server.Redis(server.CreateNamespace("acme"))
	long := strings.Repeat("k", 1<<20+1) // The name is longer than Atoll allows.
	mustDo(t, source, "SET a 1", "SET "+long+" 1")
	start := importStarter(t, server, "redis://"+addr+"/0", "--into", "acme")

	run := start("--leave-out")
	awaitPosition(t, target, "psync")
	run.interrupt()
	run.expect(0, "Left out: key refused with", "not finished")
	start("--finish", "--verify").expect(1, "1 differ", "stay read-only")
	if err := target.Set(t.Context(), "own", 1, 0).Err(); err == nil {
		t.Error("the namespace takes writes after a comparison that has failed")
	}
	start("--finish").expect(5, `: 1 ("kkk`, "!Nothing is missing")

	mustDo(t, source, "DEL "+long, "CONFIG SET repl-diskless-sync no", "CONFIG SET rdb-key-save-delay 600000000")
	run = start("--finish", "--replace")
	cluster.WaitFor(t, func() bool {
		return strings.Contains(source.Info(t.Context(), "persistence").Val(), "rdb_bgsave_in_progress:1")
	})
	run.interrupt()
	run.expect(1, "interrupted")

	mustDo(t, source, "CONFIG SET rdb-key-save-delay 0", "FLUSHALL", "SET a 1")
	start("--finish", "--replace", "--verify").expect(0, "1 keys are compared, 0 differ", "Nothing is missing")
	mustDo(t, source, "ACL SETUSER reader on >secret ~* +@read +select +info +ping")
	start = importStarter(t, server, "redis://reader:secret@"+addr, "--into", "acme")
	start("--verify").expect(5, "1 keys are compared, 0 differ", "+function|list")
	mustDo(t, source, "MOVE a 1")
	start = importStarter(t, server, addr+"/0", "--map", "0=acme")
	start("--finish", "--replace").expect(0, `Not selected: key in database 1: 1 ("a")`, "!Nothing is missing")
}

// TestImportLargeTransaction imports a transaction that has more arguments than a node accepts in one command.
func TestImportLargeTransaction(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	addr, source := startRedisSource(t, "--repl-backlog-size", "64mb")
	server := cluster.StartServer(t)
	target := server.Redis(server.CreateNamespace("acme"))
	start := importStarter(t, server, "redis://"+addr, "--into", "acme")
	run := start()
	awaitPosition(t, target, "psync")
	run.interrupt()
	run.expect(0)
	cluster.Must(t, source.Eval(t.Context(), "for i = 1, 210000 do redis.call('INCRBY', 'n', 1) end return 1", nil).Err())
	start("--finish").expect(0, "0 keys and 210000 commands")
	if got := target.Get(t.Context(), "n").Val(); got != "210000" {
		t.Errorf("n is %q", got)
	}
}

// TestImportWithSentinel follows the steps of docs/migrate.md with a source that Sentinels monitor. The import must finish, and the
// Sentinels must not start a failover.
func TestImportWithSentinel(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	addr, source := startRedisSource(t)
	host, port, _ := net.SplitHostPort(addr)
	cluster.StartRedis(t, "redis-server", "--replicaof", host, port)
	server := cluster.StartServer(t)
	server.CreateNamespace("acme")
	mustDo(t, source, "SET a 1")
	var sentinels []*redis.Client
	for range 3 {
		at, config := porttest.Addr(t), filepath.Join(t.TempDir(), "sentinel.conf")
		_, own, _ := net.SplitHostPort(at)
		cluster.Must(t, os.WriteFile(config, fmt.Appendf(nil, "bind %s\nport %s\nsentinel monitor mymaster %[1]s %[3]s 2\n", host, own, port), 0o600))
		cmd := exec.CommandContext(t.Context(), "redis-server", config, "--sentinel")
		cluster.Must(t, cmd.Start())
		t.Cleanup(func() { _ = cmd.Wait() }) // The end of the test's context has killed it.
		sentinels = append(sentinels, redisAt(t, at))
	}
	for _, s := range sentinels {
		cluster.WaitFor(t, func() bool {
			others, _ := s.Do(t.Context(), "SENTINEL", "SENTINELS", "mymaster").Slice()
			return len(others) == 2
		})
	}
	start := importStarter(t, server, "redis://"+addr, "--into", "acme", "--replace", "--finish")
	start().expect(0, "Nothing is missing") // The Sentinels' own messages must not keep the import from finishing.

	for _, s := range sentinels {
		mustDo(t, s, "SENTINEL SET mymaster down-after-milliseconds 3600000")
	}
	mustDo(t, source, "CLIENT PAUSE 600000 WRITE")
	start("--verify").expect(0, "0 differ", "Nothing is missing")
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
