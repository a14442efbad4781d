package migration

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/atolldb/atoll/datanode/importer/kvrocks/kvrockstest"
	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// simulateUnlessRealKvrocks runs body in simulation with the stand-in for Kvrocks, and with real processes if there is a real one.
func simulateUnlessRealKvrocks(t *testing.T, body func(*testing.T)) {
	if kvrockstest.UsesReal() {
		body(t)
		return
	}
	simulation.Run(t, body)
}

// withKvrocks starts an Atoll server, and a Kvrocks with the namespace acme, whose token is "ta".
func withKvrocks(t *testing.T) (k *kvrockstest.Instance, server *cluster.Process, source string) {
	k = kvrockstest.Start(t, kvrockstest.Options{Machine: cluster.Machine(), Password: "admin"})
	k.DoLines("admin", "NAMESPACE ADD acme ta")
	return k, cluster.StartServer(t), "kvrocks://:admin@" + k.Addr()
}

// TestKvrocksNamesAndTokens checks that the import lists all conflicting names and tokens before it creates anything,
// each with the option that resolves it.
func TestKvrocksNamesAndTokens(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulateUnlessRealKvrocks(t, func(t *testing.T) {
		k, server, source := withKvrocks(t)
		tokens := map[string]string{"acme": "ta", "default": "t1", "a b,c=d": "t2", "__x": "t3", "spaced": "a b", "long": strings.Repeat("t", 600), "binary": "\xff\xfe"}
		for name, token := range tokens {
			k.Do("admin", []string{"NAMESPACE", "SET", name, token})
			k.Do(token, []string{"SET", "name", name})
		}
		server.Answers(server.CreateNamespace("acme"), "SET mine 1", "OK")
		server.RetryUntil("reporting the key", func(ctx context.Context) error {
			n, err := server.Admin().Namespace(ctx, "acme")
			if err == nil && (n.Usage == nil || n.Usage.Keys == nil || *n.Usage.Keys == 0) {
				return errors.New("it has reported none")
			}
			return err
		})
		startImport(t, server, source).expect(1, "acme exists and has keys", `--rename "default=NEW"`, `--rename "__x=NEW"`, `--new-token "spaced"`, `--new-token "long"`, `--new-token "binary"`)
		startImport(t, server, source, "--rename", "nobody=x").expect(1, "no such namespace")
		startImport(t, server, source, "--rename", "default=long").expect(1, "would both become long")
		args := []string{source, "--rename=acme=acme2", "--rename=default=one", "--rename=a b,c=d=two", "--rename=__x=three", "--new-token=spaced", "--new-token=long", "--new-token=binary"}
		if out := startImport(t, server, append(args, "--dry-run")...).expect(0, "4 tokens are shorter"); strings.Count(out, "create") != len(tokens) {
			t.Errorf("a dry run says\n%s", out)
		}
		if list := server.MustCLI("ns", "list"); strings.Contains(list, "spaced") {
			t.Errorf("a namespace was made:\n%s", list)
		}
		first := startImport(t, server, args...)
		first.killOnceCopied()
		startImport(t, server, append(args, "--finish", "--verify")...).expect(0, "Nothing is missing", "!The new token")
		for _, m := range regexp.MustCompile(`The new token of (\w+), shown only now: (\S+)`).FindAllStringSubmatch(first.output(), -1) {
			tokens[m[1]] = m[2]
		}
		for name, token := range tokens {
			server.Answers(token, "GET name", name)
		}
		server.Answers("ta", "SET more 1", "OK")
	})
}

