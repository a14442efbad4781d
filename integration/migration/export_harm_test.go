package migration

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/tidwall/redcon"

	"github.com/atolldb/atoll/datanode/importer/kvrocks/kvrockstest"
	"github.com/atolldb/atoll/integration/internal/cluster"
	"github.com/atolldb/atoll/internal/testkit/sizetest"
)

// harmBed is a namespace, and a target with an older state of it. An export has something to create, to replace and to delete there.
type harmBed struct {
	*testing.T
	server         *cluster.Process
	source, target *redis.Client
	addr, password string
	kvrocks        bool
	old, new       facts
}

// facts holds the reply to each of harmReads.
type facts map[string]string

var harmReads = []string{
	"GET kept", "GET changed", "GET surplus", "GET created", "PERSIST absent", "LLEN large", "LINDEX large -1", "HGET item:1 n", "SISMEMBER set a", "ZSCORE zset a",
	"XLEN stream", "XPENDING stream group", "FCALL answer 0", "FCALL added 0",
}

func libraryOf(name string, answer int) string {
	return fmt.Sprintf("#!lua name=%s\nredis.register_function('%[1]s', function() return %d end)", name, answer)
}

func startHarmBed(t *testing.T, product string) *harmBed {
	b := &harmBed{T: t, server: cluster.StartServer(t), kvrocks: product == "Kvrocks"}
	if b.kvrocks {
		b.password = shopToken
		b.addr = kvrockstest.StartReal(t, kvrockstest.Options{Password: "admin", Config: map[string]string{"namespace.shop": shopToken}}).Addr()
	} else {
		b.addr, _ = startRedisSource(t)
	}
	b.target = databaseClient(t, b.addr, b.password, 0)
	b.source = b.server.Redis(b.server.CreateNamespace("shop"))
	mustDo(t, b.source, "MSET kept 1 changed new", "SET created 1 EX 1000000", "HSET item:1 n 2", "SADD set a", "ZADD zset 1 a",
		"XADD stream 1-1 f v", "XADD stream 2-1 f v", "XGROUP CREATE stream group 0", "XREADGROUP GROUP group one STREAMS stream >", "XDEL stream 1-1")
	noise := rand.NewChaCha8([32]byte{})
	for range 70 { // It is too large for RESTORE.
		element := make([]byte, 62_000)
		_, _ = noise.Read(element)
		cluster.Must(t, b.source.RPush(t.Context(), "large", element).Err())
	}
	mustDo(t, b.source, "RPUSH large last")
	b.load(b.source, libraryOf("answer", 2), libraryOf("added", 3))
	if b.kvrocks {
		mustDo(t, b.source, "FT.CREATE items ON HASH PREFIX 1 item: SCHEMA n NUMERIC m NUMERIC", "SETBIT bits 9 1",
			"TS.CREATE raw", "TS.CREATE sums", "TS.CREATERULE raw sums AGGREGATION sum 10", "TS.MADD raw 1 1 raw 11 2")
	}
	b.new = b.read(b.source)
	b.reset()
	b.old = b.read(b.target)
	return b
}

func (b *harmBed) load(server *redis.Client, libraries ...string) {
	for _, code := range libraries {
		cluster.Must(b.T, server.FunctionLoadReplace(b.Context(), code).Err())
	}
}

// reset gives both sides their states from before the export.
func (b *harmBed) reset() {
	b.server.MustCLI("ns", "read-only", "shop", "off")
	for _, line := range []string{"FUNCTION DELETE added", "FT.DROPINDEX items"} {
		b.target.Do(b.Context(), cluster.RedisArgs(line)...) // They may be missing.
	}
	mustDo(b.T, b.target, "FLUSHDB", "MSET kept 1 changed old surplus 1", "RPUSH large old", "HSET item:1 n 1")
	b.load(b.target, libraryOf("answer", 1))
	if b.kvrocks {
		mustDo(b.T, b.target, "FT.CREATE items ON HASH PREFIX 1 item: SCHEMA n NUMERIC", "SETBIT bits 1 1")
	}
}

