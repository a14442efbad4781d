package migration

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/atolldb/atoll/datanode/datatype"
	"github.com/atolldb/atoll/datanode/importer/kvrocks/kvrockstest"
	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/integration/internal/dataset"
	"github.com/atolldb/atoll/integration/internal/simulation"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
	"github.com/atolldb/atoll/rpc/adminapi"
	"github.com/atolldb/atoll/rpc/seedtest"
)

var roundTrips = flag.Int("roundtrip.rounds", 1, "data sets that TestRoundTrip sends through each way")

// TestRoundTrip sends random data with awkward values through each import, export and restore path. The result must have the same keys,
// namespaces and tokens, or else the command must exit non-zero and name what differs. Imports are run a second time with a key that Atoll
// can't hold, so that both halves of that rule are exercised. The ways through Redis only have JSON documents and Bloom filters if
// redis-server has their modules.
func TestRoundTrip(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	seed := seedtest.Seed(t)
	var inRedis []string
	if redisHasModules(t) {
		inRedis = []string{"json", "bloom"}
	}
	inMediumTier := []string{"replica", "kvrocks"} // Without the oversized key.
	for _, way := range []struct {
		name    string
		run     func(*trip)
		imports bool
		modules []string
	}{
		{"live", (*trip).fromPrimary, true, inRedis},
		{"replica", (*trip).fromReplica, true, inRedis},
		{"scan", (*trip).byScan, true, inRedis},
		{"rdb", (*trip).fromRDB, true, inRedis},
		{"aof", (*trip).fromAOF, true, inRedis},
		{"kvrocks", (*trip).fromKvrocks, true, []string{"json"}},
		{"export", (*trip).throughExport, false, inRedis},
		{"backup", (*trip).throughBackup, false, inRedis},
	} {
		for round := range uint64(*roundTrips) {
			for _, oversized := range []bool{false, true} {
				if oversized && !way.imports {
					continue
				}
				t.Run(fmt.Sprintf("%s/round=%d/oversized=%t", way.name, round, oversized), func(t *testing.T) {
					if !slices.Contains(inMediumTier, way.name) || oversized {
						sizetest.LongOnly(t)
					}
					t.Parallel()
					cluster.TolerateStalls(t)
					g := &dataset.Generator{Rand: rand.New(rand.NewPCG(seed, round)), Modules: way.modules, Edits: way.name != "kvrocks"}
					way.run(newTrip(t, g, oversized))
				})
			}
		}
	}
}

// TestRoundTripWithinAtoll is TestRoundTrip for the ways that need no other server.
func TestRoundTripWithinAtoll(t *testing.T) {
	sizetest.MediumOrLong(t)
	t.Parallel()
	for name, way := range map[string]func(*trip){"atoll": (*trip).fromAtoll, "copies": (*trip).throughCopies} {
		for round := range uint64(*roundTrips) {
			t.Run(fmt.Sprintf("%s/round=%d", name, round), func(t *testing.T) {
				t.Parallel()
				simulation.Run(t, func(t *testing.T) {
					g := &dataset.Generator{Rand: rand.New(rand.NewPCG(seedtest.Seed(t), round)), Modules: []string{"json", "bloom"}, Edits: true}
					way(newTrip(t, g, false))
				})
			})
		}
	}
}

// redisHasModules reports whether redis-server has the commands of JSON and Bloom filters.
func redisHasModules(t *testing.T) bool {
	_, c := startRedisSource(t)
	return c.JSONSet(t.Context(), "document", "$", "1").Err() == nil && c.BFAdd(t.Context(), "filter", "a").Err() == nil
}

// tripTenant is one of the data sets of a trip: a database in Redis, and a namespace in Atoll and Kvrocks.
type tripTenant struct {
	name, token string
	db          int
	// The commands to send before and after the copy or the backup is made.
	before, after [][]string
}

