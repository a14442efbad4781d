package migration

import (
	"fmt"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/importer/kvrocks/kvrockstest"
	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// A cluster node has only some of the keys, and must be recognized without CONFIG.
func TestKvrocksClusterWithoutConfig(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulateUnlessRealKvrocks(t, func(t *testing.T) {
		k := kvrockstest.Start(t, kvrockstest.Options{Machine: cluster.Machine(), Without: []string{"CONFIG"}, Config: map[string]string{"cluster-enabled": "yes"}})
		if k.Real() {
			id := strings.Repeat("0", 40)
			k.Do("", []string{"CLUSTERX", "SETNODEID", id}, []string{"CLUSTERX", "SETNODES", id + " " + strings.Replace(k.Addr(), ":", " ", 1) + " master - 0-8191", "1"})
		}
		k.DoLines("", "SET b 1") // slot 3300
		startImport(t, cluster.StartServer(t), "kvrocks://"+k.Addr(), "--finish", "--verify").expect(1, "the source is a cluster", "--scan")
	})
}

// While the import is interrupted, its source takes a full sync from an older copy of the primary, and then passes the
// stored sequence number with other writes. The process and its role stay the same.
func TestKvrocksReplicaChangesHistory(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulateUnlessRealKvrocks(t, func(t *testing.T) {
		primary := kvrockstest.Start(t, kvrockstest.Options{Machine: cluster.Machine(), Password: "admin", Config: map[string]string{"repl-namespace-enabled": "yes"}})
		primary.DoLines("admin", "SET k old")
		restore := primary.Backup()
		primary.DoLines("admin", "SET k undone", "SET undone 1", "SET last 1")
		replica, server := primary.StartReplica(), cluster.StartServer(t)
		source := "kvrocks://:admin@" + replica.Addr()
		startImport(t, server, source).killOnceCopied()

		restore()
		replica.AwaitSync()
		primary.DoLines("admin", "SET a 1", "SET b 2", "SET last 1", "SET c 3")
		replica.AwaitSync()
		startImport(t, server, source, "--finish").expect(0, "Nothing is missing")
		server.Answers("admin", "MGET k undone a b c", "[old <nil> 1 2 3]")
	})
}

// Kvrocks' XACK and XGROUP DESTROY damage a stream's metadata. What can still be read is imported.
func TestKvrocksDamagedStreams(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulateUnlessRealKvrocks(t, func(t *testing.T) {
		k, server, source := withKvrocks(t)
		for _, key := range []string{"acked", "destroyed"} {
			k.DoLines("ta", "XADD "+key+" 1-1 f v", "XADD "+key+" 2-1 f v", "XGROUP CREATE "+key+" g 0", "XREADGROUP GROUP g c COUNT 1 STREAMS "+key+" >")
		}
		k.DoLines("ta", "XACK acked g 1-1 1-1", "XGROUP DESTROY destroyed g")
		startImport(t, server, source, "--finish", "--verify").expect(0, "2 keys are compared, 0 differ", `XGROUP DESTROY has damaged as its remaining entries: 1 ("destroyed")`)
		server.Answers("ta", "XLEN acked", "2")
		server.Answers("ta", "XPENDING acked g", "[0 ")
		server.Answers("ta", "XRANGE destroyed - +", "[[1-1 [f v]]]")
		server.Answers("ta", "XADD destroyed 2-1 f v", "ERR The ID specified in XADD is equal or smaller")
	})
}

// Kvrocks takes a function's flags as a third argument, which Redis and Atoll don't.
func TestKvrocksFunctionFlags(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulateUnlessRealKvrocks(t, func(t *testing.T) {
		k, server, source := withKvrocks(t)
		k.DoLines("ta", "SET k v")
		k.Do("admin", []string{"FUNCTION", "LOAD", "#!lua name=lib\nredis.register_function('f', function(keys) return redis.call('GET', keys[1]) end, {'no-writes'})"})
		startImport(t, server, source, "--finish").expect(0, "Converted: function library", `1 ("lib")`)
		server.Answers("ta", "FCALL_RO f 1 k", "v")
	})
}

// --verify compares function libraries, and accepts those that the import has adapted or left out.
func TestKvrocksVerifyLibraries(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulateUnlessRealKvrocks(t, func(t *testing.T) {
		k, server, source := withKvrocks(t)
		k.Do("admin", []string{"FUNCTION", "LOAD", "#!lua name=lib\nredis.register_function('f', function() return 1 end, {'no-writes'})"})
		verify := func(code int, texts ...string) {
			t.Helper()
			startImport(t, server, source, "--verify").expect(code, texts...)
			startImport(t, server, "redis://:ta@"+k.Addr(), "--into", "acme", "--verify").expect(code, texts...)
		}
		startImport(t, server, source).killOnceCopied()
		verify(0, " 0 differ", "libraries are not compared")
		startImport(t, server, source, "--finish", "--verify").expect(0, " 0 differ", `: 1 ("lib")`)
		verify(0, " 0 differ", "!libraries are not compared")

		k.Do("admin", []string{"FUNCTION", "LOAD", "#!lua name=rounding\nlocal floor = math.floor\nredis.register_function('g', function() return floor(7.5) end)"})
		startImport(t, server, source, "--replace", "--leave-out", "--finish", "--verify").expect(5, " 0 differ", "1 items were not imported")
		verify(5, " 0 differ", "Left out: function library", `1 ("rounding")`)
		server.Answers("ta", "FUNCTION DELETE lib", "OK")
		verify(1, " 1 differ", `function library "lib": it is missing in acme`)
	})
}

// --verify reports a source that can't list its libraries as the import does, and lets the import finish.
func TestKvrocksVerifyUnlistedLibraries(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulateUnlessRealKvrocks(t, func(t *testing.T) {
		k := kvrockstest.Start(t, kvrockstest.Options{Machine: cluster.Machine(), Without: []string{"FUNCTION"}})
		k.DoLines("", "SET k v")
		server, source := cluster.StartServer(t), "kvrocks://"+k.Addr()
		const line = "Left out: any function libraries, since the source refuses FUNCTION LIST: 1 "
		startImport(t, server, source, "--finish", "--verify").expect(5, " 0 differ", line, "take writes")
		startImport(t, server, source, "--verify").expect(5, " 0 differ", line)
	})
}

// A dry run names everything that would stop the import. The import itself stops at a library before it writes anything.
func TestKvrocksDryRunFindsObstacles(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulateUnlessRealKvrocks(t, func(t *testing.T) {
		k, server, source := withKvrocks(t)
		lines := []string{"BF.ADD x-bloom a"}
		for n := range 2500 {
			lines = append(lines, fmt.Sprint("SET key", n, " v"))
		}
		k.DoLines("ta", lines...)
		k.DoLines("admin", "PFADD visitors a")
		k.Do("admin", []string{"FUNCTION", "LOAD", "#!lua name=rounding\nlocal floor = math.floor\nredis.register_function('seven', function() return floor(7.5) end)"})
		found := []string{`Bloom filter: 1 ("acme: x-bloom")`, `HyperLogLog: 1 ("__namespace: visitors")`, "function library", `1 ("rounding")`}
		startImport(t, server, source, "--dry-run").expect(1, append(found, "can't import (Bloom filter; HyperLogLog; function library):", "--leave-out")...)
		startImport(t, server, source, "--dry-run", "--leave-out").expect(0, found...)
		startImport(t, server, source, "--finish").expect(1, `can't import "rounding" (function library`, "--leave-out")
		if list := server.MustCLI("ns", "list"); strings.Contains(list, "acme") {
			t.Errorf("a namespace was created:\n%s", list)
		}
		startImport(t, server, source, "--finish", "--leave-out").expect(5, "name=rounding")
	})
}
