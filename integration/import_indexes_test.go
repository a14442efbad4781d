package integration

import (
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
)

// A sharded namespace refuses the search commands. As a source it has no indexes to miss, and as a target it names those it lacks.
func TestScanOfIndexesWithShards(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	const sharded = "the-secret-of-sharded"
	server := cluster.StartServer(t)
	server.MustCLI("ns", "create", "sharded", "--shards", "2", "--secret", sharded)
	plain := server.CreateNamespace("plain")
	startImport(t, server, "redis://:"+sharded+"@"+server.RESPAddr, "--scan", "--into", "plain", "--finish").expect(0)
	answers(server, plain, "FT.CREATE books SCHEMA title TEXT", "OK")
	startImport(t, server, "redis://:"+plain+"@"+server.RESPAddr, "--scan", "--into", "sharded", "--finish").expect(5, "several shards", `: 1 ("books")`)
}