type trip struct {
	*testing.T
	server    *cluster.Process
	tenants   []*tripTenant
	oversized bool
	modules   bool // The data has JSON documents or Bloom filters.
	// The outcome of the command that ends the trip.
	output string
	err    error
}

// oversizedPrefix begins the name of the key that Atoll can't hold. Messages shorten the rest.
const oversizedPrefix = "oversized-key-"

func newTrip(t *testing.T, g *dataset.Generator, oversized bool) *trip {
	r := &trip{T: t, server: cluster.StartServer(t, "--backup-log-every", "1s"), oversized: oversized, modules: len(g.Modules) > 0}
	for i, name := range []string{"acme", "beta"} {
		n := &tripTenant{name: name, token: "the-secret-of-" + name, db: 2 * i}
		n.before, n.after = g.Writes(sizetest.Pick(t, 200, 300)), g.Writes(sizetest.Pick(t, 50, 100))
		r.tenants = append(r.tenants, n)
	}
	if sizetest.Long(t) {
		r.tenants[0].before = append(r.tenants[0].before, g.LargeValues()...)
	}
	if oversized {
		r.tenants[0].before = append(r.tenants[0].before, []string{"SET", oversizedPrefix + strings.Repeat("x", datatype.NameMax), "v"})
	}
	last := r.tenants[1]
	last.before = append(last.before, []string{"SET", "copied", "yes"})
	return r
}

func (r *trip) createNamespace(n *tripTenant) {
	_, err := r.server.Admin().CreateNamespace(r.Context(), adminapi.CreateNamespace{Name: n.name, Token: &adminapi.CreateToken{Secret: n.token}}, adminapi.WaitApplied(cluster.ReadyWait))
	cluster.Must(r.T, err)
}

// clients returns a tenant's client of one server.
type clients func(*tripTenant) *redis.Client

func (r *trip) client(o *redis.Options) *redis.Client {
	o.Protocol, o.DisableIdentity, o.ReadTimeout = 2, true, cluster.ReadyWait
	c := cluster.NewRedis(o)
	r.Cleanup(func() { _ = c.Close() })
	return c
}

func (r *trip) byDatabase(addr string) clients {
	return func(n *tripTenant) *redis.Client { return r.client(&redis.Options{Addr: addr, DB: n.db}) }
}

func (r *trip) byToken(addr string) clients {
	return func(n *tripTenant) *redis.Client { return r.client(&redis.Options{Addr: addr, Password: n.token}) }
}

func (r *trip) writeBefore(to clients) {
	for _, n := range r.tenants {
		dataset.Apply(r.T, to(n), n.before)
	}
}

// writeAfter sends each tenant's later writes. It begins in the database of the last write, so that a replication stream continues without
// a SELECT.
func (r *trip) writeAfter(to clients) {
	for _, n := range slices.Backward(r.tenants) {
		dataset.Apply(r.T, to(n), n.after)
	}
}

// check requires that the result equals the source, except for an oversized key that the command has reported.
func (r *trip) check(source, result clients) {
	r.Helper()
	if (r.err != nil) != r.oversized || r.oversized && strings.Contains(r.output, "Nothing is missing") {
		r.Fatalf("the command ended with %v:\n%s", r.err, cluster.Tail(r.output))
	}
	for _, n := range r.tenants {
		want, got := dataset.Contents(r.T, source(n)), dataset.Contents(r.T, result(n))
		if len(want) < 50 {
			r.Fatalf("%s has only %d keys at the source", n.name, len(want))
		}
		if strings.Contains(r.output, oversizedPrefix) {
			maps.DeleteFunc(want, func(key, _ string) bool { return strings.HasPrefix(key, oversizedPrefix) })
		}
		dataset.WantContents(r.T, got, want)
	}
}

func (r *trip) importCommand(source string, flags ...string) []string {
	args := append([]string{source, "--spool-dir", r.TempDir()}, flags...)
	if r.oversized {
		args = append(args, "--leave-out")
	}
	return args
}

