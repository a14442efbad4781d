package migration

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/datanode/importer/kvrocks/kvrockstest"
	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// wayBackBed is a real Kvrocks with the namespaces t0, t1 and so on, and an Atoll.
type wayBackBed struct {
	*testing.T
	kvrocks *kvrockstest.Instance
	server  *cluster.Process
	url     string
}

func tenantToken(i int) string { return fmt.Sprint("the-token-of-tenant-", i) }

func startWayBackBed(t *testing.T, count int) *wayBackBed {
	sizetest.LongOnly(t)
	t.Parallel()
	config := map[string]string{}
	for i := range count {
		config[fmt.Sprint("namespace.t", i)] = tenantToken(i)
	}
	k := &wayBackBed{T: t, kvrocks: kvrockstest.StartReal(t, kvrockstest.Options{Password: "admin", Config: config}), server: cluster.StartServer(t)}
	k.url = "kvrocks://:admin@" + k.kvrocks.Addr()
	for i := range count {
		mustDo(t, k.old(i), fmt.Sprint("SET name t", i), "SET gone 1")
	}
	return k
}

func (k *wayBackBed) old(i int) *redis.Client {
	return databaseClient(k.T, k.kvrocks.Addr(), tenantToken(i), 0)
}

func (k *wayBackBed) new(i int) *redis.Client {
	return databaseClient(k.T, k.server.RESPAddr, tenantToken(i), 0)
}

func (k *wayBackBed) export(args ...string) *backgroundImport {
	return startExport(k.T, k.server, append(args, "--to", k.url)...)
}

// manualCommands returns the atoll commands of a section of the migration chapter.
func manualCommands(t *testing.T, heading string) (all [][]string) {
	page, err := os.ReadFile("../../docs/migrate.md")
	cluster.Must(t, err)
	_, section, _ := strings.Cut(string(page), heading+"\n")
	section, _, _ = strings.Cut(section, "\n#")
	for _, match := range regexp.MustCompile(`(?m)^ +atoll (.*)$`).FindAllStringSubmatch(section, -1) {
		all = append(all, strings.Fields(match[1]))
	}
	return all
}

// TestKvrocksWayBackByTheManual takes 17 tenants in and back with the manual's commands.
func TestKvrocksWayBackByTheManual(t *testing.T) {
	const tenants = 17
	k := startWayBackBed(t, tenants)
	in, back := manualCommands(t, "## From Kvrocks"), manualCommands(t, "### Back to Kvrocks")
	if count := len(in) + 1 + len(back); count > 10 || len(in) != 3 || len(back) != 3 { // One more restarts Kvrocks.
		t.Fatalf("the manual has %q and %q", in, back)
	}
	run := func(words []string) *backgroundImport {
		address := regexp.MustCompile(`//192\.0\.2\.9:\d+`)
		return startTransfer(t, k.server, words[0], strings.Fields(address.ReplaceAllString(strings.Join(words[1:], " "), "//:admin@"+k.kvrocks.Addr())))
	}
	run(in[0]).expect(0)
	run(in[1]).killOnceCopied()
	run(in[2]).expect(0)
	for i := range tenants {
		mustDo(t, k.new(i), "DEL gone", "SET visits 1")
	}
	run(back[0]).expect(0, `t16: The export deletes 1 of the 2 keys in database 0, such as ["gone"]`, "namespace t16.", "!__namespace")
	following := run(back[1])
	lateToken := k.server.CreateNamespace("late")
	mustDo(t, k.server.Redis(lateToken), "SET name late")
	following.await("The target has a new namespace late")
	late := databaseClient(t, k.kvrocks.Addr(), fmt.Sprintf("%s", k.kvrocks.DoLines("admin", "NAMESPACE GET late")), 0)
	cluster.WaitFor(t, func() bool { return late.Get(t.Context(), "name").Val() == "late" })
	for i := range tenants {
		mustDo(t, k.new(i), "INCR visits")
	}
	run(back[2]).expect(0, "Nothing is missing, and all 18 namespaces stay read-only")
	following.expect(0, "has taken over")
	for i := range tenants {
		cluster.AnswersWith(t, k.old(i), fmt.Sprintf("[t%d 2 <nil>]", i), "MGET", "name", "visits", "gone")
		cluster.AnswersWith(t, k.old(i), "[name visits]", "KEYS", "*")
		cluster.AnswersWith(t, k.new(i), "NSREADONLY", "SET", "a", "1")
	}
	run(back[2]).expect(0, "had finished already")
}