func (b *harmBed) read(server *redis.Client) facts {
	found := facts{}
	reads := harmReads
	if b.kvrocks {
		reads = append(slices.Clone(reads), "GETBIT bits 9", "GETBIT bits 1", "FT._LIST", "TS.RANGE sums - +")
	}
	for _, line := range reads {
		reply := server.Do(b.Context(), cluster.RedisArgs(line)...)
		if found[line] = "none"; reply.Err() == nil {
			found[line] = exportedReply(reply)
		}
	}
	return found
}

// finish starts the export through a relay that shows each command to pass.
func (b *harmBed) finish(pass func(redcon.Command) bool) *backgroundImport {
	return startExport(b.T, b.server, "shop", "--to", "redis://:"+b.password+"@"+relayCommands(b.T, b.addr, pass), "--replace", "--finish", "--verify")
}

func (b *harmBed) isWritable() bool { return b.source.Set(b.Context(), "kept", 1, 0).Err() == nil }

func (b *harmBed) requireComplete(step string) {
	b.Helper()
	if got := b.read(b.target); !maps.Equal(got, b.new) || b.isWritable() {
		b.Fatalf("%s: the namespace is writable, or the target has %v, want %v", step, got, b.new)
	}
	if left := fmt.Sprint(b.target.Keys(b.Context(), "__atoll*").Val(), b.target.Do(b.Context(), "FUNCTION", "LIST").Val()); strings.Contains(left, "atoll") {
		b.Fatalf("%s: the export has left %s", step, left)
	}
}

func nameOf(cmd redcon.Command) string {
	name := string(cmd.Args[0])
	if len(cmd.Args) > 1 && slices.Contains([]string{"CLIENT", "FUNCTION", "XGROUP", "XINFO", "PUBSUB"}, name) {
		name += "|" + string(cmd.Args[1])
	}
	return name
}

// record runs the export without a fault, and returns the names of all commands that it sends.
func (b *harmBed) record() (sent []string) {
	var mu sync.Mutex
	b.finish(func(cmd redcon.Command) bool {
		mu.Lock()
		defer mu.Unlock()
		sent = append(sent, nameOf(cmd))
		return true
	}).expect(0, "Nothing is missing")
	b.requireComplete("without a fault")
	mu.Lock()
	defer mu.Unlock()
	return sent
}

// deny returns the relay's function for a target that refuses some commands. Kvrocks has no rights, so it gets a name that it doesn't know.
func (b *harmBed) deny(names ...string) func(redcon.Command) bool {
	if b.kvrocks {
		return func(cmd redcon.Command) bool {
			if command, _, _ := strings.Cut(nameOf(cmd), "|"); slices.Contains(names, command) {
				cmd.Raw[strings.Index(string(cmd.Raw), command)] = '?'
			}
			return true
		}
	}
	mustDo(b.T, b.target, "ACL SETUSER exporter reset on >secret ~* &* +@all")
	for _, name := range names {
		b.target.Do(b.Context(), "ACL", "SETUSER", "exporter", "-"+name) // Redis lacks some of them anyway.
	}
	return func(redcon.Command) bool { return true }
}

// TestExportWithEachCommandDenied requires that an export either does without a command, or is refused before it has changed either side.
// The dry run must agree.
func TestExportWithEachCommandDenied(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	for _, product := range []string{"Redis", "Kvrocks"} {
		t.Run(product, func(t *testing.T) {
			cluster.TolerateStalls(t)
			t.Parallel()
			b := startHarmBed(t, product)
			cases := [][]string{{"MULTI", "RPUSH", "RESTORE"}, {"MULTI", "HDEL"}, {"RESTORE", "XCLAIM"}, {"CLIENT", "MULTI"}, {"CLIENT", "RESTORE"}}
			sent := b.record()
			for i := 0; i < len(sent) && b.kvrocks; i++ {
				sent[i], _, _ = strings.Cut(sent[i], "|")
			}
			for _, name := range slices.Compact(slices.Sorted(slices.Values(sent))) {
				if name != "AUTH" {
					cases = append(cases, []string{name})
				}
			}
			for _, names := range cases {
				b.checkDenied(names)
			}
		})
	}
}

