package migration

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tidwall/redcon"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/redis/respclient"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// TestImportFromAtoll writes to the source during the import. Each write precedes one of the import's looks at the source, so that
// the source never seems idle before the last one.
func TestImportFromAtoll(t *testing.T) {
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		groups := cluster.StartGroups(t, 1, 1)
		meta, entry := groups[0].Meta, groups[0].Nodes[0]
		copyOf := func(name, source string, scan bool) (token string) {
			token = meta.CreateNamespace(name + "-copy")
			startImport(t, meta, source, "--into", name+"-copy", "--finish", "--verify", fmt.Sprint("--scan=", scan), "--resp-addr", entry.RESPAddr).expect(0, "Nothing is missing")
			return token
		}
		for _, n := range []adminapi.CreateNamespace{{Name: "plain", IgnoreSelect: true}, {Name: "sharded", Shards: 4}, {Name: "scan-plain", IgnoreSelect: true}, {Name: "scan-sharded", Shards: 4}} {
			token := meta.CreateNamespaceWith(n)
			var looks atomic.Int64
			addr := relayCommands(t, entry.RESPAddr, func(cmd redcon.Command) bool {
				if string(cmd.Args[0]) != "INFO" {
					return true
				}
				if i := looks.Add(1); i <= 30 {
					entry.Answers(token, fmt.Sprintf("SET {a}%d v", i), "OK")
				}
				return true
			})
			entry.Answers(copyOf(n.Name, "redis://:"+token+"@"+addr, strings.HasPrefix(n.Name, "scan")), "DBSIZE", "30")
		}
		d := newShardedDestination(t, groups, "clustered", true)
		for _, key := range []string{"a", "b", "c", "d"} {
			d.expect(d.ask(key, "SET", key, "v"), "OK")
		}
		entry.Answers(copyOf(d.name, "redis://:"+d.token+"@"+entry.RESPAddr, false), "DBSIZE", "4")
		entry.Answers(copyOf("scan-"+d.name, "redis://:"+d.token+"@"+entry.RESPAddr, true), "DBSIZE", "4")
	})
}

// TestRedisReplicaOfAtoll checks that a Redis replica gets a copy, and reports its link as down once that is outdated.
func TestRedisReplicaOfAtoll(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	cluster.TolerateStalls(t)
	server, dir := cluster.StartServer(t), t.TempDir()
	token := server.CreateNamespace("acme")
	server.Answers(token, "SET a 1", "OK")
	log := filepath.Join(dir, "log")
	_, replica := startRedisSource(t, "--masterauth", token, "--dir", dir, "--logfile", log)
	await := func(texts ...string) {
		t.Helper()
		server.RetryUntil("serving the replica", func(ctx context.Context) error {
			state := replica.Info(ctx).Val() + cluster.ReadText(log)
			for _, text := range texts {
				if !strings.Contains(state, text) {
					return fmt.Errorf("the replica doesn't show %q", text)
				}
			}
			return nil
		})
	}
	mustDo(t, replica, "REPLICAOF "+strings.Replace(server.RESPAddr, ":", " ", 1))
	await("master_link_status:up", "db0:keys=1,")
	server.Answers(token, "SET b 1", "OK")
	await("master_link_status:down", "db0:keys=1,", "atoll export")
	server.MustCLI("ns", "read-only", "acme", "on")
	await("master_link_status:up", "db0:keys=2,")
	server.CommandSucceeds("ns", "reshard", "acme", "--shards", "2", "--yes")
	await("master_link_status:down", "several shards")
}

func TestImportWarnsOfOpenKeys(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulateUnlessRealKvrocks(t, func(t *testing.T) {
		k, server, source := withKvrocks(t)
		k.DoLines("admin", "SET secret 1")
		k.DoLines("ta", "SET secret 2")
		asRedis := strings.Replace(source, "kvrocks", "redis", 1)
		start := importStarter(t, server, "--finish", "--replace")
		start(source, "--dry-run").expect(0, "--require-token")
		start(source, "--dry-run", "--map", "acme=__namespace").expect(0, "--require-token")
		start(source, "--dry-run", "--rename", "__namespace=main").expect(0, "!--require-token")
		start(source).expect(0, "--require-token")
		start(asRedis, "--scan", "--into", "__namespace").expect(0, "--require-token")
		start(asRedis, "--scan", "--into", "acme").expect(0, "!--require-token")
		server.MustCLI("cluster", "update", "--require-token", "on")
		start(source, "--dry-run").expect(0, "!--require-token")
	})
}

func TestImportReportNamesNamespaces(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulateUnlessRealKvrocks(t, func(t *testing.T) {
		k, server, source := withKvrocks(t)
		k.DoLines("admin", "PFADD seen x")
		k.DoLines("ta", "PFADD seen x")
		startImport(t, server, source, "--finish", "--leave-out", "--rename", "__namespace=main").
			expect(5, `1 ("seen") in namespace acme`, `1 ("seen") in namespace main (__namespace at the source)`, "2 items")
		var log []byte
		for _, line := range []string{"INCR zero", "SELECT 1", "INCR one"} {
			log = respclient.AppendCommand(log, strings.Fields(line)...)
		}
		file := filepath.Join(t.TempDir(), "log.aof")
		cluster.Must(t, os.WriteFile(file, log, 0o600))
		startImport(t, server, file, "--map", "0=main,1=acme", "--skip", "INCR").expect(5, `("zero") in namespace main`, `("one") in namespace acme`)
	})
}

// A sharded namespace refuses the search commands. As a source it has no indexes to miss, and as a target it names those it lacks.
func TestScanOfIndexesWithShards(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulation.Run(t, func(t *testing.T) {
		const sharded = "the-secret-of-sharded"
		server := cluster.StartServer(t)
		server.MustCLI("ns", "create", "sharded", "--shards", "2", "--secret", sharded)
		plain := server.CreateNamespace("plain")
		startImport(t, server, "redis://:"+sharded+"@"+server.RESPAddr, "--scan", "--into", "plain", "--finish").expect(0)
		server.Answers(plain, "FT.CREATE books SCHEMA title TEXT", "OK")
		startImport(t, server, "redis://:"+plain+"@"+server.RESPAddr, "--scan", "--into", "sharded", "--finish").expect(5, "several shards", `: 1 ("books")`)
	})
}
