package integration

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
)

// Data goes from a redis-server into group 2, out into a file, and into group 1, each time through a node of the other
// group. A namespace in cluster mode is imported and exported at its primary.
func TestImportAndExportThroughOtherGroup(t *testing.T) {
	sizetest.LongOnly(t)
	cluster.NeedProgram(t, "redis-server")
	t.Parallel()
	addr, _ := cluster.StartRedis(t, "redis-server", "--repl-diskless-sync-delay", "0")
	mustDo(t, redisAt(t, addr), "SET a 1", "RPUSH list x y", "HSET hash f v")
	groups := cluster.StartGroups(t, 1, 1)
	meta, first, second := groups[0].Meta, groups[0].Nodes[0], groups[1].Nodes[0]
	far, near := groups[1].CreateNamespace("far"), groups[0].CreateNamespace("near")
	sharded := meta.CreateNamespaceWith(adminapi.CreateNamespace{Name: "sharded", Group: 2, ClusterMode: true})
	file := filepath.Join(t.TempDir(), "far.rdb")
	run := func(args ...string) {
		t.Helper()
		if _, stderr, err := meta.CLI(args...); err != nil {
			t.Fatalf("%v: %v\n%s", args, err, stderr)
		}
	}

	run("import", "redis://"+addr, "--into", "far", "--finish", "--resp-addr", first.RESPAddr)
	run("export", "far", "--rdb", file, "--resp-addr", first.RESPAddr)
	run("import", file, "--into", "near", "--resp-addr", second.RESPAddr)
	run("import", "redis://"+addr, "--into", "sharded", "--finish", "--resp-addr", second.RESPAddr)
	run("export", "sharded", "--rdb", file+".sharded", "--resp-addr", second.RESPAddr)
	for token, owner := range map[string]*cluster.Process{far: second, near: first, sharded: second} {
		keys, err := owner.Do(t.Context(), token, "DBSIZE")
		cluster.Must(t, err)
		if list, err := owner.Do(t.Context(), token, "LRANGE", "list", 0, -1); err != nil || fmt.Sprint(keys, list) != "3 [x y]" {
			t.Errorf("%s has %v keys and the list %v, %v", owner.RESPAddr, keys, list, err)
		}
	}
}