// TestKvrocksReport checks that the report counts everything that is converted or left out, also after a resume.
func TestKvrocksReport(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulateUnlessRealKvrocks(t, func(t *testing.T) {
		k, server, source := withKvrocks(t)
		lines := []string{"BF.ADD x-bloom a", "PFADD x-hll a", "FT.CREATE index ON HASH PREFIX 1 doc: SCHEMA n NUMERIC", "HSET doc:1 n 1"}
		report := []string{"Left out: Bloom filter: 1 ", "Left out: HyperLogLog: 1 ", "Converted: JSON document as string: 25 "}
		missing := 2
		if k.HasCommand(t, "TDIGEST.CREATE") {
			lines, report = append(lines, "TDIGEST.CREATE x-digest"), append(report, "Left out: t-digest: 1 ")
			missing++
		}
		tooDeep := strings.Repeat("[", 200) + strings.Repeat("]", 200)
		for i := range 25 {
			lines = append(lines, fmt.Sprintf("JSON.SET json%d $ [%d]", i, i), fmt.Sprintf("SIADD ints%d 1", i), fmt.Sprintf("JSON.SET deep%d $ %s", i, tooDeep))
		}
		k.DoLines("ta", lines...)
		k.Do("admin", []string{"FUNCTION", "LOAD", "#!lua name=lib\nredis.register_function('seven', function() return 7 end)"})
		startImport(t, server, source, "--finish").expect(1, "Bloom filter", "--leave-out")
		first := startImport(t, server, source, "--leave-out")
		first.await("all namespaces are copied")
		k.DoLines("ta", "JSON.SET json0 $ [7]", "SIADD ints0 2", "JSON.SET deep0 $ ["+tooDeep+"]", "BF.ADD x-bloom b")
		first.await("changed keys to read") // This is the line with progress and lag.
		first.kill()
		startImport(t, server, source, "--leave-out", "--finish", "--verify").expect(5, report...)
		server.Answers("ta", "FCALL seven 0", "7")
		server.Answers("ta", "FT.DROPINDEX index", "OK")
		server.Answers("ta", "JSON.GET json0", "[7]")
		startImport(t, server, source, "--verify").expect(1, `"x-bloom" in database 0: its type can't be imported`, fmt.Sprint(missing, " differ"))

		token := server.CreateNamespace("scanned")
		startImport(t, server, "redis://:ta@"+k.Addr(), "--scan", "--into", "scanned", "--leave-out", "--finish").expect(5, report...)
		server.Answers(token, "FCALL seven 0", "7")
		server.Answers(token, "SICARD ints0", "2")
		server.Answers(token, "FT.DROPINDEX index", "OK")
	})
}

// TestKvrocksAllRefused checks that an import with --leave-out continues if the namespace refuses every value of a
// batch.
func TestKvrocksAllRefused(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulateUnlessRealKvrocks(t, func(t *testing.T) {
		k, server, source := withKvrocks(t)
		k.DoLines("ta", "SET a "+strings.Repeat("a", 5000), "SET b "+strings.Repeat("b", 5000))
		server.MustCLI("ns", "create", "acme", "--limit", "value_bytes=1024")
		startImport(t, server, source, "--leave-out", "--finish").expect(5, "Left out: key refused", "2 items were not imported")
	})
}

// TestKvrocksChangesBetweenRuns replaces a token and empties the default namespace between two runs of the import, and
// deletes a namespace during the second run.
func TestKvrocksChangesBetweenRuns(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulateUnlessRealKvrocks(t, func(t *testing.T) {
		k, server, source := withKvrocks(t)
		k.DoLines("admin", "SET k v", "NAMESPACE ADD doomed td")
		k.DoLines("ta", "SET k v")
		startImport(t, server, source).killOnceCopied()
		k.DoLines("admin", "DEL k", "NAMESPACE SET acme tb")
		run := startImport(t, server, source)
		run.await("all namespaces are copied")
		k.DoLines("admin", "NAMESPACE DEL doomed", "NAMESPACE ADD refused/name tr")
		run.expect(1, "go on, and replace the token", `--rename "refused/name=NEW"`)
		startImport(t, server, source, "--finish", "--rename", "refused/name=late").expect(0, "atoll ns delete doomed")
		server.Answers("ta", "PING", "WRONGPASS")
		server.Answers("tb", "GET k", "v")
		server.Answers("tr", "SET k v", "OK")
		server.Answers("admin", "SETNX k new", "1")
	})
}

// TestKvrocksWithoutPassword resumes an import although the default namespace has no token.
func TestKvrocksWithoutPassword(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	simulateUnlessRealKvrocks(t, func(t *testing.T) {
		k, server := kvrockstest.Start(t, kvrockstest.Options{Machine: cluster.Machine()}), cluster.StartServer(t)
		k.DoLines("", "SET k 007")
		startImport(t, server, "kvrocks://"+k.Addr()).killOnceCopied()
		startImport(t, server, "kvrocks://"+k.Addr(), "--finish", "--verify").expect(0, "go on", "Nothing is missing")
		server.Answers(server.AdminToken(), "GET k", "007")
	})
}