func (b *harmBed) checkDenied(names []string) {
	b.reset()
	login := "exporter:secret"
	if b.kvrocks {
		login = ":" + b.password
	}
	args := []string{"shop", "--to", "redis://" + login + "@" + relayCommands(b.T, b.addr, b.deny(names...)), "--replace", "--finish", "--verify"}
	requireUnchanged := func(run *backgroundImport) {
		b.Helper()
		size := b.target.Keys(b.Context(), "__atoll*").Val()
		if got := b.read(b.target); !maps.Equal(got, b.old) || len(size) > 0 || !b.isWritable() || strings.Contains(run.output(), "accepts writes again") {
			b.Fatalf("without %s, the namespace was stopped, or the target has %v and %q, want %v", names, got, size, b.old)
		}
	}
	dry := startExport(b.T, b.server, append(args, "--dry-run")...)
	<-dry.done
	requireUnchanged(dry)
	run := startExport(b.T, b.server, args...)
	<-run.done
	if run.err == nil {
		b.requireComplete(fmt.Sprint("without ", names))
	} else {
		requireUnchanged(run)
	}
	if (dry.err == nil) != (run.err == nil) && !strings.Contains(dry.output(), "Not checked: which commands") {
		b.Fatalf("without %s, the dry run ends with %v, and the run with %v", names, dry.err, run.err)
	}
}

// TestExportCutAtEachStep ends an export at each command that it sends outside a transaction, in turn by an interrupt and by closing the
// connection. Everything in the target must then be old or new, and the namespace writable unless the target is complete.
func TestExportCutAtEachStep(t *testing.T) {
	sizetest.LongOnly(t)
	t.Parallel()
	for _, product := range []string{"Redis", "Kvrocks"} {
		t.Run(product, func(t *testing.T) {
			cluster.TolerateStalls(t)
			t.Parallel()
			b := startHarmBed(t, product)
			sent := b.record()
			var steps []int
			for i := slices.Index(sent, "DISCARD"); i < len(sent); i++ { // Until then, the export has only asked what the target is.
				if sent[i] != sent[i-1] && !slices.Contains([]string{"GET", "SELECT", "INFO", "TYPE", "PEXPIRETIME", "SCAN"}, sent[i]) {
					steps = append(steps, i)
				}
			}
			for _, step := range steps {
				b.checkCut(step, sent[step], false)
				b.checkCut(step, sent[step], true)
			}
		})
	}
}

func (b *harmBed) checkCut(step int, name string, interrupt bool) {
	b.reset()
	label := fmt.Sprintf("command %d, about %s, interrupt=%v", step, name, interrupt)
	var count atomic.Int64
	reached, resume := make(chan struct{}), make(chan struct{})
	run := b.finish(func(redcon.Command) bool {
		if count.Add(1) != int64(step)+1 {
			return true
		}
		close(reached)
		<-resume
		return interrupt
	})
	select {
	case <-reached:
		if interrupt {
			run.interrupt()
		}
	case <-run.done: // The number of commands varies with the time that the steps take.
	}
	close(resume)
	<-run.done
	if run.err == nil {
		b.requireComplete(label)
		return
	}
	got := b.read(b.target)
	for read, reply := range got {
		if reply != b.old[read] && reply != b.new[read] {
			b.Fatalf("%s: %s answers %s, and neither %s nor %s", label, read, reply, b.old[read], b.new[read])
		}
	}
	if !b.isWritable() && !maps.Equal(got, b.new) {
		b.Fatalf("%s: the namespace is read-only, and the target has %v", label, got)
	}
	b.finish(func(redcon.Command) bool { return true }).expect(0, "Nothing is missing")
	b.requireComplete(label)
}
