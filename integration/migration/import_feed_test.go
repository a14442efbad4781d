package migration

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/tidwall/redcon"

	"github.com/atolldb/atoll/datanode/importer"
	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/follow"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

func (n *followedNamespace) url() string {
	return "redis://:" + n.source.Password + "@" + n.source.Host
}

// The source is split during the import, and then has more cursors than fit into one position.
func TestImportFeedFromShardsToOne(t *testing.T) {
	followOnServer(t, func(t *testing.T, server *cluster.Process, n *followedNamespace) {
		token := server.CreateNamespace("single")
		start := importStarter(t, server, n.url(), "--into", "single")
		n.do("TS.CREATE {t}raw", "TS.CREATE {t}sum", "TS.CREATERULE {t}raw {t}sum AGGREGATION sum 10", "TS.ADD {t}raw 1 1", "JSON.SET j $ [1]",
			"XADD s 1-1 f v", "XGROUP CREATE s g 0", "SET "+importer.ExportKey+" x", "SELECT 3", "SET three 3 EX 1000")
		run := start()
		run.await("all is copied")
		n.do("DEL b", "TS.ADD {t}raw 11 1", "SELECT 3", "FLUSHDB", "SET drei 3 EX 1000")
		server.Reshard("acme", 8)
		run.await("copied again")
		run.await("following")
		run.kill()
		n.do("INCR a", "DEL c", "XREADGROUP GROUP g me STREAMS s >", "TS.ADD {t}sum 500 1")
		_, err := server.Do(t.Context(), n.source.Password, "FUNCTION", "LOAD", importedLibrary)
		cluster.Must(t, err)
		run = start()
		run.await("following: 3 values")
		start("--finish", "--verify").expect(0, "\n0 values were written", "Nothing is missing")
		run.expect(1, "another process")
		server.Answers(token, "IMPORT STATE", "[]")
		server.Answers(token, "EXISTS b c "+importer.ExportKey, "0")
		server.Answers(token, "INCR a", "3")
	})
}

func TestImportFeedWithMapAndIndexes(t *testing.T) {
	followOnServer(t, func(t *testing.T, server *cluster.Process, n *followedNamespace) {
		first := server.CreateNamespace("first")
		server.MustCLI("ns", "create", "second", "--shards", "2")
		n.do("FT.CREATE books SCHEMA title TEXT", "HSET book title atoll", "SELECT 1", "MSET a 1 b 1", "SELECT 2", "SET two 2")
		for _, routes := range []string{"1=first,2=second", "0=first,1=second/5"} {
			run := startImport(t, server, n.url(), "--map", routes)
			run.await("all is copied")
			run.kill()
		}
		n.do("SWAPDB 1 2")
		startImport(t, server, n.url(), "--map", "0=first,1=second/5", "--finish", "--verify").expect(0, "\n1 values were written", `Not selected: database: 1 ("2")`)
		if found := server.Reply(first, "FT.SEARCH books atoll"); !strings.Contains(found, "id:book") {
			t.Errorf("the imported index finds %s", found)
		}
	})
}

func TestImportFeedFallbackAndSameNamespace(t *testing.T) {
	followOnServer(t, func(t *testing.T, server *cluster.Process, n *followedNamespace) {
		for _, mode := range []string{"--scan=false", "--scan"} {
			startImport(t, server, n.url(), "--into", "acme", "--replace", "--finish", mode).expect(1, "namespace itself")
		}
		n.source.Password = "a-secret-without-the-feed"
		server.MustCLI("token", "create", "acme", "--secret", n.source.Password, "--rules", "~* +@all -changes")
		token := server.CreateNamespace("copy")
		startImport(t, server, n.url(), "--into", "copy", "--finish").expect(0, "as with --scan", "NOPERM")
		server.Answers(token, "DBSIZE", "4")
	})
}

func TestImportFromTargetOfExport(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	addr, source := startRedisSource(t)
	server := cluster.StartServer(t)
	n := newFollowedNamespace(t, server, server.CreateNamespace("acme"))
	id, err := follow.Identify(t.Context(), n.source.Dial)
	cluster.Must(t, err)
	commit := checkpointWriter(t, source, id)
	mustDo(t, source, "SET a 1")
	start := importStarter(t, server, "--finish", "--verify", "--replace")
	start("redis://"+relayCommands(t, addr, commit), "--into", "acme").expect(1, "still writing")

	other := server.CreateNamespace("other")
	run := startImport(t, server, "redis://"+addr, "--into", "other")
	run.await("all data is copied")
	commit(redcon.Command{})
	mustDo(t, source, "HSET "+importer.ExportKey+":ledger f v", "SET b 1")
	cluster.WaitFor(t, func() bool { return server.Reply(other, "GET b") == "1" })
	server.Answers(other, "DBSIZE", "2")
	start("redis://"+addr, "--into", "acme", "--scan").expect(0, "Nothing is missing")
	server.Answers(n.source.Password, "DBSIZE", "2")
}

// The destination returns to an earlier state of its disk, and its cursors with it.
func TestImportFeedAfterLostWrites(t *testing.T) {
	followOnServer(t, func(t *testing.T, server *cluster.Process, n *followedNamespace) {
		server.Reshard("acme", 8)
		other := cluster.StartServer(t)
		token := other.CreateNamespace("acme")
		start := importStarter(t, other, n.url(), "--into", "acme")
		run := start()
		run.await("all is copied")
		backup := t.TempDir()
		other.Stop()
		other.CopyFiles(backup)
		other.Restart()
		n.do("DEL b", "INCR a")
		run.await("following: 5 values")
		other.Kill()
		other.RestoreFiles(backup)
		other.Restart()
		run.expect(1, "lost its last writes")
		start("--finish", "--verify").expect(0, "\n1 values were written")
		other.Answers(token, "MGET a b", "[2 <nil>]")
	})
}

func TestImportFromKvrocksDuringExport(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulateUnlessRealKvrocks(t, func(t *testing.T) {
		k, server, source := withKvrocks(t)
		n := newFollowedNamespace(t, server, server.CreateNamespace("acme"))
		n.do("MSET a 1 b 1")
		id, err := follow.Identify(t.Context(), n.source.Dial)
		cluster.Must(t, err)
		login, addr, _ := strings.Cut(source, "@")
		exporter := cluster.NewRedis(&redis.Options{Addr: addr, Password: "ta", Protocol: 2, DisableIdentity: true})
		defer exporter.Close()
		relay := relayCommands(t, addr, checkpointWriter(t, exporter, id))
		k.DoLines("ta", "SET c 1")
		startImport(t, server, login+"@"+relay, "--replace", "--finish").expect(1, "still writing")
		server.Answers(n.source.Password, "DBSIZE", "2")
		startImport(t, server, source, "--replace", "--finish", "--verify").expect(0)
		server.Answers(n.source.Password, "KEYS *", "[c]")
	})
}

// checkpointWriter returns a function for relayCommands that acts as a running export of the namespace with that id.
func checkpointWriter(t *testing.T, target *redis.Client, id string) func(redcon.Command) bool {
	var sequence atomic.Int64
	return func(redcon.Command) bool {
		return target.Set(t.Context(), importer.ExportKey, fmt.Sprintf("v1 %s session %d", id, sequence.Add(1)), 0).Err() == nil
	}
}