// TestKvrocksVerify checks, with kvrocks:// and redis:// addresses, that --verify accepts converted types and finds
// each kind of difference.
func TestKvrocksVerify(t *testing.T) {
	t.Parallel()
	simulateUnlessRealKvrocks(t, func(t *testing.T) {
		k, server, source := withKvrocks(t)
		for n := range 20 {
			k.DoLines("ta", kvrocksKey(n)...)
		}
		startImport(t, server, source, "--finish").expect(0)
		sources := [][]string{{source, "--verify"}, {"redis://:ta@" + k.Addr(), "--into", "acme", "--verify"}}
		for _, args := range sources {
			startImport(t, server, args...).expect(0, "20 keys are compared, 0 differ")
		}
		for _, line := range []string{"PERSIST key:0000000", "SETBIT key:0000006 0 1", "XGROUP DESTROY key:0000009 g2", "DEL key:0000010", "SET extra 1"} {
			server.Answers("ta", line, "")
		}
		for _, args := range sources {
			startImport(t, server, args...).expect(1, "5 differ", "a different expiry in acme", "a different value in acme", "missing in acme", "acme has it, and the source doesn't")
		}
		k.DoLines("admin", "NAMESPACE ADD late tl", "NAMESPACE SET acme tb")
		startImport(t, server, source, "--verify").expect(1, "the namespace late is missing", "acme doesn't accept its Kvrocks token")
		startImport(t, server, source, "--map", "late=later", "--finish").expect(0, `Not selected: namespace: 1 ("acme")`, "!Nothing is missing")
	})
}

// TestKvrocksCluster checks that --scan imports all nodes of a Kvrocks cluster into one namespace.
func TestKvrocksCluster(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	nodes := kvrockstest.StartCluster(t, 2)
	for i, k := range nodes {
		var lines []string
		for n := range 1500 {
			lines = append(lines, fmt.Sprintf("SET {%c}%d 007", "ba"[i], n)) // the slots 3300 and 15495
		}
		k.DoLines("", lines...)
	}
	server := cluster.StartServer(t)
	token := server.CreateNamespace("acme")
	startImport(t, server, "kvrocks://"+nodes[0].Addr()).expect(1, "--scan")
	startImport(t, server, "redis://"+nodes[1].Addr(), "--scan", "--into", "acme", "--finish", "--verify").expect(0, "3000 keys are compared, 0 differ")
	server.Answers(token, "DBSIZE", "3000")
	server.Answers(token, "MGET {a}7 {b}1499", "[007 007]")
}

// TestScanRedisCluster checks that --scan imports all nodes of a Redis Cluster into one namespace.
func TestScanRedisCluster(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	nodes, server := startRedisCluster(t), cluster.StartServer(t)
	for i, key := range []string{"b", "c", "a"} {
		mustDo(t, nodes[i], "CONFIG SET maxmemory 100mb maxmemory-policy allkeys-lfu", "SET "+key+" 007")
		cluster.Must(t, nodes[i].ConfigSet(t.Context(), "notify-keyspace-events", "").Err())
	}
	token := server.CreateNamespace("acme")
	startImport(t, server, "redis://"+nodes[0].Options().Addr, "--scan", "--into", "acme", "--finish").expect(0, "Nothing is missing", "300MiB and its policy allkeys-lfu are carried over")
	server.Answers(token, "MGET a b c", "[007 007 007]")

	mustDo(t, nodes[1], "CONFIG SET maxmemory 0")
	server.CreateNamespace("other")
	startImport(t, server, "redis://"+nodes[0].Options().Addr, "--scan", "--into", "other", "--finish").expect(0, "not carried over: they differ between the cluster's primaries")
}

// If two primaries have different code under one library's name, only one arrives by replication, and the import says so.
func TestImportClusterWithConflictingLibraries(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	nodes, server := startRedisCluster(t), cluster.StartServer(t)
	cluster.Must(t, nodes[0].FunctionLoad(t.Context(), importedLibrary).Err())
	cluster.Must(t, nodes[1].FunctionLoad(t.Context(), importedLibrary+"\n-- changed").Err())
	server.CreateNamespace("acme")
	start := importStarter(t, server, "redis://"+nodes[0].Options().Addr, "--into", "acme", "--finish")
	start().expect(5, `Left out: function library that conflicts with another library: 1 ("lib")`, "the namespaces take writes")
	cluster.Must(t, nodes[1].FunctionLoadReplace(t.Context(), importedLibrary).Err())
	start("--replace").expect(0, "Nothing is missing")
}

// If two primaries have libraries with the same function, --verify accepts that the import leaves one out.
func TestScanClusterWithConflictingLibraries(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	nodes, server := startRedisCluster(t), cluster.StartServer(t)
	cluster.Must(t, nodes[0].FunctionLoad(t.Context(), importedLibrary).Err())
	cluster.Must(t, nodes[1].FunctionLoad(t.Context(), strings.Replace(importedLibrary, "name=lib", "name=other", 1)).Err())
	server.CreateNamespace("acme")
	start := importStarter(t, server, "redis://"+nodes[1].Options().Addr, "--into", "acme", "--verify")
	const line = `Left out: function library that conflicts with another library: 1 ("other")`
	start("--scan", "--finish").expect(5, " 0 differ", line, "the namespaces take writes")
	start().expect(5, " 0 differ", line)
}
