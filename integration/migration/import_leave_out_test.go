package migration

import (
	"strings"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// TestKvrocksKeyOutgrowsLimit checks that a key that is refused when it is read again doesn't keep its older value.
func TestKvrocksKeyOutgrowsLimit(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulateUnlessRealKvrocks(t, func(t *testing.T) {
		k, server, source := withKvrocks(t)
		k.DoLines("ta", "SET grows old", "SET other 1")
		server.MustCLI("ns", "create", "acme", "--limit", "value_bytes=1024")
		startImport(t, server, source).killOnceCopied()
		k.DoLines("ta", "SET grows "+strings.Repeat("v", 5000), "SET other 2")
		startImport(t, server, source, "--leave-out", "--finish").expect(5, `: 1 ("grows")`)
		server.Answers("ta", "EXISTS grows", "0")
		server.Answers("ta", "GET other", "2")
	})
}

// TestImportLeavesOutRefusedCommand checks that --leave-out gets past a command of the replication stream that exceeds the
// limit on values, and that a full namespace still stops the import.
func TestImportLeavesOutRefusedCommand(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	addr, source := startRedisSource(t)
	server := cluster.StartServer(t)
	token := server.CreateNamespace("acme")
	server.MustCLI("ns", "update", "acme", "--limit", "value_bytes=1024", "--limit", "keys=2")
	mustDo(t, source, "SET grows old", "SET n 1")
	start := importStarter(t, server, "redis://"+addr, "--into", "acme")
	run := start()
	awaitPosition(t, server.Redis(token), "psync")
	run.interrupt()
	run.expect(0)

	mustDo(t, source, "APPEND grows "+strings.Repeat("v", 5000), "INCR n", "MSET n 3 a 1 b 1")
	start("--finish").expect(1, `"APPEND grows" was refused`)
	start("--finish", "--leave-out").expect(1, `"MSET n"`, "LIMIT keys")
	server.MustCLI("ns", "update", "acme", "--limit", "keys=10")
	start("--finish", "--leave-out").expect(5, `: 1 ("grows")`)
	server.Answers(token, "MGET grows n a b", "[<nil> 3 1 1]")
}