// importRedis creates the namespaces, and returns the command that imports each database into its namespace.
func (r *trip) importRedis(source string, flags ...string) []string {
	var routes []string
	for _, n := range r.tenants {
		r.createNamespace(n)
		routes = append(routes, fmt.Sprint(n.db, "=", n.name))
	}
	return r.importCommand(source, append(flags, "--map", strings.Join(routes, ","))...)
}

func (r *trip) finish(args []string) {
	run := startImport(r.T, r.server, args...)
	defer time.AfterFunc(2*cluster.ReadyWait, run.kill).Stop() // An import that never ends fails the test.
	<-run.done
	r.err = run.err
	r.output = run.output()
}

// follow starts an import, writes to the source while the import follows it, kills the import, and finishes it with a
// second command. Only that command's output counts, because an operator may no longer have the first one's.
func (r *trip) follow(args []string, source clients, write func()) {
	run := startImport(r.T, r.server, args...)
	r.server.AwaitReply(r.tenants[1].token, "GET copied", "yes")
	write()
	cluster.Must(r.T, source(r.tenants[1]).Set(r.Context(), "followed", "yes", 0).Err())
	r.server.AwaitReply(r.tenants[1].token, "GET followed", "yes") // Otherwise the second import might copy everything again, and the replication stream would go untested.
	run.kill()
	if !r.oversized { // The comparison would find the key that is left out.
		args = append(args, "--verify")
	}
	r.finish(append(args, "--finish"))
}

func (r *trip) startRedis(args ...string) (addr string, c clients) {
	addr, _ = cluster.StartRedis(r.T, "redis-server", append(args, "--repl-diskless-sync-delay", "0", "--repl-backlog-size", "64mb")...)
	return addr, r.byDatabase(addr)
}

func (r *trip) fromPrimary() {
	addr, source := r.startRedis()
	r.writeBefore(source)
	r.follow(r.importRedis("redis://"+addr), source, func() { r.writeAfter(source) })
	r.check(source, r.byToken(r.server.RESPAddr))
}

func (r *trip) fromReplica() {
	primaryAddr, primary := r.startRedis()
	host, port, err := net.SplitHostPort(primaryAddr)
	cluster.Must(r.T, err)
	addr, replica := r.startRedis("--replicaof", host, port)
	last := replica(r.tenants[1])
	cluster.WaitFor(r.T, func() bool {
		return strings.Contains(last.Info(r.Context(), "replication").Val(), "master_link_status:up")
	})
	r.writeBefore(primary)
	cluster.WaitFor(r.T, func() bool { return last.Exists(r.Context(), "copied").Val() == 1 })
	r.follow(r.importRedis("redis://"+addr), primary, func() { r.writeAfter(primary) })
	r.check(primary, r.byToken(r.server.RESPAddr))
}

func (r *trip) byScan() {
	addr, source := r.startRedis("--notify-keyspace-events", "EA")
	r.writeBefore(source)
	r.follow(r.importRedis("redis://"+addr, "--scan"), source, func() { r.writeAfter(source) })
	r.check(source, r.byToken(r.server.RESPAddr))
}

func (r *trip) fromRDB() {
	dir := r.TempDir()
	_, source := r.startRedis("--dir", dir)
	r.writeBefore(source)
	r.writeAfter(source)
	cluster.Must(r.T, source(r.tenants[0]).Save(r.Context()).Err())
	r.finish(r.importRedis(filepath.Join(dir, "dump.rdb")))
	r.check(source, r.byToken(r.server.RESPAddr))
}