func TestKvrocksExportChoosesTheNamespace(t *testing.T) {
	k := startWayBackBed(t, 3)
	k.kvrocks.DoLines("admin", "SET theirs 1")
	startImport(t, k.server, k.url, "--finish", "--map", "t0=t0,t1=t1,t2=renamed").expect(0)
	mustDo(t, k.server.Redis(k.server.CreateNamespace("stranger")), "SET a 1")
	for i := range 3 {
		mustDo(t, k.new(i), "DEL gone")
	}
	asRedis := "redis://:admin@" + k.kvrocks.Addr()
	k.export("t0", "--replace", "--finish", "--verify").expect(0, "Nothing is missing")
	startExport(t, k.server, "t1", "--to", asRedis, "--replace", "--finish").expect(0, "Nothing is missing")
	k.export("renamed", "--rename", "t2=renamed", "--replace", "--finish").expect(0, "Nothing is missing")
	for i := range 3 {
		cluster.AnswersWith(t, k.old(i), "[name]", "KEYS", "*")
	}
	startExport(t, k.server, "stranger", "--to", asRedis, "--replace").expect(1, "without a namespace stranger")
	startExport(t, k.server, "t0", "t1", "--to", "kvrocks://:"+tenantToken(0)+"@"+k.kvrocks.Addr()).expect(1, "only one namespace")
	k.export("stranger", "--dry-run").expect(0, "namespace stranger, which the export creates")
	if got := fmt.Sprintf("%s %v", k.kvrocks.DoLines("admin", "KEYS *"), k.kvrocks.DoLines("admin", "NAMESPACE GET stranger")); got != "[theirs] <nil>" {
		t.Errorf("the default namespace's keys and the stranger's token are %s", got)
	}
}

// TestKvrocksExportsAllOrNone gives one of several tenants something that Kvrocks can't take.
func TestKvrocksExportsAllOrNone(t *testing.T) {
	k := startWayBackBed(t, 3)
	const library = "#!lua name=shared\nredis.register_function('f', function() return %d end)"
	k.kvrocks.Do("admin", []string{"FUNCTION", "LOAD", fmt.Sprintf(library, 1)})
	mustDo(t, k.old(1), "FT.CREATE books ON HASH PREFIX 1 book: SCHEMA year NUMERIC")
	startImport(t, k.server, k.url, "--finish").expect(0)
	mustDo(t, k.new(0), "DEL gone")
	requireUnharmed := func(gone string) {
		t.Helper()
		cluster.AnswersWith(t, k.old(0), gone, "EXISTS", "gone")
		cluster.AnswersWith(t, k.old(1), "[books]", "FT._LIST")
		cluster.AnswersWith(t, k.old(2), "1", "FCALL", "f", "0")
		for i := range 3 {
			mustDo(t, k.new(i), "INCR writes")
		}
	}
	cluster.Must(t, k.new(2).FunctionLoadReplace(t.Context(), fmt.Sprintf(library, 2)).Err())
	k.export("--replace", "--finish").expect(1, `t2: can't export "shared"`, "conflicts with another namespace's")
	requireUnharmed("1")
	cluster.Must(t, k.new(2).FunctionLoadReplace(t.Context(), fmt.Sprintf(library, 1)).Err())
	mustDo(t, k.new(1), "FT.ALTER books SCHEMA ADD title TEXT")
	k.export("--replace", "--dry-run").expect(0, `Not checked: whether the target accepts the search index "books"`)
	k.export("--replace", "--finish").expect(1, `t1: can't export "books"`)
	requireUnharmed("1")

	following := k.export("--replace", "--leave-out")
	cluster.WaitFor(t, func() bool { return strings.Count(following.output(), exportFollows) == 3 })
	following.kill()
	following = k.export()
	mustDo(t, k.new(2), "PFADD visitors a", "SET name newer", "SETBIT days 100 1")
	cluster.WaitFor(t, func() bool { return k.old(2).Get(t.Context(), "name").Val() == "newer" })
	k.export("t2", "--finish").expect(1, `"visitors"`, "--leave-out")
	if following.ended() || strings.Contains(following.output(), "has stopped") {
		t.Error("a refused --finish has ended the export")
	}
	k.export("--finish", "--leave-out").expect(5, "t2: Left out: HyperLogLog", "t1: Left out: search index", `t2: Converted: possible bitmap`, `"days"`)
	cluster.AnswersWith(t, k.old(1), "[books]", "FT._LIST")
	if libraries := fmt.Sprintf("%s", k.kvrocks.DoLines("admin", "FUNCTION LIST")); strings.Contains(libraries, "atoll") {
		t.Errorf("a trial is left over: %s", libraries)
	}
}

