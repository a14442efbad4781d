package integration

import (
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
)

// TestKvrocksKeyOutgrowsLimit checks that a key that is refused when it is read again doesn't keep its older value.
func TestKvrocksKeyOutgrowsLimit(t *testing.T) {
	sizetest.LongOnly(t)
	k, server, source := withKvrocks(t)
	k.DoLines("ta", "SET grows old", "SET other 1")
	server.MustCLI("ns", "create", "acme", "--limit", "value_bytes=1024")
	first := startImport(t, server, source)
	first.await("all namespaces are copied")
	first.kill()
	k.DoLines("ta", "SET grows "+strings.Repeat("v", 5000), "SET other 2")
	startImport(t, server, source, "--leave-out", "--finish").expect(5, `: 1 ("grows")`)
	answers(server, "ta", "EXISTS grows", "0")
	answers(server, "ta", "GET other", "2")
}

// TestImportLeavesOutRefusedCommand checks that --leave-out gets past a command of the replication stream that exceeds the
// limit on values, and that a full namespace still stops the import.
func TestImportLeavesOutRefusedCommand(t *testing.T) {
	sizetest.LongOnly(t)
	cluster.NeedProgram(t, "redis-server")
	t.Parallel()
	addr, _ := cluster.StartRedis(t, "redis-server", "--repl-diskless-sync-delay", "0")
	source, server := redisAt(t, addr), cluster.StartServer(t)
	token := server.CreateNamespace("acme")
	server.MustCLI("ns", "update", "acme", "--limit", "value_bytes=1024", "--limit", "keys=2")
	mustDo(t, source, "SET grows old", "SET n 1")
	run := &importRun{server: server, args: []string{"import", "redis://" + addr, "--into", "acme"}}
	defer run.kill()
	run.start()
	awaitPosition(t, server.Redis(token), "psync")
	run.interrupt()
	run.ends(0)

	mustDo(t, source, "APPEND grows "+strings.Repeat("v", 5000), "INCR n", "MSET n 3 a 1 b 1")
	run.start("--finish")
	run.ends(1, `"APPEND grows" was refused`)
	run.start("--finish", "--leave-out")
	run.ends(1, `"MSET n"`, "LIMIT keys")
	server.MustCLI("ns", "update", "acme", "--limit", "keys=10")
	run.start("--finish", "--leave-out")
	run.ends(5, `: 1 ("grows")`)
	answers(server, token, "MGET grows n a b", "[<nil> 3 1 1]")
}