func (r *trip) fromAOF() {
	dir := r.TempDir()
	_, source := r.startRedis("--dir", dir, "--appendonly", "yes", "--appendfsync", "always")
	r.writeBefore(source)
	c := source(r.tenants[0])
	cluster.Must(r.T, c.BgRewriteAOF(r.Context()).Err())
	cluster.WaitFor(r.T, func() bool {
		info := c.Info(r.Context(), "persistence").Val()
		return strings.Contains(info, "aof_rewrite_in_progress:0") && strings.Contains(info, "aof_rewrite_scheduled:0")
	})
	r.writeAfter(source)
	r.finish(r.importRedis(filepath.Join(dir, "appendonlydir")))
	r.check(source, r.byToken(r.server.RESPAddr))
}

func (r *trip) fromKvrocks() {
	k := kvrockstest.Start(r.T, kvrockstest.Options{Password: "admin"})
	for _, n := range r.tenants {
		k.Do("admin", []string{"NAMESPACE", "ADD", n.name, n.token})
	}
	source := r.byToken(k.Addr())
	r.writeBefore(source)
	r.follow(r.importCommand("kvrocks://:admin@"+k.Addr()), source, func() {
		r.writeAfter(source)
		late := &tripTenant{name: "late", token: "the-secret-of-late"}
		k.Do("admin", []string{"NAMESPACE", "ADD", late.name, late.token})
		dataset.Apply(r.T, source(late), r.tenants[1].before)
		r.tenants = append(r.tenants, late)
	})
	r.check(source, r.byToken(r.server.RESPAddr))
	if got, want := slices.Sorted(maps.Keys(r.tokens(r.server))), []string{"acme", "beta", "late"}; !slices.Equal(got, want) {
		r.Errorf("the namespaces are %q, want %q", got, want)
	}
}

// createNamespaces creates the tenants' namespaces, and returns their clients.
func (r *trip) createNamespaces() clients {
	for _, n := range r.tenants {
		r.createNamespace(n)
	}
	return r.byToken(r.server.RESPAddr)
}

// fromAtoll moves each namespace to another cluster, as a file and by --scan.
func (r *trip) fromAtoll() {
	source, other := r.createNamespaces(), cluster.StartServer(r.T)
	r.writeBefore(source)
	r.writeAfter(source)
	r.check(source, func(n *tripTenant) *redis.Client {
		token := other.CreateNamespace(n.name)
		startImport(r.T, other, filepath.Join(r.export(n), "dump.rdb"), "--into", n.name).expect(0)
		return r.client(&redis.Options{Addr: other.RESPAddr, Password: token})
	})
	r.check(source, func(n *tripTenant) *redis.Client {
		token := other.CreateNamespace(n.name + "-scanned")
		startImport(r.T, other, "redis://:"+n.token+"@"+r.server.RESPAddr, "--into", n.name+"-scanned", "--scan", "--finish", "--verify").expect(0)
		return r.client(&redis.Options{Addr: other.RESPAddr, Password: token})
	})
}

// throughCopies checks the copies that a cluster makes: by a full sync and replication, by a clone of a namespace or of its keys, and by a
// restore to a point in time from a backup.
func (r *trip) throughCopies() {
	b := &cluster.BackedUp{Process: r.server, T: r.T, Place: r.TempDir()}
	source := r.createNamespaces()
	r.writeBefore(source)
	b.BackUp()
	replica := r.server.StartDataNode()
	replica.AwaitReply(r.tenants[1].token, "GET copied", "yes")
	r.writeAfter(source)
	cluster.Must(r.T, source(r.tenants[1]).Set(r.Context(), "followed", "yes", 0).Err())
	replica.AwaitReply(r.tenants[1].token, "GET followed", "yes")
	r.check(source, r.byToken(replica.RESPAddr))

	for suffix, flags := range map[string][]string{"-clone": nil, "-keys": {"--only", "*"}} {
		r.check(source, func(n *tripTenant) *redis.Client {
			if flags != nil {
				r.server.CreateNamespace(n.name + suffix)
			}
			r.server.MustCLI(append([]string{"ns", "clone", n.name, n.name + suffix}, flags...)...)
			r.server.CreateToken(n.name+suffix, n.token+suffix)
			return r.client(&redis.Options{Addr: r.server.RESPAddr, Password: n.token + suffix})
		})
	}

	moment := cluster.MomentBetween()
	for _, n := range r.tenants {
		cluster.Must(r.T, source(n).FlushAll(r.Context()).Err())
	}
	restored := cluster.StartServer(r.T, "--from", b.FetchAt(moment).Directory)
	r.check(func(n *tripTenant) *redis.Client {
		return r.client(&redis.Options{Addr: r.server.RESPAddr, Password: n.token + "-clone"})
	}, r.byToken(restored.RESPAddr))
}