// TestKvrocksExportStaysWhereItIs has an unfinished export in a namespace of another name.
func TestKvrocksExportStaysWhereItIs(t *testing.T) {
	k := startWayBackBed(t, 1)
	asRedis := "redis://:admin@" + k.kvrocks.Addr()
	source := k.server.Redis(k.server.CreateNamespace("old"))
	k.server.CreateNamespace("other")
	mustDo(t, source, "SET a 1")
	following := startExport(t, k.server, "old", "--to", asRedis)
	following.await(exportFollows)
	following.kill()
	startExport(t, k.server, "other", "--to", asRedis, "--replace", "--finish").expect(1, "without a namespace other")
	k.kvrocks.DoLines("admin", "SET surplus 1")
	k.export("old", "--finish", "--verify").expect(1, "1 differ")
	mustDo(t, source, "SET a 2")
	k.export("old", "--finish").expect(0, "Nothing is missing", "!new namespace")
	cluster.AnswersWith(t, databaseClient(t, k.kvrocks.Addr(), "admin", 0), "2", "GET", "a")
}

// TestKvrocksTenantsMoveOneByOne adds and finishes single namespaces beside an export of all.
func TestKvrocksTenantsMoveOneByOne(t *testing.T) {
	k := startWayBackBed(t, 2)
	startImport(t, k.server, k.url, "--finish", "--map", "t0=t0").expect(0)
	following := k.export("--replace")
	following.await(exportFollows)
	k.server.CreateNamespace("t1")
	late := k.server.Redis(k.server.CreateNamespace("late"))
	following.await("t1: the target already has keys")
	cluster.AnswersWith(t, k.old(1), "2", "EXISTS", "name", "gone")
	cluster.WaitFor(t, func() bool {
		stdout, _, _ := k.server.CLI("status")
		return strings.Contains(stdout, "namespace t1")
	})
	k.server.MustCLI("ns", "delete", "t1", "--yes")
	following.await("new namespace late")
	copied := databaseClient(t, k.kvrocks.Addr(), fmt.Sprintf("%s", k.kvrocks.DoLines("admin", "NAMESPACE GET late")), 0)
	requireFollowed := func(value string) {
		mustDo(t, late, "SET a "+value)
		cluster.WaitFor(t, func() bool { return copied.Get(t.Context(), "a").Val() == value })
	}
	k.export("t0", "--finish").expect(0, "Nothing is missing")
	requireFollowed("beside")
	following.kill()
	mustDo(t, k.old(0), "SET name moved")
	following = k.export("--replace")
	requireFollowed("again")
	following.interrupt()
	following.expect(5, "t0: Left out: namespace that is read-only")
	cluster.AnswersWith(t, k.old(0), "moved", "GET", "name")
}