// export returns a directory with the export of a tenant as dump.rdb. The command must say whether the file needs modules.
func (r *trip) export(n *tripTenant) (dir string) {
	dir = r.TempDir()
	_, stderr, err := r.server.CLI("export", n.name, "--rdb", filepath.Join(dir, "dump.rdb"), "--resp-addr", r.server.RESPAddr)
	if err != nil || r.modules && !strings.Contains(stderr, "Load it into Redis 8") || !r.modules && stderr != "" {
		r.Fatalf("the export ends with %v:\n%s", err, stderr)
	}
	return dir
}

func (r *trip) throughExport() {
	source := r.createNamespaces()
	r.writeBefore(source)
	r.writeAfter(source)
	r.check(source, func(n *tripTenant) *redis.Client {
		addr, _ := r.startRedis("--dir", r.export(n))
		return r.client(&redis.Options{Addr: addr})
	})
}

// throughBackup makes a backup, then two rounds of changes to data, namespaces and tokens, and restores to a time between the rounds. The
// reference is a redis-server that gets the writes up to that time.
func (r *trip) throughBackup() {
	b := &cluster.BackedUp{Process: r.server, T: r.T, Place: r.TempDir()}
	_, reference := r.startRedis()
	source := r.createNamespaces()
	revokedBefore, revokedAfter := r.server.CreateToken("acme", "revoked-before-the-moment"), r.server.CreateToken("acme", "revoked-after-the-moment")
	r.writeBefore(source)
	b.BackUp()

	late := &tripTenant{name: "late", token: "the-secret-of-late", db: 5, after: r.tenants[1].before}
	r.createNamespace(late)
	r.tenants = append(r.tenants, late)
	r.writeAfter(source)
	r.server.MustCLI("token", "revoke", "acme", revokedBefore)
	want := r.tokens(r.server)
	moment := cluster.MomentBetween()

	r.server.CreateNamespace("too-late")
	r.server.MustCLI("token", "revoke", "acme", revokedAfter)
	cluster.Must(r.T, source(late).FlushAll(r.Context()).Err())
	b.FetchAt(cluster.MomentBetween()) // Waits until the later changes are archived too.
	restored := cluster.StartServer(r.T, "--from", b.FetchAt(moment).Directory)
	r.writeBefore(reference)
	r.writeAfter(reference)
	r.check(reference, r.byToken(restored.RESPAddr))
	if got := r.tokens(restored); !maps.EqualFunc(got, want, slices.Equal) {
		r.Errorf("the namespaces and their tokens are %v, want %v", got, want)
	}
	cluster.WantRefused(r.T, restored, "a token that was revoked before the point in time", "revoked-before-the-moment")
}

// tokens returns the ids of the tokens of each tenant's namespace.
func (r *trip) tokens(p *cluster.Process) map[string][]string {
	namespaces, err := p.Admin().Namespaces(r.Context())
	cluster.Must(r.T, err)
	ids := map[string][]string{}
	for _, n := range namespaces {
		if n.Name == "__namespace" {
			continue
		}
		tokens, err := p.Admin().Tokens(r.Context(), n.Name)
		cluster.Must(r.T, err)
		ids[n.Name] = nil
		for _, token := range tokens {
			ids[n.Name] = append(ids[n.Name], token.ID)
		}
		slices.Sort(ids[n.Name])
	}
	return ids
}
